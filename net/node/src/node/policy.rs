//! Commits the first access record of a cluster.
//!
//! A cluster is closed without one. The record is for members without a peer token, which authenticate each other
//! with its secret.

use super::Node;
use crate::auth::records::{STATE_KEY, State};
use crate::auth::token;
use crate::config::Config;
use bytes::Bytes;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use holdfast_host::peer::is_loopback;
use std::time::Duration;

/// True if the node's API admits the other members only with credentials. They need none if they are all on this
/// machine, and the node trusts it.
pub(crate) fn authenticates_members(config: &Config) -> bool {
    !(config.insecure_loopback && is_loopback(&config.http_addr))
}

/// Commits the policy of a cluster that this node has bootstrapped. Returns false if that is still to be done.
pub(crate) async fn settle_policy(node: &Node, within: Duration) -> bool {
    let is_due = || node.auth().access_file().contents.founds;
    if is_due() && commit_record(node, State::closed(), None, within).await {
        // The access task writes the file. If the node stops before that, its next commit changes nothing.
        node.auth().access_file().contents.founds = false;
    }
    !is_due()
}

/// Gives members without a peer token their secret, in a cluster that was upgraded, restored or reconfigured.
///
/// The record names no policy, because nobody has decided on one.
pub(crate) async fn provide_secret(node: &Node, within: Duration) {
    let config = node.config();
    let needs_secret = config.token.is_none() && authenticates_members(config);
    if needs_secret && matches!(node.auth().stored_state(node).await, Some(None)) {
        ensure_secret(node, within).await;
    }
}

/// Commits the members' secret unless it exists. An open cluster, or one that trusts loopback, needs it only once a
/// member compares a copy.
pub(super) async fn ensure_secret(node: &Node, within: Duration) {
    let Some(stored) = node.auth().stored_state(node).await else { return };
    let has_secret = stored.as_ref().is_some_and(|it| it.record.members.is_some());
    if node.has_caught_up() && !has_secret {
        let expected = stored.as_ref().map(|it| it.bytes.clone());
        commit_record(node, stored.map_or_default(|it| it.record), expected, within).await;
    }
}

/// Commits a record with a new secret, unless the stored one is not the `expected`. Returns false if the outcome is
/// unknown or a failure.
async fn commit_record(
    node: &Node,
    mut state: State,
    expected: Option<Bytes>,
    within: Duration,
) -> bool {
    let Ok(secret) = token::random_hex::<32>() else { return false };
    state.members = Some(secret);
    let Ok(value) = serde_json::to_vec(&state) else { return false };
    let command = Command::KvCas { key: STATE_KEY.into(), expected, value: value.into() };
    let Ok(bytes) = command.encode_unique(None, node.request_id()) else { return false };
    matches!(node.propose(bytes, within).await, Outcome::Committed { .. })
}
