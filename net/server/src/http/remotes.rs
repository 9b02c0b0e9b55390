//! `/v1/remotes`.

use super::guard::Authenticated;
use super::intake::json_of;
use super::kv::DeleteQuery;
use super::links::{DetachQuery, put_status};
use super::topics::ReadQuery;
use super::{ApiError, read_json};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use holdfast_service::Service;
use holdfast_service::remotes::{Changed, Fed, Resealed};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveQuery {
    /// Also remove the remote's feeds.
    #[serde(default)]
    force: bool,
    timeout_ms: Option<u64>,
}

type Named = Result<Path<String>, PathRejection>;
type OfFeed = Result<Path<(String, String)>, PathRejection>;
type Timeout = Result<Query<DeleteQuery>, QueryRejection>;

pub(super) async fn list(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (cx, consistency) = query?.apply(cx);
    Ok(read_json(service.list_remotes(&cx.for_listing(), consistency).await?))
}

pub(super) async fn credential(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), (cx, consistency)) = (path?, query?.apply(cx));
    let credential = service.remote_credential(&cx, name, consistency).await?;
    Ok(([(CACHE_CONTROL, "no-store")], read_json(credential)))
}

pub(super) async fn create(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    let new = json_of(body, r#"{"url", "credential", "user"?, "note"?}"#).await?;
    let created = service.create_remote(&cx, name, new).await?;
    Ok((put_status(created.changed), Json(created)))
}

pub(super) async fn change(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
    body: Body,
) -> Result<Json<Changed>, ApiError> {
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    let form = r#"{"url"?, "user"?, "credential"?, "note"?, "version"?}"#;
    Ok(Json(service.change_remote(&cx, name, json_of(body, form).await?).await?))
}

pub(super) async fn remove(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Result<Query<RemoveQuery>, QueryRejection>,
) -> Result<Json<Changed>, ApiError> {
    let (Path(name), Query(RemoveQuery { force, timeout_ms })) = (path?, query?);
    Ok(Json(service.remove_remote(&cx.with_timeout(timeout_ms), name, force).await?))
}

pub(super) async fn reseal(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Timeout,
) -> Result<Json<Resealed>, ApiError> {
    Ok(Json(service.reseal(&cx.with_timeout(query?.timeout_ms)).await?))
}

pub(super) async fn attach(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: OfFeed,
    query: Timeout,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(feed), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    let new = json_of(body, r#"{"parent", "parent_incarnation"?, "tails"?}"#).await?;
    let (is_new, attached) = service.attach_feed(&cx, feed, new).await?;
    Ok((put_status(is_new), Json(attached)))
}

pub(super) async fn steer(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: OfFeed,
    query: Timeout,
    body: Body,
) -> Result<Json<Fed>, ApiError> {
    let (Path(feed), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    let change = json_of(body, r#"{"attachment", "paused"?, "skip_to"?}"#).await?;
    Ok(Json(service.change_feed(&cx, feed, change).await?))
}

pub(super) async fn detach(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: OfFeed,
    query: Result<Query<DetachQuery>, QueryRejection>,
) -> Result<Json<Fed>, ApiError> {
    let (Path(feed), Query(DetachQuery { attachment, timeout_ms })) = (path?, query?);
    Ok(Json(service.detach_feed(&cx.with_timeout(timeout_ms), feed, attachment).await?))
}
