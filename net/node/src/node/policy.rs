//! Commits the access policy of a new cluster.

use super::Node;
use crate::auth::records::{STATE_KEY, State};
use crate::auth::token;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use std::time::Duration;

/// Commits the policy of a cluster that this node has bootstrapped. Returns false if that is still to be done.
pub(crate) async fn settle_policy(node: &Node, within: Duration) -> bool {
    let is_due = || node.auth().access_file().contents.founds;
    if is_due() && commit_policy(node, within).await {
        // The access task writes the file. If the node stops before that, its next commit changes nothing.
        node.auth().access_file().contents.founds = false;
    }
    !is_due()
}

/// Commits that remote callers need credentials, unless a policy already exists.
async fn commit_policy(node: &Node, within: Duration) -> bool {
    let Ok(secret) = token::random_hex::<32>() else { return false };
    let state = State::rejecting_remote(secret);
    let Ok(value) = serde_json::to_vec(&state) else { return false };
    let command = Command::KvCas { key: STATE_KEY.into(), expected: None, value: value.into() };
    let Ok(bytes) = command.encode_unique(None, node.request_id()) else { return false };
    matches!(node.propose(bytes, within).await, Outcome::Committed { .. })
}
