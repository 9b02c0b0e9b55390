//! What is said of a topic beside its own row, whose encoding is frozen.
//!
//! It stands in rows of the `kv` table, under keys that no client reads or writes. The key names the topic by
//! incarnation and state epoch, so that a topic that is created anew finds nothing of the one before.

use super::{KvValue, Stamp, TableId, key};
use bytes::Bytes;
use holdfast_command::topics::{TopicOwner, Visibility};
use holdfast_consensus::codec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The prefix of the `kv` keys that belong to topics.
pub const TOPICS_PREFIX: &str = "_holdfast/topics/";

/// A topic's settings other than partitions and retention.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDetails {
    /// Largest record, in bytes; `None` leaves it to the broker.
    pub max_record_bytes: Option<u64>,
    /// Who may read it.
    pub visibility: Visibility,
    /// Its owner.
    pub owner: Option<TopicOwner>,
    /// User-defined labels.
    pub labels: BTreeMap<String, String>,
}

/// The schemas of a topic, or of all, summed up.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaCount {
    /// The newest version; zero if there is none.
    pub latest: u32,
    /// The total size of all versions, in bytes.
    pub bytes: u64,
}

/// What is under a key of a topic, and the index that wrote it. What does not decode was not written by the state
/// machine: before these keys were its own, an operator could write them like others. It counts as nothing, on
/// every replica alike.
pub(crate) fn read<T: DeserializeOwned>(row: Option<KvValue>) -> Option<(T, u64)> {
    let row = row?;
    codec::decode("topic details", &row.value).ok().map(|value| (value, row.modified))
}

/// The row of such a value.
pub(crate) fn row<T: Serialize>(value: &T, modified: u64) -> KvValue {
    let value = codec::encode("topic details", value);
    let value = value.expect("details come from validated commands, far below the codec's limit");
    KvValue { modified, value: Bytes::from(value) }
}

fn of(topic: &Stamp, what: &str) -> Vec<u8> {
    let Stamp { incarnation, epoch, .. } = topic;
    key(TableId::Kv, format!("{TOPICS_PREFIX}{incarnation:016x}.{epoch:x}/{what}").as_bytes())
}

/// The part that the keys of a topic share.
pub(crate) fn all_of(topic: &Stamp) -> Vec<u8> {
    of(topic, "")
}

/// The key of its [`TopicDetails`]. The index in the row is the version of the topic.
pub(crate) fn details_key(topic: &Stamp) -> Vec<u8> {
    of(topic, "details")
}

/// The key of its [`SchemaCount`].
pub(crate) fn count_key(topic: &Stamp) -> Vec<u8> {
    of(topic, "schemas")
}

/// The part that the keys of its schemas share.
pub(crate) fn schemas_of(topic: &Stamp) -> Vec<u8> {
    of(topic, "schema/")
}

/// The key of a schema, whose row holds the document. They are in the order of their versions.
pub(crate) fn schema_key(topic: &Stamp, version: u32) -> Vec<u8> {
    of(topic, &format!("schema/{version:08}"))
}

/// The key of the [`SchemaCount`] of all topics.
pub(crate) fn total_key() -> Vec<u8> {
    key(TableId::Kv, format!("{TOPICS_PREFIX}schemas").as_bytes())
}

/// The key whose row says which entry gave a topic more partitions last.
pub(crate) fn grown_key() -> Vec<u8> {
    key(TableId::Kv, format!("{TOPICS_PREFIX}grown").as_bytes())
}
