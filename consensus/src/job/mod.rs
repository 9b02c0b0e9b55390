//! Jobs: the I/O that the replica driver asks its host to run.
//!
//! A job is a value that belongs to a lane (a worker queue). Each lane has at most one job in
//! flight. Work that arrives meanwhile is merged into the next job, so group commit is implemented
//! once for all hosts. The node runs a job on the lane's thread, and the simulator runs it at its
//! virtual completion time. The replica sees no result until the host returns the [`Done`]. A host
//! only needs `lane`, `kind` and `run`.

mod apply;
mod log;
mod side;

pub use crate::replica::{Call, ReplicaEffect, ReplicaInput};
pub use apply::{ApplyDone, ApplyJob};
pub use log::{LogDone, LogJob, LogResult};
pub use side::{SideDone, SideJob};

use crate::fault::{LogFault, StoreFault};
use crate::traits::{LogStore, SnapshotStore, StateMachine};
use crate::types::MemberId;

/// A worker queue that runs one job at a time. There are separate lanes for each purpose and peer,
/// so a slow lane does not block the others.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Everything that writes the log.
    Log,
    /// Everything that writes the store.
    Apply,
    /// Reads of older entries for one peer.
    Fetch(MemberId),
    /// Prepares the next segment.
    Spare,
    /// Builds a snapshot file.
    Build,
    /// Reads a snapshot file for one peer.
    Ship(MemberId),
    /// Writes a received snapshot file, and restores a store from one.
    Receive,
    /// Answers queries from the state.
    Answer,
    /// Reads entries to repair other members' logs.
    Repair,
}

/// Writer of a log's snapshots.
pub type SnapWriter<L> = <<L as LogStore>::Snapshots as SnapshotStore>::Writer;
/// Reader of a log's snapshots.
pub type SnapReader<L> = <<L as LogStore>::Snapshots as SnapshotStore>::Reader;

/// A piece of work. Only [`Job::Log`] needs the log and only [`Job::Apply`] the state machine.
pub enum Job<L: LogStore, M: StateMachine> {
    /// For the owner of the log.
    Log(LogJob<L>),
    /// For the owner of the state machine.
    Apply(ApplyJob<L, M>),
    /// One bounded step that owns all of its resources.
    Side(Lane, SideJob<L, M>),
}

impl<L: LogStore, M: StateMachine> Job<L, M> {
    /// The lane it runs on.
    pub fn lane(&self) -> Lane {
        match self {
            Self::Log(_) => Lane::Log,
            Self::Apply(_) => Lane::Apply,
            Self::Side(lane, _) => *lane,
        }
    }

    /// A stable lower-case name for traces and metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Log(job) => job.kind(),
            Self::Apply(job) => job.kind(),
            Self::Side(_, job) => job.kind(),
        }
    }
}

/// A finished job, handed back to the replica.
pub enum Done<L: LogStore, M: StateMachine> {
    /// A log job.
    Log(Result<LogDone<L>, LogFault>),
    /// An apply job.
    Apply(Result<ApplyDone<M>, StoreFault>),
    /// A side job.
    Side(Lane, SideDone<L, M>),
}
