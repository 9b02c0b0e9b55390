//! Reads the messages of a request within limits of size, time and memory.

use super::format::{Format, Message, PREFIX, malformed};
use super::status::{Code, NOT_SENT, Result, Status, TOO_LARGE};
use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, stream};
use holdfast_env as env;
use holdfast_service::mvcc::{DEPTH_MAX, PARTS_MAX, REQUEST_BYTES_MAX, Rejection};
use http_body_util::BodyExt;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde::de::IgnoredAny;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit of a message in a stream, or from an unauthenticated caller. Such messages need no [`Charge`].
pub(super) const SMALL_MAX: usize = 16 << 10;
/// The limit of other messages. It leaves room for Base64 and field names.
pub(super) const LARGE_MAX: usize = 2 * REQUEST_BYTES_MAX;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// A request's share of the memory for large requests.
#[derive(Default)]
pub(super) struct Charge(Option<OwnedSemaphorePermit>);

impl Charge {
    /// Does not wait: an unread body would block the flow control window of the requests that hold the memory.
    fn add(&mut self, memory: &Arc<Semaphore>, bytes: usize) -> Result<()> {
        let take = |bytes| Arc::clone(memory).try_acquire_many_owned(bytes).ok();
        let more = u32::try_from(bytes).ok().and_then(take);
        let more = more.ok_or_else(|| NOT_SENT.because("too many large requests are in flight"))?;
        match &mut self.0 {
            Some(held) => held.merge(more),
            None => self.0 = Some(more),
        }
        Ok(())
    }
}

fn too_large(max: usize) -> Status {
    TOO_LARGE.because(format!("the encoded message exceeds {max} bytes"))
}

async fn chunk(body: &mut Body) -> Result<Option<Bytes>> {
    let frame = body.frame().await.transpose().map_err(malformed)?;
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}

/// The length of the first message with its framing, if it is complete.
fn first_length(format: Format, bytes: &[u8], max: usize) -> Result<Option<usize>> {
    let length = match (format, bytes) {
        (Format::Grpc, [1..=u8::MAX, ..]) => {
            return Err(
                Code::Unimplemented.with("compression is not supported; turn it off in the client")
            );
        }
        (Format::Grpc, &[0, a, b, c, d, ..]) => {
            PREFIX.saturating_add(u32::from_be_bytes([a, b, c, d]) as usize)
        }
        (Format::Grpc, _) => PREFIX,
        (Format::Json, _) => {
            // A chunk may end within a number, which `serde_json` would report as invalid and not as incomplete.
            let unfinished = bytes.iter().rev().take_while(|byte| b"+-.eE".contains(byte)).count();
            let text = &bytes[..bytes.len() - unfinished];
            let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
            match values.next() {
                Some(Ok(_)) => values.byte_offset(),
                Some(Err(e)) if !e.is_eof() => return Err(malformed(e)),
                _ => bytes.len() + 1,
            }
        }
    };
    if length > max { Err(too_large(max)) } else { Ok((length <= bytes.len()).then_some(length)) }
}

/// The only message of a request, without its framing.
pub(super) async fn one(
    format: Format,
    mut body: Body,
    max: usize,
    memory: &Arc<Semaphore>,
    charge: &mut Charge,
) -> Result<BytesMut> {
    let mut bytes = BytesMut::new();
    let read = async {
        while let Some(chunk) = chunk(&mut body).await? {
            match bytes.len() + chunk.len() {
                total if total > max => return Err(too_large(max)),
                total if total > SMALL_MAX => charge.add(memory, chunk.len())?,
                _ => {}
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    };
    let late = |_| Code::Unavailable.with("the request did not arrive in time; nothing was done");
    env::timeout(BODY_TIMEOUT, read).await.map_err(late)??;
    if format == Format::Json {
        // A parsed value is far larger than its text. Base64 contains none of these characters.
        let count = |of: &[u8]| bytes.iter().filter(|byte| of.contains(byte)).count();
        if count(b"{[") > 8 * PARTS_MAX || count(b",") > 16 * PARTS_MAX {
            return Err(Rejection::TooManyOps.into());
        }
    } else if first_length(format, &bytes, max)? == Some(bytes.len()) {
        bytes.advance(PREFIX);
    } else {
        return Err(malformed("expected exactly one message"));
    }
    Ok(bytes)
}

/// The messages of a request stream. It ends after an error.
pub(super) fn many<M: Message>(
    format: Format,
    body: Body,
) -> impl Stream<Item = Result<M>> + Unpin {
    Box::pin(stream::try_unfold((body, BytesMut::new()), move |(mut body, mut bytes)| async move {
        loop {
            if let Some(length) = first_length(format, &bytes, SMALL_MAX)? {
                let start = if format == Format::Grpc { PREFIX } else { 0 };
                let message = format.decode(&bytes[start..length])?;
                bytes.advance(length);
                return Ok(Some((message, (body, bytes))));
            }
            match chunk(&mut body).await? {
                Some(chunk) => bytes.extend_from_slice(&chunk),
                None if bytes.trim_ascii().is_empty() => return Ok(None),
                None => return Err(malformed("it ends within a message")),
            }
        }
    }))
}

/// Counts the parts of a protobuf transaction before it is decoded, because an empty part grows from two bytes to
/// hundreds. Even levels are transactions, and odd levels are their operations.
pub(super) fn count_parts(mut bytes: &[u8], level: usize, parts: &mut usize) -> Result<()> {
    let is_txn = level.is_multiple_of(2);
    while !bytes.is_empty() {
        let (tag, wire) = decode_key(&mut bytes).map_err(malformed)?;
        *parts += usize::from(is_txn);
        if *parts > PARTS_MAX || level > 2 * DEPTH_MAX {
            return Err(Rejection::TooManyOps.into());
        }
        let field = bytes;
        skip_field(wire, tag, &mut bytes, DecodeContext::default()).map_err(malformed)?;
        if wire == WireType::LengthDelimited && matches!((is_txn, tag), (true, 2 | 3) | (false, 4))
        {
            let mut inner = &field[..field.len() - bytes.len()];
            decode_varint(&mut inner).map_err(malformed)?;
            count_parts(inner, level + 1, parts)?;
        }
    }
    Ok(())
}
