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
//! | this replica's state is agreed | report any member that differs |
//! | states differ, and none is agreed | a *dispute*: suspend compaction and the snapshots that no peer needs, and the host rejects clients |
//! | a different state is agreed | stop the replica and report the evidence |
//!
//! Invariant: a dispute ends only with an agreement, also across restarts.
//!
//! Invariant: a witness that is a party to a dispute installs no snapshot, until the other voters have decided the dispute
//! without it. It may have the only right state, even while it cannot read it.

use super::Replica;
use crate::comparison::{Compared, Difference, DigestReport, Finding, PeerDigest, StateAt, judge};
use crate::fault::{Problem, StopReason};
use crate::marks::Mark;
use crate::message::SendLane;
use crate::traits::{Applied, LogStore, StateMachine};
use crate::types::{Index, MemberId, Membership, Micros, Recovered, Term};
use crate::verdict::{Standing, witnessed};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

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
/// The pause after the standing could not be stored. Entries are applied meanwhile.
const STORE_RETRY: Micros = 1_000_000;

/// Recent digests, the request timer and the results of the comparison.
pub(super) struct DigestComparison {
    batch_ends: VecDeque<StateAt>,
    agreed: VecDeque<StateAt>,
    peers: BTreeMap<MemberId, VecDeque<(Index, PeerDigest)>>,
    /// The peers whose last report has announced a dispute.
    disputing: BTreeSet<MemberId>,
    /// The last term whose leader this replica has known.
    led_term: Term,
    /// When the next request is due.
    next_at: Option<Micros>,
    requested_at: Micros,
    /// The number of requests since the state last changed.
    attempts: u32,
    /// The standing that the state machine has, or is storing. `None` if that is unknown.
    stored: Option<Standing>,
    store_not_before: Micros,
    /// The highest index at which the other voters have agreed, while this replica had no digest there.
    agreed_by_others: Option<Index>,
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
    pub(super) fn new(applied: Applied, stored: Standing, log: &Recovered) -> Self {
        let log_end = log.last.index;
        let commit = log.commit;
        // The stored index may be corrupt, or a recovery may have dropped that entry. An idle cluster would never reach it.
        let disputed_at = stored.disputed_at.map(|at| if at > log_end { commit } else { at });
        let standing = Standing { disputed_at, ..stored };
        let mut comparison = Self {
            batch_ends: VecDeque::new(),
            agreed: VecDeque::new(),
            peers: BTreeMap::new(),
            disputing: BTreeSet::new(),
            led_term: Term(0),
            next_at: Some(0),
            requested_at: 0,
            attempts: 0,
            stored: Some(stored),
            store_not_before: 0,
            agreed_by_others: None,
            result: Compared { standing, ..Compared::default() },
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

    /// Records that a snapshot has replaced the state, which is no witness until it is confirmed.
    pub(super) fn on_copied(&mut self, has_succeeded: bool) {
        self.reset();
        self.result.standing.is_copy = true;
        if has_succeeded && self.is_decided_by_others() {
            self.result.standing.disputed_at = None;
            self.result.dispute = None;
        }
        // The job has stored that fact first.
        let stored = self.stored.filter(|_| has_succeeded);
        self.stored = stored.map(|stored| Standing { is_copy: true, ..stored });
    }

    fn is_decided_by_others(&self) -> bool {
        self.agreed_by_others >= self.result.standing.disputed_at
    }

    /// When the standing should be stored, if it has changed.
    pub(super) fn store_deadline(&self) -> Option<Micros> {
        (self.stored != Some(self.result.standing)).then_some(self.store_not_before)
    }

    /// Returns the standing if a job should store it now.
    pub(super) fn start_storing(&mut self, now: Micros) -> Option<Standing> {
        self.store_deadline().filter(|at| *at <= now)?;
        self.stored = Some(self.result.standing);
        self.stored
    }

    pub(super) const fn on_stored(&mut self, has_succeeded: bool, now: Micros) {
        if !has_succeeded {
            self.stored = None;
            self.store_not_before = now + STORE_RETRY;
        }
    }

    fn digest_at(&self, index: Index) -> Option<u128> {
        let mut own = self.batch_ends.iter().rev().chain(self.agreed.iter().rev());
        own.find(|state| state.index == index).map(|state| state.digest)
    }

    fn state_at(&self, index: Index) -> Option<StateAt> {
        self.digest_at(index).map(|digest| StateAt { index, digest })
    }

    /// Returns the states to include in the next request.
    fn states_to_compare(&self) -> Vec<StateAt> {
        let disputed = self.result.standing.disputed_at.and_then(|index| self.state_at(index));
        let newest = [disputed, self.agreed.back().copied(), self.batch_ends.back().copied()];
        let mut states_to_compare: Vec<StateAt> = newest.into_iter().flatten().collect();
        states_to_compare.dedup();
        states_to_compare
    }

    /// Returns the digests that peers have reported for `index`, without the disputes that this replica knows to be decided.
    fn peer_digests_at(&self, index: Index) -> BTreeMap<MemberId, PeerDigest> {
        let digest_of = |(member, digests): (&MemberId, &VecDeque<(Index, PeerDigest)>)| {
            let (_, digest) = digests.iter().find(|(at, _)| *at == index)?;
            let disputed_at = digest.disputed_at.filter(|at| *at > self.result.agreed);
            Some((*member, PeerDigest { disputed_at, ..*digest }))
        };
        self.peers.iter().filter_map(digest_of).collect()
    }

    /// Replaces any earlier report of this member about this index.
    fn record_peer(&mut self, member: MemberId, index: Index, digest: PeerDigest) {
        let digests = self.peers.entry(member).or_default();
        digests.retain(|(at, _)| *at != index);
        if digests.len() == KEPT_PEER_DIGESTS {
            digests.pop_front();
        }
        digests.push_back((index, digest));
    }

    /// A party announces its dispute again after each election. An earlier request may have found no connection, and
    /// the followers must know if their leader rejects clients.
    fn on_leader(&mut self, term: Term, now: Micros) {
        let is_new = std::mem::replace(&mut self.led_term, term) < term;
        if is_new && self.result.is_disputed() {
            self.next_at = Some(now);
            self.attempts = 0;
        }
    }

    /// Schedules the next request, with exponential backoff.
    fn schedule_retry(&mut self) {
        let again = self.attempts < MAX_ATTEMPTS || self.result.is_disputed();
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

    pub(super) const fn is_disputed(&self) -> bool {
        self.comparison.result.is_disputed()
    }

    /// True if the leader is in a dispute, or is about to find itself in one. Every write needs its response.
    pub(super) fn is_leader_disputed(&self) -> bool {
        let DigestComparison { disputing, result, .. } = &self.comparison;
        self.core.leader().is_some_and(|it| disputing.contains(&it) || result.odd.contains(&it))
    }

    /// Sets whether the state is evidence in a dispute that the host's own comparisons have found.
    pub const fn set_holds_evidence(&mut self, is_evidence: bool) {
        self.host_holds_evidence = is_evidence;
    }

    /// True while no snapshot may replace this replica's state.
    pub(super) fn holds_evidence(&self) -> bool {
        let by_digests = self.comparison.result.standing.is_evidence()
            && !self.comparison.is_decided_by_others();
        (by_digests || self.host_holds_evidence)
            && !self.core.membership().1.is_sole_voter(self.core.member())
    }

    pub(super) fn compare_deadline(&self) -> Option<Micros> {
        self.comparison.next_at.filter(|_| self.ready.is_caught_up() || self.holds_evidence())
    }

    /// Records the state after an apply job. `replaced` is true if a reopen has changed it.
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
        if self.core.leader().is_some() {
            self.comparison.on_leader(self.core.hard().term, self.now);
        }
        if self.compare_deadline().is_none_or(|at| at > self.now) {
            return;
        }
        let voters = other_voters(self.core.membership().1, self.core.member());
        self.comparison.peers.retain(|member, _| voters.contains(member));
        self.comparison.disputing.retain(|member| voters.contains(member));
        let states = self.comparison.states_to_compare();
        if voters.is_empty() || states.is_empty() && !self.holds_evidence() {
            self.comparison.next_at = None;
            // A sole voter agrees with itself.
            return self.compare_at(self.apply.applied.last.index);
        }
        self.comparison.requested_at = self.now;
        self.comparison.schedule_retry();
        self.comparison.attempts += 1;
        for voter in voters {
            self.send_digests(voter, states.clone(), true);
        }
    }

    fn send_digests(&mut self, to: MemberId, states: Vec<StateAt>, asks: bool) {
        let Standing { is_copy, disputed_at } = self.comparison.result.standing;
        let report = DigestReport { states, asks, is_copy, disputed_at };
        self.send(to, report.into_message(), SendLane::Urgent);
    }

    /// Records a peer's digests, and replies with the local ones if the peer requested them.
    pub(super) fn on_digest_report(&mut self, from: MemberId, report: DigestReport) {
        if self.fenced.is_some() {
            return;
        }
        if other_voters(self.core.membership().1, self.core.member()).contains(&from) {
            self.comparison.disputing.remove(&from);
            self.comparison.disputing.extend(report.disputed_at.map(|_| from));
            for state in &report.states {
                self.comparison.record_peer(from, state.index, report.digest_of(state));
            }
            report.states.iter().for_each(|state| self.compare_at(state.index));
        }
        let own = report.states.iter().filter_map(|state| self.comparison.state_at(state.index));
        let mut own: Vec<_> = own.collect();
        // A party to a dispute may have no state, or an old one. It then learns the verdict from the newest digests.
        if report.disputed_at.is_some() {
            own.extend(self.comparison.states_to_compare());
            own.sort_by_key(|state| state.index);
            own.dedup();
        }
        if report.asks && !own.is_empty() {
            self.send_digests(from, own, false);
        }
    }

    /// Compares the known digests at one index. Indexes before the last one that a majority
    /// confirmed are obsolete, and are ignored.
    fn compare_at(&mut self, at: Index) {
        if self.stopped || at < self.comparison.result.agreed {
            return;
        }
        let me = self.core.member();
        let (configured_at, voters) = self.core.membership();
        let theirs = self.comparison.peer_digests_at(at);
        let Some(mine) = self.comparison.digest_at(at) else {
            let reports = theirs.iter().map(|(member, it)| (*member, it.report())).collect();
            let agreed_at = witnessed(voters, &reports).map(|_| at);
            self.comparison.agreed_by_others = self.comparison.agreed_by_others.max(agreed_at);
            return;
        };
        let Standing { is_copy, disputed_at } = self.comparison.result.standing;
        let own = PeerDigest { digest: mine, is_copy, disputed_at };
        let digests = || theirs.iter().map(|(member, it)| (*member, it.digest));
        match judge(voters, configured_at, me, own, &theirs) {
            Finding::Open => {}
            Finding::Confirmed { odd } => {
                let all_reported =
                    other_voters(voters, me).iter().all(|voter| theirs.contains_key(voter));
                self.on_confirmed(at, odd, all_reported);
            }
            Finding::Disputed => {
                self.on_disputed(at, Some(Difference::new(at, mine, digests().collect())));
            }
            // Only a difference moves a dispute. Release 0.2.0 announces one at every index.
            Finding::Party(announced) => self.on_disputed(disputed_at.unwrap_or(announced), None),
            Finding::Contradicted { digest } => {
                let theirs = digests().filter(|(_, theirs)| *theirs == digest).collect();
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
        let standing = &mut comparison.result.standing;
        standing.is_copy = false;
        if standing.disputed_at.take_if(|disputed_at| *disputed_at <= at).is_some() {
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
    fn on_disputed(&mut self, at: Index, difference: Option<Difference>) {
        let result = &mut self.comparison.result;
        let previous = result.standing.disputed_at;
        if previous <= Some(at) {
            result.standing.disputed_at = Some(at);
            result.dispute = difference.or(result.dispute.take());
        }
        if previous.is_none() {
            self.comparison.next_at = Some(self.now);
            self.comparison.attempts = 0;
            self.mark(Mark::UnexpectedDispute);
        }
    }
}
