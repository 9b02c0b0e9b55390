//! Dispatches a connection by its protocol, and serves HTTP/1.1.

use super::app::App;
use super::entry::reject_tls;
use super::http2;
use crate::binary;
use crate::connection::{
    ConnectionState, DRAIN_TIMEOUT, HEAD_MAX, HEADER_TIMEOUT, Phase, Protocol, Socket, has_changed,
    linger, log_error, raw_error_response,
};
use crate::error::ApiError;
use crate::remote::Remote;
use crate::sending::{RequestInfo, keeps_busy, with_common_headers};
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_env::{self as env, timeout};
use holdfast_socket::transport::Transport;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::task::coop::unconstrained;

/// A request body that records whether it was read completely.
struct TrackedBody {
    body: Incoming,
    is_complete: Arc<AtomicBool>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.is_complete.store(true, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Handles the requests of one connection.
struct Requests {
    app: App,
    state: Arc<ConnectionState>,
    from: Remote,
}

impl Service<Request<Incoming>> for Requests {
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        self.state.enter(Phase::Busy, &[Phase::Idle, Phase::Head]);
        let left = (!request.body().is_end_stream()).then(Arc::<AtomicBool>::default);
        let mut request = request.map(|body| match &left {
            Some(is_complete) => {
                Body::new(TrackedBody { body, is_complete: Arc::clone(is_complete) })
            }
            None => Body::empty(),
        });
        let state = Arc::clone(&self.state);
        let finish = move |mut response: Response| {
            if left.is_none_or(|is_complete| is_complete.load(Ordering::Relaxed)) {
                let (kept, is_long) = keeps_busy(response, &state);
                response = kept;
                if !is_long {
                    state.enter(Phase::Idle, &[Phase::Busy]);
                }
            } else {
                // The rest of the body is unread, so the next request cannot be parsed.
                response = close(response);
            }
            Ok(response)
        };
        if let Some(etcd) = self.app.etcd.as_ref().filter(|etcd| etcd.serves(&request)) {
            return Box::pin(etcd.respond(request, &self.from, &self.app.allowance).map(finish));
        }
        request.extensions_mut().insert(self.from.clone());
        let (request_info, app) = (RequestInfo::of(&request), Arc::clone(&self.app.dispatch));
        let slot = match self.app.allowance.admit(&request) {
            Ok(slot) => slot,
            Err(why) => {
                let rejection = with_common_headers(ApiError::from(why).into_response());
                return Box::pin(request_info.prepare_small(rejection).map(close).map(finish));
            }
        };
        let budget = Arc::clone(&self.app.allowance.limits.responses);
        Box::pin(async move {
            let response = request_info.prepare(app.respond(request).await, &budget).await;
            if response.body().size_hint().exact().is_some() {
                return finish(response);
            }
            let hold = move |error| {
                let _until_the_body_ends = &slot;
                error
            };
            finish(response.map(|body| Body::new(body.map_err(hold))))
        })
    }
}

/// Makes this the last response of its connection.
fn close(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Serves one connection until it ends, times out, or `stop` changes. Requests in flight still get
/// their responses.
pub(super) async fn serve(
    stream: Transport,
    app: App,
    state: Arc<ConnectionState>,
    stop: watch::Receiver<()>,
) -> io::Result<()> {
    let from = Remote::of(&stream, app.node.as_ref().and_then(|node| node.security()));
    let stop = from.stop_or_expiry(stop);
    let mut socket = Socket::new(stream, Arc::clone(&state));
    // On a timeout or stop during detection, fall back to HTTP/1.1, which sees the same condition
    // and closes the connection.
    let protocol = tokio::select! {
        biased;
        protocol = socket.detect_protocol() => protocol?,
        _ = state.overdue() => Protocol::Http1,
        _ = has_changed(stop.clone()) => Protocol::Http1,
    };
    let is_multiplexed = matches!(protocol, Protocol::Http2 | Protocol::Binary);
    let _slot = match is_multiplexed.then(|| app.allowance.multiplex()).transpose() {
        Ok(slot) => slot,
        Err(why) if protocol == Protocol::Binary => {
            binary::reject(&mut socket, &why.to_string()).await?;
            return linger(&mut socket.stream).await;
        }
        // Without the server's settings, a gRPC client counts the connection as failed and uses the other members.
        Err(_) => return Ok(()),
    };
    // Boxed, so that each connection has only the state of its own protocol.
    match (protocol, app.node.clone()) {
        (Protocol::Http2, _) => Box::pin(http2::serve(socket, from, app, state, stop)).await,
        (Protocol::Tls, _) => reject_tls(&mut socket.stream).await,
        (Protocol::Binary, Some(node)) => {
            let service = holdfast_service::Service::new(node);
            let limits = Arc::clone(&app.allowance.limits);
            Box::pin(binary::serve(socket, from, service, limits, state, stop)).await
        }
        _ => Box::pin(serve_http1(socket, from, app, state, stop)).await,
    }
}

/// Serves an HTTP/1.1 connection.
async fn serve_http1(
    socket: Socket,
    from: Remote,
    app: App,
    state: Arc<ConnectionState>,
    mut stop: watch::Receiver<()>,
) -> io::Result<()> {
    let requests = Requests { app, state: Arc::clone(&state), from };
    let mut connection = http1::Builder::new()
        // hyper's timeout would include the idle time between requests. `ConnectionState` times the
        // two separately.
        .header_read_timeout(None)
        // The date would come from the real clock.
        .auto_date_header(env::simulation().is_none())
        .max_buf_size(HEAD_MAX)
        .serve_connection(TokioIo::new(socket), requests);
    let overdue = tokio::select! {
        biased;
        // Read first, because a shutdown discards a request that has arrived but was not read.
        ended = &mut connection => {
            log_error(ended);
            None
        }
        // A busy connection may have used up the task's budget.
        _ = unconstrained(stop.changed()) => Some(Phase::Busy),
        phase = state.overdue() => Some(phase),
    };
    if let Some(phase) = overdue.filter(|phase| *phase != Phase::Head) {
        Pin::new(&mut connection).graceful_shutdown();
        match phase {
            Phase::Busy => log_error((&mut connection).await),
            _ => log_error(timeout(DRAIN_TIMEOUT, &mut connection).await.unwrap_or(Ok(()))),
        }
    }
    let mut stream = connection.into_parts().io.into_inner().stream;
    if overdue == Some(Phase::Head) {
        let why =
            format!("the request headers did not arrive within {} s", HEADER_TIMEOUT.as_secs());
        let response = raw_error_response(StatusCode::REQUEST_TIMEOUT, "request_timeout", &why);
        stream.write_all(response.as_bytes()).await?;
        stream.flush().await?;
    }
    match state.phase_since().0 {
        Phase::Idle | Phase::Closing => stream.shutdown().await,
        Phase::Head | Phase::Busy | Phase::Sending => linger(&mut stream).await,
    }
}
