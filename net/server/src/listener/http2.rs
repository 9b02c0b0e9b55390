//! Serves HTTP/2 connections, with the same guarantees for concurrent requests as HTTP/1.1 has for
//! sequential ones.
//!
//! hyper and h2 enforce some limits themselves. Oversized headers get a 431. A client is
//! disconnected if it keeps resetting requests before they are accepted, violates the protocol 1024
//! times, or sends many nearly empty frames.

use super::app::App;
use super::multiplex::Multiplexer;
use super::runtime::Environment;
use crate::connection::{
    ConnectionState, DRAIN_TIMEOUT, EVICTION_GRACE, HEAD_MAX, HEADER_TIMEOUT, LINGER, LINGER_IDLE,
    Phase, Socket, linger, log_error,
};
use crate::error::ApiError;
use crate::limits::Slot;
use crate::remote::Remote;
use crate::sending::RequestInfo;
use crate::sending::with_common_headers;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_env::{self as env, clock, timeout};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::server::conn::http2;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, watch};

/// Concurrent requests per connection: the minimum that RFC 9113, section 6.5.2 recommends.
const STREAMS: u32 = 100;
/// The same with etcd's API on, whose clients keep all their watches and waiting locks on one connection.
const ETCD_STREAMS: u32 = 2048;
/// The flow control windows for request bodies, per request and per connection.
const REQUEST_WINDOW: u32 = 128 << 10;
const CONNECTION_WINDOW: u32 = 512 << 10;
/// The response bytes that are buffered for a slow client.
const SEND_BUFFER: usize = 64 << 10;
/// The ping interval. A client cannot respond in the middle of a header block, so pings also time
/// out stalled headers.
const PING_EVERY: Duration = Duration::from_secs(10);

fn builder<E>(executor: E) -> http2::Builder<E> {
    let mut builder = http2::Builder::new(executor);
    builder
        // The date would come from the real clock.
        .auto_date_header(env::simulation().is_none())
        .timer(Environment)
        .max_concurrent_streams(STREAMS)
        .initial_stream_window_size(REQUEST_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BUFFER)
        .max_header_list_size(u32::try_from(HEAD_MAX).unwrap_or(u32::MAX))
        .keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(HEADER_TIMEOUT.saturating_sub(PING_EVERY));
    builder
}

/// A request in flight. The connection is busy while any exists.
struct InFlight {
    count: Arc<Mutex<usize>>,
    state: Arc<ConnectionState>,
}

impl InFlight {
    fn new(count: &Arc<Mutex<usize>>, state: &Arc<ConnectionState>) -> Self {
        // Change the phase under the lock, so that it always matches the count.
        let mut requests = count.lock().unwrap_or_else(PoisonError::into_inner);
        *requests += 1;
        // A request that races with an eviction is still served.
        state.enter(Phase::Busy, &[Phase::Idle, Phase::Closing]);
        drop(requests);
        Self { count: Arc::clone(count), state: Arc::clone(state) }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut requests = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        *requests -= 1;
        if *requests == 0 {
            self.state.enter(Phase::Idle, &[Phase::Busy]);
        }
    }
}

/// A request body that is drained if its handler leaves it unread. RFC 9113, section 8.1 allows a
/// reset after the response instead, but clients that are still sending treat that as an error and
/// discard the response.
struct DrainedBody(Option<Incoming>);

impl hyper::body::Body for DrainedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.0.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or_else(SizeHint::default, Incoming::size_hint)
    }
}

impl Drop for DrainedBody {
    fn drop(&mut self) {
        let rest = self.0.take().filter(|body| !body.is_end_stream());
        // A runtime that is gone has no connections either.
        if let Some(body) = rest
            && env::Runtime::exists()
        {
            env::spawn(drain(body));
        }
    }
}

async fn drain(mut body: Incoming) {
    let read =
        async { while matches!(timeout(LINGER_IDLE, body.frame()).await, Ok(Some(Ok(_)))) {} };
    if timeout(LINGER, read).await.is_err() {
        tracing::debug!("an HTTP client kept sending after its response");
    }
}

/// Bytes of a response. The request keeps its slot until they are sent.
struct Unsent {
    bytes: Bytes,
    _slot: Arc<(Slot, Option<InFlight>)>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Handles the requests of one connection.
struct Requests {
    app: App,
    state: Arc<ConnectionState>,
    count: Arc<Mutex<usize>>,
    from: Remote,
}

impl Service<Request<Incoming>> for Requests {
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let mut request = request.map(|body| Body::new(DrainedBody(Some(body))));
        if let Some(etcd) = self.app.etcd.as_ref().filter(|etcd| etcd.serves(&request)) {
            let in_flight = InFlight::new(&self.count, &self.state);
            let hold = move |error| {
                let _until_the_body_ends = &in_flight;
                error
            };
            let response = etcd.respond(request, &self.from, &self.app.allowance);
            return Box::pin(response.map(|it| Ok(it.map(|body| Body::new(body.map_err(hold))))));
        }
        request.extensions_mut().insert(self.from.clone());
        let request_info = RequestInfo::of(&request);
        let slot = match self.app.allowance.admit(&request) {
            Ok(slot) => slot,
            Err(why) => {
                let rejection = with_common_headers(ApiError::from(why).into_response());
                return Box::pin(request_info.prepare_small(rejection).map(Ok));
            }
        };
        let in_flight = InFlight::new(&self.count, &self.state);
        let app = Arc::clone(&self.app.dispatch);
        let budget = Arc::clone(&self.app.allowance.limits.responses);
        Box::pin(async move {
            let response = request_info.prepare(app.respond(request).await, &budget).await;
            // A streamed response keeps its request in flight until it ends.
            let in_flight = response.body().size_hint().exact().is_none().then_some(in_flight);
            let slot = Arc::new((slot, in_flight));
            let keep = move |bytes| Bytes::from_owner(Unsent { bytes, _slot: Arc::clone(&slot) });
            Ok(response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&keep)))))
        })
    }
}

/// As [`super::http1::serve`].
pub(super) async fn serve(
    mut socket: Socket,
    from: Remote,
    app: App,
    state: Arc<ConnectionState>,
    mut stop: watch::Receiver<()>,
) -> io::Result<()> {
    let multiplexer = Multiplexer::new(&mut socket);
    let mut builder = builder(multiplexer.executor.clone());
    if app.etcd.as_ref().is_some_and(|etcd| etcd.is_enabled()) {
        builder
            .max_concurrent_streams(ETCD_STREAMS)
            // A gRPC client resets every call whose deadline has passed, and so many at once after a pause.
            .max_pending_accept_reset_streams(ETCD_STREAMS as usize)
            // h2 derives from it how many small frames may be unread, and each stream can have one.
            .initial_connection_window_size(2 * CONNECTION_WINDOW);
    }
    let requests = Requests { app, state: Arc::clone(&state), count: Arc::default(), from };
    let serving = async {
        let mut connection = builder.serve_connection(TokioIo::new(&multiplexer), requests);
        tokio::select! {
            biased;
            _ = stop.changed() => {}
            ended = &mut connection => return log_error(ended),
            _ = state.overdue() => {}
        }
        // GOAWAY reports which requests will be served, and the client sends no more.
        Pin::new(&mut connection).graceful_shutdown();
        tokio::select! {
            biased;
            ended = &mut connection => log_error(ended),
            () = wait_until_idle(&state) => {}
        }
    };
    multiplexer.run(serving).await?;
    timeout(EVICTION_GRACE, multiplexer.finish()).await??;
    match state.phase_since().0 {
        Phase::Closing => socket.stream.shutdown().await,
        _ => linger(&mut socket.stream).await,
    }
}

/// Returns once a closing connection has been without requests for long enough that its client
/// could read the responses.
async fn wait_until_idle(state: &ConnectionState) {
    let started = clock::instant();
    loop {
        let (phase, since) = state.phase_since();
        let idle = clock::since(since.max(started));
        let left = match phase {
            Phase::Busy | Phase::Sending => DRAIN_TIMEOUT,
            Phase::Closing => EVICTION_GRACE.saturating_sub(idle),
            Phase::Idle | Phase::Head => DRAIN_TIMEOUT.saturating_sub(idle),
        };
        if left.is_zero() {
            return;
        }
        env::sleep(left).await;
    }
}

/// Responds to every request of a rejected connection with this error.
pub(super) async fn reject(mut socket: Socket, error: ApiError) -> io::Result<()> {
    let received = Arc::new(Notify::new());
    let notifier = Arc::clone(&received);
    let response = service_fn(move |request: Request<Incoming>| {
        notifier.notify_one();
        let request_info = RequestInfo::of(&request);
        drop(DrainedBody(Some(request.into_body())));
        let response = with_common_headers(error.clone().into_response());
        async move { Ok::<_, Infallible>(request_info.prepare_small(response).await) }
    });
    let mut connection = builder(Environment).serve_connection(TokioIo::new(&mut socket), response);
    // Wait for a request first. A client that gets GOAWAY earlier never sees the error.
    let ended = tokio::select! {
        biased;
        ended = &mut connection => Some(ended),
        () = received.notified() => None,
    };
    match ended {
        Some(ended) => log_error(ended),
        None => {
            Pin::new(&mut connection).graceful_shutdown();
            log_error((&mut connection).await);
        }
    }
    drop(connection);
    linger(&mut socket.stream).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_idle_after_its_last_request() {
        let (state, count) = (Arc::new(ConnectionState::new()), Arc::default());
        let request = || InFlight::new(&count, &state);
        let (one, two) = (request(), request());
        drop(one);
        state.close();
        assert_eq!(state.phase_since().0, Phase::Busy, "a busy connection is not evicted");
        drop(two);
        assert_eq!(state.phase_since().0, Phase::Idle);
        state.close();
        assert_eq!(state.phase_since().0, Phase::Closing);
        let crossing = request();
        assert_eq!(state.phase_since().0, Phase::Busy, "a racing request is served");
        drop(crossing);
        assert_eq!(state.phase_since().0, Phase::Idle);
    }
}
