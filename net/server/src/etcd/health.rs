//! etcd's health checks: `/health`, the named checks of `/livez` and `/readyz`, and gRPC's health service. None of them
//! needs credentials.

use super::api::Api;
use super::call::Call;
use super::format::Format;
use super::messages::{HealthRequest, HealthResponse};
use super::receive::SMALL_MAX;
use super::status::{Code, Result};
use crate::sending::with_common_headers;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use holdfast_env as env;
use holdfast_service::mvcc::Rejection;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// The statuses of gRPC's health service.
const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;
/// How often a watch of the health service checks for a change.
const WATCH_EVERY: Duration = Duration::from_millis(500);

/// Why a check fails.
type Checked = std::result::Result<(), String>;

/// The values of a query parameter.
fn parameter<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(key, _)| *key == name).map(|(_, value)| value)
}

/// True if [`probe`] responds to this request. Without etcd's parameters, `/livez` and `/readyz` belong to the HTTP API.
pub(super) fn is_probe(uri: &Uri) -> bool {
    match uri.path() {
        "/health" => true,
        "/livez" | "/readyz" => {
            parameter(uri, "verbose").chain(parameter(uri, "exclude")).next().is_some()
        }
        path => path.starts_with("/livez/") || path.starts_with("/readyz/"),
    }
}

pub(super) async fn probe(api: &Api, uri: &Uri) -> Response {
    let path = uri.path().trim_start_matches('/');
    let (root, only) = path.split_once('/').map_or((path, None), |(root, it)| (root, Some(it)));
    let service = &api.service;
    let mut checks = match root {
        "health" => {
            let serializable = parameter(uri, "serializable").any(|it| it == "true");
            return health(api, serializable).await;
        }
        "livez" => vec![("serializable_read", service.check_store())],
        _ => vec![
            ("data_corruption", service.check_integrity()),
            ("serializable_read", service.check_local_reads()),
            ("linearizable_read", service.readiness().await.map(drop)),
        ],
    };
    checks.retain(|(name, _)| match only {
        Some(only) => *name == only,
        None => !parameter(uri, "exclude").any(|excluded| excluded == *name),
    });
    let line = |(name, checked): &(&str, Checked)| match checked {
        Ok(()) => format!("[+]{name} ok\n"),
        Err(why) => format!("[-]{name} failed: {why}\n"),
    };
    let lines: String = checks.iter().map(line).collect();
    let response = if only.is_some() && checks.is_empty() {
        (StatusCode::NOT_FOUND, format!("there is no such check; /{root}?verbose lists them\n"))
    } else if checks.iter().any(|(_, checked)| checked.is_err()) {
        (StatusCode::SERVICE_UNAVAILABLE, lines)
    } else if parameter(uri, "verbose").next().is_some() {
        (StatusCode::OK, format!("{lines}ok\n"))
    } else {
        (StatusCode::OK, "ok\n".to_owned())
    };
    with_common_headers(response.into_response())
}

/// Whether this node serves the API. The `serializable` form is a liveness probe, and ignores the quorum.
async fn serves(api: &Api, serializable: bool) -> Checked {
    match serializable {
        true => api.service.check_store()?,
        false => drop(api.service.readiness().await?),
    }
    if api.is_enabled() { Ok(()) } else { Err(Rejection::Disabled.to_string()) }
}

async fn health(api: &Api, serializable: bool) -> Response {
    let problem = serves(api, serializable).await.err();
    let (status, health) = match problem {
        None => (StatusCode::OK, "true"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "false"),
    };
    let body = json!({ "health": health, "reason": problem.unwrap_or_default() });
    let mut response = Format::Json.respond(body.to_string().into());
    *response.status_mut() = status;
    response
}

/// Like etcd, a node knows only the empty name, which stands for the whole server.
async fn serving_status(api: &Api, service: &str) -> i32 {
    if !service.is_empty() {
        return SERVICE_UNKNOWN;
    }
    if serves(api, false).await.is_ok() { SERVING } else { NOT_SERVING }
}

async fn requested_service(call: &mut Call) -> Result<String> {
    let bytes = call.read(SMALL_MAX).await?;
    Ok(call.format.decode::<HealthRequest>(&bytes)?.service)
}

pub(super) async fn check(mut call: Call) -> Result<Response> {
    let service = requested_service(&mut call).await?;
    match serving_status(&call.api, &service).await {
        SERVICE_UNKNOWN => Err(Code::NotFound.with("unknown service; leave its name empty")),
        status => call.reply(HealthResponse { status }),
    }
}

/// Sends the status, and then each change of it.
pub(super) async fn watch(mut call: Call) -> Result<Response> {
    let state = (Arc::clone(&call.api), requested_service(&mut call).await?, None);
    let statuses = stream::unfold(state, |(api, service, sent)| async move {
        loop {
            let status = serving_status(&api, &service).await;
            if sent != Some(status) {
                return Some((Ok(vec![HealthResponse { status }]), (api, service, Some(status))));
            }
            env::sleep(WATCH_EVERY).await;
        }
    });
    call.reply_stream(statuses).await
}
