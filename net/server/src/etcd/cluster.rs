//! What clients call when they connect: version, status, members and login. Also the maintenance of a member.

use super::call::Call;
use super::format::Format;
use super::messages::{
    AlarmMember, AlarmRequest, AlarmResponse, AuthenticateRequest, AuthenticateResponse, Member,
    MembersRequest, MembersResponse, StatusResponse,
};
use super::receive::SMALL_MAX;
use super::status::{AUTH_DISABLED, Code, Result, WRONG_PASSWORD};
use axum::response::Response;
use holdfast_service::mvcc::ReplicaSummary;
use holdfast_service::{Need, RENEWAL_CONTACT_TIMEOUT};
use serde_json::json;

/// Clients select features by it. With `RejectOldCluster`, the Go client of 3.7 requires 3.6. Kubernetes requests progress
/// notifications from 3.5.13 on, and kubeadm requires 3.5.24. Version 3.7 would promise `RangeStream`.
const VERSION: &str = "3.6.18";
/// The version of the cluster and of its storage.
const MINOR_VERSION: &str = "3.6.0";
const LIST_ALARMS: i32 = 0;
const ACTIVATE_ALARM: i32 = 1;
const NO_SPACE: (i32, &str) = (1, "NOSPACE");
const CORRUPT: (i32, &str) = (2, "CORRUPT");

pub(super) fn version() -> Response {
    let body =
        json!({ "etcdserver": VERSION, "etcdcluster": MINOR_VERSION, "storage": MINOR_VERSION });
    Format::Json.respond(body.to_string().into())
}

pub(super) async fn status(mut call: Call) -> Result<Response> {
    let (cx, ()) = call.accept(Need::Read).await?;
    let service = &call.api.service;
    let (replica, (term, leader)) = (service.replica_summary(&cx)?, service.leader());
    let member = service.identity().member.0;
    let alarms = raised(&replica).map(|(_, name)| format!("memberID:{member} alarm:{name}"));
    call.reply(StatusResponse {
        header: call.api.header(service.history(&cx)?.revision),
        version: VERSION.to_owned(),
        db_size: replica.store_bytes,
        leader: leader.0,
        raft_index: replica.commit,
        raft_term: term.0,
        raft_applied_index: replica.applied,
        errors: replica.problem.into_iter().chain(alarms).collect(),
        db_size_in_use: replica.store_bytes_in_use,
        is_learner: replica.is_learner,
        storage_version: MINOR_VERSION.to_owned(),
        db_size_quota: replica.quota_bytes,
        downgrade_info: Some(()),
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

/// The alarms of this member that etcd has a type for, each with its number and its name.
fn raised(replica: &ReplicaSummary) -> impl Iterator<Item = (i32, &'static str)> + use<> {
    [replica.lacks_space.then_some(NO_SPACE), replica.is_corrupt.then_some(CORRUPT)]
        .into_iter()
        .flatten()
}

/// An alarm ends with its cause, so a request to disarm it changes nothing.
pub(super) async fn alarm(mut call: Call) -> Result<Response> {
    let (cx, AlarmRequest { action }) = call.accept(Need::Read).await?;
    if action == ACTIVATE_ALARM {
        return Err(
            Code::Unimplemented.with("Holdfast raises its alarms itself; see `holdfast health`")
        );
    }
    let service = &call.api.service;
    let member_id = service.identity().member.0;
    let listed = raised(&service.replica_summary(&cx)?).filter(|_| action == LIST_ALARMS);
    call.reply(AlarmResponse {
        header: call.api.header(service.history(&cx)?.revision),
        alarms: listed.map(|(alarm, _)| AlarmMember { member_id, alarm }).collect(),
    })
}

pub(super) async fn defragment(mut call: Call) -> Result<Response> {
    let (cx, ()) = call.accept(Need::Current).await?;
    let revision = call.api.service.defragment(cx).await?;
    call.reply(call.api.done(revision))
}

/// Ignores the credentials in the metadata: a client that renews its token still sends the old one.
pub(super) async fn authenticate(mut call: Call) -> Result<Response> {
    let AuthenticateRequest { name, password } =
        call.format.decode(&call.read(SMALL_MAX).await?)?;
    call.admit_login().await?;
    // The Go client logs in before it reopens a stream, and requires a leader if that renews leases.
    let service = &call.api.service;
    let contact_timeout = if call.requires_leader {
        RENEWAL_CONTACT_TIMEOUT
    } else {
        service.stream_contact_timeout()
    };
    let login = service.log_in(name, password, call.origin);
    match service.while_in_contact(contact_timeout, login).await {
        Ok(Some(token)) => call.reply(AuthenticateResponse { header: call.api.header(0), token }),
        Ok(None) => Err(AUTH_DISABLED),
        Err(why) => Err(WRONG_PASSWORD.for_credentials(call.note_rejection(why))),
    }
}
