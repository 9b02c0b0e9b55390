//! The status of an additional group, and why one fails to open.

use crate::handle::Handle;
use crate::handle::state::Phase;
use holdfast_consensus::MemberId;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_log::HomeError;
use std::io;
use thiserror::Error;

/// Why a group does not run on this node.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum GroupError {
    /// Group 0 has its own state machine.
    #[error("group 0 is the metadata group, which every node runs: give this one another number")]
    Zero,
    /// The state machine of group 0 cannot store the records of other groups.
    #[error("additional groups need a host that was started with `Builder::start_app`")]
    NoRegistry,
    /// The group is already open.
    #[error("group {0} is already open on this node: keep the handle that the first call returned")]
    Open(u64),
    /// The node is stopping or has stopped.
    #[error("the node is stopping, and group {0} with it")]
    Stopping(u64),
    /// The node itself is fenced.
    #[error("this node is fenced, so none of its groups may vote: {0}")]
    Fenced(String),
    /// The directory cannot be created.
    #[error("directory {dir} of the group: {error}")]
    Disk {
        /// The directory.
        dir: String,
        /// The cause.
        error: io::Error,
    },
    /// The directory cannot be used.
    #[error("directory {dir} of the group: {error}")]
    Home {
        /// The directory.
        dir: String,
        /// The cause, with its remedy.
        error: HomeError,
    },
    /// The directory belongs to another cluster.
    #[error(
        "directory {dir} belongs to cluster {theirs}, this node to {ours}: nothing was changed; put back the directory \
         that belongs here, or move this one away"
    )]
    Foreign {
        /// The directory.
        dir: String,
        /// Its cluster.
        theirs: String,
        /// The node's cluster.
        ours: String,
    },
    /// The state machine was not opened.
    #[error("the state machine of group {group} cannot be opened: {why}")]
    Machine {
        /// The group.
        group: u64,
        /// The state machine's error.
        why: String,
    },
    /// The replica cannot be opened on this log and state machine.
    #[error("{0}")]
    Replica(StopReason),
    /// The system's random number generator failed.
    #[error("no random numbers from the system: {0}")]
    Random(io::Error),
    /// A thread panicked while the group was opened.
    #[error("a panic while group {0} was opened; the log has the message")]
    Panicked(u64),
}

/// The latest status of a group on this node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupStatus {
    /// Its number.
    pub group: u64,
    /// Its replica here.
    pub replica: ReplicaStatus,
    /// Why it has stopped on this node, if it has.
    pub stopped: Option<String>,
    /// Describes a divergence between its replicas that no majority settles.
    pub dispute: Option<String>,
    /// The members that have recently made its entries durable, itself included. Empty unless it is the leader.
    #[doc(hidden)]
    pub keeping_up: Vec<MemberId>,
    /// It has been ready since it was opened.
    has_caught_up: bool,
}

impl GroupStatus {
    pub(crate) fn of(group: u64, handle: &Handle) -> Self {
        let published = handle.state.get();
        let replica = published.replica.clone().expect("a group publishes before it is registered");
        let stopped = match &published.phase {
            Phase::Stopped(why) => Some(why.clone()),
            _ => None,
        };
        let keeping_up = published.keeping_up.clone();
        let dispute = published.dispute.clone();
        Self { group, replica, stopped, dispute, keeping_up, has_caught_up: published.caught_up }
    }

    /// Returns why even stale reads are rejected. A replica that has caught up once serves them
    /// without a leader.
    #[doc(hidden)]
    #[must_use]
    pub fn serves_no_reads(&self) -> Option<&str> {
        self.not_caught_up().filter(|_| self.stopped.is_some() || !self.has_caught_up)
    }

    /// True if this node leads the group.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.stopped.is_none() && self.replica.role == RoleKind::Leader
    }

    /// Name of the node that leads it, where known.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        let leader = self.replica.leader.filter(|_| self.stopped.is_none())?;
        Some(self.replica.membership.name_of(leader))
    }

    /// `None` if local reads may be served and calls are likely to succeed; else why not.
    #[must_use]
    pub fn not_ready(&self) -> Option<&str> {
        self.not_caught_up().or(self.dispute.as_deref())
    }

    /// Like [`Self::not_ready`], but ignores a dispute.
    pub(crate) fn not_caught_up(&self) -> Option<&str> {
        self.stopped.as_deref().or(self.replica.not_ready.as_deref())
    }
}
