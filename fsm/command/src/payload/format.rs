//! The table of entry types. Every row is frozen, because a replica that decoded an entry differently would diverge.

use super::Payload;
use crate::checked::TopicOperation;
use crate::command::{Command, Envelope, WHAT, kind};
use crate::expire::{EXPIRED_MAX, Expire, ExpireAnswer};
use crate::mvcc::{MvccAnswer, Rejection};
use crate::reap::{REAPED_MAX, Reap};
use crate::streams::{StreamAnswer, StreamCommand, StreamRequest};
use crate::topics::{TopicAnswer, TopicCommand};
use crate::{Answer, Once, OnceAnswer, TransactionAnswer};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::de::DeserializeOwned;

type Decoded = Result<Payload, CodecError>;
type Decoder = fn(&Envelope<'_>) -> Decoded;

/// How the entries of one type are decoded and answered.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Format {
    pub(crate) response: ResponseType,
    pub(crate) decode: Decoder,
}

impl Format {
    /// `None` if this build does not know the type.
    pub(crate) fn of(kind: u16) -> Option<Self> {
        use ResponseType as R;
        let row = |response, decode: Decoder| Some(Self { response, decode });
        match kind {
            kind::CREATE_TOPIC => row(R::Plain, |it| plain(it, Command::CreateTopic)),
            kind::DELETE_TOPIC => row(R::Plain, |it| plain(it, Command::DeleteTopic)),
            kind::ASSIGN_PARTITION => row(R::Plain, |it| plain(it, Command::AssignPartition)),
            kind::PUT_MEMBER => row(R::Plain, |it| plain(it, Command::PutMember)),
            kind::ATTACH_CHILD => row(R::Plain, |it| plain(it, Command::AttachChild)),
            kind::DETACH_CHILD => row(R::Plain, |it| plain(it, Command::DetachChild)),
            kind::SET_TARGET => row(R::Plain, |it| plain(it, Command::SetTarget)),
            kind::COMPLETE_MOVE => row(R::Plain, |it| plain(it, Command::CompleteMove)),
            kind::ABORT_MOVE => row(R::Plain, |it| plain(it, Command::AbortMove)),
            kind::REGISTER_SESSION => row(R::Plain, |it| plain(it, |()| Command::RegisterSession)),
            kind::CLOSE_SESSION => {
                row(R::Plain, |it| plain(it, |client| Command::CloseSession { client }))
            }
            kind::KV_PUT => {
                row(R::Plain, |it| plain(it, |(key, value)| Command::KvPut { key, value }))
            }
            kind::KV_CAS => row(R::Plain, |it| {
                plain(it, |(key, expected, value)| Command::KvCas { key, expected, value })
            }),
            kind::KV_DELETE => row(R::Plain, |it| plain(it, |key| Command::KvDelete { key })),
            kind::ONCE => row(R::Once, once),
            kind::TRANSACTION => row(R::Transaction, transaction),
            kind::EXPIRE => row(R::Removal, expire),
            kind::ALTER_TOPIC => row(R::Topic, |it| topic(it, TopicCommand::Alter)),
            kind::ADD_SCHEMA => row(R::Topic, |it| topic(it, TopicCommand::AddSchema)),
            kind::CREATE_WHOLE_TOPIC => row(R::Topic, |it| topic(it, TopicCommand::Create)),
            kind::REAP => row(R::Removal, reap),
            kind::STREAM => row(R::Stream, stream),
            kind::ASSIGN_TO_MEMBER => row(R::Plain, |it| read(it).map(Payload::AssignToMember)),
            kind::CREATE_CHILD => row(R::Topic, child),
            kind::MVCC => row(R::Mvcc, |it| read_without_session(it).map(Payload::Mvcc)),
            kind::CHECKED_TOPIC => row(R::Topic, checked_topic),
            kind::STREAM_SETTING => row(R::Stream, stream_with_setting),
            kind::REASSIGN => row(R::Plain, |it| read(it).map(Payload::Reassign)),
            kind::SKIP_REVISIONS => row(R::Mvcc, |it| read(it).map(Payload::SkipRevisions)),
            kind::DELETE_UNALTERED_TOPIC => row(R::Topic, |it| topic(it, TopicCommand::Delete)),
            _ => None,
        }
    }
}

/// The type of response that the proposer of an entry expects.
#[derive(Copy, Clone, Debug)]
pub(crate) enum ResponseType {
    Plain,
    Once,
    Transaction,
    Removal,
    Topic,
    Stream,
    Mvcc,
}

impl ResponseType {
    /// A session stores this response, so its bytes are part of the digest.
    pub(crate) fn undecodable(self) -> Bytes {
        let done = |answer| OnceAnswer::Done(answer).encode();
        match self {
            Self::Plain => Answer::Undecodable.encode(),
            Self::Once => done(Answer::Undecodable.encode()),
            Self::Transaction => done(TransactionAnswer::Undecodable.encode()),
            Self::Removal => ExpireAnswer::Undecodable.encode(),
            Self::Topic => done(TopicAnswer::Undecodable.encode()),
            Self::Stream => done(StreamAnswer::Undecodable.encode()),
            Self::Mvcc => MvccAnswer::Rejected(Rejection::Undecodable).encode(),
        }
    }
}

fn read<T: DeserializeOwned>(envelope: &Envelope<'_>) -> Result<T, CodecError> {
    codec::decode(WHAT, envelope.payload)
}

/// For a command whose response can be larger than any row, so that a session could not store it.
fn read_without_session<T: DeserializeOwned>(envelope: &Envelope<'_>) -> Result<T, CodecError> {
    if envelope.session.is_some() {
        let why = "it cannot be part of a session".to_owned();
        return Err(CodecError::Malformed { what: WHAT, why });
    }
    read(envelope)
}

fn check_rows(named: usize, limit: usize) -> Result<(), CodecError> {
    if named > limit {
        let why = format!("it names {named} rows, at most {limit}");
        return Err(CodecError::Malformed { what: WHAT, why });
    }
    Ok(())
}

fn plain<T: DeserializeOwned>(envelope: &Envelope<'_>, command: fn(T) -> Command) -> Decoded {
    Ok(Payload::Command(command(read(envelope)?)))
}

fn once(envelope: &Envelope<'_>) -> Decoded {
    let once: Once = read(envelope)?;
    let command = once.command()?;
    Ok(Payload::Once(once, command))
}

fn transaction(envelope: &Envelope<'_>) -> Decoded {
    let (ticket, transaction) = read_without_session(envelope)?;
    Ok(Payload::Transaction(ticket, transaction))
}

fn expire(envelope: &Envelope<'_>) -> Decoded {
    let expire: Expire = read(envelope)?;
    check_rows(expire.keys.len(), EXPIRED_MAX)?;
    Ok(Payload::Expire(expire))
}

fn reap(envelope: &Envelope<'_>) -> Decoded {
    let reap: Reap = read(envelope)?;
    check_rows(reap.stamps.len(), REAPED_MAX)?;
    Ok(Payload::Reap(reap))
}

fn topic<T: DeserializeOwned>(envelope: &Envelope<'_>, command: fn(T) -> TopicCommand) -> Decoded {
    let (ticket, fields) = read(envelope)?;
    Ok(Payload::Topic(ticket, TopicOperation::Topic(command(fields)).into()))
}

fn child(envelope: &Envelope<'_>) -> Decoded {
    let (ticket, child) = read(envelope)?;
    Ok(Payload::Topic(ticket, TopicOperation::Child(child).into()))
}

fn checked_topic(envelope: &Envelope<'_>) -> Decoded {
    let (ticket, command) = read(envelope)?;
    Ok(Payload::Topic(ticket, command))
}

fn stream(envelope: &Envelope<'_>) -> Decoded {
    let (ticket, command): (_, StreamCommand) = read(envelope)?;
    Ok(Payload::Stream(ticket, command.into()))
}

fn stream_with_setting(envelope: &Envelope<'_>) -> Decoded {
    let (ticket, command, setting) = read(envelope)?;
    Ok(Payload::Stream(ticket, StreamRequest { command, delete_acknowledged: Some(setting) }))
}
