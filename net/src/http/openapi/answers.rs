//! The response bodies of the handlers that still build untyped JSON; `net/scripts/openapi.py` checks that it matches
//! these schemas.
#![expect(dead_code, reason = "only their schemas are used")]

use crate::http::status::{ClusterReport, LocalReport};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value};

pub(super) fn error(schemas: &mut SchemaGenerator) -> Schema {
    schemas.subschema_for::<Error>()
}

/// Why a request failed. Some codes add more fields.
#[derive(JsonSchema)]
struct Error {
    /// A stable error code.
    code: String,
    /// A human-readable explanation.
    message: String,
    /// True if the write may still be committed despite the error.
    may_commit: Option<bool>,
}

#[derive(JsonSchema)]
pub(super) struct Outcomes {
    /// One result for each write, in request order.
    outcomes: Vec<Outcome>,
}

/// The status and response body that this write would have had as a separate request.
#[derive(JsonSchema)]
struct Outcome {
    status: u16,
}

#[derive(JsonSchema)]
pub(super) struct Confirmed {
    verdict: Verdict,
    kind: String,
    name: String,
    incarnation: u64,
    /// The index of the entry that deleted it.
    deleted_at: Option<u64>,
    /// The leader, confirmed by a quorum.
    leader: String,
    term: u64,
    index: u64,
}

#[derive(JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Gone,
    Live,
}

/// The whole cluster, or with `scope=local` one node.
#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum Status {
    Cluster(ClusterReport),
    Local(Box<LocalReport>),
}

#[derive(JsonSchema)]
pub(super) struct Members {
    /// False if the response comes from a follower, whose information may be incomplete.
    told_by_leader: bool,
    /// True while a membership change is in progress.
    changing: bool,
    members: Vec<Member>,
    /// Empty nodes that can be added to the cluster.
    waiting: Vec<Waiting>,
}

#[derive(JsonSchema)]
struct Member {
    name: String,
    member: String,
    /// `voter`, `learner` or `leaving`.
    role: String,
    leads: bool,
    connected: bool,
    /// Replication lag in entries.
    behind: Option<u64>,
    silent_ms: Option<u64>,
    http: Option<String>,
}

#[derive(JsonSchema)]
struct Waiting {
    name: String,
    member: String,
    http: String,
}

/// The requested change is complete. Most membership operations also return the members.
#[derive(JsonSchema)]
pub(super) struct Changed {
    done: bool,
}

/// Any JSON object.
pub(super) type Anything = Map<String, Value>;

#[derive(JsonSchema)]
pub(super) struct Partitions {
    partitions: Vec<Partition>,
    next: Option<String>,
    applied: u64,
    /// The name of the responding node.
    told_by: String,
}

#[derive(JsonSchema)]
struct Partition {
    topic: String,
    /// The incarnation of the topic.
    incarnation: u64,
    partition: u32,
    /// Its owner.
    node: String,
    volume: String,
    placed: u64,
    /// The number of records that the owner had when it took over.
    length: u64,
    /// The last forced move, which did not copy the previous owner's records.
    forced_at: Option<u64>,
    /// Null unless the partition is moving.
    moving: Option<Moving>,
    /// Present only with `here=true`; null if this node has no directory for it yet.
    here: Option<Here>,
}

#[derive(JsonSchema)]
struct Moving {
    /// The number of the move.
    #[serde(rename = "move")]
    of: u64,
    node: String,
    volume: String,
}

#[derive(JsonSchema)]
struct Here {
    /// False while the partition is moving to this node.
    owns: bool,
    /// Relative to the node's data directory.
    dir: String,
    /// True if the directory contains only the node's stamp file.
    empty: bool,
}

#[derive(JsonSchema)]
pub(super) struct Nodes {
    nodes: Vec<Node>,
    /// True while partitions are being rebalanced.
    rebalancing: bool,
}

#[derive(JsonSchema)]
struct Node {
    name: String,
    /// False for a node that has left the cluster but still owns partitions.
    member: bool,
    answers: bool,
    partitions: u64,
    /// Partitions whose volume is unavailable, because the node is down or has a different disk.
    stranded: u64,
    /// Partitions that are moving to other nodes.
    leaving: u64,
    /// Partitions that are moving to this node.
    coming: u64,
    /// True if the node is draining. It receives no new partitions.
    draining: bool,
    /// True if its registered broker is dead. It receives no new partitions.
    broker_dead: bool,
}

/// The partition moves that the operation would start.
#[derive(JsonSchema)]
pub(super) struct Plan {
    summary: Vec<Between>,
    moves: Vec<Step>,
    /// True if the list of moves is truncated.
    more: bool,
}

#[derive(JsonSchema)]
struct Between {
    from: String,
    to: String,
    partitions: u64,
}

#[derive(JsonSchema)]
struct Step {
    topic: String,
    partition: u32,
    from: String,
    to: String,
}
