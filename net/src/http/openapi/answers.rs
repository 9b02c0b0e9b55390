//! The response bodies. Handlers build their JSON separately; `net/scripts/openapi.py` checks that it matches
//! these schemas.
#![expect(dead_code, reason = "only their schemas are used")]

use crate::http::status::{ClusterReport, LocalReport};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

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
pub(super) struct Topics {
    topics: Vec<Topic>,
    /// Pass this as `after` to get the next page; null on the last page.
    next: Option<String>,
    /// The applied index at which the state was read.
    applied: u64,
}

#[derive(JsonSchema)]
pub(super) struct Topic {
    name: String,
    /// The index of the entry that created it.
    incarnation: u64,
    /// The index of the entry that last changed it.
    version: u64,
    partitions: u32,
    retention_ms: Option<u64>,
    /// Maximum record size; null uses the broker's default.
    max_record_bytes: Option<u64>,
    /// `public` or `private`.
    visibility: String,
    /// The name of the user who owns the topic.
    owner: Option<String>,
    labels: BTreeMap<String, String>,
    /// The newest version of its schemas; 0 if there is none.
    schemas: u32,
    /// Unix time in milliseconds, from the clock of the node that received the request.
    created_at_ms: u64,
    /// The owners of the first 1,000 partitions. Omitted when topics are listed.
    #[serde(default)]
    owners: Vec<Owner>,
}

#[derive(JsonSchema)]
struct Owner {
    partition: u32,
    /// Name of the node.
    node: String,
    /// The id of the volume that stores the partition.
    volume: String,
    /// The index of the entry that assigned the partition to this node.
    placed: u64,
    /// The target node, while the partition is moving.
    moving_to: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct TopicCreated {
    name: String,
    incarnation: u64,
    partitions: u32,
    retention_ms: Option<u64>,
    index: u64,
    /// Present only if the request had `owners_within_ms`.
    #[serde(default)]
    owners: Option<Vec<Owner>>,
}

#[derive(JsonSchema)]
pub(super) struct TopicAltered {
    name: String,
    incarnation: u64,
    /// Unchanged if the request changed nothing.
    version: u64,
    index: u64,
}

#[derive(JsonSchema)]
pub(super) struct Links {
    links: Vec<Link>,
    /// Pass this as `after` to get the next page; null on the last page.
    next: Option<String>,
    applied: u64,
}

#[derive(JsonSchema)]
pub(super) struct Link {
    child: String,
    child_incarnation: u64,
    parent: String,
    parent_incarnation: u64,
    /// The index of the entry that created the link. It is higher for every later link of the same child.
    attachment: u64,
    delay_ms: u64,
    /// The first record to forward, for each partition that the parent had at that time. Later partitions start at 0.
    tails: Vec<u64>,
}

#[derive(JsonSchema)]
pub(super) struct Attached {
    child: String,
    parent: String,
    attachment: u64,
}

#[derive(JsonSchema)]
pub(super) struct Detached {
    child: String,
    attachment: u64,
    index: u64,
}

#[derive(JsonSchema)]
pub(super) struct Schemas {
    schemas: Vec<SchemaListed>,
    /// Pass this as `after` to get the next page; null on the last page.
    next: Option<String>,
    applied: u64,
}

#[derive(JsonSchema)]
struct SchemaListed {
    version: u32,
    bytes: u64,
    /// The index of the entry that added it.
    added: u64,
}

#[derive(JsonSchema)]
pub(super) struct SchemaAdded {
    name: String,
    incarnation: u64,
    /// Its version.
    schema: u32,
    index: u64,
}

#[derive(JsonSchema)]
pub(super) struct Checked {
    fits: bool,
    /// The schema version that the document was validated against.
    schema: u32,
    /// A JSON pointer to the invalid part of the document.
    #[serde(default)]
    at: Option<String>,
    #[serde(default)]
    why: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct TopicDeleted {
    name: String,
    incarnation: u64,
    index: u64,
}

#[derive(JsonSchema)]
pub(super) struct Keys {
    keys: Vec<Key>,
    /// Present if `next` is not UTF-8: pass it as `after_hex`.
    next_hex: Option<String>,
    /// Pass this as `after` to get the next page; null on the last page.
    next: Option<String>,
    applied: u64,
}

#[derive(JsonSchema)]
struct Key {
    key: String,
    /// The exact key, if it is not UTF-8.
    key_hex: Option<String>,
    /// Length of its value.
    bytes: u64,
    /// The index of the entry that wrote it.
    modified: u64,
    /// With `values=true`: the value, if it is UTF-8.
    value: Option<String>,
    /// With `values=true`: any other value, in hexadecimal.
    value_hex: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct Written {
    key: String,
    index: u64,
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
pub(super) struct Transacted {
    /// The branch that was executed.
    branch: Branch,
    /// One for each operation of the branch, in request order.
    results: Vec<OperationResult>,
    /// The index of the entry that executed the transaction.
    index: u64,
}

#[derive(JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Branch {
    Then,
    Else,
}

/// The result of one operation. Which fields are present depends on the operation.
#[derive(JsonSchema)]
struct OperationResult {
    key: String,
    /// Set by a put.
    stored: Option<bool>,
    /// Set by a delete: false if the key did not exist.
    deleted: Option<bool>,
    /// Set by a renewal: false if the key did not exist.
    renewed: Option<bool>,
    /// Set by a get.
    value: Option<String>,
    /// Set by a get if the value is not UTF-8.
    value_hex: Option<String>,
    /// Set by a get: the index of the entry that wrote the value.
    modified: Option<u64>,
    /// Set by a get if the key does not exist.
    absent: Option<bool>,
    /// Set by a get in a retried request: the length of a value that was too large to store for retries.
    bytes: Option<u64>,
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
pub(super) struct Users {
    users: Vec<User>,
}

#[derive(JsonSchema)]
struct User {
    name: String,
    administrator: bool,
    roles: Vec<String>,
    /// True if the user has a password.
    password: bool,
    created_ms: u64,
}

#[derive(JsonSchema)]
pub(super) struct Roles {
    roles: Vec<Role>,
}

#[derive(JsonSchema)]
struct Role {
    name: String,
    grants: Vec<String>,
}

#[derive(JsonSchema)]
pub(super) struct Tokens {
    tokens: Vec<Token>,
}

#[derive(JsonSchema)]
struct Token {
    id: String,
    user: String,
    note: String,
    created_ms: u64,
    /// Null if the token is valid until it is revoked.
    expires_ms: Option<u64>,
}

/// A new token. Its secret is returned only once.
#[derive(JsonSchema)]
pub(super) struct Made {
    token: String,
    id: String,
    user: String,
    expires_ms: Option<u64>,
}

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
