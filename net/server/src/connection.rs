//! The state and timeouts of a client connection, and the detection of its protocol.
//!
//! Guarantees: an idle connection is evicted when a new one needs its permit. Request headers must
//! arrive within a timeout. A response is delivered even if the client is still sending.

use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_consensus::wire::FRAME_MAGIC;
use holdfast_env::{self as env, clock, timeout};
use holdfast_host::tls::HANDSHAKE;
use holdfast_socket::transport::Transport;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::{Notify, watch};

/// The idle timeout. It exceeds those of common load balancers and clients (Google's 600 s is the
/// longest), so they close first. If the server closed first, it would sometimes race with a
/// request, whose outcome would then be unknown.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
/// The timeout for a request's headers, counted from the first byte.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the client of a closing connection may take to read its remaining responses.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an evicted connection still accepts requests that were already in transit. The new
/// connection waits longer than this for the permit.
pub(crate) const EVICTION_GRACE: Duration = Duration::from_secs(1);
/// How long a client may stall while it reads a long response.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection is evicted only after this idle time, because an active client is likely to send
/// another request.
const EVICTABLE_AFTER: Duration = Duration::from_secs(1);
/// The HTTP/2 connection preface (RFC 9113, section 3.4). No HTTP/1.1 request starts with it.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of a connection's read buffer, which limits the request headers.
pub(crate) const HEAD_MAX: usize = 32 << 10;
/// Copying a response up to this size into one buffer costs less than a vectored write.
const COPIED_MAX: usize = 1024;
/// How long unwanted input is drained before the connection is closed anyway.
pub(crate) const LINGER: Duration = Duration::from_secs(30);
/// Draining ends if no input arrives for this duration.
pub(crate) const LINGER_IDLE: Duration = Duration::from_secs(2);

/// A connection's current activity.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No request is in flight.
    Idle,
    /// A request's headers are being received.
    Head,
    /// A request is being handled.
    Busy,
    /// A long response is being sent. The phase restarts whenever the client takes a chunk.
    Sending,
    /// The connection is being evicted.
    Closing,
}

/// A connection's phase and when it started. Its socket, its requests and the listener share it.
#[derive(Debug)]
pub(crate) struct ConnectionState {
    phase_since: Mutex<(Phase, Instant)>,
    evicted: Notify,
}

impl ConnectionState {
    pub(crate) fn new() -> Self {
        Self { phase_since: Mutex::new((Phase::Idle, clock::instant())), evicted: Notify::new() }
    }

    pub(crate) fn phase_since(&self) -> (Phase, Instant) {
        *self.phase_since.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves to `phase` if the current phase is one of `before`.
    pub(crate) fn enter(&self, phase: Phase, before: &[Phase]) {
        let mut phase_since = self.phase_since.lock().unwrap_or_else(PoisonError::into_inner);
        if before.contains(&phase_since.0) {
            *phase_since = (phase, clock::instant());
        }
    }

    /// Returns when the connection became idle, if that was long enough ago to evict it.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        let (phase, since) = self.phase_since();
        (phase == Phase::Idle && clock::since(since) >= EVICTABLE_AFTER).then_some(since)
    }

    /// Evicts the connection if it is idle.
    pub(crate) fn close(&self) {
        self.enter(Phase::Closing, &[Phase::Idle]);
        self.evicted.notify_one();
    }

    /// Records that a request is in flight.
    pub(crate) fn set_busy(&self) {
        self.enter(Phase::Busy, &[Phase::Idle, Phase::Head]);
    }

    /// Records that the last response was sent.
    pub(crate) fn set_idle(&self) {
        self.enter(Phase::Idle, &[Phase::Busy]);
    }

    /// Waits until the connection times out or is evicted, and returns its phase.
    pub(crate) async fn overdue(&self) -> Phase {
        loop {
            let (phase, since) = self.phase_since();
            let limit = match phase {
                Phase::Idle => IDLE_TIMEOUT,
                Phase::Head => HEADER_TIMEOUT,
                // Requests have deadlines of their own.
                Phase::Busy => Duration::MAX,
                Phase::Sending => STALL_TIMEOUT,
                Phase::Closing => Duration::ZERO,
            };
            let left = limit.saturating_sub(clock::since(since));
            if left.is_zero() {
                return phase;
            }
            // Wake early enough to enforce the timeout of headers that start during the sleep.
            let timer = env::sleep(left.min(HEADER_TIMEOUT));
            tokio::select! {
                biased;
                () = timer => {}
                () = self.evicted.notified() => {}
            }
        }
    }
}

/// The protocol that a client uses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2.
    Http2,
    /// The binary protocol.
    Binary,
    /// An unexpected TLS handshake.
    Tls,
}

/// A socket that records when an HTTP/1.1 request starts.
pub(crate) struct Socket {
    pub(crate) stream: Transport,
    /// `None` for other protocols, in which incoming bytes need not belong to a request.
    state: Option<Arc<ConnectionState>>,
    /// Bytes that were read to detect the protocol, and have not been consumed yet.
    pub(crate) peeked: Bytes,
}

impl Socket {
    pub(crate) fn new(stream: Transport, state: Arc<ConnectionState>) -> Self {
        Self { stream, state: Some(state), peeked: Bytes::new() }
    }

    fn note_head(&self) {
        if let Some(state) = &self.state {
            state.enter(Phase::Head, &[Phase::Idle]);
        }
    }

    /// Reads until the first bytes identify the protocol.
    pub(crate) async fn detect_protocol(&mut self) -> io::Result<Protocol> {
        let (mut first, mut length) = ([0; PREFACE.len()], 0);
        loop {
            let seen = &first[..length];
            let protocol = match seen {
                _ if seen == PREFACE => Protocol::Http2,
                _ if seen.starts_with(&FRAME_MAGIC) => Protocol::Binary,
                _ if PREFACE.starts_with(seen) || FRAME_MAGIC.starts_with(seen) => {
                    let read = self.stream.read(&mut first[length..]).await?;
                    if read == 0 {
                        return Ok(Protocol::Http1);
                    }
                    self.note_head();
                    length += read;
                    self.peeked = Bytes::copy_from_slice(&first[..length]);
                    continue;
                }
                [HANDSHAKE, ..] => return Ok(Protocol::Tls),
                _ => return Ok(Protocol::Http1),
            };
            if let Some(state) = self.state.take() {
                state.enter(Phase::Idle, &[Phase::Head]);
            }
            return Ok(protocol);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.peeked.is_empty() {
            let length = self.peeked.len().min(buffer.remaining());
            buffer.put_slice(&self.peeked.split_to(length));
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if buffer.filled().len() > before {
            self.note_head();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = bytes.iter().map(|part| part.len()).sum();
        if length > COPIED_MAX {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, bytes);
        }
        let (mut joined, mut at) = ([0; COPIED_MAX], 0);
        for part in bytes {
            joined[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        Pin::new(&mut self.stream).poll_write(cx, &joined[..length])
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Does nothing. The owner closes the stream, because it may have to drain the input first.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

pub(crate) async fn has_changed(mut stop: watch::Receiver<()>) {
    // An error means that the server is gone.
    drop(stop.changed().await);
}

pub(crate) fn log_error(ended: hyper::Result<()>) {
    if let Err(e) = ended {
        tracing::debug!("an HTTP connection ended: {e}");
    }
}

/// Closes a connection whose client may still be sending, and discards its input until it closes
/// too. Closing with unread input would reset the connection and lose the response (RFC 9112,
/// section 9.6).
pub(crate) async fn linger(stream: &mut Transport) -> io::Result<()> {
    stream.shutdown().await?;
    let mut rest = vec![0; 16 << 10];
    let read = async {
        while matches!(timeout(LINGER_IDLE, stream.read(&mut rest)).await, Ok(Ok(1..))) {}
    };
    if timeout(LINGER, read).await.is_err() {
        tracing::debug!("an HTTP client kept sending after its response");
    }
    Ok(())
}

/// Formats the final error response of a connection, without hyper.
pub(crate) fn raw_error_response(status: StatusCode, code: &str, message: &str) -> String {
    let body =
        serde_json::json!({ "code": code, "message": message, "may_commit": false }).to_string();
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncache-control: no-store\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_error_response_is_well_formed() {
        let text =
            raw_error_response(StatusCode::SERVICE_UNAVAILABLE, "too_many_connections", "why");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        assert!(head.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{head}");
        assert!(head.contains(&format!("content-length: {}", body.len())), "{head}");
        let parsed: serde_json::Value = serde_json::from_str(body).expect("JSON");
        assert_eq!(
            (&parsed["code"], &parsed["may_commit"]),
            (&"too_many_connections".into(), &false.into())
        );
    }

    #[test]
    fn only_an_idle_connection_is_evicted() {
        let state = ConnectionState::new();
        assert_eq!(state.idle_since(), None, "it has just connected");
        let long_ago = Instant::now().checked_sub(EVICTABLE_AFTER).expect("after the boot");
        *state.phase_since.lock().expect("unpoisoned") = (Phase::Idle, long_ago);
        assert_eq!(state.idle_since(), Some(long_ago));
        state.enter(Phase::Head, &[Phase::Idle]);
        state.close();
        assert_eq!(state.phase_since().0, Phase::Head, "a started request is served");
        state.enter(Phase::Idle, &[Phase::Head]);
        state.close();
        assert_eq!((state.phase_since().0, state.idle_since()), (Phase::Closing, None));
    }
}
