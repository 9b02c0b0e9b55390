//! Follows a call to its end: counts its status, and ends it early if the node has no room for it.

use super::format::Format;
use super::methods::{Method, UNARY};
use super::status::{Code, Result, Status};
use crate::limits::Exhausted;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_env::{sleep_until, timeout_at};
use holdfast_host::clock;
use holdfast_host::metrics::Rpc;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

/// How long a brief call lasts. That is enough for a renewal or an uncontended lock.
const BRIEF: Duration = Duration::from_secs(2);
/// The status codes that are not errors of the server.
const OK: usize = 0;
const CANCELED: usize = 1;

/// The error of a call that was not admitted. etcd's Go client sends the call to its next endpoint after it.
pub(super) fn rejected(why: Exhausted, is_unary: bool) -> Status {
    let status = Status { may_commit: Some(false), ..expired(why) };
    if is_unary { status.redirecting() } else { status }
}

/// The error of a brief call whose time is up. It may have had an effect.
fn expired(why: Exhausted) -> Status {
    Code::Unavailable.with(why.to_string())
}

/// A call in flight. It is counted when this is dropped.
pub(super) struct Tracker {
    rpc: Arc<Rpc>,
    format: Format,
    method: &'static Method,
    started: u64,
    code: Option<usize>,
    /// The call is brief, because it has reached this limit.
    pub(super) brief: Option<Exhausted>,
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.rpc.handled(self.code.unwrap_or(CANCELED), clock::now().saturating_sub(self.started));
    }
}

impl Tracker {
    pub(super) fn new(rpc: &Arc<Rpc>, method: &'static Method, format: Format) -> Self {
        rpc.started();
        Self {
            rpc: Arc::clone(rpc),
            format,
            method,
            started: clock::now(),
            code: None,
            brief: None,
        }
    }

    pub(super) async fn follow(
        mut self,
        running: impl Future<Output = Result<Response>>,
    ) -> Result<Response> {
        let end = self.brief.map(|why| (clock::instant() + BRIEF, why));
        let result = match end {
            Some((at, why)) => timeout_at(at, running).await.unwrap_or_else(|_| Err(expired(why))),
            None => running.await,
        };
        if self.method.kind() != UNARY && result.is_ok() {
            return result.map(|response| response.map(|body| self.follow_stream(body, end)));
        }
        self.code = Some(result.as_ref().map_or_else(|why| why.code as usize, |_| OK));
        result.map_err(|why| if self.method.needs_redirect() { why.redirecting() } else { why })
    }

    fn follow_stream(self, body: Body, end: Option<(Instant, Exhausted)>) -> Body {
        let mut end = end.map(|(at, why)| (Box::pin(sleep_until(at)), why));
        let mut open = Some((BodyStream::new(body), self));
        let frames = stream::poll_fn(move |cx| {
            let Some((frames, tracker)) = &mut open else { return Poll::Ready(None) };
            let last = match frames.poll_next_unpin(cx) {
                Poll::Ready(Some(Ok(frame))) => {
                    tracker.code = tracker.code.or_else(|| status_in(tracker.format, &frame));
                    return Poll::Ready(Some(Ok(frame)));
                }
                Poll::Ready(Some(Err(e))) => Some(Err(e)),
                Poll::Ready(None) => {
                    tracker.code.get_or_insert(OK);
                    None
                }
                // A stream waits only between two messages.
                Poll::Pending => {
                    let Some((timer, why)) = &mut end else { return Poll::Pending };
                    std::task::ready!(timer.poll_unpin(cx));
                    let why = expired(*why);
                    tracker.code = Some(why.code as usize);
                    Some(Ok(tracker.format.failure(&why)))
                }
            };
            open = None;
            Poll::Ready(last)
        });
        Body::new(StreamBody::new(frames))
    }
}

/// The status code in the last frame of a stream.
fn status_in(format: Format, frame: &Frame<Bytes>) -> Option<usize> {
    if format == Format::Grpc {
        return frame.trailers_ref()?.get("grpc-status")?.to_str().ok()?.parse().ok();
    }
    let failure = frame.data_ref().filter(|data| data.starts_with(b"{\"error\":"))?;
    let failure: serde_json::Value = serde_json::from_slice(failure).ok()?;
    failure["error"]["grpc_code"].as_u64()?.try_into().ok()
}
