//! Requests and responses of the topic operations.

use holdfast_fsm::Rule;
use holdfast_fsm::policy::{Compatibility, TopicPolicy};
use holdfast_fsm::records::Assignment;
use holdfast_fsm::topics::Visibility;
use holdfast_fsm::view::WholeTopic;
use schemars::JsonSchema;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The topic to create.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    pub(super) name: String,
    pub(super) partitions: u32,
    #[serde(default, deserialize_with = "retention")]
    pub(super) retention_ms: Option<u64>,
    pub(super) max_record_bytes: Option<u64>,
    /// `public` or `private`.
    #[schemars(with = "Option<String>")]
    pub(super) visibility: Option<Visibility>,
    /// How long a broker hides a delivered record from other consumers.
    pub(super) visibility_timeout_ms: Option<u64>,
    /// What each new schema version must satisfy: `none`, `backward`, `forward` or `full`.
    #[schemars(with = "Option<String>")]
    pub(super) compatibility: Option<Compatibility>,
    /// The name of a user.
    pub(super) owner: Option<String>,
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    /// The topic's initial schema.
    pub(super) schema: Option<Value>,
    /// Creates the topic as a child of another, and places it on other nodes than its parent.
    pub(super) link: Option<ParentLink>,
}

/// The link that a topic is created with.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ParentLink {
    /// The topic whose records the new topic receives.
    pub(super) parent: String,
    /// How long a record waits before it is forwarded.
    #[serde(default)]
    pub(super) delay_ms: u64,
    /// The first record to forward from each partition of the parent. By default, all records are forwarded.
    pub(super) tails: Option<Vec<u64>>,
    /// Only if the parent is this incarnation.
    pub(super) parent_incarnation: Option<u64>,
}

/// The fields to change. An omitted field stays unchanged, and null clears it.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AlterBody {
    /// The number of partitions, which cannot decrease.
    #[serde(deserialize_with = "given")]
    pub(super) partitions: Option<u32>,
    #[serde(deserialize_with = "given_retention")]
    pub(super) retention_ms: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    pub(super) max_record_bytes: Option<Option<u64>>,
    /// `public` or `private`.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Option<String>")]
    pub(super) visibility: Option<Visibility>,
    /// How long a broker hides a delivered record from other consumers.
    #[serde(deserialize_with = "given")]
    pub(super) visibility_timeout_ms: Option<Option<u64>>,
    /// What each new schema version must satisfy: `none`, `backward`, `forward` or `full`.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Option<String>")]
    pub(super) compatibility: Option<Option<Compatibility>>,
    /// The name of a user.
    #[serde(deserialize_with = "given")]
    pub(super) owner: Option<Option<String>>,
    pub(super) labels: BTreeMap<String, Option<String>>,
}

/// Deserializes a field that is present, so that null differs from a missing field.
pub fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

fn given_retention<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    retention(from).map(Some)
}

/// Deserializes a retention. Other systems write "forever" as -1, so a negative number gets an explanation.
pub fn retention<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let given = Value::deserialize(from)?;
    if given.as_f64().is_some_and(|number| number < 0.0) {
        return Err(Error::custom(Rule::TopicRetention));
    }
    serde_json::from_value(given).map_err(Error::custom)
}

#[derive(Serialize, JsonSchema)]
pub struct Topics {
    /// The applied index at which the state was read.
    pub(super) applied: u64,
    /// Pass this as `after` to get the next page; null on the last page.
    pub(super) next: Option<String>,
    pub(super) topics: Vec<Topic>,
}

#[derive(Serialize, JsonSchema)]
pub struct Topic {
    /// What each new schema version must satisfy: `none`, `backward`, `forward` or `full`.
    #[schemars(with = "String")]
    compatibility: Compatibility,
    /// Unix time in milliseconds, from the clock of the node that received the request.
    created_at_ms: u64,
    /// The index of the entry that created it.
    pub incarnation: u64,
    labels: BTreeMap<String, String>,
    /// Maximum record size; null uses the broker's default.
    max_record_bytes: Option<u64>,
    name: String,
    /// The name of the user who owns the topic.
    owner: Option<String>,
    /// The owners of the first 1,000 partitions. Omitted when topics are listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<Owner>")]
    owners: Option<Vec<Owner>>,
    partitions: u32,
    retention_ms: Option<u64>,
    /// The newest version of its schemas; 0 if there is none.
    schemas: u32,
    /// The index of the entry that last changed it.
    pub version: u64,
    /// `public` or `private`.
    #[schemars(with = "String")]
    visibility: Visibility,
    /// How long a broker hides a delivered record from other consumers; null uses the broker's default.
    visibility_timeout_ms: Option<u64>,
}

impl Topic {
    pub(super) fn new(
        owner: Option<String>,
        whole: WholeTopic,
        policy: TopicPolicy,
        owners: Option<Vec<Owner>>,
    ) -> Self {
        let WholeTopic { topic, version, details, schemas } = whole;
        Self {
            compatibility: policy.compatibility,
            created_at_ms: topic.created_at_ms,
            incarnation: topic.stamp.incarnation,
            labels: details.labels,
            max_record_bytes: details.max_record_bytes,
            name: topic.stamp.name,
            owner,
            owners,
            partitions: topic.partitions,
            retention_ms: topic.retention_ms,
            schemas: schemas.latest,
            version,
            visibility: details.visibility,
            visibility_timeout_ms: policy.visibility_timeout_ms,
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct Owner {
    /// The target node, while the partition is moving.
    moving_to: Option<String>,
    /// Name of the node.
    node: String,
    partition: u32,
    /// The index of the entry that assigned the partition to this node.
    placed: u64,
    /// The id of the volume that stores the partition.
    volume: String,
}

impl From<Assignment> for Owner {
    fn from(row: Assignment) -> Self {
        Self {
            moving_to: row.target.map(|target| target.owner.node),
            node: row.owner.node,
            partition: row.partition,
            placed: row.stamp.incarnation,
            volume: row.owner.volume.to_string(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct TopicCreated {
    pub incarnation: u64,
    pub index: u64,
    pub name: String,
    /// Present only if the request had `owners_within_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owners: Option<Option<Vec<Owner>>>,
    pub partitions: u32,
    pub retention_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct TopicAltered {
    pub incarnation: u64,
    pub index: u64,
    pub name: String,
    /// Unchanged if the request changed nothing.
    pub version: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct TopicDeleted {
    pub(super) incarnation: u64,
    pub(super) index: u64,
    pub(super) name: String,
}
