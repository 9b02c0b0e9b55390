//! etcd's v3 API, over gRPC and its JSON gateway. This module only translates to and from `holdfast_service::mvcc`.
//!
//! Both formats share their messages and handlers. Calls bypass the router, but share the cross-site check, the traces,
//! the connection budget and the response budget with the HTTP API.

mod api;
mod call;
mod cluster;
mod declare;
mod election;
mod format;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod health;
mod json;
mod kv;
mod lease;
mod listing;
mod messages;
mod methods;
mod pacing;
mod receive;
mod revisions;
mod snapshot;
mod status;
mod tracking;
mod watch;

pub(crate) use api::Api;

use crate::http::guard::REFUSED;
use crate::limits::{Allowance, Class, Limits};
use crate::remote::Remote;
use axum::extract::Request;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode, Version};
use axum::response::Response;
use call::Call;
use format::Format;
use futures_util::future::BoxFuture;
use holdfast_node::traces;
use holdfast_service::Service;
use methods::{METHODS, UNARY};
use status::{Code, Result};
use std::future::ready;
use std::sync::Arc;
use tracking::{Tracker, rejected};

/// The API of a node, if the build has it.
pub(crate) fn api(service: Service, limits: &Limits) -> Option<Arc<Api>> {
    Some(Arc::new(Api::new(service, Arc::clone(&limits.responses))))
}

fn gateway_path(path: &str) -> Option<&str> {
    ["/v3/", "/v3beta/"].iter().find_map(|version| path.strip_prefix(version))
}

impl Api {
    /// True if the request is for this API.
    pub(crate) fn serves(&self, request: &Request) -> bool {
        let is_grpc =
            |kind: &HeaderValue| kind == "application/grpc" || kind == "application/grpc+proto";
        match request.uri().path() {
            path if path.starts_with("/v1/") => false,
            path if path == "/version" || health::is_probe(request.uri()) => {
                request.method().is_safe()
            }
            path if gateway_path(path).is_some() => true,
            _ => {
                request.version() == Version::HTTP_2
                    && request.headers().get(CONTENT_TYPE).is_some_and(is_grpc)
            }
        }
    }

    /// The response to a request that it [serves](Self::serves), ready to be sent.
    pub(crate) fn respond(
        self: &Arc<Self>,
        request: Request,
        remote: &Remote,
        allowance: &Allowance,
    ) -> impl Future<Output = Response> + use<> {
        let format = gateway_path(request.uri().path()).map_or(Format::Grpc, |_| Format::Json);
        let mut tracker = None;
        let running = self.start(format, request, (remote, allowance), &mut tracker);
        let running = running.unwrap_or_else(|why| Box::pin(ready(Err(why))));
        let api = Arc::clone(self);
        async move {
            let result = match tracker {
                Some(tracker) => tracker.follow(running).await,
                None => running.await,
            };
            result.unwrap_or_else(|why| {
                if why.code == Code::PermissionDenied {
                    api.service.metrics().count(REFUSED, "reason", "rights");
                }
                format.reject(&why)
            })
        }
    }

    /// Sets `tracker` once the method is known, so that a rejected call is counted too.
    fn start(
        self: &Arc<Self>,
        format: Format,
        request: Request,
        (remote, allowance): (&Remote, &Allowance),
        tracker: &mut Option<Tracker>,
    ) -> Result<BoxFuture<'static, Result<Response>>> {
        let position = match request.uri().path() {
            "/version" => return Ok(Box::pin(ready(Ok(cluster::version())))),
            _ if health::is_probe(request.uri()) => {
                let (api, uri) = (Arc::clone(self), request.uri().clone());
                let slot = allowance.take(Class::Probe).map_err(|why| rejected(why, false))?;
                return Ok(Box::pin(async move {
                    let _slot = slot;
                    Ok(health::probe(&api, &uri).await)
                }));
            }
            path => methods::find(format, gateway_path(path).unwrap_or(path))?,
        };
        if request.method() != Method::POST {
            let mut response =
                format.reject(&Code::Unimplemented.with("this path takes only POST"));
            *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            return Ok(Box::pin(ready(Ok(response))));
        }
        let method = &METHODS[position];
        let tracker = tracker.insert(Tracker::new(&self.rpcs[position], method, format));
        let slot =
            allowance.take(method.class).map_err(|why| rejected(why, method.kind() == UNARY))?;
        tracker.brief = slot.brief;
        let trace = traces::start_http_span(&Method::POST, method.path, request.headers());
        let running = (method.handler)(Call::new(self, format, request, remote, slot)?);
        let status = |result: &Result<Response>| {
            result.as_ref().map_or_else(|why| why.code.http(), Response::status)
        };
        Ok(match trace {
            Some(trace) => Box::pin(trace.until(running, status)),
            None => running,
        })
    }
}
