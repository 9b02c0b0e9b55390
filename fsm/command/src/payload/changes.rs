//! Derives the changes that watchers see from the command of an entry.
//!
//! The command does not show whether it had an effect. The store therefore notes each entry that
//! [may change](Payload::may_change) a key or a topic but did not, and the [`Effects`] of an entry with several parts.

use super::Payload;
use crate::checked::{CheckedCommand, TopicOperation};
use crate::policy::PolicyChange;
use crate::topics::{TopicChange, TopicCommand};
use crate::{Command, CreateTopic, Effects, Expire, Operation, Transaction};
use bytes::Bytes;

/// A change of a key or a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Change {
    Put { key: Bytes, value: Bytes },
    Delete { key: Bytes },
    CreateTopic { name: String, partitions: u32, retention_ms: Option<u64> },
    AlterTopic { name: String, change: Box<TopicChange>, policy: PolicyChange },
    AddSchema { name: String },
    DeleteTopic { name: String },
}

/// What an entry has changed.
#[derive(Debug, PartialEq, Eq)]
pub enum Changes {
    /// The changes, in order.
    Known(Vec<Change>),
    /// The command does not name its changes. The revision history has them.
    InHistory,
    /// The command has several parts, and their effects are not known.
    Unknown,
}

impl Payload {
    /// True if the command changes keys or topics when it has an effect.
    #[must_use]
    pub const fn may_change(&self) -> bool {
        match self {
            Self::Command(command) | Self::Once(_, command) => match command {
                Command::KvPut { .. }
                | Command::KvCas { .. }
                | Command::KvDelete { .. }
                | Command::CreateTopic(_)
                | Command::DeleteTopic(_) => true,
                Command::PutMember(_)
                | Command::RegisterSession
                | Command::CloseSession { .. }
                | Command::AssignPartition(_)
                | Command::AttachChild(_)
                | Command::DetachChild(_)
                | Command::SetTarget(_)
                | Command::CompleteMove(_)
                | Command::AbortMove(_) => false,
            },
            Self::Transaction(..) | Self::Expire(_) | Self::Topic(..) | Self::Mvcc(_) => true,
            Self::Reap(_)
            | Self::Stream(..)
            | Self::AssignToMember(_)
            | Self::Reassign(_)
            | Self::SkipRevisions(_) => false,
        }
    }

    /// The changes of an entry that the store has not noted as idle.
    #[must_use]
    pub fn changes(self, effects: Option<&Effects>) -> Changes {
        let known = match self {
            Self::Command(command) | Self::Once(_, command) => {
                Some(Vec::from_iter(change_of_command(command)))
            }
            Self::Transaction(_, it) => effects.map(|effects| changes_of_branch(it, effects)),
            Self::Expire(it) => effects.map(|effects| changes_of_expiry(it, effects)),
            Self::Topic(_, command) => Some(changes_of_topic(command)),
            Self::Mvcc(_) => return Changes::InHistory,
            Self::Reap(_)
            | Self::Stream(..)
            | Self::AssignToMember(_)
            | Self::Reassign(_)
            | Self::SkipRevisions(_) => Some(Vec::new()),
        };
        known.map_or(Changes::Unknown, Changes::Known)
    }
}

fn change_of_command(command: Command) -> Option<Change> {
    match command {
        Command::KvPut { key, value } | Command::KvCas { key, value, .. } => {
            Some(Change::Put { key, value })
        }
        Command::KvDelete { key } => Some(Change::Delete { key }),
        Command::CreateTopic(c) => Some(created(c)),
        Command::DeleteTopic(c) => Some(Change::DeleteTopic { name: c.name }),
        Command::PutMember(_)
        | Command::RegisterSession
        | Command::CloseSession { .. }
        | Command::AssignPartition(_)
        | Command::AttachChild(_)
        | Command::DetachChild(_)
        | Command::SetTarget(_)
        | Command::CompleteMove(_)
        | Command::AbortMove(_) => None,
    }
}

fn changes_of_expiry(expire: Expire, effects: &Effects) -> Vec<Change> {
    let expired = expire.keys.into_iter().enumerate().filter(|(at, _)| effects.changed(*at));
    expired.map(|(_, named)| Change::Delete { key: named.key }).collect()
}

fn changes_of_branch(transaction: Transaction, effects: &Effects) -> Vec<Change> {
    let Transaction { then, otherwise, .. } = transaction;
    let branch = if effects.held() { then } else { otherwise };
    let changed = branch.into_iter().enumerate().filter(|(at, _)| effects.changed(*at));
    changed
        .filter_map(|(_, operation)| match operation {
            Operation::Put { key, value, .. } => Some(Change::Put { key, value }),
            Operation::Delete { key } => Some(Change::Delete { key }),
            Operation::Get { .. } | Operation::Renew { .. } => None,
        })
        .collect()
}

fn created(c: CreateTopic) -> Change {
    Change::CreateTopic { name: c.name, partitions: c.partitions, retention_ms: c.retention_ms }
}

/// A new topic's settings and schema are reported as separate changes after its creation.
fn changes_of_topic(CheckedCommand { operation, policy, .. }: CheckedCommand) -> Vec<Change> {
    let command = match operation {
        TopicOperation::Topic(command) => command,
        // Links are not reported to watchers.
        TopicOperation::Child(c) => TopicCommand::Create(c.child),
        TopicOperation::Link(_) => return Vec::new(),
    };
    match command {
        TopicCommand::Alter(c) => {
            vec![Change::AlterTopic { name: c.name, change: Box::new(c.change), policy }]
        }
        TopicCommand::AddSchema(c) => vec![Change::AddSchema { name: c.name }],
        TopicCommand::Delete(c) => vec![Change::DeleteTopic { name: c.name }],
        TopicCommand::Create(c) => {
            let name = c.topic.name.clone();
            let mut changes = vec![created(c.topic)];
            if c.with != TopicChange::default() || policy != PolicyChange::default() {
                changes.push(Change::AlterTopic {
                    name: name.clone(),
                    change: Box::new(c.with),
                    policy,
                });
            }
            changes.extend(c.schema.map(|_| Change::AddSchema { name }));
            changes
        }
    }
}
