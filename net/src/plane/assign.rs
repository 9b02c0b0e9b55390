//! Runs the [`Placement`] duty, and tells the API which nodes can own partitions.

use super::runner::{Runner, observe, observe_metadata};
use crate::node::Node;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_controller::placement::Placement;
use holdfast_fsm::records::Owner;
use std::sync::Arc;

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    Runner::new(&node, Placement::default()).run().await;
}

/// Returns the voters that respond and have a volume, including this node, sorted by name.
pub(crate) fn live(node: &Node, replica: &ReplicaStatus) -> Vec<Owner> {
    observe(node, replica).live_owners()
}

/// True while this node has not led long enough to rely on [`live`].
pub(crate) fn is_new_leader(node: &Node) -> bool {
    observe_metadata(node).is_some_and(|observed| observed.is_new_leader())
}
