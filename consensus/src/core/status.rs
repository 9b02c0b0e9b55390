//! The state of the current role, as status pages, metrics and the playground show it.

use super::Core;
use super::progress::{Progress, ProgressState};
use super::role::Role;
use crate::types::{Index, MemberId, Micros};
use std::collections::BTreeMap;

/// A peer as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer.
    pub member: MemberId,
    /// Highest index known durable there.
    pub match_index: Index,
    /// Microseconds since its last response, or `None` if it has never responded to this leader.
    pub silent: Option<Micros>,
    /// `probe`, `replicate` or `snapshot`.
    pub state: &'static str,
}

impl Core {
    /// Peers as the leader sees them; empty unless this replica leads.
    #[must_use]
    pub fn peers(&self, now: Micros) -> Vec<PeerStatus> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        let status = |(member, p): (&MemberId, &Progress)| PeerStatus {
            member: *member,
            match_index: p.matched.index,
            silent: p.replied_at.map(|at| now.saturating_sub(at)),
            state: match p.state {
                ProgressState::Probe { .. } => "probe",
                ProgressState::Replicate => "replicate",
                ProgressState::Snapshot { .. } => "snapshot",
            },
        };
        leader.peers.iter().map(status).collect()
    }

    /// The members that have recently made this leader's entries durable, itself included. Empty unless this replica
    /// leads.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_up(&self, now: Micros) -> Vec<MemberId> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        let members = leader.peers.keys().copied().chain([self.member()]);
        members.filter(|m| leader.keeps_up(*m, now, &self.shared)).collect()
    }

    /// The longest election timeout now. It exceeds the configured one while elections fail or commits are slow.
    #[doc(hidden)]
    #[must_use]
    pub const fn election_timeout(&self) -> Micros {
        self.shared.timeouts.max()
    }

    /// The fastest of the recent log writes, if all took longer than the shortest configured election timeout.
    #[doc(hidden)]
    #[must_use]
    pub fn slow_disk(&self) -> Option<Micros> {
        self.shared.disk.latency.lasting_above(self.shared.config.election_min)
    }

    /// The same for the round trips to each responsive voter. Empty unless this replica leads.
    #[doc(hidden)]
    #[must_use]
    pub fn slow_links(&self) -> Vec<(MemberId, Micros)> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        let shared = &self.shared;
        let slow = |(member, peer): (&MemberId, &Progress)| {
            let round_trip = peer.round_trip.latency.lasting_above(shared.config.election_min)?;
            let counts = self.membership().1.is_voter(*member) && peer.is_up(shared.now, shared);
            counts.then_some((*member, round_trip))
        };
        leader.peers.iter().filter_map(slow).collect()
    }

    /// When this member's election timer expires, if it is running.
    #[doc(hidden)]
    #[must_use]
    pub fn election_timer(&self) -> Option<Micros> {
        let deadline = match &self.role {
            Role::Follower(role) => role.paused_at.is_none().then_some(role.deadline),
            Role::PreCandidate(role) => Some(role.deadline),
            Role::Candidate(role) => role.deadline,
            Role::Leader(_) => None,
        };
        deadline.filter(|_| self.shared.can_campaign() && !self.shared.fenced)
    }

    /// The replies to this member's campaign, including its own vote.
    #[doc(hidden)]
    #[must_use]
    pub const fn votes(&self) -> Option<&BTreeMap<MemberId, bool>> {
        match &self.role {
            Role::PreCandidate(role) => Some(&role.votes),
            Role::Candidate(role) => Some(&role.votes),
            Role::Follower(_) | Role::Leader(_) => None,
        }
    }

    /// The leader's `nextIndex` for a peer.
    #[doc(hidden)]
    #[must_use]
    pub fn next_index(&self, peer: MemberId) -> Option<Index> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.peers.get(&peer).map(|progress| progress.next)
    }
}
