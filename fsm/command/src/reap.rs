//! Tombstones that nobody needs any more. The leader names them, and each replica looks whether they may go.
//!
//! No data is lost by a tombstone that goes too soon: without it the guard keeps what it would have let go, for good.
//! So it stays until every member has [reported](report) that nothing on its disk rests on it.

use crate::command::{Command, Envelope, enclose, kind};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use holdfast_consensus::{Index, MemberId};
use holdfast_partitions::stamp::Stamp;
use serde::{Deserialize, Serialize};

const WHAT: &str = "removal of tombstones";
/// Most tombstones that one entry names.
pub const REAPED_MAX: usize = 128;
/// A tombstone of this age waits for no member any more, in milliseconds of log time: 30 days.
pub const PATIENCE_MS: u64 = 30 * 86_400_000;
/// The keys of the members' reports begin so.
pub const REPORTS: &str = "_holdfast/cleared/";

/// The key of a member's report.
#[must_use]
pub fn report_key(member: MemberId) -> Bytes {
    format!("{REPORTS}{:016x}", member.0).into()
}

/// The command by which a member says that it needs no tombstone of an entry up to this one.
#[must_use]
pub fn report(member: MemberId, through: Index) -> Command {
    Command::KvPut { key: report_key(member), value: through.0.to_string().into() }
}

/// What a report says. One that cannot be read clears nothing.
#[must_use]
pub fn reported(value: &[u8]) -> Index {
    Index(std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// Payload of an entry of type [`kind::REAP`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reap {
    /// Younger tombstones stay, in milliseconds of log time: brokers that are no members ask for them too.
    pub keep_ms: u64,
    /// What was deleted; at most [`REAPED_MAX`].
    pub stamps: Vec<Stamp>,
}

impl Reap {
    /// The bytes of an entry's command, with a request id as [`Command::encode_unique`] takes it.
    ///
    /// # Errors
    /// As [`Command::encode`].
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(enclose(kind::REAP, None, Some(request), &codec::encode(WHAT, self)?))
    }

    /// Decodes the payload of an envelope of type [`kind::REAP`].
    ///
    /// # Errors
    /// [`CodecError`], also for too many tombstones; the same on every replica, hence a result.
    pub fn open(envelope: &Envelope<'_>) -> Result<Self, CodecError> {
        let found: Self = codec::decode(WHAT, envelope.payload())?;
        match found.stamps.len() {
            0..=REAPED_MAX => Ok(found),
            named => {
                let why = format!("it names {named} tombstones, at most {REAPED_MAX}");
                Err(CodecError::Malformed { what: WHAT, why })
            }
        }
    }
}

/// A [`Reap`] is answered as an [`Expire`](crate::Expire) is: with the number of rows that went.
pub type ReapAnswer = crate::ExpireAnswer;
