//! Error types: rejected calls, log faults, store faults and reasons why a replica stops.

use crate::types::{Index, MemberId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a call was rejected, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Refusal {
    /// This replica is not the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, where one is known.
        hint: Option<MemberId>,
    },
    /// A byte budget is exhausted; try again later.
    #[error("too much work in flight")]
    Busy,
    /// No spare segment can be allocated, so the log would run out of space.
    #[error("the disk is full")]
    DiskFull,
    /// The deadline passed first.
    #[error("the deadline passed")]
    Deadline,
    /// The replica is shutting down or has stopped.
    #[error("the replica is stopping")]
    Stopping,
    /// Leadership or log position was lost while the call was in flight.
    #[error("leadership was lost while the call was in flight")]
    LostLeadership,
    /// The command exceeds the largest entry, or the query exceeds the largest query.
    #[error("the command exceeds the maximum entry size")]
    TooLarge,
    /// A quorum confirmed the leader, but its state cannot answer the query.
    #[error("the leader cannot answer the query from its current state")]
    NoAnswer,
    /// Leadership can only be handed to a voter.
    #[error("the target of the leadership transfer is not a voter")]
    NotVoter,
}

/// The remedy for a member whose files are unusable and cannot be restored. It is a full sentence that follows
/// the one about restoring the files.
pub const REPLACEMENT: &str = "If that is not possible, and a majority of the other members is running, replace this \
     member with an empty node: set its Raft state aside, start it, and run `holdfast cluster replace` with its name";

/// The former name of [`REPLACEMENT`].
#[doc(hidden)]
#[deprecated(note = "members can be replaced: use REPLACEMENT")]
pub const NO_REPLACEMENT: &str = REPLACEMENT;

/// A warning against restoring a log or a data directory from an older copy.
pub const NEVER_OLDER: &str =
    "never an older copy, which would have forgotten votes and acknowledgements";

/// A fault of the log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LogFault {
    /// No space was left; no part of the batch was stored.
    #[error("no space left for the log: {detail}")]
    Full {
        /// The operation and file.
        detail: String,
    },
    /// A write or sync failed: nothing more is accepted until reopen.
    #[error("the log is poisoned until it is reopened: {detail}")]
    Poisoned {
        /// The operation, file and error.
        detail: String,
    },
    /// The log could not be opened, or could not be read without being opened; the text names the
    /// file, the error and the remedy.
    #[error("the log cannot be opened: {detail}")]
    Unopened {
        /// The operation, file and error, and what to do.
        detail: String,
    },
    /// Entries exist but are corrupt.
    #[error("log entries {first}..={last} are corrupt: {detail}")]
    Damaged {
        /// First corrupt index.
        first: Index,
        /// Last corrupt index.
        last: Index,
        /// File, offset and what was found.
        detail: String,
    },
    /// The log is fenced: it rejects writes and its files stay unchanged.
    #[error("the log is fenced and rejects writes: {why}")]
    Held {
        /// What cannot be verified, and the remedy.
        why: String,
    },
    /// The entries were compacted away.
    #[error("entries before {first} were compacted")]
    Compacted {
        /// First index still stored.
        first: Index,
    },
    /// The directory or a file cannot be used; the message names the cause and the remedy.
    #[error("{0}")]
    Refused(String),
}

/// A fault of the state machine's store or of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoreFault {
    /// No space left.
    #[error("no space left for the store: {detail}")]
    Full {
        /// The operation and file.
        detail: String,
    },
    /// A write, sync or read failed: only reopening helps.
    #[error("the store must be reopened: {detail}")]
    Poisoned {
        /// The operation, file and error.
        detail: String,
    },
    /// The store cannot be trusted and must be rebuilt from snapshot and log.
    #[error("the store is not trusted: {0}")]
    Untrusted(String),
    /// An entry of a type that this build does not know: stop, never skip.
    #[error("entry {at} has type {kind}, which this build does not know")]
    UnknownType {
        /// Index of the entry.
        at: Index,
        /// Its type.
        kind: u16,
    },
    /// A snapshot file or stream does not verify or cannot be used.
    #[error("snapshot: {0}")]
    Snapshot(String),
    /// The log reader failed under the apply job.
    #[error("log: {0}")]
    Log(#[from] LogFault),
}

impl StoreFault {
    /// The operator's remedy when this fault keeps the store closed.
    #[must_use]
    pub const fn remedy(&self) -> &'static str {
        match self {
            Self::Full { .. } => "free disk space, then restart",
            Self::Poisoned { .. } => "check the disk, then restart",
            Self::Untrusted(_) => {
                "restart the node to set the store aside and rebuild it from the snapshot and the log"
            }
            Self::UnknownType { .. } => "install a newer build",
            Self::Snapshot(_) | Self::Log(_) => "restart, and check the disk if it repeats",
        }
    }
}

/// Why a replica stopped. A stopped replica neither votes, leads nor acknowledges.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StopReason {
    /// Committed entry of an unknown type.
    #[error("entry {at} has type {kind}, which this build does not know; install a newer build")]
    UnknownEntryType {
        /// Index of the entry.
        at: Index,
        /// Its type.
        kind: u16,
    },
    /// The store rejected writes for 30 s.
    #[error(
        "the store still refused entry {at} after 30 s: {fault}; {}",
        fault.remedy()
    )]
    StoreRefused {
        /// First entry that could not be applied.
        at: Index,
        /// The last fault.
        fault: StoreFault,
    },
    /// Evidence that committed history differs: nothing was changed.
    #[error(
        "this replica's history contradicts the cluster at {at}: {detail}; nothing was changed. Stop the node and keep \
         its directory, compare it with another member's (`holdfast log diff`), and report it. {REPLACEMENT}"
    )]
    Diverged {
        /// Where.
        at: Index,
        /// What was found.
        detail: String,
    },
    /// The log failed and could not be reopened.
    #[error("the log failed and could not be reopened: {0}")]
    Log(LogFault),
    /// An operator must decide; the text names the cause and the remedy.
    #[error("{0}")]
    NeedsOperator(String),
}
