//! The bytes of log entries and of their results.
//!
//! An entry is a type (`u16`), a nonce (`u128`), both little-endian, and a payload. A result
//! is a status byte, followed by the reply or by the text of an error.

use crate::application::{Application, RequestId};
use crate::hash::state_hash;
use crate::version::{VERSIONED, entry_type, supported, version_of};
use crate::{encoding, registry};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::types::Micros;
use serde::{Deserialize, Serialize};

/// The entry type of a command that needs no version and has no request id. Other commands have a multiple of
/// [`VERSIONED`].
const COMMAND: u16 = 1;
/// The entry type of a change to the group registry.
pub(crate) const REGISTRY: u16 = 2;
const INITIAL: u16 = 3;
const CAPTURE: u16 = 4;
const COMPARE: u16 = 5;

const NONCE_BYTES: usize = size_of::<u128>();
/// A larger initial state may not fit in an entry, so only its hash is recorded.
const INITIAL_BYTES_MAX: usize = 512 << 10;
const STATUS_OK: u8 = 0;
const STATUS_ERROR: u8 = 1;
/// The result of a command that was not executed, because its request id belongs to another command.
pub const ID_REUSED: &[u8] = &[2];
/// The result of a command that was not executed, because no more request ids can be remembered.
pub const TOO_MANY_REQUESTS: &[u8] = &[3];

/// A request id and how long it is remembered. The entry holds the window, so that all versions use the same one.
pub(crate) type Once = Option<(RequestId, Micros)>;

/// The state from which a cluster starts.
#[derive(Serialize, Deserialize)]
pub(crate) enum Initial<A> {
    State(A),
    Hash(u64),
}

/// Encodes a command as a log entry. The request id makes the bytes of equal commands differ. The
/// state machine does not use it to detect duplicates.
///
/// # Errors
/// [`CodecError::Unencodable`] if the command cannot be encoded, or cannot be decoded again. Such
/// an entry would stop every replica.
pub fn encode<A: Application>(command: &A::Command, request_id: u128) -> Result<Bytes, CodecError> {
    encode_command::<A>(command, None, request_id)
}

/// Encodes a command that is executed once for each `id`.
///
/// # Errors
/// As [`encode`].
pub fn encode_once<A: Application>(
    command: &A::Command,
    id: RequestId,
    nonce: u128,
) -> Result<Bytes, CodecError> {
    let window = Micros::try_from(A::RETRY_WINDOW.as_micros()).unwrap_or(Micros::MAX);
    encode_command::<A>(command, Some((id, window)), nonce)
}

fn encode_command<A: Application>(
    command: &A::Command,
    once: Once,
    nonce: u128,
) -> Result<Bytes, CodecError> {
    let prefix = match (A::needs(command), once) {
        (0, None) => header(COMMAND, nonce),
        (needs, _) if needs > A::VERSION => {
            let why =
                format!("it needs version {needs}, but `VERSION` is {}; raise it", A::VERSION);
            return Err(CodecError::Unencodable { what: "command", why });
        }
        (needs, _) => encoding::append("command", header(entry_type(needs), nonce), &once)?,
    };
    let start = prefix.len();
    let bytes = encoding::append("command", prefix, command)?;
    encoding::read_back::<A::Command>("command", &bytes[start..])?;
    Ok(bytes.into())
}

/// An entry that records `A::default()` as the initial state. It has no effect after any other command.
///
/// # Errors
/// As [`encode`].
pub fn initial<A: Application>(nonce: u128) -> Result<Bytes, CodecError> {
    let state = A::default();
    let encode = |initial: Initial<&A>| encoding::append("state", Vec::new(), &initial);
    let mut payload = encode(Initial::State(&state))?;
    if payload.len() > INITIAL_BYTES_MAX {
        payload = encode(Initial::Hash(state_hash(&state)))?;
    }
    encoding::read_back::<Initial<A>>("state", &payload)?;
    Ok([&header(INITIAL, nonce)[..], &supported::<A>().to_le_bytes(), &payload].concat().into())
}

/// An entry at which every replica starts to hash its state for the next [`compare`] entry.
#[must_use]
pub fn capture(nonce: u128) -> Bytes {
    header(CAPTURE, nonce).into()
}

/// An entry at which every replica adds the hash of its state to its digest: the captured one, or else the current one.
#[must_use]
pub fn compare(nonce: u128) -> Bytes {
    header(COMPARE, nonce).into()
}

/// The application's command in an entry, if it holds one that this build can decode.
#[must_use]
pub fn decode_command<A: Application>(entry: &[u8]) -> Option<A::Command> {
    match Operation::<A>::decode(entry).1 {
        Ok(Operation::Command(_, command)) => Some(command),
        _ => None,
    }
}

/// Decodes the result of a committed command.
///
/// # Errors
/// A [`CodecError`] if the result holds no reply of this type. If the entry came from [`encode`],
/// the command was applied nonetheless.
pub fn decode_reply<A: Application>(result: &[u8]) -> Result<A::Reply, CodecError> {
    let why = match result.split_first() {
        Some((&STATUS_OK, reply)) => return encoding::decode("reply", reply),
        Some((&STATUS_ERROR, text)) => String::from_utf8_lossy(text).into_owned(),
        _ => "the result has no valid status byte".to_owned(),
    };
    Err(CodecError::Malformed { what: "reply", why })
}

pub(crate) fn header(kind: u16, nonce: u128) -> Vec<u8> {
    [&kind.to_le_bytes()[..], &nonce.to_le_bytes()].concat()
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
pub(crate) enum Operation<A: Application> {
    Command(Once, A::Command),
    Initial(Box<Initial<A>>),
    Capture,
    Compare,
    Registry(registry::Replace),
    /// Shorter than the header. No build can decode it, so every replica rejects it alike.
    Truncated,
}

impl<A: Application> Operation<A> {
    /// Returns the entry type that a build must support to apply this entry, and the entry or why this build cannot.
    ///
    /// Invariant: an entry that another build might apply is never skipped. An unknown type or an
    /// undecodable payload therefore stops the replica.
    pub(crate) fn decode(bytes: &[u8]) -> (u16, Result<Self, String>) {
        let Some((kind, rest)) = bytes.split_first_chunk() else { return (0, Ok(Self::Truncated)) };
        let kind = u16::from_le_bytes(*kind);
        let (needs, operation) = match (kind, rest.get(NONCE_BYTES..)) {
            (COMMAND | REGISTRY, None) => (0, Ok(Self::Truncated)),
            (COMMAND, Some(body)) => {
                (kind, encoding::decode("command", body).map(|it| Self::Command(None, it)))
            }
            (REGISTRY, Some(body)) => (kind, encoding::decode("record", body).map(Self::Registry)),
            (INITIAL, Some([low, high, body @ ..])) => {
                let needs = u16::from_le_bytes([*low, *high]);
                (needs, encoding::decode("initial state", body).map(Self::Initial))
            }
            (CAPTURE, Some([])) => (VERSIONED, Ok(Self::Capture)),
            (COMPARE, Some([])) => (VERSIONED, Ok(Self::Compare)),
            (VERSIONED.., Some(body)) if kind.is_multiple_of(VERSIONED) => {
                (kind, encoding::decode("command", body).map(|(once, it)| Self::Command(once, it)))
            }
            _ => return (kind, Err("it needs a newer release of Holdfast".to_owned())),
        };
        match version_of(needs).filter(|version| *version > A::VERSION) {
            Some(version) => (needs, Err(format!("it needs version {version} of the application"))),
            None => (needs, operation.map_err(|error| error.to_string())),
        }
    }
}
