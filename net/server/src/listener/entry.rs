//! How connections begin on a port that speaks TLS, and what those hear that do not go together with the port.

use super::{PART_WITHIN, Shared, part};
use crate::connection::{Pulse, has_changed, linger};
use axum::http::StatusCode;
use holdfast_client::stream::Stream;
use holdfast_host::tls::{Entered, NoTls};
use std::io;
use std::net::IpAddr;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// What somebody reads who speaks no TLS where it is demanded.
const PLAIN: (StatusCode, &str, &str) =
    (StatusCode::BAD_REQUEST, "tls_required", "this port speaks TLS: use https://");

impl Shared {
    /// The connection as it goes on; `None` if it does not. It has its place meanwhile, and gives it up as an idle
    /// one does.
    pub(super) async fn enter(
        &self,
        stream: TcpStream,
        pulse: &Pulse,
        stop: &watch::Receiver<()>,
    ) -> Option<Stream> {
        let Some(security) = &self.security else { return Some(Stream::Plain(stream)) };
        let from = stream.peer_addr().ok().map(|from| from.ip());
        let entered = tokio::select! {
            entered = security.enter_http(stream) => entered,
            _ = pulse.overdue() => return None,
            () = has_changed(stop.clone()) => return None,
        };
        match entered {
            Ok(Entered::Stream(stream)) => return Some(stream),
            Ok(Entered::Plain(stream)) => {
                self.complain(from, &NoTls::error("it speaks no TLS: use https://"));
                // It has a place until then.
                let parting = timeout(PART_WITHIN, part(Stream::Plain(stream), PLAIN)).await;
                if let Err(e) = parting.unwrap_or_else(|late| Err(late.into())) {
                    tracing::debug!("failed to send the TLS hint to a plaintext client: {e}");
                }
            }
            Err(e) => self.complain(from, &e),
        }
        None
    }

    /// Says why a connection came to nothing: at first, and then ever more seldom, if somebody can do something
    /// about it.
    pub(super) fn complain(&self, from: Option<IpAddr>, error: &io::Error) {
        if !NoTls::is_in(error) {
            return tracing::debug!("an HTTP connection was cut: {error}");
        }
        self.metrics.count("holdfast_http_refused_total", "reason", "tls");
        let from = from.map_or_else(|| "somebody".to_owned(), |from| from.to_string());
        if self.said.is_due(&from, &error.to_string()) {
            tracing::warn!("no connection with a client at {from}: {error}");
        }
    }
}

/// Tells a client that begins TLS where nobody speaks it. What it reads is no TLS either, and says more to whoever
/// looks at it than a closed connection.
pub(super) async fn refuse_tls(stream: &mut Stream) -> io::Result<()> {
    const WHY: &str = "this port speaks no TLS: use http://";
    let answer = crate::connection::last_words(StatusCode::BAD_REQUEST, "tls_not_spoken", WHY);
    stream.write_all(answer.as_bytes()).await?;
    linger(stream).await?;
    Err(NoTls::error(
        "it speaks TLS, and this port does not: use http://, or give this node a [tls] table",
    ))
}
