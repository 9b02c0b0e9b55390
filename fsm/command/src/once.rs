//! Idempotent commands, which execute once however often a request is sent. This is the log form of
//! HTTP's `Idempotency-Key`.
//!
//! Sessions ([`SessionRef`](crate::SessionRef)) give the same guarantee to clients that keep one.
//! For occasional requests without a session, the key identifies the request and its first response
//! is stored under it.

use crate::command::{self, Command, Envelope, encode_envelope, kind};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

const WHAT: &str = "once";
/// The entry types that [`Once`] can wrap. The set is frozen, because a replica that allowed more
/// would diverge from the others.
const ALLOWED: [u16; 5] =
    [kind::CREATE_TOPIC, kind::DELETE_TOPIC, kind::KV_PUT, kind::KV_CAS, kind::KV_DELETE];

/// Identifies a request by its idempotency key and its content.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// A digest of the key. The two highest bits are ignored.
    pub key: u64,
    /// A digest of the request. Reusing a key with a different request is rejected.
    pub request: u64,
}

/// Payload of an entry of type [`kind::ONCE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Once {
    /// The request.
    pub ticket: Ticket,
    /// Whether to also store the response if a comparison fails. A node that retries the comparison
    /// for one request stores only the last response.
    pub keeps_misses: bool,
    command: Bytes,
}

impl Once {
    /// # Errors
    /// [`CodecError`] if the command cannot be encoded, or is of a type that cannot be executed
    /// once.
    pub fn new(ticket: Ticket, keeps_misses: bool, command: &Command) -> Result<Self, CodecError> {
        if !ALLOWED.contains(&command.kind()) {
            let why = format!(
                "a command of type {} does not support exactly-once execution",
                command.kind()
            );
            return Err(CodecError::Malformed { what: WHAT, why });
        }
        Ok(Self { ticket, keeps_misses, command: command.encode(None)? })
    }

    /// The bytes of an entry's command, with a request id as [`Command::encode_unique`] takes it.
    ///
    /// # Errors
    /// As [`Command::encode`].
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(kind::ONCE, None, Some(request), &codec::encode(WHAT, self)?))
    }

    /// Decodes the command in it.
    pub(crate) fn command(&self) -> Result<Command, CodecError> {
        let is_allowed = |inner: &Envelope<'_>| {
            ALLOWED.contains(&inner.kind) && inner.session.is_none() && inner.request.is_none()
        };
        if !Envelope::open(&self.command).is_ok_and(|inner| is_allowed(&inner)) {
            let why = "the inner command does not support exactly-once execution".to_owned();
            return Err(CodecError::Malformed { what: WHAT, why });
        }
        Ok(command::decode(&self.command)?.1)
    }
}

/// The response to a [`Once`]. Encoded in replies; new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum OnceAnswer {
    /// The command was executed by this entry; its encoded [`Answer`](crate::Answer).
    Done(Bytes),
    /// An earlier entry executed it; nothing changed.
    Before {
        /// That entry.
        index: u64,
        /// The encoded response of that entry.
        answer: Bytes,
    },
    /// The key belongs to another request; nothing changed.
    OtherRequest {
        /// The entry that executed the other request.
        index: u64,
    },
    /// The table of responses is full and none is old enough to evict. Nothing changed.
    Full,
}

impl OnceAnswer {
    /// Encodes the response.
    ///
    /// # Panics
    /// Never: a response is far smaller than the codec's limit.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode("answer", self).expect("a response is far below the codec's limit").into()
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("answer", bytes)
    }
}
