//! Decodes entries, and rejects those that the specification does not cover.

use super::is_internal;
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use holdfast_consensus::{Body, Entry, Index};
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::command::{self, Envelope, EnvelopeFault, kind};
use holdfast_fsm::expire::{Expire, ExpireAnswer};
use holdfast_fsm::mvcc::{MvccAnswer, MvccCommand, Rejection, SkipRevisions};
use holdfast_fsm::reap::Reap;
use holdfast_fsm::streams::{StreamAnswer, StreamCommand, StreamRequest};
use holdfast_fsm::topics::{TopicAnswer, TopicCommand};
use holdfast_fsm::transaction::{
    Compare, IdempotencyTicket, Operation, Transaction, TransactionAnswer,
};
use holdfast_fsm::{Answer, Command, Once, OnceAnswer, SessionRef, Ticket};
use serde::de::DeserializeOwned;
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
    let request = payload(&envelope, bytes).ok_or(Unspecified::Type { at, kind })?;
    match request.keys().into_iter().find(|key| is_internal(key)) {
        Some(key) => Err(Unspecified::InternalKey { at, key: key.clone() }),
        None => Ok(Some(Decoded { kind, session, request })),
    }
}

/// Returns `None` for a type that the model does not specify. The types are listed as numbers, so
/// that a type which the store gains is not accepted here by accident.
fn payload(envelope: &Envelope<'_>, bytes: &[u8]) -> Option<Request> {
    let done = |answer| OnceAnswer::Done(answer).encode();
    let has_session = envelope.session.is_some();
    let (decoded, otherwise) = match envelope.kind {
        1 | 3 | 5 | 6 | 13..=17 | 1000 | 1001 | 1010..=1012 => (
            command::decode(bytes).ok().map(|(_, it)| Request::Plain(it)),
            Answer::Undecodable.encode(),
        ),
        1013 => (once(envelope), done(Answer::Undecodable.encode())),
        1014 => (
            read(envelope).filter(|_| !has_session).map(|(by, it)| Request::Transaction(by, it)),
            done(TransactionAnswer::Undecodable.encode()),
        ),
        1015 => (
            read(envelope).filter(|it: &Expire| it.keys.len() <= 128).map(Request::Expire),
            ExpireAnswer::Undecodable.encode(),
        ),
        1016..=1018 | 1022 | 1024 | 1028 => {
            (topic(envelope), done(TopicAnswer::Undecodable.encode()))
        }
        1019 => (
            read(envelope).filter(|it: &Reap| it.stamps.len() <= 128).map(Request::Reap),
            ExpireAnswer::Undecodable.encode(),
        ),
        1020 | 1025 => (stream(envelope), done(StreamAnswer::Undecodable.encode())),
        1021 => (read(envelope).map(Request::Assign), Answer::Undecodable.encode()),
        1026 => (read(envelope).map(Request::Reassign), Answer::Undecodable.encode()),
        1023 => (
            read(envelope).filter(|_| !has_session).map(Request::Mvcc),
            MvccAnswer::Rejected(Rejection::Undecodable).encode(),
        ),
        1027 => (
            read(envelope).map(Request::Skip),
            MvccAnswer::Rejected(Rejection::Undecodable).encode(),
        ),
        _ => return None,
    };
    Some(decoded.unwrap_or(Request::Undecodable(otherwise)))
}

fn read<T: DeserializeOwned>(envelope: &Envelope<'_>) -> Option<T> {
    codec::decode("command", envelope.payload).ok()
}

fn once(envelope: &Envelope<'_>) -> Option<Request> {
    let (ticket, keeps_misses, inner): (_, _, Bytes) = read(envelope)?;
    let Envelope { kind, session, request, .. } = Envelope::open(&inner).ok()?;
    if !matches!(kind, 1 | 3 | 1010..=1012) || session.is_some() || request.is_some() {
        return None;
    }
    let (_, command) = command::decode(&inner).ok()?;
    Some(Request::Once(Once::new(ticket, keeps_misses, &command).ok()?, command))
}

fn topic(envelope: &Envelope<'_>) -> Option<Request> {
    let unchecked = |ticket, it| Request::Topic(ticket, TopicOperation::Topic(it).into());
    match envelope.kind {
        1016 => read(envelope).map(|(by, it)| unchecked(by, TopicCommand::Alter(it))),
        1017 => read(envelope).map(|(by, it)| unchecked(by, TopicCommand::AddSchema(it))),
        1018 => read(envelope).map(|(by, it)| unchecked(by, TopicCommand::Create(it))),
        1028 => read(envelope).map(|(by, it)| unchecked(by, TopicCommand::Delete(it))),
        1022 => read(envelope).map(|(by, it)| Request::Topic(by, TopicOperation::Child(it).into())),
        _ => read(envelope).map(|(by, it)| Request::Topic(by, it)),
    }
}

fn stream(envelope: &Envelope<'_>) -> Option<Request> {
    if envelope.kind == 1020 {
        let (ticket, command): (_, StreamCommand) = read(envelope)?;
        return Some(Request::Stream(ticket, command.into()));
    }
    let (ticket, command, setting) = read(envelope)?;
    Some(Request::Stream(ticket, StreamRequest { command, delete_acknowledged: Some(setting) }))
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
            kind::ALTER_TOPIC..=kind::CREATE_WHOLE_TOPIC
            | kind::CREATE_CHILD
            | kind::CHECKED_TOPIC
            | kind::DELETE_UNALTERED_TOPIC,
        ) => wrapped(|it| text(TopicAnswer::decode(it))),
        Some(kind::MVCC | kind::SKIP_REVISIONS) => text(MvccAnswer::decode(response)),
        Some(kind::EXPIRE | kind::REAP) => text(ExpireAnswer::decode(response)),
        _ => None,
    };
    typed.or_else(|| text(Answer::decode(response))).unwrap_or_else(|| format!("{response:?}"))
}
