//! Relates requests to entries: which ones carry a command, and what the model responds to it.

use super::ledger::{Log, Step};
use super::rights::{Level, Right};
use crate::clients::arguments::{in_some_state, key_right};
use crate::world::MILLISECOND;
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Body, Entry, LogId};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::mvcc::{MvccAnswer, MvccCommand, Op, operations};
use holdfast_fsm::transaction::{
    Compare, Operation, Transaction, TransactionAnswer, TransactionRule,
};
use holdfast_fsm::{Answer, Command, CreateTopic, OnceAnswer, Payload, Rule};
use holdfast_node::error::Kind;
use holdfast_sim::model::Model;
use std::ops::RangeInclusive;

/// A command without its ticket and its request id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proposal {
    Plain(Command),
    Transaction(Transaction),
}

pub(crate) fn envelope(step: &Step) -> Option<Envelope<'_>> {
    let Body::Command(bytes) = &step.entry.body else { return None };
    Envelope::open(bytes).ok()
}

/// The entries after an index, newest first.
pub(crate) fn after(log: &Log, floor: u64) -> impl Iterator<Item = (u64, &Step)> {
    (floor + 1..=log.end()).rev().filter_map(|index| Some((index, log.step(index)?)))
}

/// An upper bound on a node's estimate of log time. That runs on from some entry, even while log time stands still.
pub(crate) fn latest_estimate(log: &Log, now: u64) -> u64 {
    after(log, 0).map(|(_, it)| it.entry.time + (now - it.at) * 101 / 100 + 1).max().unwrap_or(0)
}

/// The model's response if this were its next command.
fn dry_run(model: &Model, command: Result<Bytes, CodecError>) -> Option<Bytes> {
    let (id, body) = (LogId::new(1, model.applied().0 + 1), Body::Command(command.ok()?));
    model.clone().apply(&Entry { id, time: model.time(), body }).ok()?.response
}

pub(crate) fn dry_run_mvcc(model: &Model, command: &MvccCommand) -> Option<MvccAnswer> {
    MvccAnswer::decode(&dry_run(model, command.encode(0))?).ok()
}

/// The keys that a command may put, with their new values.
pub(crate) fn mvcc_puts(command: &MvccCommand) -> Vec<(&Bytes, Option<&Bytes>)> {
    let MvccCommand::Txn(txn) = command else { return Vec::new() };
    let puts = operations(txn).into_iter().filter_map(|op| match op {
        Op::Put(put) => Some((&put.key, put.value.as_ref())),
        _ => None,
    });
    puts.collect()
}

/// The entry that executed a command with a ticket, and its response.
fn executed(index: u64, response: &[u8]) -> Option<(u64, Bytes)> {
    match OnceAnswer::decode(response).ok()? {
        OnceAnswer::Done(answer) => Some((index, answer)),
        OnceAnswer::Before { index, answer } => Some((index, answer)),
        _ => None,
    }
}

impl Proposal {
    pub(crate) fn is_in(&self, envelope: &Envelope<'_>) -> bool {
        let (asked, found) = match (self, envelope.decode()) {
            (Self::Plain(asked), Ok(Payload::Command(found) | Payload::Once(_, found))) => {
                (asked, found)
            }
            (Self::Transaction(asked), Ok(Payload::Transaction(_, found))) => {
                return found == *asked;
            }
            _ => return false,
        };
        match (asked, found) {
            // The node sets the time.
            (Command::CreateTopic(asked), Command::CreateTopic(found)) => {
                found.created_at_ms >= (WALL_ORIGIN - SKEW_MAX) / MILLISECOND
                    && CreateTopic { created_at_ms: asked.created_at_ms, ..found } == *asked
            }
            // An owner's deletion names the incarnation that it owns, or zero.
            (Command::DeleteTopic(asked), Command::DeleteTopic(found)) => {
                let is_pinned = [asked.incarnation, Some(0)].contains(&found.incarnation);
                asked.name == found.name && (is_pinned || asked.incarnation.is_none())
            }
            (_, found) => found == *asked,
        }
    }

    /// The model's responses to this command after an index, each with the entry that executed it.
    pub(crate) fn responses(&self, log: &Log, floor: u64) -> Vec<(u64, Bytes)> {
        let response =
            |(index, step): (u64, &Step)| match envelope(step).filter(|it| self.is_in(it))?.kind {
                kind::ONCE | kind::TRANSACTION => executed(index, step.response.as_ref()?),
                _ => Some((index, step.response.clone()?)),
            };
        after(log, floor).filter_map(response).collect()
    }

    /// The kind of error, if the command violates a limit in this state.
    pub(crate) fn violation(&self, model: &Model) -> Option<Kind> {
        use TransactionRule::{Bytes, Common, Parts, Reads};
        let rule = match self {
            // The model specifies no entry for an internal key, but its value has the same limit.
            Self::Plain(
                Command::KvPut { key, value }
                | Command::KvCas { key, value, .. }
                | Command::KvCas { key, expected: Some(value), .. },
            ) if key.starts_with(b"_holdfast/") && value.len() > 64 << 10 => Common(Rule::KvValue),
            Self::Plain(it) => match Answer::decode(&dry_run(model, it.encode(None))?) {
                Ok(Answer::Invalid(rule)) => Common(rule),
                _ => return None,
            },
            Self::Transaction(it) => {
                let (_, answer) = executed(0, &dry_run(model, it.encode(None, 0))?)?;
                match TransactionAnswer::decode(&answer) {
                    Ok(TransactionAnswer::Invalid(rule)) => rule,
                    // The decoder enforces the number of parts.
                    Ok(TransactionAnswer::Undecodable) => Parts,
                    _ => return None,
                }
            }
        };
        let is_size = matches!(rule, Common(Rule::KvValue) | Parts | Bytes | Reads);
        Some(if is_size { Kind::TooLarge } else { Kind::Invalid })
    }

    /// The values that it may write.
    pub(crate) fn values(&self) -> Vec<&Bytes> {
        match self {
            Self::Plain(Command::KvPut { value, .. } | Command::KvCas { value, .. }) => vec![value],
            Self::Plain(_) => Vec::new(),
            Self::Transaction(it) => {
                Vec::from_iter(it.then.iter().chain(&it.otherwise).filter_map(|it| match it {
                    Operation::Put { value, .. } => Some(value),
                    _ => None,
                }))
            }
        }
    }

    /// The right that it needs in one of these states.
    pub(crate) fn right(&self, states: RangeInclusive<u64>, is_denied: bool) -> Right {
        use Command::{KvCas, KvDelete, KvPut};
        let compare = |it: &Compare| match it {
            Compare::Topic { name, .. } => Right::topic(Level::Read, name),
            Compare::Value { key, .. }
            | Compare::Absent { key }
            | Compare::Exists { key }
            | Compare::Modified { key, .. } => key_right(Level::Read, key),
        };
        let operation = |it: &Operation| match it {
            Operation::Get { key } => key_right(Level::Read, key),
            _ => key_right(Level::Write, it.key()),
        };
        match self {
            Self::Transaction(it) => {
                let operations = it.then.iter().chain(&it.otherwise).map(operation);
                Right::All(it.compare.iter().map(compare).chain(operations).collect())
            }
            Self::Plain(KvPut { key, .. } | KvCas { key, .. } | KvDelete { key }) => {
                key_right(Level::Write, key)
            }
            Self::Plain(Command::CreateTopic(it)) => Right::topic(Level::Write, &it.name),
            Self::Plain(Command::DeleteTopic(it)) => in_some_state(
                is_denied,
                states.map(|at| Right::whole_topic(Level::Admin, &it.name, at..=at)),
            ),
            // Sessions have no owner.
            Self::Plain(_) => Right::Prefix(Level::Write, String::new()),
        }
    }
}
