//! The bytes of log entries and of their results.
//!
//! An entry is a type (`u16`), a request id (`u128`), both little-endian, and a payload. A result
//! is a status byte, followed by the reply or by the text of an error.

use crate::{App, encoding, registry};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::Index;
use serde::Serialize;

/// The entry type of an application's command.
const COMMAND: u16 = 1;
/// The entry type of a change to the group registry.
pub(crate) const REGISTRY: u16 = 2;
/// The newest entry type that this build knows.
pub(crate) const NEWEST_TYPE: u16 = REGISTRY;

const REQUEST_ID_BYTES: usize = size_of::<u128>();
const STATUS_OK: u8 = 0;
const STATUS_ERROR: u8 = 1;

/// Encodes a command as a log entry. The request id makes the bytes of equal commands differ. The
/// state machine does not use it to detect duplicates.
///
/// # Errors
/// [`CodecError::Unencodable`] if the command cannot be encoded, or cannot be decoded again. Such
/// an entry would stop every replica.
pub fn encode<A: App>(command: &A::Command, request_id: u128) -> Result<Bytes, CodecError> {
    let header = header(COMMAND, request_id);
    let start = header.len();
    let bytes = encoding::append("command", header, command)?;
    encoding::read_back::<A::Command>("command", &bytes[start..])?;
    Ok(bytes.into())
}

/// Decodes the result of a committed command.
///
/// # Errors
/// A [`CodecError`] if the result holds no reply of this type. If the entry came from [`encode`],
/// the command was applied nonetheless.
pub fn decode_reply<A: App>(result: &[u8]) -> Result<A::Reply, CodecError> {
    let why = match result.split_first() {
        Some((&STATUS_OK, reply)) => return encoding::decode("reply", reply),
        Some((&STATUS_ERROR, text)) => String::from_utf8_lossy(text).into_owned(),
        _ => "the result has no valid status byte".to_owned(),
    };
    Err(CodecError::Malformed { what: "reply", why })
}

pub(crate) fn header(kind: u16, request_id: u128) -> Vec<u8> {
    [&kind.to_le_bytes()[..], &request_id.to_le_bytes()].concat()
}

/// The result that carries a reply.
pub(crate) fn reply<T: Serialize>(reply: &T) -> Bytes {
    encoding::append("reply", vec![STATUS_OK], reply)
        .map_or_else(|fault| error(&format!("the command was applied, but: {fault}")), Bytes::from)
}

/// The result that carries an error.
pub(crate) fn error(text: &str) -> Bytes {
    [&[STATUS_ERROR], text.as_bytes()].concat().into()
}

/// A decoded entry.
pub(crate) enum Operation<A: App> {
    Command(A::Command),
    Registry(registry::Replace),
    /// Shorter than the header. No build can decode it, so every replica rejects it alike.
    Truncated,
}

impl<A: App> Operation<A> {
    /// Decodes the entry at index `at`.
    ///
    /// Invariant: an entry that another build might apply is never skipped. An unknown type or an
    /// undecodable payload is therefore a fault that stops the replica.
    pub(crate) fn decode(at: Index, bytes: &[u8]) -> Result<Self, StoreFault> {
        let Some((kind, rest)) = bytes.split_first_chunk() else { return Ok(Self::Truncated) };
        let kind = u16::from_le_bytes(*kind);
        let operation = match (kind, rest.get(REQUEST_ID_BYTES..)) {
            (COMMAND | REGISTRY, None) => Some(Self::Truncated),
            (COMMAND, Some(body)) => encoding::decode("command", body).ok().map(Self::Command),
            (REGISTRY, Some(body)) => encoding::decode("record", body).ok().map(Self::Registry),
            _ => None,
        };
        operation.ok_or(StoreFault::UnknownType { at, kind })
    }

    /// The entry type, or zero if the entry is truncated.
    pub(crate) const fn kind(&self) -> u16 {
        match self {
            Self::Command(_) => COMMAND,
            Self::Registry(_) => REGISTRY,
            Self::Truncated => 0,
        }
    }
}
