//! Read-only accessors of a world.

use super::{Subject, WorldOf};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros};
use holdfast_log::MemDisk;

impl<S: Subject> WorldOf<S> {
    /// Virtual time.
    #[must_use]
    pub const fn now(&self) -> Micros {
        self.now
    }

    /// The names of the nodes.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// True while a process runs on the node.
    #[must_use]
    pub fn is_running(&self, node: usize) -> bool {
        self.nodes[node].is_running()
    }

    /// Returns true if only the script can restart the node.
    #[must_use]
    pub fn is_kept_down(&self, node: usize) -> bool {
        self.nodes[node].kept_down && !self.is_running(node)
    }

    /// Returns true while the node's process is paused.
    #[must_use]
    pub fn is_paused(&self, node: usize) -> bool {
        self.nodes[node].paused
    }

    /// Returns the status of a node's replica, or `None` if none is running.
    #[must_use]
    pub fn status(&self, node: usize) -> Option<ReplicaStatus> {
        let n = &self.nodes[node];
        n.process().map(|process| process.replica.status(n.clock.show(self.now)))
    }

    /// The member id of a node; zero before its first start.
    #[must_use]
    pub fn member(&self, node: usize) -> MemberId {
        self.nodes[node].member
    }

    /// Returns a handle to a node's disk. The handle becomes invalid when the node crashes.
    #[must_use]
    pub fn disk(&self, node: usize) -> MemDisk {
        self.nodes[node].disk.clone()
    }

    /// Returns the reading of a node's clock.
    #[must_use]
    pub fn clock(&self, node: usize) -> Micros {
        self.nodes[node].clock.show(self.now)
    }

    /// Returns a node's process generation, which increases with every crash.
    #[must_use]
    pub fn life(&self, node: usize) -> u64 {
        self.nodes[node].life
    }

    /// Returns the node that reports being the leader in the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| {
            let core = self.nodes[*node].process()?.replica.core();
            (core.role() == RoleKind::Leader).then(|| core.hard().term)
        };
        let leaders = (0..self.nodes.len()).filter_map(|node| Some((leads(&node)?, node)));
        leaders.max().map(|(_, node)| node)
    }

    /// Returns true if every running replica is ready or fenced, one of them is the leader, and no
    /// paused node is.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        let serves = |s: ReplicaStatus| s.not_ready.is_none() || s.fenced.is_some();
        let ready = |node| self.status(node).is_none_or(serves);
        self.leader().is_some_and(|leader| !self.nodes[leader].paused)
            && (0..self.nodes.len()).all(|node| !self.is_member(node) || ready(node))
    }

    /// Returns the reason if the node refused to start because of corruption.
    #[must_use]
    pub fn refused(&self, node: usize) -> Option<&str> {
        self.nodes[node].refused.as_deref()
    }
}
