//! Commands for topic settings and schemas.
//!
//! They were added after the variants of [`Command`](crate::Command) were frozen, so they have
//! their own payloads and responses. Each may carry a [`Ticket`], which makes it execute once
//! across retries.

mod rules;

use crate::command::{CreateTopic, encode_envelope, kind};
use crate::once::Ticket;
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
pub use rules::{
    LABEL_KEY_MAX, LABEL_VALUE_MAX, LABELS_MAX, RECORD_BYTES_MAX, SCHEMA_MAX, SCHEMA_VERSIONS_MAX,
    SCHEMAS_BYTES_MAX, SCHEMAS_TOTAL_MAX, TopicRule, USER_MAX,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const WHAT: &str = "topic command";

/// Who may read a topic.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Visibility {
    /// Its owner, and users whose role allows it.
    #[default]
    Private,
    /// Every user.
    Public,
}

/// The user that a topic belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOwner {
    /// Its name.
    pub name: String,
    /// The user's random id, which distinguishes it from a later user with the same name.
    pub id: String,
}

/// A change to a topic. `None` leaves a field unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicChange {
    /// Number of partitions, never fewer than before.
    pub partitions: Option<u32>,
    /// How long records are kept, in milliseconds; `Some(None)` keeps them forever.
    pub retention_ms: Option<Option<u64>>,
    /// Largest record, in bytes; `Some(None)` leaves it to the broker.
    pub max_record_bytes: Option<Option<u64>>,
    /// Who may read it.
    pub visibility: Option<Visibility>,
    /// Its owner. `Some(None)` removes the owner.
    pub owner: Option<Option<TopicOwner>>,
    /// Labels to set, or with `None` to remove.
    pub labels: BTreeMap<String, Option<String>>,
}

/// Changes a topic atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterTopic {
    /// Name.
    pub name: String,
    /// The expected incarnation.
    pub incarnation: u64,
    /// The expected version, which is the index of the entry that last changed the topic.
    pub version: u64,
    /// The change.
    pub change: TopicChange,
}

/// Deletes a topic, unless it was altered or recreated since it was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteUnaltered {
    /// Name.
    pub name: String,
    /// The expected incarnation.
    pub incarnation: u64,
    /// The expected version, as in [`AlterTopic`].
    pub version: u64,
}

/// Adds a version to the schemas of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddSchema {
    /// Name of the topic.
    pub name: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The schema document, exactly as it will be returned.
    pub document: Bytes,
}

/// Atomically creates a topic with all of its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateWhole {
    /// The topic.
    pub topic: CreateTopic,
    /// The other settings. Partitions and retention belong in `topic`.
    pub with: TopicChange,
    /// The first version of its schemas.
    pub schema: Option<Bytes>,
}

impl CreateWhole {
    pub(crate) fn validate(&self) -> Result<(), TopicRule> {
        crate::rules::topic_name(&self.topic.name)?;
        crate::rules::partitions(self.topic.partitions)?;
        crate::rules::retention(self.topic.retention_ms)?;
        if self.with.partitions.is_some() || self.with.retention_ms.is_some() {
            return Err(TopicRule::SaidTwice);
        }
        self.with.validate()?;
        self.schema.as_deref().map_or(Ok(()), rules::schema)
    }
}

/// A command that creates, alters or deletes a topic, or adds a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicCommand {
    /// Type 1016.
    Alter(AlterTopic),
    /// Type 1017.
    AddSchema(AddSchema),
    /// Type 1018.
    Create(CreateWhole),
    /// Type 1028. It cannot be a part of type 1024, which older builds must decode as this one does.
    #[serde(skip)]
    Delete(DeleteUnaltered),
}

impl TopicCommand {
    /// The entry type.
    #[must_use]
    pub const fn kind(&self) -> u16 {
        match self {
            Self::Alter(_) => kind::ALTER_TOPIC,
            Self::AddSchema(_) => kind::ADD_SCHEMA,
            Self::Create(_) => kind::CREATE_WHOLE_TOPIC,
            Self::Delete(_) => kind::DELETE_UNALTERED_TOPIC,
        }
    }

    /// Name of the topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        match self {
            Self::Alter(c) => &c.name,
            Self::AddSchema(c) => &c.name,
            Self::Create(c) => &c.topic.name,
            Self::Delete(c) => &c.name,
        }
    }

    /// Checks the limits that do not depend on the state.
    ///
    /// # Errors
    /// The [`TopicRule`] that is violated.
    pub fn validate(&self) -> Result<(), TopicRule> {
        match self {
            Self::Alter(c) => {
                crate::rules::topic_name(&c.name)?;
                c.change.validate()
            }
            Self::AddSchema(c) => {
                crate::rules::topic_name(&c.name)?;
                rules::schema(&c.document)
            }
            Self::Create(c) => c.validate(),
            Self::Delete(c) => Ok(crate::rules::topic_name(&c.name)?),
        }
    }

    /// The bytes of an entry's command, with a request id as
    /// [`Command::encode_unique`](crate::Command::encode_unique) takes it.
    ///
    /// # Errors
    /// [`CodecError::Unencodable`] if a field exceeds every limit.
    pub fn encode(&self, ticket: Option<Ticket>, request: u128) -> Result<Bytes, CodecError> {
        let payload = match self {
            Self::Alter(c) => codec::encode(WHAT, &(ticket, c))?,
            Self::AddSchema(c) => codec::encode(WHAT, &(ticket, c))?,
            Self::Create(c) => codec::encode(WHAT, &(ticket, c))?,
            Self::Delete(c) => codec::encode(WHAT, &(ticket, c))?,
        };
        Ok(encode_envelope(self.kind(), None, Some(request), &payload))
    }
}

/// The response to a [`TopicCommand`], inside a [`OnceAnswer`](crate::OnceAnswer). Encoded in
/// replies and kept with tickets: new variants come last.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TopicAnswer {
    /// The topic was created.
    Created {
        /// Index of the creating entry.
        incarnation: u64,
    },
    /// A topic of that name already exists; nothing changed.
    Exists {
        /// Its incarnation.
        incarnation: u64,
    },
    /// The topic has the requested settings.
    Altered {
        /// Its incarnation.
        incarnation: u64,
        /// Its version, which is unchanged if the topic already had these settings.
        version: u64,
    },
    /// The schema was added.
    SchemaAdded {
        /// The incarnation of its topic.
        incarnation: u64,
        /// Its version.
        schema: u32,
    },
    /// There is no such topic; nothing changed.
    NotFound,
    /// Another incarnation has the name; nothing changed.
    WrongIncarnation {
        /// The current incarnation.
        current: u64,
    },
    /// The topic is no longer at the expected version. Nothing changed.
    WrongVersion {
        /// The topic's current version.
        current: u64,
    },
    /// The topic has more partitions; nothing changed.
    FewerPartitions {
        /// Its partitions.
        partitions: u32,
    },
    /// The command violated a limit; nothing changed.
    Invalid(TopicRule),
    /// The command's payload could not be decoded; nothing changed.
    Undecodable,
    /// The link of a new topic needs one tail for each partition of the parent; nothing changed.
    WrongTails {
        /// Partitions of the parent.
        partitions: u32,
    },
    /// The schemas were not compared in their current state, although a topic requires
    /// compatibility or the command names a version. Nothing changed.
    Unchecked,
    /// The topic was deleted.
    Deleted {
        /// Its incarnation.
        incarnation: u64,
    },
}

impl TopicAnswer {
    /// True if the command succeeded.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        matches!(
            self,
            Self::Created { .. }
                | Self::Altered { .. }
                | Self::SchemaAdded { .. }
                | Self::Deleted { .. }
        )
    }

    /// Encodes the response.
    ///
    /// # Panics
    /// Never: a response has a few bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode("answer", self).expect("a response is far below the codec's limit").into()
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("answer", bytes)
    }
}
