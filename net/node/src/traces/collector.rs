//! The exporter's HTTP client. The exporter has its own thread, so requests are spawned on the
//! node's runtime.

use crate::client;
use async_trait::async_trait;
use holdfast_host::tls::Security;
use hyper::{Request, Response};
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;

/// How long the collector may take for one batch.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Collector {
    runtime: Handle,
    http: Arc<client::HttpClient>,
    /// False if the last batch failed.
    is_healthy: AtomicBool,
}

impl Collector {
    pub(super) fn new(runtime: Handle, security: Option<&Security>) -> Self {
        let http = Arc::new(client::HttpClient::new(security));
        Self { runtime, http, is_healthy: AtomicBool::new(true) }
    }

    /// Logs only the first failure and the recovery from it.
    fn note(&self, failure: Option<&str>) {
        let was_healthy = self.is_healthy.swap(failure.is_none(), Ordering::Relaxed);
        match failure {
            Some(why) if was_healthy => {
                tracing::warn!("traces are lost until the collector accepts them: {why}")
            }
            None if !was_healthy => tracing::info!("the collector accepts traces again"),
            _ => {}
        }
    }
}

async fn send(
    http: Arc<client::HttpClient>,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, HttpError> {
    let (parts, body) = request.into_parts();
    let scheme = parts.uri.scheme_str().unwrap_or("http");
    let authority = parts.uri.authority().ok_or("the collector's address has no host")?;
    let mut client = http.connect(&format!("{scheme}://{authority}")).await?;
    client.headers().extend(parts.headers);
    let reply = client.request(parts.method, parts.uri.path(), body, TIMEOUT).await?;
    let mut response = Response::new(reply.body);
    *response.status_mut() = reply.status;
    *response.headers_mut() = reply.headers;
    Ok(response)
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let sent = match self.runtime.spawn(send(Arc::clone(&self.http), request)).await {
            Ok(sent) => sent,
            Err(stopped) => Err(stopped.into()),
        };
        match &sent {
            Ok(reply) if reply.status().is_success() => self.note(None),
            Ok(reply) => self.note(Some(&format!("it responded with {}", reply.status()))),
            Err(why) => self.note(Some(&why.to_string())),
        }
        sent
    }
}
