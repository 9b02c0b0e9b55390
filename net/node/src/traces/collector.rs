//! The way to the collector: the exporter runs on a thread of its own, and connections belong to the runtime.

use crate::client::Client;
use async_trait::async_trait;
use hyper::{Request, Response};
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;

/// How long the collector may take for one batch.
const WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Collector {
    runtime: Handle,
    /// It took the last batch, or there was none.
    works: AtomicBool,
}

impl Collector {
    pub(super) fn new(runtime: Handle) -> Self {
        Self { runtime, works: AtomicBool::new(true) }
    }

    /// Says once that it does not work, and once that it does again.
    fn note(&self, failure: Option<&str>) {
        let worked = self.works.swap(failure.is_none(), Ordering::Relaxed);
        match failure {
            Some(why) if worked => {
                tracing::warn!("traces are lost until the collector accepts them: {why}")
            }
            None if !worked => tracing::info!("the collector accepts traces again"),
            _ => {}
        }
    }
}

async fn send(request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
    let (parts, body) = request.into_parts();
    let scheme = parts.uri.scheme_str().unwrap_or("http");
    let place = parts.uri.authority().ok_or("the collector's address has no host")?;
    let mut client = Client::connect(&format!("{scheme}://{place}")).await?;
    // The collector is none of the nodes: it is shown none of their credentials.
    client.shown = None;
    client.headers().extend(parts.headers);
    let answer = client.request(parts.method, parts.uri.path(), body, WITHIN).await?;
    let mut response = Response::new(answer.body);
    *response.status_mut() = answer.status;
    *response.headers_mut() = answer.headers;
    Ok(response)
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let sent = match self.runtime.spawn(send(request)).await {
            Ok(sent) => sent,
            Err(stopped) => Err(stopped.into()),
        };
        match &sent {
            Ok(answer) if answer.status().is_success() => self.note(None),
            Ok(answer) => self.note(Some(&format!("it responded with {}", answer.status()))),
            Err(why) => self.note(Some(&why.to_string())),
        }
        sent
    }
}
