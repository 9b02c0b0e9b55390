//! `/v1/status` and `/v1/next-step`.

use super::ApiError;
use super::guard::Authenticated;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use holdfast_service::Service;
use holdfast_service::next_step::Steps;
use holdfast_service::status::Status;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Scope {
    /// Every member.
    #[default]
    Cluster,
    /// Only the responding node.
    Local,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StatusQuery {
    #[serde(default)]
    scope: Scope,
}

pub(super) async fn status(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<StatusQuery>, QueryRejection>,
) -> Result<Json<Status>, ApiError> {
    Ok(Json(service.status(&cx, query?.scope == Scope::Local).await?))
}

pub(super) async fn next_step(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
) -> Result<Json<Steps>, ApiError> {
    Ok(Json(service.next_steps(&cx).await?.into()))
}
