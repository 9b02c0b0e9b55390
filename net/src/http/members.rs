//! `/v1/members`: who belongs to the cluster, and changing it. The leader answers; any other node passes a
//! request on to it.

use super::{ApiError, deadline, refuse_if_out};
use crate::auth::members::vouch;
use crate::client;
use crate::config::check_name;
use crate::node::{MembershipOutcome, MembershipRequest, Node, senior};
use crate::plane::assign::is_new_leader;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, http};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{ClusterId, MemberId};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// What the leader gets on top of a request's own time, to answer a node that passed it on.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// How long the leader may take to say who is there.
pub(super) const LOOK_WITHIN: Duration = Duration::from_secs(2);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MembersQuery {
    timeout_ms: Option<u64>,
    /// Join as a learner, which does not vote (`join`).
    #[serde(default)]
    learner: bool,
    /// Name of the empty node that takes the place (`replace`).
    with: Option<String>,
    /// Set by a node that forwards the request to the leader.
    #[serde(default)]
    passed: bool,
}

/// What is to become of a member.
fn wish(verb: &str, name: &str, query: &MembersQuery) -> Option<MembershipRequest> {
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

/// The address of the leader's API, if another node leads.
fn leader(node: &Node) -> Option<String> {
    let published = node.published();
    let leader = published.replica.as_ref()?.leader.filter(|leader| *leader != node.member())?;
    let met = node.peers().acquaintances().remove(&leader)?;
    Some(met.hello.http).filter(|http| !http.is_empty())
}

/// The name of the leader, if it runs a build from before members could change.
fn older_leader(node: &Node) -> Option<String> {
    let leader = node.published().replica.as_ref()?.leader?;
    let met = node.peers().acquaintances().remove(&leader)?;
    (!met.understands.follows_changes()).then_some(met.hello.name)
}

/// Lets the leader answer. `None` if none is known that this node could ask.
async fn pass_on(
    node: &Node,
    method: http::Method,
    uri: &Uri,
    within: Duration,
) -> Option<Response> {
    let endpoint = leader(node)?;
    let joint = if uri.query().is_some() { '&' } else { '?' };
    // Over HTTP/2 the whole URI stands in a request.
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let path = format!("{path}{joint}passed=true");
    let word = vouch(node, &method, &path).await;
    match client::once_as(word, &endpoint, method, &path, within).await {
        Ok(answer) => {
            let json = [(CONTENT_TYPE, "application/json")];
            Some((answer.status, json, Body::from(answer.body)).into_response())
        }
        Err(error) => {
            tracing::debug!("the leader did not answer for the members: {error}");
            None
        }
    }
}

/// Lets the leader answer, unless this node leads and knows who is there.
pub(super) async fn at_leader(
    node: &Node,
    method: http::Method,
    uri: &Uri,
    within: Duration,
    passed: bool,
) -> Result<Option<Response>, ApiError> {
    refuse_if_out(node)?;
    if !passed && let Some(answer) = pass_on(node, method, uri, within).await {
        return Ok(Some(answer));
    }
    let until = std::time::Instant::now() + within / 2;
    loop {
        if node.published().replica.as_ref().is_none_or(|r| r.role != RoleKind::Leader) {
            return Err(no_leader(node));
        }
        if !is_new_leader(node) {
            return Ok(None);
        }
        if std::time::Instant::now() >= until {
            return Err(unavailable(
                "the leader was just elected and has not heard from the members yet",
            ));
        }
        tokio::time::sleep(super::partitions::LOOK_EVERY).await;
    }
}

/// It cannot be done now, and asking again does no harm.
pub(super) fn unavailable(why: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", why).with("may_commit", false)
}

fn no_leader(node: &Node) -> ApiError {
    let (published, me) = (node.published(), node.member());
    let replica = published.replica.as_ref();
    let other = replica.and_then(|r| Some((r, r.leader.filter(|leader| *leader != me)?)));
    unavailable(match other {
        Some((replica, leader)) => format!(
            "{} is the leader, but did not respond at {}: send the request to it directly, or correct its http_advertise",
            replica.membership.name_of(leader),
            self::leader(node).unwrap_or_else(|| "any address".to_owned()),
        ),
        None => "no leader is known; the request is safe to retry".to_owned(),
    })
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<MembersQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    if !query.passed
        && let Some(answer) = pass_on(&node, http::Method::GET, &uri, LOOK_WITHIN).await
    {
        return Ok(answer);
    }
    let published = node.published();
    let replica = published.replica.as_ref();
    let replica = replica.ok_or_else(|| {
        ApiError::not_ready(published.not_ready().unwrap_or_else(|| "the node starts".to_owned()))
    })?;
    Ok(Json(members(&node, replica)).into_response())
}

/// The configuration as this node knows it, and the empty nodes that it has met.
fn members(node: &Node, replica: &ReplicaStatus) -> Value {
    let (membership, met) = (&replica.membership, node.peers().acquaintances());
    let leads = replica.role == RoleKind::Leader;
    let member = |(id, name): (&MemberId, &String)| {
        let role = match (membership.voters.contains(id), membership.outgoing.contains(id)) {
            (true, _) => "voter",
            (false, true) => "leaving",
            (false, false) => "learner",
        };
        let peer = replica.peers.iter().find(|peer| peer.member == *id);
        let known = met.get(id);
        let me = *id == node.member();
        json!({
            "name": name,
            "member": id.to_string(),
            "role": role,
            "leads": replica.leader == Some(*id),
            "connected": me || known.is_some_and(|met| met.connections > 0),
            "behind": if me { Some(0) } else { peer.map(|p| replica.last.index.0.saturating_sub(p.match_index.0)) },
            "silent_ms": peer.and_then(|peer| peer.silent).map(|micros| micros / 1000),
            "http": if me { Some(node.peers().me().http) } else { known.map(|met| met.hello.http.clone()) },
        })
    };
    let is_empty = |id: &MemberId, cluster| {
        !membership.names.contains_key(id) && cluster == ClusterId::default()
    };
    let mut named: Vec<_> = membership.names.iter().collect();
    named.sort_by_key(|(id, name)| (*name, *id));
    let waiting = met.iter().filter(|(id, met)| is_empty(id, met.hello.cluster));
    let waiting = waiting.map(|(id, met)| {
        json!({ "name": met.hello.name, "member": id.to_string(), "http": met.hello.http })
    });
    let mut members: Value = named.into_iter().map(member).collect();
    node.add_builds(&mut members);
    json!({
        "told_by_leader": leads,
        "changing": !membership.outgoing.is_empty(),
        "members": members,
        "waiting": waiting.collect::<Vec<_>>(),
        "entry_types": node.types_json(),
    })
}

pub(super) async fn change(
    State(node): State<Arc<Node>>,
    uri: Uri,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<MembersQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path((name, verb)), Query(query)) = (path?, query?);
    // Names come back in answers and in the log.
    for name in [Some(&name), query.with.as_ref()].into_iter().flatten() {
        check_name("name", name).map_err(|e| ApiError::invalid(e.to_string()))?;
    }
    refuse_if_out(&node)?;
    let within = deadline(&node, query.timeout_ms);
    let wish = match verb.as_str() {
        "lead" => None,
        verb => Some(wish(verb, &name, &query).ok_or_else(ApiError::no_route)?),
    };
    if let Some(older) = older_leader(&node) {
        return Err(unavailable(format!(
            "{older} leads, and runs a build that knows no such command: upgrade it first"
        )));
    }
    if !query.passed
        && let Some(answer) = pass_on(&node, http::Method::POST, &uri, within + GRACE).await
    {
        return Ok(answer);
    }
    match wish {
        Some(wish) => fulfil(&node, &name, wish, within).await,
        None => lead(&node, &name, within).await,
    }
}

async fn fulfil(
    node: &Node,
    name: &str,
    wish: MembershipRequest,
    within: Duration,
) -> Result<Response, ApiError> {
    let (fulfilment, detail) = node.fulfil_explained(wish, within).await;
    match fulfilment {
        MembershipOutcome::Done { at, changed } => {
            let published = node.published();
            let members = published.replica.as_ref().map(|replica| members(node, replica));
            let mut said = members.unwrap_or_else(|| json!({}));
            said["done"] = true.into();
            said["changed"] = changed.into();
            said["index"] = at.0.into();
            let is_member =
                published.replica.as_ref().is_some_and(|r| senior(name, &r.membership).is_ok());
            if !changed && !is_member {
                said["unknown_member"] = (!node.was_member(name).await).into();
            }
            Ok(Json(said).into_response())
        }
        MembershipOutcome::Waits(why) => {
            let said = json!({
                "done": false,
                "waits_for": detail.unwrap_or_else(|| why.to_string()),
                "refused": why.is_refusal(),
                "stands": node.members_told(),
            });
            Ok((StatusCode::ACCEPTED, Json(said)).into_response())
        }
        MembershipOutcome::Refused(why) => {
            Err(ApiError::new(StatusCode::CONFLICT, "refused", why.to_string()))
        }
        MembershipOutcome::NotLeader(_) => Err(no_leader(node)),
    }
}

/// Hands leadership to a member. One that leads already is content.
async fn lead(node: &Node, name: &str, within: Duration) -> Result<Response, ApiError> {
    // A deposed leader must not report that it leads.
    if !matches!(node.barrier(within).await, Outcome::Ready { .. }) {
        return Err(no_leader(node));
    }
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(|| no_leader(node))?;
    let to = senior(name, &replica.membership)
        .map_err(|why| ApiError::new(StatusCode::NOT_FOUND, "not_found", why.to_string()))?;
    let name = replica.membership.name_of(to);
    if replica.leader != Some(to) {
        if replica.leader != Some(node.member()) {
            return Err(no_leader(node));
        }
        // Writes wait while leadership is on its way.
        let within_reach = 1000 * node.config().timing.election_max_ms;
        let peer = replica.peers.iter().find(|peer| peer.member == to);
        if peer.and_then(|peer| peer.silent).is_none_or(|silent| silent > within_reach) {
            return Err(unavailable(format!(
                "{name} does not answer now, and cannot take leadership"
            )));
        }
        match node.transfer(to, within).await {
            Outcome::Ready { .. } | Outcome::Committed { .. } => {}
            Outcome::NotCommitted(Refusal::DiskFull) => {
                let why = format!(
                    "{name} is low on disk space, and would hand leadership back immediately: free some there first"
                );
                let full = ApiError::new(StatusCode::INSUFFICIENT_STORAGE, "disk_full", why);
                return Err(full.with("may_commit", false));
            }
            other => {
                return Err(ApiError::from(crate::error::Error::from_outcome(
                    other,
                    false,
                    &node.published(),
                )));
            }
        }
    }
    Ok(Json(json!({ "done": true, "leader": name })).into_response())
}
