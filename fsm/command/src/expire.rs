//! Key expiry. The leader lists the expired keys, and each replica checks that they are still
//! expired.

use crate::command::{encode_envelope, kind};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

const WHAT: &str = "expiry";
/// The maximum number of keys that one entry names.
pub const EXPIRED_MAX: usize = 128;

/// A key as it was when it expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expired {
    /// The key.
    pub key: Bytes,
    /// The index of the entry that wrote its value. A key that has been written since then does not
    /// match.
    pub modified: u64,
}

/// Payload of an entry of type [`kind::EXPIRE`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expire {
    /// At most [`EXPIRED_MAX`].
    pub keys: Vec<Expired>,
}

impl Expire {
    /// The bytes of an entry's command, with a request id as
    /// [`Command::encode_unique`](crate::Command::encode_unique) takes it.
    ///
    /// # Errors
    /// As [`Command::encode`](crate::Command::encode).
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(kind::EXPIRE, None, Some(request), &codec::encode(WHAT, self)?))
    }
}

/// The response to an [`Expire`]. New variants come last.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExpireAnswer {
    /// The number of keys deleted. The others are still live or were already gone.
    Deleted(u32),
    /// The payload could not be decoded; nothing changed.
    Undecodable,
}

impl ExpireAnswer {
    /// Encodes the response.
    ///
    /// # Panics
    /// Never: a response has a few bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode("answer", self).expect("a response has a few bytes").into()
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("answer", bytes)
    }
}
