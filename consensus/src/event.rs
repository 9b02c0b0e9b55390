//! Events for observability. The node turns them into logs and metrics, and the simulator into a
//! trace. No decision depends on an event.

use crate::types::{Index, LogId, MemberId, Micros, Term, TransferId};

/// The role of a replica.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RoleKind {
    /// Follows a leader, or waits for one. Learners and members without a configuration too.
    Follower,
    /// Running a pre-vote (dissertation 9.6).
    PreCandidate,
    /// Campaigns: asks for votes in its own term.
    Candidate,
    /// The leader.
    Leader,
}

impl RoleKind {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// The reason a leader stepped down.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StepDown {
    /// A higher term was seen.
    HigherTerm,
    /// No quorum responded within an election timeout, or its entries did not reach a quorum.
    LostQuorum,
    /// A local log write failed.
    WriteFailed,
    /// A local log write ran out of disk space.
    NoSpace,
    /// Its oldest write took too long.
    WriteStalled,
    /// An entry in its log is corrupt.
    Damaged,
    /// Its store is corrupt or unreadable, and it has no snapshot to rebuild it from.
    MissingState,
    /// It is not a voter in the committed configuration.
    Removed,
}

impl StepDown {
    /// Returns the reason as text for users.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::HigherTerm => "a higher term was seen",
            Self::LostQuorum => "a quorum did not respond in time",
            Self::WriteFailed => "its own write failed",
            Self::NoSpace => "its own write found no space",
            Self::WriteStalled => "its oldest write took too long",
            Self::Damaged => "an entry in its log is corrupt",
            Self::MissingState => "its store is corrupt or unreadable",
            Self::Removed => "it is no longer a voter",
        }
    }
}

/// The reason a log suffix was truncated. This replica never knew the suffix to be committed.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cut {
    /// A leader sent different entries for these indexes.
    Replaced,
    /// A snapshot that ends at or after these entries has a different history.
    Snapshot,
    /// The disk had no space for the entries. Other members may still have them and commit them.
    NoSpace,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The role or term changed.
    Role {
        /// Role now.
        role: RoleKind,
        /// Term now.
        term: Term,
    },
    /// A leader became known (or unknown).
    Leader {
        /// The leader.
        leader: Option<MemberId>,
        /// Its term.
        term: Term,
    },
    /// A vote was granted. It is persisted before it is sent.
    VoteGranted {
        /// The candidate.
        to: MemberId,
        /// For which term.
        term: Term,
    },
    /// The leader stepped down.
    SteppedDown {
        /// The term that was led.
        term: Term,
        /// The reason.
        why: StepDown,
    },
    /// An election or pre-vote cannot be won yet, because these voters have not replied.
    WaitingForQuorum {
        /// The voters that did not reply.
        missing: Vec<MemberId>,
        /// How long there has been no leader, in microseconds.
        since: Micros,
    },
    /// The commit index rose.
    Committed {
        /// The last committed entry.
        through: LogId,
    },
    /// The durable watermark moved, up or (at a truncation) down.
    Durable {
        /// The watermark.
        through: LogId,
    },
    /// A log suffix was truncated.
    Truncated {
        /// The first truncated index.
        from: Index,
        /// The last truncated index.
        last: Index,
        /// The reason.
        why: Cut,
    },
    /// A configuration took effect.
    Membership {
        /// Index of its entry.
        at: Index,
    },
    /// The state machine has applied up to here.
    Applied {
        /// Last applied entry.
        through: LogId,
        /// State digest there.
        digest: u128,
        /// The number of entries in this job that the store had already applied.
        skipped: u64,
    },
    /// The store's checkpoint is durable.
    Checkpointed {
        /// Durable applied index.
        through: Index,
    },
    /// A snapshot was built, verified and published.
    SnapshotTaken {
        /// Its last entry.
        last: LogId,
        /// Length of its content in bytes.
        bytes: u64,
    },
    /// A snapshot could not be created or read, or there is no space for the leader's snapshot. The
    /// operation will be retried.
    SnapshotFailed {
        /// The fault.
        why: String,
    },
    /// A snapshot transfer started, at its sender or receiver.
    TransferBegan {
        /// The transfer id.
        transfer: TransferId,
        /// The other end.
        peer: MemberId,
        /// True at the sender.
        sending: bool,
    },
    /// A snapshot transfer ended.
    TransferEnded {
        /// The transfer id.
        transfer: TransferId,
        /// The other end.
        peer: MemberId,
        /// True if the snapshot arrived.
        ok: bool,
    },
    /// A snapshot from the leader was installed.
    Installed {
        /// Its last entry.
        last: LogId,
    },
    /// The log was compacted.
    Compacted {
        /// First index still stored.
        first: Index,
    },
    /// Corrupt entries were found, at startup or while running.
    Damaged {
        /// The lowest of them.
        first: Index,
        /// The highest of them.
        last: Index,
        /// How many there are now.
        count: usize,
    },
    /// Corrupt entries were durably repaired from another member.
    Repaired {
        /// How many.
        count: usize,
        /// How many are left.
        left: usize,
    },
    /// The log was reopened after a fault.
    LogReopened {
        /// The fault.
        fault: String,
    },
    /// The store was reopened after a fault.
    StoreReopened {
        /// The fault.
        fault: String,
        /// Its applied index after reopening.
        applied: Index,
    },
    /// The log cannot get another spare segment (or can again).
    Headroom {
        /// True while it cannot.
        low: bool,
    },
    /// A message or call was rejected or dropped for a reason worth counting.
    Dropped {
        /// The reason, a stable lower-case name.
        reason: &'static str,
    },
    /// A coverage point: a rare branch was taken. Simulator campaigns count the seeds that hit each
    /// one.
    Mark(&'static str),
}
