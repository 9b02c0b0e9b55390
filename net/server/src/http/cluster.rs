//! `/v1/cluster`: features that a cluster switches on once.

use super::ApiError;
use super::guard::Authenticated;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use holdfast_node::error::Error;
use holdfast_service::Service;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct EtcdQuery {
    /// Give later writes a revision above this one. The API must be enabled already.
    after_revision: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct EtcdEnabled {
    /// The current revision of the store.
    revision: u64,
}

pub(super) async fn enable_etcd(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<EtcdQuery>, QueryRejection>,
) -> Result<Json<EtcdEnabled>, ApiError> {
    let Query(EtcdQuery { after_revision, timeout_ms }) = query?;
    let cx = cx.with_timeout(timeout_ms);
    let revision = match after_revision {
        Some(last) => service.skip_revisions(&cx, last).await,
        None => service.enable_history(&cx).await,
    };
    Ok(Json(EtcdEnabled { revision: revision.map_err(Error::from)? }))
}
