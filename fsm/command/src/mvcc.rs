//! Commands for revision history and leases, which etcd's v3 API is built on.
//!
//! A revision is the index of an entry that changed a key. Keys under [`KV_RESERVED`](crate::rules::KV_RESERVED) have no
//! history and do not exist for these commands. Applying an entry checks the limits, so they are frozen with its type, as
//! is the order of all variants and fields.

mod flat;
mod response;
mod skips;
mod txn;
mod validate;

pub use response::{
    DeleteResult, KeyValue, MvccAnswer, OpResult, PutResult, RangeResult, Rejection, TxnResult,
};
pub use skips::{SkipRevisions, Skips};
pub use txn::{
    Comparison, Delete, KeyRange, Op, Operand, Put, Range, RangeEnd, Relation, Select, SortBy, Txn,
};

use crate::command::{encode_envelope, kind};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

const WHAT: &str = "history command";

/// The prefix of the rows that hold history and leases. No command can name them once history is on.
pub const PREFIX: &[u8] = b"_holdfast/mvcc/";
/// The longest key that can be written, in bytes.
pub const KEY_MAX: usize = 4 << 10;
/// The total size of the keys and values in a transaction, in bytes.
pub const REQUEST_BYTES_MAX: usize = 3 << 19;
/// The length of a list of comparisons or operations. A nested transaction gets what its parent's longest list leaves.
pub const OPS_MAX: usize = 128;
/// The number of comparisons and operations in a transaction, including nested ones.
pub const PARTS_MAX: usize = 4096;
/// The number of levels of a transaction.
pub const DEPTH_MAX: usize = 32;
/// The number of keys that one transaction changes, or that one lease has.
pub const CHANGED_KEYS_MAX: usize = 1 << 16;
/// The size of the keys and values that one transaction replaces or deletes, or that one lease has.
pub const CHANGED_BYTES_MAX: usize = 32 << 20;
/// The number of leases.
pub const LEASES_MAX: u64 = 1 << 20;
/// The number of leases that one entry renews.
pub const RENEWALS_MAX: usize = 1024;
/// A shorter TTL is raised to this many seconds, so that a lease outlasts an election.
pub const TTL_MIN: u64 = 2;
/// The longest TTL, in seconds.
pub const TTL_MAX: u64 = 9_000_000_000;
/// The number of changes that one trim examines.
pub const TRIM_CHANGES_MAX: usize = 1024;
/// A trim examines no further change after this many bytes.
pub const TRIM_BYTES_MAX: u64 = 4 << 20;

/// What one transaction may read.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// The keys and past versions that it visits. Each full KiB of one counts as another.
    pub rows: usize,
    /// The total [size](KeyValue::size) of the records that it returns.
    pub bytes: usize,
}

impl ReadLimits {
    /// For a transaction in the log, which delays all later entries on every replica.
    pub const WRITING: Self = Self { rows: 1 << 18, bytes: 4 << 20 };
    /// For a transaction that runs on a view.
    pub const READ_ONLY: Self = Self { rows: 1 << 24, bytes: 64 << 20 };
}

/// Identifies a lease. Zero means no lease.
pub type LeaseId = i64;

/// How much history to keep.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The floor rises to each revision that is at least this old in log time.
    pub age: Micros,
    /// The floor also rises past the oldest revisions while the changes take more than this many bytes.
    pub bytes: u64,
    /// A change below the floor stays until it is this old, unless `bytes` is exceeded. Open watchers can still read it.
    /// A trim stops at the first change that stays, so this should not exceed `age`.
    pub grace: Micros,
}

/// Payload of an entry of type [`kind::MVCC`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MvccCommand {
    /// Switches history on, with the revision and the floor at this entry. It has no effect if history is on.
    Enable,
    Txn(Txn),
    /// Creates a lease that lasts for `ttl` seconds of log time.
    Grant {
        lease: LeaseId,
        ttl: u64,
    },
    /// Restarts the TTL of each lease that exists, even if it is overdue.
    Renew(Vec<LeaseId>),
    /// Removes a lease, and deletes its keys in key order.
    Revoke {
        lease: LeaseId,
        /// Rejects the command if the lease was granted or gained a key after this entry. The proposer checked the
        /// caller's rights to the keys there.
        unchanged_since: Option<u64>,
    },
    /// Revokes a lease if its TTL has ended at the log time of this entry.
    Expire(LeaseId),
    /// Raises the floor. Earlier revisions can no longer be read, and no watch can start at one.
    Compact(u64),
    /// Raises the floor as the retention demands, never above the current revision, and removes changes below it.
    Trim(Retention),
}

impl MvccCommand {
    /// The bytes of an entry's command, with a unique request id.
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(kind::MVCC, None, Some(request), &codec::encode(WHAT, self)?))
    }

    /// Checks the limits that do not depend on the state.
    pub fn validate(&self) -> Result<(), Rejection> {
        match self {
            Self::Txn(txn) => txn.validate(),
            Self::Grant { lease: 0, .. } => Err(Rejection::LeaseNotFound),
            Self::Grant { ttl, .. } if *ttl > TTL_MAX => Err(Rejection::TtlTooLarge),
            Self::Renew(leases) if leases.len() > RENEWALS_MAX => Err(Rejection::TooManyOps),
            _ => Ok(()),
        }
    }
}
