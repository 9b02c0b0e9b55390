//! The responses to history commands. Each `revision` is that of the store after the operation.

use super::{
    CHANGED_BYTES_MAX, CHANGED_KEYS_MAX, DEPTH_MAX, KEY_MAX, LEASES_MAX, LeaseId, OPS_MAX,
    PARTS_MAX, REQUEST_BYTES_MAX, TTL_MAX,
};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// One version of a key. A key that was last written before history was on has version 1, and `created == modified`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    pub created: u64,
    pub modified: u64,
    /// The number of revisions that have written the key since it was created.
    pub version: u64,
    pub lease: LeaseId,
}

impl KeyValue {
    /// Its encoded size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.key.len() + self.value.len() + 6 * size_of::<u64>()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResult {
    pub revision: u64,
    pub records: Vec<KeyValue>,
    /// The limit excluded a record. Always false if only the count was selected.
    pub more: bool,
    /// The number of keys in the range, regardless of the limit and the bounds on revisions.
    pub count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutResult {
    pub revision: u64,
    pub previous: Option<KeyValue>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteResult {
    pub revision: u64,
    pub deleted: u64,
    pub previous: Vec<KeyValue>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnResult {
    pub revision: u64,
    pub succeeded: bool,
    /// One for each operation of the branch that ran.
    pub results: Vec<OpResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpResult {
    Range(RangeResult),
    Put(PutResult),
    Delete(DeleteResult),
    Txn(TxnResult),
}

/// Why a command or a read had no effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Rejection {
    #[error("the command cannot be decoded")]
    Undecodable,
    #[error("revision history is off; an administrator enables it with `holdfast cluster etcd`")]
    Disabled,
    #[error("history needs the prefix _holdfast/mvcc/; delete the keys under it and try again")]
    PrefixInUse,
    #[error("a key cannot be empty")]
    EmptyKey,
    #[error("a key can have at most {KEY_MAX} bytes")]
    KeyTooLong,
    #[error("keys under _holdfast/ are reserved; use another prefix")]
    ReservedKey,
    #[error("the keys and values of a request can have at most {REQUEST_BYTES_MAX} bytes")]
    RequestTooLarge,
    #[error(
        "a transaction can have at most {OPS_MAX} parts in a list, {PARTS_MAX} in total, and {DEPTH_MAX} levels"
    )]
    TooManyOps,
    #[error("a transaction cannot put a key twice, or both put and delete it")]
    DuplicateKey,
    #[error("the key does not exist, so it has no value or lease to keep")]
    KeyNotFound,
    #[error("the revision has been compacted")]
    Compacted,
    #[error("the revision is in the future")]
    FutureRevision,
    #[error("the response would exceed {max} bytes; set a limit or use a smaller range")]
    ResponseTooLarge { max: usize },
    #[error("the request would read more than {max} records or KiB; use a smaller range")]
    TooManyReads { max: usize },
    #[error(
        "a request can replace or delete at most {CHANGED_KEYS_MAX} keys and {CHANGED_BYTES_MAX} bytes; use smaller ranges, \
         or `holdfast kv delete --prefix`, which deletes in batches"
    )]
    TooManyChanges,
    #[error("the lease does not exist")]
    LeaseNotFound,
    #[error("the lease already exists")]
    LeaseExists,
    #[error("the TTL of a lease can be at most {TTL_MAX} seconds")]
    TtlTooLarge,
    #[error(
        "a lease can have at most {CHANGED_KEYS_MAX} keys and {CHANGED_BYTES_MAX} bytes; use another lease"
    )]
    LeaseFull,
    #[error("the cluster has reached its limit of {LEASES_MAX} leases; revoke some or share them")]
    TooManyLeases,
    #[error("a key was attached to the lease while it was being revoked; try again")]
    LeaseChanged,
    #[error("the lease has not expired")]
    LeaseNotDue,
}

/// The response to an [`MvccCommand`](super::MvccCommand).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MvccAnswer {
    Rejected(Rejection),
    /// For all commands without a response of their own.
    Done {
        revision: u64,
    },
    Txn(TxnResult),
    /// The TTL in seconds of each lease that was granted or renewed, or zero if it does not exist.
    Leased {
        revision: u64,
        ttls: Vec<u64>,
    },
}

impl MvccAnswer {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode("answer", self).expect("the read limits are below the codec's limit").into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("answer", bytes)
    }
}
