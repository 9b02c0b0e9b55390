//! `/v1/brokers`.

use super::ApiError;
use super::guard::Authenticated;
use super::intake::json_of;
use super::kv::DeleteQuery;
use super::links::put_status;
use super::read_json;
use super::topics::ReadQuery;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::IntoResponse;
use holdfast_service::Service;
use holdfast_service::brokers::{Ended, Lease};

const FENCED: &str = r#"{"fence", "instance"}"#;

type Named = Result<Path<String>, PathRejection>;
type Timeout = Result<Query<DeleteQuery>, QueryRejection>;

pub(super) async fn list(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (cx, consistency) = query?.apply(cx);
    Ok(read_json(service.brokers(&cx.for_listing(), consistency).await?))
}

pub(super) async fn register(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    service.may_act_as_broker(&cx)?;
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    let asked = json_of(body, r#"{"instance", "address", "build"?, "lease_ms"?}"#).await?;
    let (is_new, lease) = service.register_broker(&cx, name, asked).await?;
    Ok((put_status(is_new), Json(lease)))
}

pub(super) async fn heartbeat(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
    body: Body,
) -> Result<Json<Lease>, ApiError> {
    service.may_act_as_broker(&cx)?;
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    Ok(Json(service.broker_heartbeat(&cx, name, json_of(body, FENCED).await?).await?))
}

pub(super) async fn release(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
    body: Body,
) -> Result<Json<Ended>, ApiError> {
    service.may_act_as_broker(&cx)?;
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    Ok(Json(service.release_broker(&cx, name, json_of(body, FENCED).await?).await?))
}

pub(super) async fn forget(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Timeout,
) -> Result<Json<Ended>, ApiError> {
    let (Path(name), cx) = (path?, cx.with_timeout(query?.timeout_ms));
    Ok(Json(service.forget_broker(&cx, name).await?))
}
