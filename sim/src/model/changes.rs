//! The changes that an entry makes to keys and topics, which watchers must see.

use super::Expected;
use super::mismatch::{Mismatch, same};
use super::request::{self, Request};
use bytes::Bytes;
use holdfast_consensus::Entry;
use holdfast_fsm::transaction::Operation;
use holdfast_fsm::{Command, View};

/// A change to a key or a topic. Renewing a TTL is not a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A key was written.
    Put {
        /// The key.
        key: Bytes,
        /// Its new value.
        value: Bytes,
    },
    /// A key was deleted, or has expired.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// A topic was created.
    CreateTopic {
        /// Its name.
        name: String,
        /// Its incarnation.
        incarnation: u64,
    },
    /// A topic's settings changed.
    AlterTopic {
        /// Its name.
        name: String,
    },
    /// A topic received a new schema version.
    AddSchema {
        /// Its name.
        name: String,
    },
    /// A topic was deleted.
    DeleteTopic {
        /// Its name.
        name: String,
        /// The deleted incarnation.
        incarnation: u64,
    },
}

impl Change {
    /// The key, or the name of the topic.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        match self {
            Self::Put { key, .. } | Self::Delete { key } => key,
            Self::CreateTopic { name, .. }
            | Self::AlterTopic { name }
            | Self::AddSchema { name }
            | Self::DeleteTopic { name, .. } => name.as_bytes(),
        }
    }
}

impl Expected {
    /// Compares the changes with the records from which watches are served. The store must have
    /// applied the entry itself, and not received it in a snapshot.
    ///
    /// # Errors
    /// The records differ or cannot be read.
    pub fn check_change_records(&self, entry: &Entry, view: &View) -> Result<(), Mismatch> {
        let at = entry.id.index;
        let Ok(Some(command)) = request::decode(entry) else { return Ok(()) };
        // The keys of each branch's parts, for the entries that have parts.
        let branches: Option<[Vec<&Bytes>; 2]> = match &command.request {
            Request::Transaction(_, it) => {
                Some([&it.otherwise, &it.then].map(|ops| ops.iter().map(Operation::key).collect()))
            }
            Request::Expire(it) => Some([Vec::new(), it.keys.iter().map(|it| &it.key).collect()]),
            Request::Once(..)
            | Request::Topic(..)
            | Request::Plain(
                Command::KvPut { .. }
                | Command::KvCas { .. }
                | Command::KvDelete { .. }
                | Command::CreateTopic(_)
                | Command::DeleteTopic(_),
            ) => None,
            _ => return Ok(()),
        };
        let idle = Vec::from_iter(self.changes.is_empty().then_some(at));
        same(format_args!("the record that {at} changed nothing"), view.idle(at, at)?, Some(idle))?;
        let Some(branches) = branches else { return Ok(()) };
        let mut recorded: Vec<&[u8]> = Vec::new();
        for (_, effects) in view.effects(at, at)? {
            let parts = branches[usize::from(effects.held())].iter().enumerate();
            recorded.extend(parts.filter(|(n, _)| effects.changed(*n)).map(|(_, key)| &key[..]));
        }
        let expected = self.changes.iter().map(Change::name).collect();
        same(format_args!("the record of the keys that {at} changed"), recorded, expected)
    }
}
