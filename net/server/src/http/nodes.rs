//! `/v1/nodes` and `/v1/rebalance`. `GET` shows what would move, and `POST` starts it and waits for its end.

use super::ApiError;
use super::guard::Authenticated;
use super::relay::{progress, relay, routed};
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::Uri;
use axum::response::Response;
use holdfast_service::Service;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NodesQuery {
    timeout_ms: Option<u64>,
    /// Set by a node that forwards the request to the leader.
    #[serde(default)]
    passed: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DrainQuery {
    /// The node's disk is permanently lost. Other nodes take over without its records.
    #[serde(default)]
    lost: bool,
    /// Continue a change that an earlier response has reported as `recorded`. If it was cancelled, do not start it again.
    #[serde(default)]
    recorded: bool,
    timeout_ms: Option<u64>,
    /// Set by a node that forwards the request to the leader.
    #[serde(default)]
    passed: bool,
}

pub(super) async fn list(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    Ok(routed(service.nodes(&cx, &relay(&uri, query?.passed)).await?, Json))
}

pub(super) async fn drain_plan(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DrainQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    Ok(routed(service.drain_plan(&cx, &relay(&uri, query.passed), name, query.lost).await?, Json))
}

pub(super) async fn drain(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DrainQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let (cx, relay) = (cx.with_timeout(query.timeout_ms), relay(&uri, query.passed));
    Ok(routed(service.drain(&cx, &relay, &name, query.lost, query.recorded).await?, progress))
}

pub(super) async fn resume(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let (cx, relay) = (cx.with_timeout(query.timeout_ms), relay(&uri, query.passed));
    Ok(routed(service.resume(&cx, &relay, &name).await?, Json))
}

pub(super) async fn rebalance_plan(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    Ok(routed(service.rebalance_plan(&cx, &relay(&uri, query?.passed)).await?, Json))
}

pub(super) async fn rebalance(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let (cx, relay) = (cx.with_timeout(query.timeout_ms), relay(&uri, query.passed));
    Ok(routed(service.rebalance(&cx, &relay).await?, progress))
}
