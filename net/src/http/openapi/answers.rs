//! The bodies of answers. The handlers put theirs together from what they read; a check of the served document
//! compares the two.
#![expect(dead_code, reason = "only their schemas are used")]

use crate::http::{ClusterStatus, LocalStatus};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

pub(super) fn error(schemas: &mut SchemaGenerator) -> Schema {
    schemas.subschema_for::<Error>()
}

/// Why a request failed. Some codes come with more fields.
#[derive(JsonSchema)]
struct Error {
    /// A stable word for programs.
    code: String,
    /// A sentence for people.
    message: String,
    /// Whether a write may take effect all the same.
    may_commit: Option<bool>,
}

#[derive(JsonSchema)]
pub(super) struct Topics {
    topics: Vec<Topic>,
    /// Where the next page begins; null at the end.
    next: Option<String>,
    /// The index of the state that was read.
    applied: u64,
}

#[derive(JsonSchema)]
pub(super) struct Topic {
    name: String,
    /// The index of the entry that created it.
    incarnation: u64,
    /// The index of the entry that altered it last.
    version: u64,
    partitions: u32,
    retention_ms: Option<u64>,
    /// Largest record; null leaves it to the broker.
    max_record_bytes: Option<u64>,
    /// `public` or `private`.
    visibility: String,
    /// The name of a user.
    owner: Option<String>,
    labels: BTreeMap<String, String>,
    /// The newest version of its schemas; 0 if there is none.
    schemas: u32,
    /// By the clock of the node that was asked.
    created_at_ms: u64,
    /// Of the first 1,000 partitions. Not in a list of topics.
    #[serde(default)]
    owners: Vec<Owner>,
}

#[derive(JsonSchema)]
struct Owner {
    partition: u32,
    /// Name of the node.
    node: String,
    /// The disk on which the node keeps the partition.
    volume: String,
    /// The index of the entry that put it there.
    placed: u64,
    /// The node that it moves to.
    moving_to: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct TopicCreated {
    name: String,
    incarnation: u64,
    partitions: u32,
    retention_ms: Option<u64>,
    index: u64,
    /// Only if `owners_within_ms` asked for them.
    #[serde(default)]
    owners: Option<Vec<Owner>>,
}

#[derive(JsonSchema)]
pub(super) struct TopicAltered {
    name: String,
    incarnation: u64,
    /// The one before if nothing was different.
    version: u64,
    index: u64,
}

#[derive(JsonSchema)]
pub(super) struct Links {
    links: Vec<Link>,
    /// The child behind which the next page begins; null at the end.
    next: Option<String>,
    applied: u64,
}

#[derive(JsonSchema)]
pub(super) struct Link {
    child: String,
    child_incarnation: u64,
    parent: String,
    parent_incarnation: u64,
    /// The index of the entry that made the link. A later link of the same child has a higher one.
    attachment: u64,
    delay_ms: u64,
    /// The first record to hand on, for each partition that the parent had then; 0 for later ones.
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
    /// Where the next page begins; null at the end.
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
    /// The version that it was held against.
    schema: u32,
    /// The part that does not fit, as a JSON pointer.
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
    /// Where the next page begins; null at the end.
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
    /// One for each write, in their order.
    outcomes: Vec<Outcome>,
}

/// The body that the request for this write alone would have had, and its status.
#[derive(JsonSchema)]
struct Outcome {
    status: u16,
}

#[derive(JsonSchema)]
pub(super) struct Transacted {
    /// Which one was carried out.
    branch: Branch,
    /// One for each operation of the branch, in their order.
    results: Vec<OperationResult>,
    /// The index of the entry that carried it out.
    index: u64,
}

#[derive(JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Branch {
    Then,
    Else,
}

/// What became of an operation: fields beside the key say it.
#[derive(JsonSchema)]
struct OperationResult {
    key: String,
    /// Of a put.
    stored: Option<bool>,
    /// Of a delete: false if there was no such key.
    deleted: Option<bool>,
    /// Of a renewal: false if there was no such key.
    renewed: Option<bool>,
    /// Of a get.
    value: Option<String>,
    /// Of a get, if the value is no text.
    value_hex: Option<String>,
    /// Of a get: the index of the entry that wrote the value.
    modified: Option<u64>,
    /// Of a get, if there was no such key.
    absent: Option<bool>,
    /// Of a get in a request that was sent again: the length of a value that is not repeated.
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
    /// The leader that proved itself.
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
    Cluster(ClusterStatus),
    Local(Box<LocalStatus>),
}

#[derive(JsonSchema)]
pub(super) struct Members {
    /// False if a node answers that is not the leader: it may know less.
    told_by_leader: bool,
    /// True while a change is under way.
    changing: bool,
    members: Vec<Member>,
    /// Empty nodes that can be taken in.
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
    /// Entries that it is behind the leader.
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

/// What was wished is so. Answers of most verbs have the members, too.
#[derive(JsonSchema)]
pub(super) struct Changed {
    done: bool,
}

/// A document with a schema of its own.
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
    /// Whether it has one.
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
    /// Null if it holds until it is revoked.
    expires_ms: Option<u64>,
}

/// A token, shown this once.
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
    /// Name of the node that answers.
    told_by: String,
}

#[derive(JsonSchema)]
struct Partition {
    topic: String,
    /// Of the topic.
    incarnation: u64,
    partition: u32,
    /// Its owner.
    node: String,
    volume: String,
    placed: u64,
    /// Records that the owner had when it took over.
    length: u64,
    /// The last move that went without the records of the owner before it.
    forced_at: Option<u64>,
    /// Null if it stays.
    moving: Option<Moving>,
    /// Only if `here` asked for it; null if this node has none yet.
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
    /// False while the partition moves to the node.
    owns: bool,
    /// Below the data directory of the node.
    dir: String,
    /// True if it holds the stamp of the node and nothing else.
    empty: bool,
}

#[derive(JsonSchema)]
pub(super) struct Nodes {
    nodes: Vec<Node>,
    /// True while partitions move towards an even spread.
    rebalancing: bool,
}

#[derive(JsonSchema)]
struct Node {
    name: String,
    /// False of one that has left, and has partitions all the same.
    member: bool,
    answers: bool,
    partitions: u64,
    /// Those of them whose disk does not answer: the node is away, or has another disk now.
    stranded: u64,
    /// Partitions on their way to others.
    leaving: u64,
    /// Partitions on their way to it.
    coming: u64,
    /// It is given no new partitions.
    draining: bool,
    /// Nor is it if its broker has registered, and is dead.
    broker_dead: bool,
}

/// What would move.
#[derive(JsonSchema)]
pub(super) struct Plan {
    summary: Vec<Between>,
    moves: Vec<Step>,
    /// There are more than those that are listed.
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
