//! Sends a range that is too large to be built in the free memory, such as a Kubernetes list of all Pods.
//!
//! The client receives one message. It is read in pages at one revision, and each page is sent before the next is read.
//! gRPC announces the length of a message, so there the pages are read twice.

use super::api::Api;
use super::call::Call;
use super::format::{Format, PREFIX};
use super::json::Json;
use super::messages::{RangeResponse, Record};
use super::status::{Code, Result, Status};
use crate::sending::budget::Reservation;
use crate::sending::metered;
use axum::body::Body;
use axum::response::Response;
use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_service::mvcc::{
    Failure, Op, OpResult, Queried, Range, RangeResult, Rejection, Room, Select, SortBy, Txn,
};
use holdfast_service::{Consistency, Context};
use http_body_util::BodyStream;
use hyper::body::Frame;
use prost::Message;
use std::sync::Arc;

const PAGE_BYTES: usize = 4 << 20;
/// The largest message that gRPC's clients accept.
const MESSAGE_MAX: usize = i32::MAX as usize;

/// True if the records can be read in pages.
pub(super) fn serves(range: &Range) -> bool {
    // The count ignores filters, so it would not show whether a limit leaves records out.
    let is_unfiltered = range.modified == (0..=u64::MAX) && range.created == (0..=u64::MAX);
    (range.limit.is_none() || is_unfiltered) && range.sort_by == SortBy::Key && !range.descending
}

#[derive(Clone)]
struct Pages {
    api: Arc<Api>,
    cx: Context,
    consistency: Consistency,
    format: Format,
    /// The keys that have not been read yet.
    rest: Option<Range>,
    /// The client named the revision. Otherwise its next attempt reads a newer one.
    is_pinned: bool,
}

impl Pages {
    async fn read(&self, range: Range, room: Room) -> Result<RangeResult> {
        let txn = Arc::new(Txn::of(Op::Range(range)));
        match self.api.service.query(&self.cx, txn, self.consistency, room).await {
            Ok(Queried::Done(mut result)) => match result.results.pop() {
                Some(OpResult::Range(page)) => Ok(page),
                _ => Err(Code::Internal.with("the range has no result")),
            },
            Ok(Queried::Needs(_)) => Err(Code::Internal.with("a record is larger than a page")),
            Err(Failure::Rejected(Rejection::Compacted)) if !self.is_pinned => {
                Err(Code::Unavailable.with("the history was compacted during the read; try again"))
            }
            Err(why) => Err(why.into()),
        }
    }

    /// The next records, and the memory that is reserved for them.
    async fn next(&mut self) -> Result<Option<(RangeResponse, Reservation)>> {
        let Some(mut range) = self.rest.take() else { return Ok(None) };
        let reserved = self.format.reserve(&self.api, PAGE_BYTES).await?;
        let page = Range { limit: range.limit.or(Some(u64::MAX)), ..range.clone() };
        let RangeResult { records, more, .. } = self.read(page, Room::Page(PAGE_BYTES)).await?;
        let Some(last) = records.last() else { return Ok(None) };
        range.keys.start = [&last.key[..], &[0]].concat().into();
        range.limit = range.limit.map(|limit| limit - records.len() as u64);
        self.rest = (more && range.limit != Some(0)).then_some(range);
        let kvs = self.api.outgoing(records.into_iter().map(Record::from).collect())?;
        Ok(Some((RangeResponse { kvs, ..RangeResponse::default() }, reserved)))
    }

    /// The bytes before the first record.
    async fn opening(mut self, head: &RangeResponse) -> Result<Bytes> {
        if self.format == Format::Json {
            let mut text = String::new();
            head.write(&[], &mut text);
            text.pop();
            return Ok((text + ",\"kvs\":[").into());
        }
        let mut length = head.encoded_len();
        while let Some((page, _)) = self.next().await? {
            length += page.encoded_len();
            if length > MESSAGE_MAX {
                return Err(Rejection::ResponseTooLarge { max: MESSAGE_MAX }.into());
            }
        }
        let mut bytes = Vec::with_capacity(PREFIX);
        bytes.put_u8(0);
        bytes.put_u32(u32::try_from(length).expect("at most MESSAGE_MAX"));
        bytes.extend(head.encode_to_vec());
        Ok(bytes.into())
    }
}

/// In protobuf, the concatenation of messages is one message with all their records.
fn encode(format: Format, page: &RangeResponse, is_first: bool) -> Bytes {
    if format == Format::Grpc {
        return page.encode_to_vec().into();
    }
    let mut text = String::with_capacity(2 * page.encoded_len());
    for (position, record) in page.kvs.iter().enumerate() {
        text.extend((position > 0 || !is_first).then_some(','));
        record.write(&[], &mut text);
    }
    text.into()
}

pub(super) async fn reply(
    call: Call,
    cx: Context,
    range: Range,
    consistency: Consistency,
) -> Result<Response> {
    let (api, format, is_pinned) = (Arc::clone(&call.api), call.format, range.revision.is_some());
    let mut pages = Pages { api, cx, consistency, format, rest: None, is_pinned };
    let counted = Range { select: Select::Count, ..range.clone() };
    let RangeResult { revision, count, .. } = pages.read(counted, Room::Reserved(0)).await?;
    let more = range.limit.is_some_and(|limit| limit < count);
    pages.rest = Some(Range { revision: range.revision.or(Some(revision)), ..range });
    let head = RangeResponse {
        header: call.api.header(revision),
        count,
        more,
        ..RangeResponse::default()
    };
    let opening = pages.clone().opening(&call.api.outgoing(head)?).await?;
    let records = stream::try_unfold((pages, true), move |(mut pages, is_first)| async move {
        let Some((page, reserved)) = pages.next().await? else { return Ok::<_, Status>(None) };
        let unsent = reserved.hold(encode(format, &page, is_first));
        Ok(Some((metered::buffer(unsent), (pages, false))))
    });
    // The message has begun, so a failure can only reset the stream.
    let records = records.map_err(|why| axum::Error::new(why.message.into_owned()));
    let records = records.map_ok(BodyStream::<Body>::new).try_flatten();
    let closing = format.success().unwrap_or_else(|| Frame::data(Bytes::from_static(b"]}")));
    let frames = stream::iter([Ok(Frame::data(opening))]).chain(records);
    Ok(call.send(frames.chain(stream::iter([Ok(closing)]))))
}
