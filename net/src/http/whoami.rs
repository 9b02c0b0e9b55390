//! `GET /v1/whoami`: who the node takes the caller for.

use super::ApiError;
use super::guard::caller;
use crate::auth::caller::Who;
use crate::node::Node;
use axum::Json;
use axum::extract::State;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

#[derive(Serialize, JsonSchema)]
pub(super) struct Identity {
    /// The name of the user; null while authentication is off.
    user: Option<String>,
    /// True if the caller may manage users.
    administrator: bool,
    /// The grants of all the caller's roles.
    grants: Vec<String>,
    /// The id of the cluster.
    cluster: String,
}

pub(super) async fn whoami(State(node): State<Arc<Node>>) -> Result<Json<Identity>, ApiError> {
    let caller = caller()?;
    Ok(Json(Identity {
        user: (caller.who != Who::Anybody).then(|| caller.name()),
        administrator: caller.is_administrator(),
        grants: caller.grants.iter().map(ToString::to_string).collect(),
        cluster: node.peers().me().cluster.to_string(),
    }))
}
