//! Topic settings and schemas, which cannot be added to the topic's row because its encoding is
//! frozen.
//!
//! They are stored in the `kv` table, under reserved keys that clients cannot access. The keys
//! contain the topic's incarnation and state epoch, so a recreated topic inherits nothing from its
//! predecessor.
//!
//! Entry types 1016 to 1018, 1022 and 1024 write these keys:
//!
//! | key after `_holdfast/topics/` | value |
//! |---|---|
//! | `INCARNATION.EPOCH/details` | the maximum record size, visibility, owner (name and id) and labels; the key's modification index is the topic's version |
//! | `INCARNATION.EPOCH/policy` | the compatibility and the visibility timeout |
//! | `INCARNATION.EPOCH/schemas` | the latest schema version and the total size of the topic's schemas |
//! | `INCARNATION.EPOCH/schema/VERSION` | a schema document |
//! | `schemas` | the total size of all schemas |
//! | `grown` | its modification index is the last entry that added partitions to a topic |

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

impl TopicDetails {
    /// True if this key of the `kv` table holds the details of some topic.
    #[must_use]
    pub fn is_key(key: &[u8]) -> bool {
        key.starts_with(TOPICS_PREFIX.as_bytes()) && key.ends_with(b"/details")
    }

    /// Finds the details of a topic among rows of the `kv` table.
    #[must_use]
    pub fn among(rows: &BTreeMap<Bytes, KvValue>, topic: &Stamp) -> Self {
        // The keys of a row lack the table number that full keys start with.
        let row = rows.get(&details_key(topic)[1..]).cloned();
        read(row).map(|(details, _)| details).unwrap_or_default()
    }
}

/// The totals of the schemas of one topic, or of all topics.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaCount {
    /// The newest version; zero if there is none.
    pub latest: u32,
    /// The total size of all versions, in bytes.
    pub bytes: u64,
}

/// Decodes a reserved row, and returns its value with the index that wrote it.
///
/// An operator could write these keys before they were reserved. Every replica treats a row that
/// does not decode as absent.
pub(crate) fn read<T: DeserializeOwned>(row: Option<KvValue>) -> Option<(T, u64)> {
    let row = row?;
    codec::decode("topic details", &row.value).ok().map(|value| (value, row.modified))
}

/// Encodes a value as a reserved row.
pub(crate) fn row<T: Serialize>(value: &T, modified: u64) -> KvValue {
    let value = codec::encode("topic details", value);
    let value = value.expect("details come from validated commands, far below the codec's limit");
    KvValue { modified, value: Bytes::from(value) }
}

fn topic_key(topic: &Stamp, suffix: &str) -> Vec<u8> {
    let Stamp { incarnation, epoch, .. } = topic;
    key(TableId::Kv, format!("{TOPICS_PREFIX}{incarnation:016x}.{epoch:x}/{suffix}").as_bytes())
}

/// The prefix of all keys of a topic.
pub(crate) fn topic_prefix(topic: &Stamp) -> Vec<u8> {
    topic_key(topic, "")
}

/// The key of its [`TopicDetails`]. The index in the row is the version of the topic.
pub(crate) fn details_key(topic: &Stamp) -> Vec<u8> {
    topic_key(topic, "details")
}

/// The key of its policy, which has no row until it is first changed.
pub(crate) fn policy_key(topic: &Stamp) -> Vec<u8> {
    topic_key(topic, "policy")
}

/// The key of its [`SchemaCount`].
pub(crate) fn count_key(topic: &Stamp) -> Vec<u8> {
    topic_key(topic, "schemas")
}

/// The prefix of the keys of its schemas.
pub(crate) fn schemas_prefix(topic: &Stamp) -> Vec<u8> {
    topic_key(topic, "schema/")
}

/// The key of a schema, whose row holds the document. They are in the order of their versions.
pub(crate) fn schema_key(topic: &Stamp, version: u32) -> Vec<u8> {
    topic_key(topic, &format!("schema/{version:08}"))
}

/// The key of the [`SchemaCount`] of all topics.
pub(crate) fn total_key() -> Vec<u8> {
    key(TableId::Kv, format!("{TOPICS_PREFIX}schemas").as_bytes())
}

/// The key of the row that records the last entry that added partitions to any topic.
pub(crate) fn grown_key() -> Vec<u8> {
    key(TableId::Kv, format!("{TOPICS_PREFIX}grown").as_bytes())
}
