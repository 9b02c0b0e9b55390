//! Runs the TLS handshake of client connections, and rejects clients whose use of TLS does not
//! match the port.

use super::{REJECT_TIMEOUT, Shared, reject_connection};
use crate::connection::{ConnectionState, has_changed, linger};
use axum::http::StatusCode;
use holdfast_env::timeout;
use holdfast_host::tls::{Accepted, TlsFailure};
use holdfast_socket::transport::Transport;
use std::io;
use std::net::IpAddr;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;

/// The response to a plaintext request where TLS is required.
const TLS_REQUIRED: (StatusCode, &str, &str) =
    (StatusCode::BAD_REQUEST, "tls_required", "this port speaks TLS: use https://");

impl Shared {
    /// Returns the stream to serve, or `None` if the connection was rejected. During the handshake
    /// it holds its permit, and can be evicted like an idle connection.
    pub(super) async fn handshake(
        &self,
        stream: Transport,
        state: &ConnectionState,
        stop: &watch::Receiver<()>,
    ) -> Option<Transport> {
        let Some(security) = &self.security else { return Some(stream) };
        let from = stream.peer_addr().ok().map(|from| from.ip());
        let accepted = tokio::select! {
            biased;
            accepted = async { security.accept_http(stream.into_tcp()?).await } => accepted,
            _ = state.overdue() => return None,
            () = has_changed(stop.clone()) => return None,
        };
        match accepted {
            Ok(Accepted::Stream(stream)) => return Some(Transport::Real(stream)),
            Ok(Accepted::Plain(stream)) => {
                self.log_failure(from, &TlsFailure::error("it speaks no TLS: use https://"));
                // The connection holds its permit until the rejection is sent.
                let sent =
                    timeout(REJECT_TIMEOUT, reject_connection(stream.into(), TLS_REQUIRED)).await;
                if let Err(e) = sent.unwrap_or_else(|late| Err(late.into())) {
                    tracing::debug!("failed to send the TLS hint to a plaintext client: {e}");
                }
            }
            Err(e) => self.log_failure(from, &e),
        }
        None
    }

    /// Logs a failed connection. Only TLS errors, which an operator can fix, cause a rate-limited
    /// warning.
    pub(super) fn log_failure(&self, from: Option<IpAddr>, error: &io::Error) {
        if !TlsFailure::is_in(error) {
            return tracing::debug!("an HTTP connection was cut: {error}");
        }
        self.metrics.count("holdfast_http_refused_total", "reason", "tls");
        let from = from.map_or_else(|| "somebody".to_owned(), |from| from.to_string());
        if self.log_limiter.is_due(&from, &error.to_string()) {
            tracing::warn!("no connection with a client at {from}: {error}");
        }
    }
}

/// Rejects a TLS handshake on a plaintext port. A plaintext error is easier to diagnose than a
/// closed connection.
pub(super) async fn reject_tls(stream: &mut Transport) -> io::Result<()> {
    const WHY: &str = "this port speaks no TLS: use http://";
    let response =
        crate::connection::raw_error_response(StatusCode::BAD_REQUEST, "tls_not_spoken", WHY);
    stream.write_all(response.as_bytes()).await?;
    linger(stream).await?;
    Err(TlsFailure::error(
        "it speaks TLS, and this port does not: use http://, or give this node a [tls] table",
    ))
}
