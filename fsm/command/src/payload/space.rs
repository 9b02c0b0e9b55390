//! What a command does to the size of the store. The leader asks this before it appends a command. Applying an entry
//! does not depend on it, so a later build may decide differently.

use super::Payload;
use crate::checked::TopicOperation;
use crate::command::{Command, Envelope, kind};
use crate::mvcc::{MvccCommand, Op, RangeEnd, Txn};
use crate::rules::KV_RESERVED;
use crate::streams::{DELETED_PREFIX, StreamCommand, StreamOperation};
use crate::topics::TopicCommand;
use crate::transaction::Operation;

impl Envelope<'_> {
    /// The result of [`Payload::frees`] for the write of a single key, whose type decides it. The leader's Raft thread
    /// asks for every proposal, and decoding would copy the key and the value.
    #[must_use]
    pub const fn key_write_frees(&self) -> Option<bool> {
        match self.kind {
            kind::KV_PUT | kind::KV_CAS => Some(false),
            kind::KV_DELETE => Some(true),
            _ => None,
        }
    }
}

impl Payload {
    /// True if a cluster with a full disk needs the command, and it uses almost no space whichever branch is taken.
    /// That includes renewals, so that leases and locks survive.
    #[must_use]
    pub fn frees(&self) -> bool {
        match self {
            // The stored response of an idempotent delete fits into the space that is always kept free.
            Self::Command(command) | Self::Once(_, command) => matches!(
                command,
                Command::DeleteTopic(_)
                    | Command::DetachChild(_)
                    | Command::CloseSession { .. }
                    | Command::KvDelete { .. }
            ),
            Self::Transaction(_, it) => {
                // No stream can be deleted without its record.
                let adds = |key: &[u8]| !key.starts_with(DELETED_PREFIX.as_bytes());
                let mut operations = it.then.iter().chain(&it.otherwise);
                !operations.any(|it| matches!(it, Operation::Put { key, .. } if adds(key)))
            }
            Self::Stream(_, request) => match &request.command {
                StreamCommand::Trim => true,
                StreamCommand::With { deed, .. } => !matches!(deed, StreamOperation::Append(_)),
                StreamCommand::Place { .. } | StreamCommand::Create { .. } => false,
            },
            Self::Mvcc(command) => match command {
                MvccCommand::Enable | MvccCommand::Grant { .. } => false,
                MvccCommand::Txn(txn) => !txn.any(&|op| matches!(op, Op::Put(_))),
                MvccCommand::Renew(_)
                | MvccCommand::Revoke { .. }
                | MvccCommand::Expire(_)
                | MvccCommand::Compact(_)
                | MvccCommand::Trim(_) => true,
            },
            Self::Expire(_) | Self::Reap(_) => true,
            Self::Topic(_, command) => {
                matches!(command.operation, TopicOperation::Topic(TopicCommand::Delete(_)))
            }
            Self::AssignToMember(_) | Self::Reassign(_) | Self::SkipRevisions(_) => false,
        }
    }

    /// True if the command counts against the quota, unless it [frees](Self::frees) space. False for the cluster's own
    /// records, for placement, for settings and for a value that `replaces` another.
    pub fn adds_data(&self, replaces: impl Fn(&[u8], &[u8]) -> bool) -> bool {
        let grows =
            |key: &[u8], value: &[u8]| !key.starts_with(KV_RESERVED) && !replaces(key, value);
        match self {
            Self::Command(command) | Self::Once(_, command) => match command {
                Command::KvPut { key, value } | Command::KvCas { key, value, .. } => {
                    grows(key, value)
                }
                other => matches!(other, Command::CreateTopic(_) | Command::AttachChild(_)),
            },
            Self::Transaction(_, it) => it
                .then
                .iter()
                .chain(&it.otherwise)
                .any(|it| matches!(it, Operation::Put { key, value, .. } if grows(key, value))),
            Self::Mvcc(MvccCommand::Txn(txn)) => txn.any(&|op| {
                let Op::Put(put) = op else { return false };
                put.value.as_ref().is_some_and(|value| grows(&put.key, value))
            }),
            Self::Mvcc(other) => matches!(other, MvccCommand::Grant { .. }),
            // Abandoning the streams places them in a new group, which frees their space.
            Self::Stream(_, request) => !matches!(request.command, StreamCommand::Place { .. }),
            Self::Topic(_, command) => {
                !matches!(command.operation, TopicOperation::Topic(TopicCommand::Alter(_)))
            }
            Self::SkipRevisions(_) => true,
            Self::Expire(_) | Self::Reap(_) | Self::AssignToMember(_) | Self::Reassign(_) => false,
        }
    }

    /// True for a transaction with a branch that can delete more than one key.
    #[must_use]
    pub fn deletes_several_keys(&self) -> bool {
        let is_delete = |operation: &&Operation| matches!(operation, Operation::Delete { .. });
        let has_several = |branch: &[Operation]| branch.iter().filter(is_delete).count() > 1;
        match self {
            Self::Transaction(_, it) => has_several(&it.then) || has_several(&it.otherwise),
            Self::Mvcc(command) => matches!(command, MvccCommand::Txn(it) if deleted_keys(it) > 1),
            Self::Command(_)
            | Self::Once(..)
            | Self::Expire(_)
            | Self::Topic(..)
            | Self::Reap(_)
            | Self::Stream(..)
            | Self::AssignToMember(_)
            | Self::Reassign(_)
            | Self::SkipRevisions(_) => false,
        }
    }

    /// True if it appends events to a stream.
    #[must_use]
    pub const fn appends_events(&self) -> bool {
        let Self::Stream(_, request) = self else { return false };
        matches!(request.command, StreamCommand::With { deed: StreamOperation::Append(_), .. })
    }
}

/// The most keys that either branch can delete.
fn deleted_keys(txn: &Txn) -> usize {
    let keys = |op: &Op| match op {
        Op::Delete(delete) if delete.keys.end == RangeEnd::Single => 1,
        Op::Delete(_) => usize::MAX,
        Op::Txn(nested) => deleted_keys(nested),
        Op::Put(_) | Op::Range(_) => 0,
    };
    let total = |branch: &[Op]| branch.iter().map(keys).fold(0, usize::saturating_add);
    total(&txn.success).max(total(&txn.failure))
}
