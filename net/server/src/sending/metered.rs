//! Response bodies whose large frames are held in the memory budget.

use super::budget::{Budget, SMALL, Unsent, too_slow};
use crate::connection::STALL_TIMEOUT;
use axum::body::Body;
use bytes::Bytes;
use holdfast_env::{TaskSet, clock, sleep_until};
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::Instant;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A body of known length.
pub(crate) fn buffer(unsent: Unsent) -> Body {
    Body::new(Buffer(unsent))
}

struct Buffer(Unsent);

impl hyper::body::Body for Buffer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled {
        let chunk = self.0.chunk().map_err(axum::Error::new);
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)).transpose())
    }

    fn is_end_stream(&self) -> bool {
        self.0.remaining() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.remaining() as u64)
    }
}

/// A body of unknown length. Its producer is dropped if the client stalls, which releases resources such as a
/// watcher slot. The connection cannot do that under HTTP/2, where its other streams may be healthy.
pub(crate) fn stream(body: Body, budget: &Arc<Budget>) -> Body {
    let producer = Producer { body, budget: Arc::clone(budget), unsent: None, blocked_since: None };
    let producer = Arc::new(Mutex::new(Some(producer)));
    let watchdog = TaskSet::of(drop_if_stalled(Arc::downgrade(&producer)));
    Body::new(Streamed { producer, _watchdog: watchdog })
}

struct Streamed {
    /// `None` after the client has stalled.
    producer: Arc<Mutex<Option<Producer>>>,
    _watchdog: TaskSet<()>,
}

struct Producer {
    body: Body,
    budget: Arc<Budget>,
    /// The rest of a large frame.
    unsent: Option<Unsent>,
    /// When the connection took a frame, unless it is already waiting for the next one.
    blocked_since: Option<Instant>,
}

impl Producer {
    fn poll(&mut self, cx: &mut Context<'_>) -> Polled {
        loop {
            if let Some(unsent) = &mut self.unsent
                && let Some(chunk) = unsent.chunk().map_err(axum::Error::new)?
            {
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            self.unsent = None;
            match ready!(hyper::body::Body::poll_frame(Pin::new(&mut self.body), cx)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|data| data.len() > SMALL) => {
                    self.unsent = frame.into_data().ok().map(|data| self.budget.hold(data));
                }
                other => return Poll::Ready(other),
            }
        }
    }
}

impl hyper::body::Body for Streamed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let mut producer = self.producer.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(producer) = producer.as_mut() else {
            return Poll::Ready(Some(Err(axum::Error::new(too_slow()))));
        };
        let polled = producer.poll(cx);
        producer.blocked_since = polled.is_ready().then(clock::instant);
        polled
    }
}

async fn drop_if_stalled(producer: Weak<Mutex<Option<Producer>>>) {
    let mut since = clock::instant();
    loop {
        sleep_until(since + STALL_TIMEOUT).await;
        let Some(shared) = producer.upgrade() else { return };
        let mut producer = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let blocked_since = producer.as_ref().and_then(|producer| producer.blocked_since);
        since = blocked_since.unwrap_or_else(clock::instant);
        if clock::since(since) >= STALL_TIMEOUT {
            *producer = None;
            return;
        }
    }
}
