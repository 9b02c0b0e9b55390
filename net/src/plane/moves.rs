//! Runs the [`Moves`] duty, which drains nodes and rebalances partitions.

use super::runner::Runner;
use crate::node::Node;
use holdfast_consensus::message::Outcome;
use holdfast_controller::moves::Moves;
pub(crate) use holdfast_controller::moves::{LOST_AFTER, abort, complete, partition_ref as named};
use holdfast_fsm::{Answer, Command};
use std::sync::Arc;

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    Runner::new(&node, Moves::default()).run().await;
}

/// Proposes a command about a move; true if it took effect.
pub(super) async fn give(node: &Node, command: &Command) -> bool {
    let Ok(bytes) = command.encode_unique(None, node.request_id()) else { return false };
    match node.propose(bytes, std::time::Duration::from_secs(5)).await {
        Outcome::Committed { result, .. } => matches!(
            Answer::decode(&result),
            Ok(Answer::MoveStarted { .. }
                | Answer::MoveCompleted { .. }
                | Answer::MoveAborted { .. })
        ),
        _ => false,
    }
}

#[cfg(test)]
#[path = "moves_tests.rs"]
pub(crate) mod tests;
