//! Limits on topic settings and schemas, each with its error message.

use super::TopicChange;
use crate::rules::{self, Rule};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The largest allowed `max_record_bytes`.
pub const RECORD_BYTES_MAX: u64 = 1 << 30;
/// The maximum number of labels of a topic.
pub const LABELS_MAX: usize = 64;
/// Longest key of a label, in bytes.
pub const LABEL_KEY_MAX: usize = 63;
/// Longest value of a label, in bytes.
pub const LABEL_VALUE_MAX: usize = 255;
/// Longest name and id of an owner, in bytes.
pub const USER_MAX: usize = 64;
/// Largest schema, in bytes: a row must fit into a frame of a snapshot.
pub const SCHEMA_MAX: usize = 128 << 10;
/// The maximum number of versions of a topic's schemas.
pub const SCHEMA_VERSIONS_MAX: u32 = 1000;
/// The maximum total size of one topic's schemas, in bytes.
pub const SCHEMAS_BYTES_MAX: u64 = 4 << 20;
/// The maximum total size of all schemas, in bytes. Every node and every snapshot contains all of
/// them.
pub const SCHEMAS_TOTAL_MAX: u64 = 256 << 20;

/// A rule that a command of a topic violated. Stored with answers: the order is frozen, and new
/// rules come last. The messages are not stored and may be improved.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TopicRule {
    /// A rule on the name, partitions or retention.
    #[error(transparent)]
    Topic(#[from] Rule),
    /// The largest record.
    #[error("max_record_bytes is 1 to 1073741824")]
    RecordBytes,
    /// The key or the value of a label.
    #[error(
        "the key of a label has 1 to 63 characters out of a-z, A-Z, 0-9, '.', '_', '-' and '/', and its value at most \
         255 bytes without control characters"
    )]
    Label,
    /// The number of labels.
    #[error("a topic has at most 64 labels")]
    Labels,
    /// The owner.
    #[error("the owner of a topic is a user")]
    Owner,
    /// Partitions or retention in two places.
    #[error("partitions and retention of a new topic must be given only once")]
    SaidTwice,
    /// The size of a schema.
    #[error("a schema has 1 to 131072 bytes")]
    Schema,
    /// The versions of a topic's schemas.
    #[error("a topic has at most 1000 versions of its schema; create a new topic to add more")]
    SchemaVersions,
    /// The bytes of a topic's schemas.
    #[error(
        "the schemas of a topic have at most 4194304 bytes in total; create a new topic to add more"
    )]
    SchemaBytes,
    /// The bytes of all schemas.
    #[error(
        "the schemas of all topics have at most 268435456 bytes in total; delete a topic to \
         free the space of its schemas"
    )]
    SchemasTotal,
    /// The visibility timeout.
    #[error("a visibility timeout is at least 1 ms; omit it or use null for the broker's default")]
    VisibilityTimeout,
}

impl TopicChange {
    /// Checks the limits that do not depend on the topic's state.
    pub(super) fn validate(&self) -> Result<(), TopicRule> {
        if let Some(partitions) = self.partitions {
            rules::partitions(partitions)?;
        }
        if let Some(retention) = self.retention_ms {
            rules::retention(retention)?;
        }
        if let Some(Some(max_bytes)) = self.max_record_bytes
            && !(1..=RECORD_BYTES_MAX).contains(&max_bytes)
        {
            return Err(TopicRule::RecordBytes);
        }
        if let Some(Some(owner)) = &self.owner {
            let fits = |text: &str| (1..=USER_MAX).contains(&text.len());
            if !fits(&owner.name) || !fits(&owner.id) {
                return Err(TopicRule::Owner);
            }
        }
        if self.labels.len() > 2 * LABELS_MAX {
            return Err(TopicRule::Labels);
        }
        let is_valid = |(key, value): (&String, &Option<String>)| {
            is_label_key(key) && value.as_deref().is_none_or(is_label_value)
        };
        self.labels.iter().all(is_valid).ok_or(TopicRule::Label)
    }
}

fn is_label_key(key: &str) -> bool {
    let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-' | b'/');
    (1..=LABEL_KEY_MAX).contains(&key.len()) && key.bytes().all(legal)
}

fn is_label_value(value: &str) -> bool {
    value.len() <= LABEL_VALUE_MAX && !value.chars().any(char::is_control)
}

pub(super) fn schema(document: &[u8]) -> Result<(), TopicRule> {
    (1..=SCHEMA_MAX).contains(&document.len()).ok_or(TopicRule::Schema)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_state_the_limits() {
        for (rule, limit) in [
            (TopicRule::RecordBytes, RECORD_BYTES_MAX),
            (TopicRule::Label, LABEL_KEY_MAX as u64),
            (TopicRule::Label, LABEL_VALUE_MAX as u64),
            (TopicRule::Labels, LABELS_MAX as u64),
            (TopicRule::Schema, SCHEMA_MAX as u64),
            (TopicRule::SchemaVersions, u64::from(SCHEMA_VERSIONS_MAX)),
            (TopicRule::SchemaBytes, SCHEMAS_BYTES_MAX),
            (TopicRule::SchemasTotal, SCHEMAS_TOTAL_MAX),
        ] {
            assert!(rule.to_string().contains(&limit.to_string()), "{rule}");
        }
    }

    #[test]
    fn limits_are_exact() {
        let label = |key: &str, value: Option<&str>| TopicChange {
            labels: [(key.to_owned(), value.map(str::to_owned))].into(),
            ..TopicChange::default()
        };
        assert_eq!(label(&"k".repeat(63), Some(&"v".repeat(255))).validate(), Ok(()));
        assert_eq!(label("team/a.b_c-D9", None).validate(), Ok(()));
        for (key, value) in
            [("", None), (&*"k".repeat(64), None), ("a b", None), ("k", Some("a\nb"))]
        {
            assert_eq!(label(key, value).validate(), Err(TopicRule::Label), "{key:?} {value:?}");
        }
        assert_eq!(label("k", Some(&"v".repeat(256))).validate(), Err(TopicRule::Label));
        let max_bytes =
            |max_bytes| TopicChange { max_record_bytes: Some(max_bytes), ..TopicChange::default() };
        assert_eq!(max_bytes(Some(0)).validate(), Err(TopicRule::RecordBytes));
        assert_eq!(max_bytes(Some(1)).validate(), Ok(()));
        assert_eq!(max_bytes(Some(RECORD_BYTES_MAX)).validate(), Ok(()));
        assert_eq!(max_bytes(Some(RECORD_BYTES_MAX + 1)).validate(), Err(TopicRule::RecordBytes));
        assert_eq!(schema(&[0; SCHEMA_MAX]), Ok(()));
        assert_eq!(schema(&[0; SCHEMA_MAX + 1]), Err(TopicRule::Schema));
        assert_eq!(schema(b""), Err(TopicRule::Schema));
    }
}
