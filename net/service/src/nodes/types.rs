//! Responses about nodes, draining and rebalancing.

use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub struct Nodes {
    pub(super) nodes: Vec<NodeLoad>,
    /// True while partitions are being rebalanced.
    pub(super) rebalancing: bool,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct NodeLoad {
    pub(super) name: String,
    /// False for a node that has left the cluster but still owns partitions.
    pub(super) member: bool,
    pub(super) answers: bool,
    pub(super) partitions: u64,
    /// Partitions whose volume is unavailable, because the node is down or has a different disk.
    pub(super) stranded: u64,
    /// Partitions that are moving to other nodes.
    pub(super) leaving: usize,
    /// Partitions that are moving to this node.
    pub(super) coming: usize,
    /// True if the node is draining. It receives no new partitions.
    pub(super) draining: bool,
    /// True if its registered broker is dead. It receives no new partitions.
    pub(super) broker_dead: bool,
}

/// The partition moves that the operation would start.
#[derive(Serialize, JsonSchema)]
pub struct Plan {
    pub(super) summary: Vec<Between>,
    pub(super) moves: Vec<Step>,
    /// True if the list of moves is truncated.
    pub(super) more: bool,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Between {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) partitions: u64,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Step {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) from: String,
    pub(super) to: String,
}

/// The moves that draining a node would start.
#[derive(Serialize, JsonSchema)]
pub struct DrainPlan {
    pub(super) name: String,
    pub(super) partitions: u64,
    pub(super) answers: bool,
    #[serde(flatten)]
    pub(super) plan: Plan,
}

/// The requested change is complete.
#[derive(Serialize, JsonSchema)]
pub struct Finished {
    /// Present only after `resume`: false if the node was not draining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) changed: Option<bool>,
    /// Always true.
    pub(super) done: bool,
}
