//! Asks other nodes which partition directories they have.

use super::Node;
use super::copy::exists;
use holdfast_fsm::records::{CopyStamp, Owner};
use holdfast_partitions::plane::Place;
use hyper::Method;
use serde_json::Value;
use std::time::Duration;

/// How long an owner may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);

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
