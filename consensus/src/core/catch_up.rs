//! Decides whether a member *keeps up*: whether it has recently made the leader's entries durable.
//! Membership changes and leadership transfers depend only on such members. A reply to a heartbeat
//! is not enough, because it needs neither the disk nor much bandwidth.
//!
//! The method is that of dissertation 4.2.1. Replication is divided into catch-up rounds. A round
//! ends when the member has durably stored every entry that the leader had at the start of the
//! round. The member keeps up if its last round was short and the current one is not yet longer.
//!
//! A lag in entries would be a poor measure: ten thousand entries take moments on a fast link and
//! minutes on a slow one.
//!
//! A round is short if it takes at most the longest configured election timeout, plus twice the
//! time that a commit takes. Members therefore keep up in a cluster that is slow as a whole. In an
//! idle cluster, every responsive member that has all entries keeps up.

use super::leader::Leader;
use super::shared::Shared;
use crate::types::{Index, MemberId, Micros};

/// An entry may wait for the write before it, so a round can take as long as two commits.
const COMMITS_PER_ROUND: Micros = 2;

/// One member's current catch-up round.
#[derive(Copy, Clone, Debug)]
pub(crate) struct CatchUp {
    /// The index at which the round ends.
    pub(crate) target: Index,
    started_at: Micros,
    /// The duration of the previous round.
    last_round: Option<Micros>,
}

impl CatchUp {
    /// Starts the first round. `last` is the leader's last index.
    pub(crate) const fn new(last: Index, now: Micros) -> Self {
        Self { target: last, started_at: now, last_round: None }
    }

    /// Records the member's match index, and starts the next round if this one is complete.
    pub(crate) fn on_match(&mut self, matched: Index, shared: &Shared) {
        if matched >= self.target {
            self.last_round = Some(shared.now.saturating_sub(self.started_at));
            self.target = shared.log.last().index;
            self.started_at = shared.now;
        }
    }

    fn is_within(&self, limit: Micros, now: Micros) -> bool {
        self.last_round.is_some_and(|took| took.max(now.saturating_sub(self.started_at)) <= limit)
    }
}

impl Leader {
    /// The longest catch-up round of a member that keeps up. Waiting for such a member delays the
    /// cluster no more than an election would. The limit includes the time that commits take, so
    /// that members keep up in a cluster whose disks or links are all slow.
    pub(crate) fn catch_up_limit(&self, shared: &Shared) -> Micros {
        let commits = COMMITS_PER_ROUND * self.commit_time.latency.fastest();
        shared.config.election_max.saturating_add(commits)
    }

    /// True if the member keeps up at the time `now`. It may be this leader.
    ///
    /// Invariant: such a member has durably stored every entry that is older than two limits.
    pub(crate) fn keeps_up(&self, member: MemberId, now: Micros, shared: &Shared) -> bool {
        let limit = self.catch_up_limit(shared);
        if member == shared.config.member {
            return shared
                .disk
                .oldest_pending_at()
                .is_none_or(|at| now.saturating_sub(at) <= limit);
        }
        let peer = self.peers.get(&member);
        peer.is_some_and(|peer| peer.is_up(now, shared) && peer.catch_up.is_within(limit, now))
    }
}
