//! `etcdctl snapshot save`, which downloads an export.

use super::call::Call;
use super::messages::SnapshotResponse;
use super::status::{Code, Result};
use crate::connection::STALL_TIMEOUT;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use holdfast_node::restore::etcd_file::{Encoder, HASH_BYTES};
use holdfast_service::{Consistency, ExportScope, Need};

pub(super) async fn snapshot(mut call: Call) -> Result<Response> {
    let (mut cx, ()) = call.accept(Need::Read).await?;
    let service = &call.api.service;
    let record = service.audit_request(&mut cx, "save a snapshot".to_owned());
    let exported =
        service.export(&cx, Consistency::Linearizable, ExportScope::WHOLE, STALL_TIMEOUT).await;
    record.finish(String::new(), exported.as_ref().map_or_else(|why| why.code, |_| "done").into());
    let image = exported?;
    let mut header = call.api.header(service.history(&cx)?.revision.min(image.applied));
    let mut encoder = Encoder::default();
    let messages = image.value.map(Some).chain(stream::iter([None])).flat_map(move |part| {
        // The size is not known in advance. Some clients stop reading at zero, so only the last message has that.
        let (blobs, remaining_bytes) = match part {
            Some(Ok(part)) => (encoder.encode(&part), HASH_BYTES as u64),
            Some(Err(e)) => return stream::iter(vec![Err(Code::Unavailable.with(e.to_string()))]),
            None => (vec![std::mem::take(&mut encoder).finish()], 0),
        };
        let message = |blob: Vec<u8>| {
            Ok(vec![SnapshotResponse { header: header.take(), remaining_bytes, blob: blob.into() }])
        };
        stream::iter(blobs.into_iter().map(message).collect::<Vec<_>>())
    });
    call.reply_stream(messages).await
}
