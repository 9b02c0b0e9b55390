//! `/v1/confirm`.

use super::ApiError;
use super::guard::Authenticated;
use super::intake::json_body;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use holdfast_service::Service;
use holdfast_service::confirm::Confirmed;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConfirmQuery {
    timeout_ms: Option<u64>,
}

pub(super) async fn confirm(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ConfirmQuery>, QueryRejection>,
    body: Body,
) -> Result<Json<Confirmed>, ApiError> {
    let (Query(query), body) = (query?, json_body(body).await?);
    let body = serde_json::from_slice(&body).map_err(|e| {
        ApiError::invalid(format!("the body must be {{\"kind\", \"name\", \"incarnation\"}}: {e}"))
    })?;
    Ok(Json(service.confirm(&cx.with_timeout(query.timeout_ms), body).await?))
}
