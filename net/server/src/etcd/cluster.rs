//! What clients call when they connect: version, health, status, members and login.

use super::api::Api;
use super::call::Call;
use super::format::Format;
use super::messages::{
    AlarmRequest, AuthenticateRequest, AuthenticateResponse, Member, MembersRequest,
    MembersResponse, StatusResponse,
};
use super::receive::SMALL_MAX;
use super::status::{AUTH_DISABLED, Code, Result, WRONG_PASSWORD};
use axum::http::StatusCode;
use axum::response::Response;
use holdfast_service::Need;
use holdfast_service::mvcc::Rejection;
use serde_json::json;

/// Clients select features by it. Kubernetes requests progress notifications from this version on.
const VERSION: &str = "3.5.13";
const CLUSTER_VERSION: &str = "3.5.0";
const ACTIVATE_ALARM: i32 = 1;

pub(super) fn version() -> Response {
    let body = json!({ "etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION });
    Format::Json.respond(body.to_string().into())
}

pub(super) async fn health(api: &Api) -> Response {
    let problem = api.service.readiness().await.err();
    let problem = problem.or_else(|| (!api.is_enabled()).then(|| Rejection::Disabled.to_string()));
    let (status, health) = match problem {
        None => (StatusCode::OK, "true"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "false"),
    };
    let body = json!({ "health": health, "reason": problem.unwrap_or_default() });
    let mut response = Format::Json.respond(body.to_string().into());
    *response.status_mut() = status;
    response
}

pub(super) async fn status(mut call: Call) -> Result<Response> {
    let (cx, ()) = call.accept(Need::Read).await?;
    let service = &call.api.service;
    let (replica, (term, leader)) = (service.replica_summary(&cx)?, service.leader());
    call.reply(StatusResponse {
        header: call.api.header(service.history(&cx)?.revision),
        version: VERSION.to_owned(),
        db_size: replica.store_bytes,
        leader: leader.0,
        raft_index: replica.commit,
        raft_term: term.0,
        raft_applied_index: replica.applied,
        errors: replica.problem.into_iter().collect(),
        // Tools try to defragment if the two sizes differ.
        db_size_in_use: replica.store_bytes,
        is_learner: replica.is_learner,
    })
}

pub(super) async fn members(mut call: Call) -> Result<Response> {
    let (cx, MembersRequest { linearizable }) = call.accept(Need::Read).await?;
    let endpoints = call.api.service.endpoints(&cx, linearizable).await?;
    let members = endpoints.into_iter().map(|endpoint| Member {
        id: endpoint.member.0,
        name: endpoint.name,
        client_urls: endpoint.url.into_iter().collect(),
        is_learner: endpoint.is_learner,
    });
    let header = call.api.header(call.api.service.history(&cx)?.revision);
    call.reply(MembersResponse { header, members: members.collect() })
}

/// The list is always empty, because no condition needs an operator to clear it.
pub(super) async fn alarm(mut call: Call) -> Result<Response> {
    let (cx, AlarmRequest { action }) = call.accept(Need::Read).await?;
    if action == ACTIVATE_ALARM {
        return Err(
            Code::Unimplemented.with("Holdfast has no alarms to raise; see `holdfast health`")
        );
    }
    call.reply(call.api.done(call.api.service.history(&cx)?.revision))
}

/// Ignores the credentials in the metadata: a client that renews its token still sends the old one.
pub(super) async fn authenticate(mut call: Call) -> Result<Response> {
    let AuthenticateRequest { name, password } =
        call.format.decode(&call.read(SMALL_MAX).await?)?;
    match call.api.service.log_in(name, password, call.origin).await {
        Ok(Some(token)) => call.reply(AuthenticateResponse { header: call.api.header(0), token }),
        Ok(None) => Err(AUTH_DISABLED),
        Err(why) => Err(WRONG_PASSWORD.for_credentials(call.note_rejection(why))),
    }
}
