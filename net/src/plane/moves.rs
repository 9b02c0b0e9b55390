//! Runs the [`Moves`] duty, which drains nodes and rebalances partitions.

use super::runner::Runner;
use crate::node::Node;
use holdfast_controller::moves::Moves;
pub(crate) use holdfast_controller::moves::{LOST_AFTER, abort, complete, partition_ref as named};
use std::sync::Arc;

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    Runner::new(&node, Moves::default()).run().await;
}

#[cfg(test)]
#[path = "moves_tests.rs"]
pub(crate) mod tests;
