//! Garbage collection of tombstones. The leader lists candidates, and each replica checks that they
//! may be removed.
//!
//! Removing a tombstone too early loses no data, but the guard then permanently keeps data that it
//! could have deleted. A tombstone therefore stays until every member has [reported](report) that
//! nothing on its disk depends on it.

use crate::command::{Command, encode_envelope, kind};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use holdfast_consensus::{Index, MemberId};
use holdfast_partitions::stamp::Stamp;
use serde::{Deserialize, Serialize};

const WHAT: &str = "removal of tombstones";
/// The maximum number of tombstones that one entry names.
pub const REAPED_MAX: usize = 128;
/// The age after which a tombstone no longer waits for members' reports: 30 days, in milliseconds
/// of log time.
pub const PATIENCE_MS: u64 = 30 * 86_400_000;
/// The key prefix of the members' reports.
pub const REPORTS: &str = "_holdfast/cleared/";

/// The key of a member's report.
#[must_use]
pub fn report_key(member: MemberId) -> Bytes {
    format!("{REPORTS}{:016x}", member.0).into()
}

/// Returns the command with which a member reports that it needs no tombstones up to this index.
#[must_use]
pub fn report(member: MemberId, through: Index) -> Command {
    Command::KvPut { key: report_key(member), value: through.0.to_string().into() }
}

/// Decodes a report. An unreadable report releases no tombstones.
#[must_use]
pub fn reported(value: &[u8]) -> Index {
    Index(std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// Payload of an entry of type [`kind::REAP`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reap {
    /// The minimum age of a removed tombstone, in milliseconds of log time. Brokers that are not
    /// members also need tombstones.
    pub keep_ms: u64,
    /// The stamps of the deleted resources; at most [`REAPED_MAX`].
    pub stamps: Vec<Stamp>,
}

impl Reap {
    /// The bytes of an entry's command, with a request id as [`Command::encode_unique`] takes it.
    ///
    /// # Errors
    /// As [`Command::encode`].
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(kind::REAP, None, Some(request), &codec::encode(WHAT, self)?))
    }
}

/// The response to a [`Reap`] is the same as for an [`Expire`](crate::Expire): the number of rows
/// removed.
pub type ReapAnswer = crate::ExpireAnswer;
