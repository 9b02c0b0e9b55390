//! `/v1/cluster`: features that a cluster switches on once.

use super::ApiError;
use super::guard::Authenticated;
use super::kv::DeleteQuery;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use holdfast_node::error::Error;
use holdfast_service::Service;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub(super) struct EtcdEnabled {
    /// The current revision of the store.
    revision: u64,
}

pub(super) async fn enable_etcd(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<DeleteQuery>, QueryRejection>,
) -> Result<Json<EtcdEnabled>, ApiError> {
    let cx = cx.with_timeout(query?.timeout_ms);
    let revision = service.enable_history(&cx).await.map_err(Error::from)?;
    Ok(Json(EtcdEnabled { revision }))
}
