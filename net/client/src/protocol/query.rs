//! Queries and their results.

use bytes::Bytes;
use holdfast_command::{Rule, mvcc, rules};
use holdfast_consensus::MemberId;
use serde::{Deserialize, Serialize};

/// How fresh a read must be.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// Reads the node's local state, which may not include the caller's last write yet.
    Local,
    /// Everything that was committed before the call. This needs a quorum. It is the default of every protocol, so
    /// that only a caller that asks for it gets a stale result.
    #[default]
    Linearizable,
    /// Everything that was committed this many milliseconds before the call. The node responds
    /// locally if it knows that its state is that fresh. Otherwise it contacts the leader first.
    MaxAgeMs(u64),
}

/// The data to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// A key.
    Key(Bytes),
    /// A page of keys, in key order.
    Keys {
        /// Only keys with this prefix.
        prefix: Bytes,
        /// Only keys that sort after this one.
        after: Option<Bytes>,
        /// The maximum number of keys.
        limit: u32,
    },
    /// A topic and the owners of its partitions.
    Topic(String),
    /// Topics in the order of their names.
    Topics {
        /// Only names that sort after this one.
        after: Option<String>,
        /// The maximum number of topics.
        limit: u32,
    },
    /// The members that the node knows, including itself.
    Members,
}

impl Query {
    /// Rejects keys and names that no store can contain. This bounds the size of queued reads.
    ///
    /// # Errors
    /// The rule that is violated.
    pub fn validate(&self) -> Result<(), Rule> {
        let key = |key: &Bytes| (key.len() <= mvcc::KEY_MAX).ok_or(Rule::KvKey);
        match self {
            Self::Key(name) if name.is_empty() => Err(Rule::KvKey),
            Self::Key(name) => key(name),
            Self::Topic(name) => rules::topic_name(name),
            Self::Keys { prefix, after, .. } => {
                key(prefix).and_then(|()| after.as_ref().map_or(Ok(()), key))
            }
            Self::Topics { after: Some(name), .. } if name.len() > rules::TOPIC_NAME_MAX => {
                Err(Rule::TopicName)
            }
            Self::Topics { .. } | Self::Members => Ok(()),
        }
    }
}

/// The result of a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// The value of a key.
    Key(Option<Value>),
    /// Keys with their values. A page may end before the limit because of its size, so continue
    /// after the last key.
    Keys(Vec<(Bytes, Value)>),
    /// A topic.
    Topic(Option<(Topic, Vec<Partition>)>),
    /// Topics.
    Topics(Vec<Topic>),
    /// Members.
    Members(Vec<Member>),
}

/// A value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// Its bytes.
    pub bytes: Bytes,
    /// Index of the entry that wrote it.
    pub modified: u64,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// The index of the entry that created it, which distinguishes it from other topics with the
    /// same name.
    pub incarnation: u64,
    /// Its partitions.
    pub partitions: u32,
    /// How long records are kept, in milliseconds; `None` keeps them forever.
    pub retention_ms: Option<u64>,
    /// When it was created, in milliseconds since 1970.
    pub created_at_ms: u64,
}

/// A partition that has an owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Its number.
    pub partition: u32,
    /// The node that owns it.
    pub node: String,
    /// The current placement. It increases with every change of the owner.
    pub placed: u64,
    /// The target node, if a move is in progress.
    pub moving_to: Option<String>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub member: MemberId,
    /// Its name.
    pub name: String,
    /// The address at which it serves clients.
    pub endpoint: String,
}
