//! `/v1/members`.

use super::ApiError;
use super::guard::Authenticated;
use super::relay::{progress, relay, routed};
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use holdfast_host::MembershipRequest;
use holdfast_node::config::check_name;
use holdfast_service::Service;
use holdfast_service::member_goals::GoalEdit;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MembersQuery {
    timeout_ms: Option<u64>,
    /// Join as a learner, which does not vote (`join`).
    #[serde(default)]
    learner: bool,
    /// The name of the empty node that replaces the member (`replace`).
    with: Option<String>,
    /// Continue a change that an earlier response has reported as `recorded`. If it was cancelled, do not start it again.
    #[serde(default)]
    recorded: bool,
    /// Set by a node that forwards the request to the leader.
    #[serde(default)]
    passed: bool,
}

/// Returns the membership request for a verb.
fn request(verb: &str, name: &str, query: &MembersQuery) -> Option<MembershipRequest> {
    let name = name.to_owned();
    Some(match verb {
        "join" => MembershipRequest::Join { name, votes: !query.learner },
        "promote" => MembershipRequest::Promote { name },
        "leave" | "forget" => MembershipRequest::Leave { name, lost: verb == "forget" },
        "replace" => MembershipRequest::Replace {
            by: query.with.clone().unwrap_or_else(|| name.clone()),
            name,
        },
        _ => return None,
    })
}

pub(super) async fn list(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    query: Result<Query<MembersQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    Ok(routed(service.members(&cx, &relay(&uri, query?.passed)).await?, Json))
}

pub(super) async fn change(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<MembersQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path((name, verb)), Query(query)) = (path?, query?);
    if let Some(with) = &query.with {
        check_name("name", with).map_err(|e| ApiError::invalid(e.to_string()))?;
    }
    let cx = cx.with_timeout(query.timeout_ms);
    let relay = relay(&uri, query.passed);
    let edit = |edit| service.edit_goal(&cx, &name, edit);
    let request = match verb.as_str() {
        "lead" => None,
        "cancel" => return Ok(Json(edit(GoalEdit::Cancel).await?).into_response()),
        "leave-when-drained" => {
            return Ok(Json(edit(GoalEdit::LeaveWhenDrained).await?).into_response());
        }
        verb => Some(request(verb, &name, &query).ok_or_else(ApiError::no_route)?),
    };
    Ok(routed(service.pursue_change(&cx, &relay, &name, request, query.recorded).await?, progress))
}
