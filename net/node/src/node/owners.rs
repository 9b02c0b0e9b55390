//! Asks other nodes which partition directories they have, and what is in them.

use super::Node;
use super::copy::exists;
use super::disk_work::in_directory;
use super::policy::ensure_secret;
use crate::error::Error;
use bytes::Bytes;
use holdfast_env as env;
use holdfast_fsm::records::{CopyStamp, Owner};
use holdfast_partitions::guard::Keep;
use holdfast_partitions::plane::Place;
use hyper::{Method, StatusCode};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::time::Duration;

/// How long an owner may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A member may not have applied the members' secret yet, so a rejected request is repeated this often, at this interval.
const SECRET_ATTEMPTS: usize = 5;
const SECRET_PAUSE: Duration = Duration::from_millis(100);

/// An owner's report on its copy of a partition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    Present,
    /// Its directory has disappeared.
    Missing,
    /// The owner knows another placement, or has not created the directory yet.
    Unknown,
    Unreachable,
}

/// Returns a node's response to `GET /v1/partitions` with this query. The question is what that node believes, so
/// the read is local.
pub(crate) async fn listing(node: &Node, owner: &str, query: &str) -> Option<Value> {
    let http = Some(node.peers().seen().remove(owner)?.hello.http).filter(|it| !it.is_empty())?;
    let path = format!("/v1/partitions?{query}&here=true&level=local");
    let credential = node.sign_request(&Method::GET, &path).await;
    let why = match node.http.once_as(credential, &http, Method::GET, &path, TIMEOUT).await {
        Ok(response) if response.status.is_success() => return Some(response.json()),
        Ok(response) => response.status.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::debug!("{owner} did not report its partition copies: {why}");
    None
}

/// Asks the owner of a placement for its copy.
pub async fn presence(node: &Node, owner: &Owner, copy: &CopyStamp) -> Presence {
    let (is_missing, is_present) = if *owner == node.owner() {
        (node.report().has_lost(&copy.placed), exists(&node.config().data_dir, &Place::of(copy)))
    } else {
        let topic = &copy.topic.name;
        let after = copy.partition.checked_sub(1).map(|it| format!("&after={topic}/{it}"));
        let query = format!("topic={topic}&limit=1{}", after.unwrap_or_default());
        let Some(listing) = listing(node, &owner.node, &query).await else {
            return Presence::Unreachable;
        };
        let row = &listing["partitions"][0];
        if row["placed"] != copy.placed.incarnation || row["volume"] != owner.volume.to_string() {
            return Presence::Unknown;
        }
        (row["missing"] == true, row["here"]["owns"] == true)
    };
    match (is_missing, is_present) {
        (true, _) => Presence::Missing,
        (false, true) => Presence::Present,
        (false, false) => Presence::Unknown,
    }
}

/// Why a member has not given the response that it was asked for.
#[derive(Debug, thiserror::Error)]
pub enum Silent {
    #[error("{node} does not respond at its http_advertise: {why}")]
    Unreachable { node: String, why: String },
    #[error("{0} runs an earlier release, which cannot compare copies; upgrade it")]
    Outdated(String),
    #[error("{node} has responded with an error: {why}")]
    Rejected { node: String, why: String },
}

/// Sends a request of this member to another, and returns the body of its response.
pub(crate) async fn request(
    node: &Node,
    to: &str,
    method: Method,
    path: &str,
    body: Bytes,
    within: Duration,
) -> Result<Bytes, Silent> {
    let unreachable = |why| Silent::Unreachable { node: to.to_owned(), why };
    let peer = node.peers().seen().remove(to);
    let peer = peer.ok_or_else(|| unreachable("it has not connected".to_owned()))?;
    if node.config().token.is_none() {
        ensure_secret(node, within).await;
    }
    let credential = node.sign_request(&method, path).await;
    let send = || async {
        let http = &peer.hello.http;
        let sent =
            node.http.send_as(credential.clone(), http, method.clone(), path, body.clone(), within);
        sent.await.map_err(|why| unreachable(why.to_string()))
    };
    let mut response = send().await?;
    for _ in 0..SECRET_ATTEMPTS {
        if response.status != StatusCode::UNAUTHORIZED {
            break;
        }
        env::sleep(SECRET_PAUSE).await;
        response = send().await?;
    }
    if response.status.is_success() {
        return Ok(response.body);
    }
    let error = response.json();
    if error["code"] == "no_such_route" {
        return Err(Silent::Outdated(to.to_owned()));
    }
    let why = error["message"].as_str().map_or_else(|| response.status.to_string(), str::to_owned);
    Err(Silent::Rejected { node: to.to_owned(), why })
}

/// A member's signature covers only the path and the query, so the query has this digest of the question.
pub fn digest(question: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(question))
}

/// Puts the question of a comparison to the node that has a copy, which may be this one.
pub async fn put_question(
    node: &Node,
    to: &Owner,
    question: Bytes,
    within: Duration,
) -> Result<Bytes, Silent> {
    if to.node == node.config().name {
        let response = respond(node, question).await;
        return response
            .map_err(|why| Silent::Rejected { node: to.node.clone(), why: why.message });
    }
    let path = format!("/v1/repair/compare?digest={}", digest(&question));
    request(node, &to.node, Method::POST, &path, question, within).await
}

/// Responds to the question of a comparison.
pub async fn respond(node: &Node, question: Bytes) -> Result<Bytes, Error> {
    let partitions = node.partitions().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let respond = move || {
        partitions.plane().respond(&question).map_err(|why| match why {
            Keep::StrangeReply => Error::invalid("the question is malformed or too large"),
            why => Error::unavailable(format!("cannot read the copy: {why}")),
        })
    };
    in_directory(node, respond).await
}
