//! What a connection proves about its client.

use axum::http::HeaderMap;
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_host::tls::{Certified, Security};
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::Origin;
use holdfast_socket::transport::Transport;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Headers that a proxy adds to the requests of others.
const FORWARDED: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];
/// A connection is asked to close this long before its certificate expires, so that no request fails for that.
const CLOSE_AHEAD_MS: u64 = 10_000;
/// The wall clock can jump, so it is read this often.
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(crate) struct Remote {
    pub(crate) origin: Origin,
    certificate: Option<Arc<Certified>>,
}

impl Remote {
    pub(crate) fn of(stream: &Transport, security: Option<&Arc<Security>>) -> Self {
        let certificate =
            security.and_then(|security| security.certified(stream.real()?)).map(Arc::new);
        Self { origin: Origin::of(stream), certificate }
    }

    /// Like `stop`, but it also fires when the certificate that names the user expires. A client presents a renewed
    /// certificate only on a new connection.
    pub(crate) fn stop_or_expiry(&self, mut stop: watch::Receiver<()>) -> watch::Receiver<()> {
        let Some(certificate) = &self.certificate else { return stop };
        let ahead_ms = certificate.expires_ms.saturating_sub(CLOSE_AHEAD_MS);
        // A client that has come back with the same certificate may use it to the end.
        let close_ms =
            if clock::wall_millis() < ahead_ms { ahead_ms } else { certificate.expires_ms };
        let (close, closing) = watch::channel(());
        env::spawn(async move {
            let expiry = async {
                while let Some(left_ms @ 1..) = close_ms.checked_sub(clock::wall_millis()) {
                    env::sleep(CHECK_EVERY.min(Duration::from_millis(left_ms))).await;
                }
            };
            tokio::select! {
                biased;
                _ = stop.changed() => {}
                () = expiry => {}
                () = close.closed() => {}
            }
            close.send_replace(());
            // A server that stops waits until every connection has dropped its `stop`.
            close.closed().await;
            drop(stop);
        });
        closing
    }

    /// What applies to one request. A proxy lends neither its machine nor its certificate to its callers.
    pub(crate) fn for_request(&self, headers: &HeaderMap) -> Self {
        let mut remote = self.clone();
        if headers.keys().any(|name| FORWARDED.contains(&name.as_str())) {
            (remote.origin.is_local, remote.certificate) = (false, None);
        }
        remote
    }

    /// The certificate counts only without other credentials, so wrong ones never fall back to it.
    pub(crate) fn or_certificate(&self, presented: PresentedCredentials) -> PresentedCredentials {
        match (presented, &self.certificate) {
            (PresentedCredentials::Nothing, Some(subject)) => {
                PresentedCredentials::Certificate(Arc::clone(subject))
            }
            (presented, _) => presented,
        }
    }
}
