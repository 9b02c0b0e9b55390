//! Decodes entries, and rejects those that the specification does not cover.

use super::is_internal;
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Body, Entry, Index};
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::checked::CheckedCommand;
use holdfast_fsm::command::{Envelope, EnvelopeFault, kind};
use holdfast_fsm::expire::{Expire, ExpireAnswer};
use holdfast_fsm::mvcc::{MvccAnswer, MvccCommand, Rejection, SkipRevisions};
use holdfast_fsm::reap::Reap;
use holdfast_fsm::streams::{StreamAnswer, StreamRequest};
use holdfast_fsm::topics::TopicAnswer;
use holdfast_fsm::transaction::{
    Compare, IdempotencyTicket, Operation, Transaction, TransactionAnswer,
};
use holdfast_fsm::{Answer, Command, Once, OnceAnswer, SessionRef, Ticket};
use std::fmt::Debug;
use thiserror::Error;

/// An entry for which the model cannot say what a replica must do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unspecified {
    /// The entry does not follow the last applied one.
    #[error("the model has applied {applied} and cannot apply {at} next")]
    OutOfOrder {
        /// The entry.
        at: Index,
        /// The last applied entry.
        applied: Index,
    },
    /// The model does not know the entry's type.
    #[error("the model does not specify entry type {kind}, found at {at}; add it to sim/src/model")]
    Type {
        /// The entry.
        at: Index,
        /// Its type.
        kind: u16,
    },
    /// A command names a key in which the store keeps TTLs, topics or streams. The API rejects such
    /// a command, and its effect depends on the storage format.
    #[error("the entry at {at} accesses the store's internal key {key:?}")]
    InternalKey {
        /// The entry.
        at: Index,
        /// The key.
        key: Bytes,
    },
}

/// The payload of a command.
#[derive(Debug)]
pub(super) enum Request {
    Plain(Command),
    Once(Once, Command),
    Transaction(Option<IdempotencyTicket>, Transaction),
    Expire(Expire),
    Reap(Reap),
    Topic(Option<Ticket>, CheckedCommand),
    Stream(Option<Ticket>, StreamRequest),
    Assign(AssignToMember),
    Reassign(Reassign),
    Mvcc(MvccCommand),
    Skip(SkipRevisions),
    /// The payload does not decode, and this is the response.
    Undecodable(Bytes),
}

/// A command with its envelope.
pub(super) struct Decoded {
    /// The entry type, or zero if the envelope is malformed.
    pub(super) kind: u16,
    pub(super) session: Option<SessionRef>,
    pub(super) request: Request,
}

/// Decodes an entry. Returns `None` if it is not a command.
pub(super) fn decode(entry: &Entry) -> Result<Option<Decoded>, Unspecified> {
    let (Body::Command(bytes), at) = (&entry.body, entry.id.index) else { return Ok(None) };
    let envelope = match Envelope::open(bytes) {
        Ok(envelope) => envelope,
        Err(EnvelopeFault::Unknown { kind }) => return Err(Unspecified::Type { at, kind }),
        Err(EnvelopeFault::Malformed) => {
            let request = Request::Undecodable(Answer::Undecodable.encode());
            return Ok(Some(Decoded { kind: 0, session: None, request }));
        }
    };
    let Envelope { kind, session, .. } = envelope;
    let request = payload(&envelope).ok_or(Unspecified::Type { at, kind })?;
    match request.keys().into_iter().find(|key| is_internal(key)) {
        Some(key) => Err(Unspecified::InternalKey { at, key: key.clone() }),
        None => Ok(Some(Decoded { kind, session, request })),
    }
}

/// Returns `None` for a type that the model does not specify. The types are listed as numbers, so
/// that a type which the store gains is not accepted here by accident.
fn payload(envelope: &Envelope<'_>) -> Option<Request> {
    let done = |answer| OnceAnswer::Done(answer).encode();
    let (decoded, otherwise) = match envelope.kind {
        1 | 3 | 5 | 6 | 13..=17 | 1000 | 1001 | 1010..=1012 => {
            (envelope.command().map(Request::Plain), Answer::Undecodable.encode())
        }
        1013 => (
            Once::open(envelope).map(|(once, command)| Request::Once(once, command)),
            done(Answer::Undecodable.encode()),
        ),
        1014 => (
            Transaction::open(envelope).map(|(repeated, it)| Request::Transaction(repeated, it)),
            done(TransactionAnswer::Undecodable.encode()),
        ),
        1015 => (Expire::open(envelope).map(Request::Expire), ExpireAnswer::Undecodable.encode()),
        1016..=1018 | 1022 | 1024 => (
            CheckedCommand::open(envelope).map(|(ticket, command)| Request::Topic(ticket, command)),
            done(TopicAnswer::Undecodable.encode()),
        ),
        1019 => (Reap::open(envelope).map(Request::Reap), ExpireAnswer::Undecodable.encode()),
        1020 | kind::STREAM_SETTING => (
            StreamRequest::open(envelope).map(|(ticket, command)| Request::Stream(ticket, command)),
            done(StreamAnswer::Undecodable.encode()),
        ),
        1021 => (AssignToMember::open(envelope).map(Request::Assign), Answer::Undecodable.encode()),
        1026 => (Reassign::open(envelope).map(Request::Reassign), Answer::Undecodable.encode()),
        1023 => (
            MvccCommand::open(envelope).map(Request::Mvcc),
            MvccAnswer::Rejected(Rejection::Undecodable).encode(),
        ),
        1027 => (
            SkipRevisions::open(envelope).map(Request::Skip),
            MvccAnswer::Rejected(Rejection::Undecodable).encode(),
        ),
        _ => return None,
    };
    Some(decoded.unwrap_or(Request::Undecodable(otherwise)))
}

impl Request {
    /// The keys that the request may read or write. An invalid transaction accesses none.
    fn keys(&self) -> Vec<&Bytes> {
        match self {
            Self::Plain(command) | Self::Once(_, command) => match command {
                Command::KvPut { key, .. }
                | Command::KvCas { key, .. }
                | Command::KvDelete { key } => vec![key],
                _ => Vec::new(),
            },
            Self::Transaction(_, it) if super::limits::transaction(it).is_ok() => keys_of(it),
            _ => Vec::new(),
        }
    }
}

/// The keys that any part of a transaction names.
pub(super) fn keys_of(it: &Transaction) -> Vec<&Bytes> {
    let compared = it.compare.iter().filter_map(|compare| match compare {
        Compare::Value { key, .. }
        | Compare::Absent { key }
        | Compare::Exists { key }
        | Compare::Modified { key, .. } => Some(key),
        Compare::Topic { .. } => None,
    });
    compared.chain(it.then.iter().chain(&it.otherwise).map(Operation::key)).collect()
}

/// An entry's command as text.
pub(super) fn summary(entry: &Entry) -> String {
    match decode(entry) {
        Ok(Some(command)) => super::mismatch::clipped(&format!("{:?}", command.request)),
        Ok(None) => "no command".to_owned(),
        Err(unspecified) => unspecified.to_string(),
    }
}

/// Decodes the response to an entry and returns it as text.
#[must_use]
pub fn describe(entry: &Entry, response: &[u8]) -> String {
    fn text<T: Debug>(decoded: Result<T, CodecError>) -> Option<String> {
        decoded.ok().map(|answer| format!("{answer:?}"))
    }
    let wrapped = |inner: fn(&[u8]) -> Option<String>| match OnceAnswer::decode(response).ok()? {
        OnceAnswer::Done(answer) => inner(&answer),
        OnceAnswer::Before { index, answer } => {
            Some(format!("Before({index}, {})", inner(&answer)?))
        }
        other => Some(format!("{other:?}")),
    };
    let typed = match decode(entry).ok().flatten().map(|command| command.kind) {
        Some(kind::ONCE) => wrapped(|it| text(Answer::decode(it))),
        Some(kind::TRANSACTION) => wrapped(|it| text(TransactionAnswer::decode(it))),
        Some(kind::STREAM | kind::STREAM_SETTING) => wrapped(|it| text(StreamAnswer::decode(it))),
        Some(
            kind::ALTER_TOPIC..=kind::CREATE_WHOLE_TOPIC | kind::CREATE_CHILD | kind::CHECKED_TOPIC,
        ) => wrapped(|it| text(TopicAnswer::decode(it))),
        Some(kind::MVCC | kind::SKIP_REVISIONS) => text(MvccAnswer::decode(response)),
        Some(kind::EXPIRE | kind::REAP) => text(ExpireAnswer::decode(response)),
        _ => None,
    };
    typed.or_else(|| text(Answer::decode(response))).unwrap_or_else(|| format!("{response:?}"))
}
