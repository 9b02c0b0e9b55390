//! What every role shares: hard state, log, disk, commit, and the effects of the current step.

use super::deferred::{DeferredReplies, DeferredReply, granted};
use super::disk::Disk;
use super::effects::Effects;
use super::election::PutOff;
use super::lease::Promises;
use super::log_clock::LogClock;
use super::log_view::LogView;
use super::repair::Repair;
use crate::entries::Entries;
use crate::event::{Cut, Event};
use crate::fault::{Refusal, StopReason};
use crate::io::{CoreConfig, Effect};
use crate::message::{Message, SendLane};
use crate::rng::SplitMix64;
use crate::traits::Contact;
use crate::types::{
    FetchId, HardState, Index, LogId, MemberId, Micros, Recovered, Seq, Term, Ticket, TransferId,
};

/// The offer that a snapshot is being received for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Expecting {
    pub(crate) from: MemberId,
    pub(crate) term: Term,
    pub(crate) transfer: TransferId,
}

/// State that outlives roles.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    pub(crate) config: CoreConfig,
    pub(crate) rng: SplitMix64,
    /// Time of the current step.
    pub(crate) now: Micros,
    /// Hard state in memory. Invariant: the term never falls, and the vote changes only when the
    /// term rises or once from `None`.
    hard: HardState,
    /// The write that makes `hard` durable.
    hard_seq: Seq,
    pub(crate) log: LogView,
    pub(crate) log_clock: LogClock,
    pub(crate) disk: Disk,
    /// Invariant: never falls; `log.base().index <= commit <= log.last().index`.
    commit: Index,
    /// Leader of the current term, where known. Invariant: set at most once a term to a member.
    pub(crate) leader: Option<MemberId>,
    /// When that leader was last heard: what leader stickiness is judged by.
    pub(crate) heard: Option<Micros>,
    pub(crate) contact: Option<Contact>,
    /// The log cannot get another segment.
    pub(crate) low: bool,
    /// A write found no space: commands are not taken before there is some.
    pub(crate) disk_full: bool,
    pub(crate) deferred: DeferredReplies,
    pub(crate) promises: Promises,
    pub(crate) expecting: Option<Expecting>,
    /// How damaged entries are fetched from other members.
    pub(crate) repair: Repair,
    /// This member is held: it neither votes, campaigns, acknowledges nor follows.
    pub(crate) held: bool,
    pub(crate) fetches: FetchId,
    pub(crate) transfers: TransferId,
    /// Since when no leader is known.
    pub(crate) leaderless_since: Micros,
    /// When a missing quorum was last reported.
    pub(crate) reported_at: Option<Micros>,
    /// When evidence of the leader's death last started a pre-vote.
    pub(crate) evidence_at: Option<Micros>,
    /// The last pre-vote that waits for such evidence here.
    pub(crate) put_off: Option<PutOff>,
    /// Nothing is accepted any more.
    pub(crate) stopped: bool,
    /// The commit index of recovery has not been announced yet.
    pub(crate) announce: bool,
    /// Effects of the current step.
    pub(crate) effects: Effects,
}

impl Shared {
    pub(crate) fn new(
        config: CoreConfig,
        seed: u64,
        hard: HardState,
        log: LogView,
        floor: Index,
        now: Micros,
    ) -> Self {
        // Snapshots hold applied entries, and the stored watermark committed ones: both are
        // floors of the commit index.
        let snapshot =
            log.snapshot().map(|s| s.last).filter(|id| log.term_at(id.index) == Some(id.term));
        let floor = floor.max(snapshot.map_or(Index(0), |id| id.index));
        // Where the term is unknown, the commit index stays at an entry whose term is not.
        let commit = log.known_at_or_below(floor).index;
        Self {
            config,
            rng: SplitMix64::new(seed),
            now,
            hard,
            hard_seq: Seq(0),
            disk: Disk::new(log.last(), hard),
            log_clock: LogClock::new(&log, now),
            log,
            commit,
            leader: None,
            heard: None,
            contact: None,
            low: false,
            disk_full: false,
            deferred: DeferredReplies::default(),
            promises: Promises::default(),
            expecting: None,
            repair: Repair::default(),
            held: false,
            fetches: FetchId(0),
            transfers: TransferId(0),
            leaderless_since: now,
            reported_at: None,
            evidence_at: None,
            put_off: None,
            stopped: false,
            announce: commit > Index(0),
            effects: Effects::default(),
        }
    }

    pub(crate) const fn hard(&self) -> HardState {
        self.hard
    }

    pub(crate) const fn term(&self) -> Term {
        self.hard.term
    }

    pub(crate) const fn hard_seq(&self) -> Seq {
        self.hard_seq
    }

    pub(crate) const fn commit(&self) -> Index {
        self.commit
    }

    /// Changes the hard state. Everything that depends on it waits for `hard_seq`.
    pub(crate) fn set_hard(&mut self, hard: HardState) {
        let old = self.hard;
        let lawful = hard.term > old.term
            || (hard.term == old.term
                && (old.voted_for.is_none() || old.voted_for == hard.voted_for));
        assert!(lawful, "a vote is cast once a term: {old:?} may not become {hard:?}");
        if hard == old {
            return;
        }
        self.hard = hard;
        self.hard_seq = self.disk.stage_hard(hard);
        if hard.term > old.term {
            self.deferred.retain_current(&hard);
        }
    }

    /// Writes are made again: the hard state is written with `seq`.
    pub(crate) fn rebind(&mut self, seq: Seq) {
        self.hard_seq = seq;
        self.deferred.rebind(self.disk.done(), seq);
    }

    /// True if the hard state in memory is on stable storage.
    pub(crate) fn hard_durable(&self) -> bool {
        self.hard_seq <= self.disk.done()
    }

    /// Raises the commit index, as far as terms are known: it stops short of a hole of unknown
    /// identity until that is filled, or until it can pass it.
    #[inline]
    pub(crate) fn commit_through(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "commit {index} is behind the end of the log");
        let through = self.log.known_at_or_below(index);
        if through.index <= self.commit {
            return;
        }
        self.commit = through.index;
        self.effects.push(Effect::Commit { through });
        self.observe(Event::Committed { through });
    }

    /// Cuts a suffix that is not known to be committed, in memory alone.
    pub(crate) fn give_up_from(&mut self, from: Index, why: Cut) {
        assert!(from > self.commit(), "a committed entry is never cut: {from}");
        let last = self.log.last().index;
        let (old, _) = self.log.membership();
        self.log.truncate(from);
        self.effects.push(Effect::Lost { from });
        self.observe(Event::Truncated { from, last, why });
        let (at, _) = self.log.membership();
        if at != old {
            self.observe(Event::Membership { at });
        }
    }

    /// Holds in memory again what a conflict had cut there and what is still on disk, behind all
    /// that is left in memory. What the leader of that conflict matched beyond is not there any
    /// more, so nobody is told so.
    pub(crate) fn take_back(&mut self, disk: &Recovered) {
        self.deferred.cap(self.log.last());
        let (old, _) = self.log.membership();
        self.log.take_back(disk);
        self.disk.take_back(self.log.last());
        let (at, _) = self.log.membership();
        if at != old {
            self.observe(Event::Membership { at });
        }
    }

    /// Appends to memory and asks for durability.
    pub(crate) fn append(&mut self, entries: Entries) {
        let (old, _) = self.log.membership();
        self.log.append(&entries);
        self.disk.stage_append(entries);
        let (at, _) = self.log.membership();
        if at != old {
            self.observe(Event::Membership { at });
        }
    }

    /// Hands out what the step wants written, as one batch.
    #[inline]
    pub(crate) fn flush(&mut self) {
        if let Some(persist) = self.disk.flush(self.now) {
            self.effects.push(Effect::Persist(persist));
        }
    }

    /// Identity of the commit index.
    pub(crate) fn commit_id(&self) -> LogId {
        self.log.id_at(self.commit).expect("the commit index lies between base and end")
    }

    #[inline(always)]
    pub(crate) fn observe(&mut self, event: Event) {
        self.effects.push(Effect::Observe(event));
    }

    pub(crate) fn mark(&mut self, mark: &'static str) {
        self.observe(Event::Mark(mark));
    }

    pub(crate) fn drop_with(&mut self, reason: &'static str) {
        self.observe(Event::Dropped { reason });
    }

    #[inline(always)]
    pub(crate) fn urgent(&mut self, to: MemberId, message: Message) {
        self.effects.push(Effect::Send { to, message, lane: SendLane::Urgent });
    }

    pub(crate) fn refuse(&mut self, ticket: Ticket, why: Refusal) {
        self.effects.push(Effect::Refused { ticket, why });
    }

    pub(crate) fn stop(&mut self, reason: StopReason) {
        self.stopped = true;
        self.effects.push(Effect::Stop(reason));
    }

    /// A random election timeout from now.
    pub(crate) fn election_deadline(&mut self) -> Micros {
        self.now + self.rng.between(self.config.election_min, self.config.election_max)
    }

    /// Sets (or forgets) the leader of the current term.
    pub(crate) fn set_leader(&mut self, leader: Option<MemberId>) {
        if leader.is_none() {
            self.heard = None;
        }
        if self.leader == leader {
            return;
        }
        if self.leader.is_some() && leader.is_none() {
            self.leaderless_since = self.now;
        }
        self.leader = leader;
        self.observe(Event::Leader { leader, term: self.hard.term });
    }

    /// Sends a reply once the write it depends on is durable: at once if it is already.
    #[inline]
    pub(crate) fn send_when_durable(&mut self, seq: Seq, reply: DeferredReply) {
        if seq <= self.disk.done() {
            self.send_deferred(reply);
        } else {
            self.deferred.defer(seq, reply);
        }
    }

    /// Sends every deferred reply whose write is durable by now.
    pub(crate) fn release(&mut self) {
        while let Some(reply) = self.deferred.release(self.disk.done()) {
            self.send_deferred(reply);
        }
    }

    /// Sends a reply whose write is durable. An acknowledgement reports the watermark of this
    /// very moment, capped at what its request matched: what lies beyond may not be the leader's.
    pub(super) fn send_deferred(&mut self, reply: DeferredReply) {
        let low = self.low;
        match reply {
            DeferredReply::Vote { to, term } => {
                self.observe(Event::VoteGranted { to, term });
                self.urgent(to, granted(term));
            }
            DeferredReply::Ack { to, term, round, matched } => {
                let durable = self.durable();
                let held = if durable.index < matched.index { durable } else { matched };
                let told = self.unbound(held);
                if told != held {
                    self.mark("acknowledgement-kept-back");
                    self.deferred.keep_back(DeferredReply::Ack { to, term, round, matched });
                }
                let promise = self.promises.give(term, self.now);
                self.urgent(
                    to,
                    Message::AppendReply { term, round, result: Ok(told), promise, low },
                );
            }
            DeferredReply::Conflict { to, term, round, conflict } => {
                let result = Err(conflict);
                self.urgent(to, Message::AppendReply { term, round, result, promise: 0, low });
            }
        }
    }
}
