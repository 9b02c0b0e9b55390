//! What a client may read, and what it finds.

use bytes::Bytes;
use holdfast_command::{Rule, mvcc, rules};
use holdfast_consensus::MemberId;
use serde::{Deserialize, Serialize};

/// How fresh a read must be.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// What the node that is asked has applied: it may not have the caller's last write yet.
    #[default]
    Local,
    /// Everything that was committed before the call.
    Linearizable,
    /// Everything that was committed so many milliseconds before the call. The node that is asked answers alone if
    /// it can tell that it holds as much, and else asks the leader first.
    MaxAgeMs(u64),
}

/// What is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// A key.
    Key(Bytes),
    /// Keys in their order.
    Keys {
        /// They begin so.
        prefix: Bytes,
        /// They come behind this one.
        after: Option<Bytes>,
        /// As many at most.
        limit: u32,
    },
    /// A topic and the owners of its partitions.
    Topic(String),
    /// Topics in the order of their names.
    Topics {
        /// They come behind this one.
        after: Option<String>,
        /// As many at most.
        limit: u32,
    },
    /// The members that the node has met, itself included.
    Members,
}

impl Query {
    /// Keys and names that no store holds are refused before anything is read, so that what waits stays
    /// small.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn validate(&self) -> Result<(), Rule> {
        let key = |key: &Bytes| (key.len() <= mvcc::KEY_MAX).then_some(()).ok_or(Rule::KvKey);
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

/// What was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// The value of a key.
    Key(Option<Value>),
    /// Keys with their values. Fewer than the limit may be all that fit: ask again from behind the last.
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
    /// Index of the entry that created it: tells it from others of the same name.
    pub incarnation: u64,
    /// Its partitions.
    pub partitions: u32,
    /// How long records are kept, in milliseconds; `None` keeps them for ever.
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
    /// The placement in force: rises with every change of the owner.
    pub placed: u64,
    /// The node that it moves to.
    pub moving_to: Option<String>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub member: MemberId,
    /// Its name.
    pub name: String,
    /// Where it serves clients.
    pub endpoint: String,
}
