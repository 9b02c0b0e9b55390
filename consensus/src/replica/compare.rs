//! Detects diverged state machines by comparing digests. [`crate::comparison`] decides which state
//! is correct.
//!
//! This is a Holdfast extension. Raft guarantees equal logs, but a bug or disk corruption can still
//! make the state machines differ.
//!
//! A replica has a digest only at the end of each apply batch. It requests the voters' digests at
//! the end of its newest batch, and at the newest multiple of [`COMMON_DIGEST_INTERVAL`], where
//! every replica ends a batch. The first index works in an idle cluster, where all replicas stop at
//! the same entry. The second works under load. Requests are served from memory, without I/O.
//!
//! | result | action |
//! |---|---|
//! | a majority has this replica's state | report any member that differs |
//! | states differ, and none has a majority | raise an alarm; suspend snapshots and compaction until one has |
//! | a majority shares a different state | stop the replica and report the evidence |

use super::Replica;
use crate::comparison::{Compared, Difference, DigestReport, Finding, StateAt, judge};
use crate::fault::{Problem, StopReason};
use crate::marks::Mark;
use crate::message::SendLane;
use crate::traits::{Applied, LogStore, StateMachine};
use crate::types::{Index, MemberId, Membership, Micros};
use std::collections::{BTreeMap, VecDeque};

/// No apply batch crosses a multiple of this index, so every replica has a digest there.
pub(super) const COMMON_DIGEST_INTERVAL: u64 = 4096;
/// How many local digests to keep: from the newest batches, and from the newest common indexes.
const KEPT_BATCH_DIGESTS: usize = 64;
const KEPT_COMMON_DIGESTS: usize = 8;
/// How many digests to keep for each peer.
const KEPT_PEER_DIGESTS: usize = 16;
/// The delay before comparing a new state, which gives the peers time to reach it.
const COMPARE_DELAY: Micros = 500_000;
/// The interval between requests. It doubles while the state is unchanged and a voter has not
/// responded.
const REQUEST_INTERVAL: Micros = 2_000_000;
/// The maximum number of requests about one undisputed state. A voter that missed them all sends
/// its own request when it returns.
const MAX_ATTEMPTS: u32 = 4;

/// Recent digests, the request timer and the results of the comparison.
pub(super) struct DigestComparison {
    batch_ends: VecDeque<StateAt>,
    agreed: VecDeque<StateAt>,
    peers: BTreeMap<MemberId, VecDeque<StateAt>>,
    /// When the next request is due.
    next_at: Option<Micros>,
    requested_at: Micros,
    /// The number of requests since the state last changed.
    attempts: u32,
    pub(super) result: Compared,
}

fn push_bounded(states: &mut VecDeque<StateAt>, state: StateAt, capacity: usize) {
    states.retain(|kept| kept.index != state.index);
    if states.len() == capacity {
        states.pop_front();
    }
    states.push_back(state);
}

impl DigestComparison {
    /// The first request is due as soon as the replica has caught up.
    pub(super) fn new(applied: Applied) -> Self {
        let mut comparison = Self {
            batch_ends: VecDeque::new(),
            agreed: VecDeque::new(),
            peers: BTreeMap::new(),
            next_at: Some(0),
            requested_at: 0,
            attempts: 0,
            result: Compared::default(),
        };
        comparison.record(applied);
        comparison
    }

    /// Records the digest at the end of a batch. Returns true if the state is new.
    fn record(&mut self, applied: Applied) -> bool {
        let state = StateAt { index: applied.last.index, digest: applied.digest };
        if state.index == Index(0) || self.batch_ends.back() == Some(&state) {
            return false;
        }
        push_bounded(&mut self.batch_ends, state, KEPT_BATCH_DIGESTS);
        if state.index.0.is_multiple_of(COMMON_DIGEST_INTERVAL) {
            push_bounded(&mut self.agreed, state, KEPT_COMMON_DIGESTS);
        }
        true
    }

    /// Discards the local digests after the store was replaced. Its state must be verified again.
    fn reset(&mut self) {
        self.batch_ends.clear();
        self.agreed.clear();
        (self.next_at, self.attempts) = (Some(0), 0);
        self.result.agreed = Index(0);
    }

    fn digest_at(&self, index: Index) -> Option<u128> {
        let mut own = self.batch_ends.iter().rev().chain(self.agreed.iter().rev());
        own.find(|state| state.index == index).map(|state| state.digest)
    }

    /// Returns the states to include in the next request.
    fn states_to_compare(&self) -> Vec<StateAt> {
        let disputed = self.result.dispute.as_ref();
        let disputed = disputed.map(|d| StateAt { index: d.at, digest: d.mine });
        let newest = [disputed, self.agreed.back().copied(), self.batch_ends.back().copied()];
        let mut states_to_compare: Vec<StateAt> = newest.into_iter().flatten().collect();
        states_to_compare.dedup();
        states_to_compare
    }

    /// Returns the digests that peers have reported for `index`.
    fn peer_digests_at(&self, index: Index) -> BTreeMap<MemberId, u128> {
        let digest_of = |(member, states): (&MemberId, &VecDeque<StateAt>)| {
            let state = states.iter().rev().find(|state| state.index == index)?;
            Some((*member, state.digest))
        };
        self.peers.iter().filter_map(digest_of).collect()
    }

    /// Schedules the next request, with exponential backoff.
    fn schedule_retry(&mut self) {
        let again = self.attempts < MAX_ATTEMPTS || self.result.dispute.is_some();
        let pause = REQUEST_INTERVAL << self.attempts.min(MAX_ATTEMPTS);
        self.next_at = again.then_some(self.requested_at + pause);
    }
}

fn other_voters(membership: &Membership, me: MemberId) -> Vec<MemberId> {
    let members = membership.members().into_iter();
    members.filter(|member| *member != me && membership.is_voter(*member)).collect()
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Returns the results of comparing this replica's state with the other members'.
    pub const fn compared(&self) -> &Compared {
        &self.comparison.result
    }

    /// True while states differ and none has a majority.
    pub(super) const fn is_disputed(&self) -> bool {
        self.comparison.result.dispute.is_some()
    }

    pub(super) fn compare_deadline(&self) -> Option<Micros> {
        self.comparison.next_at.filter(|_| self.ready.is_caught_up())
    }

    /// Records the state after an apply job. `replaced` is true if a reopen or a snapshot changed
    /// it.
    pub(super) fn record_digest(&mut self, applied: Applied, replaced: bool) {
        if replaced {
            self.comparison.reset();
        }
        if self.comparison.record(applied) {
            let due =
                (self.now + COMPARE_DELAY).max(self.comparison.requested_at + REQUEST_INTERVAL);
            let comparison = &mut self.comparison;
            let planned = comparison.next_at.filter(|_| comparison.attempts == 0);
            comparison.next_at = Some(planned.unwrap_or(due));
            comparison.attempts = 0;
            self.compare_at(applied.last.index);
        }
    }

    /// Sends a request to the other voters if one is due.
    pub(super) fn pump_comparison(&mut self) {
        if self.compare_deadline().is_none_or(|at| at > self.now) {
            return;
        }
        let voters = other_voters(self.core.membership().1, self.core.member());
        self.comparison.peers.retain(|member, _| voters.contains(member));
        let states = self.comparison.states_to_compare();
        if voters.is_empty() || states.is_empty() {
            // There is nothing to compare, so any dispute ends.
            (self.comparison.next_at, self.comparison.result.dispute) = (None, None);
            return;
        }
        self.comparison.requested_at = self.now;
        self.comparison.schedule_retry();
        self.comparison.attempts += 1;
        for voter in voters {
            let request = DigestReport { states: states.clone(), asks: true };
            self.send(voter, request.into_message(), SendLane::Urgent);
        }
    }

    /// Records a peer's digests, and replies with the local ones if the peer requested them.
    pub(super) fn on_digest_report(&mut self, from: MemberId, report: DigestReport) {
        if self.fenced.is_some() {
            return;
        }
        if report.asks {
            let local_state = |state: &StateAt| {
                let digest = self.comparison.digest_at(state.index)?;
                Some(StateAt { index: state.index, digest })
            };
            let states: Vec<_> = report.states.iter().filter_map(local_state).collect();
            if !states.is_empty() {
                let reply = DigestReport { states, asks: false };
                self.send(from, reply.into_message(), SendLane::Urgent);
            }
        }
        if !other_voters(self.core.membership().1, self.core.member()).contains(&from) {
            return;
        }
        for state in report.states {
            push_bounded(self.comparison.peers.entry(from).or_default(), state, KEPT_PEER_DIGESTS);
            self.compare_at(state.index);
        }
    }

    /// Compares the known digests at one index. Indexes before the last one that a majority
    /// confirmed are obsolete, and are ignored.
    fn compare_at(&mut self, at: Index) {
        if self.stopped || at < self.comparison.result.agreed {
            return;
        }
        let Some(mine) = self.comparison.digest_at(at) else { return };
        let (me, voters) = (self.core.member(), self.core.membership().1);
        let theirs = self.comparison.peer_digests_at(at);
        match judge(voters, me, mine, &theirs) {
            Finding::Open => {}
            Finding::Confirmed { odd } => {
                let all_reported =
                    other_voters(voters, me).iter().all(|voter| theirs.contains_key(voter));
                self.on_confirmed(at, odd, all_reported);
            }
            Finding::Disputed => self.on_disputed(Difference::new(at, mine, theirs)),
            Finding::Contradicted { digest } => {
                let theirs = theirs.into_iter().filter(|(_, theirs)| *theirs == digest).collect();
                let difference = Difference::new(at, mine, theirs);
                let why = difference.evidence(voters);
                self.comparison.result.dispute = None;
                self.comparison.result.contradiction = Some(difference);
                self.mark(Mark::UnexpectedState);
                self.stop(StopReason::NeedsOperator(Problem::or_replace(format!(
                    "{why}. Keep its directory and rebuild its state from the snapshot and \
                     log"
                ))));
            }
        }
    }

    fn on_confirmed(&mut self, at: Index, diverged: Vec<MemberId>, all_reported: bool) {
        let comparison = &mut self.comparison;
        let is_newest = comparison.batch_ends.back().is_some_and(|state| state.index == at);
        comparison.result.agreed = at;
        if comparison.result.dispute.as_ref().is_some_and(|dispute| dispute.at <= at) {
            comparison.result.dispute = None;
        }
        if all_reported && is_newest && diverged.is_empty() {
            // All voters agree on the newest state, so an idle cluster sends no more requests.
            comparison.next_at = None;
        }
        let newly_diverged = diverged.iter().any(|member| !comparison.result.odd.contains(member));
        if all_reported || newly_diverged {
            comparison.result.odd = diverged;
        }
        if newly_diverged {
            self.mark(Mark::UnexpectedStateElsewhere);
        }
    }

    /// Records a dispute. A new one triggers an immediate request, because the remaining voters may
    /// resolve it.
    fn on_disputed(&mut self, difference: Difference) {
        let previous = self.comparison.result.dispute.replace(difference);
        if previous.is_none() {
            self.comparison.next_at = Some(self.now);
            self.comparison.attempts = 0;
            self.mark(Mark::UnexpectedDispute);
        }
    }
}
