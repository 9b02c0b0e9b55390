//! Linearizable reads with ReadIndex (dissertation 6.4).
//!
//! A read's index is the commit index at its arrival. Invariant: the read is served only after each
//! member of a quorum has shown that it was in no later term when the read began. No later leader
//! had then been elected. A member shows this in one of three ways:
//!
//! - It is the leader itself.
//! - It replies to a round that was sent after the read arrived.
//! - It is the *reader*, which requested the read index for its own client. This is a Holdfast
//!   extension. The reader sends that request after the read began, and only to the leader of its
//!   current term. The receiver has therefore led the reader's term, and cannot be in an earlier one
//!   now. So the request needs no term, and those of older builds count too.
//!
//! At most four rounds are in flight, and further reads share the next one. If the reader and the
//! leader form a quorum, the leader responds immediately, provided that it has committed an entry
//! of its term. A learner's request does not count.

use super::shared::Shared;
use crate::fault::Refusal;
use crate::io::Effect;
use crate::types::{Index, MemberId, Micros, Ticket};
use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;

/// How many broadcasts for reads may be in flight. Further reads share the next one, so that a busy
/// leader still batches them.
const BROADCASTS_MAX: usize = 4;

/// A pending read.
#[derive(Clone, Debug, Hash)]
struct Read {
    ticket: Ticket,
    deadline: Micros,
    /// The commit index at arrival. It is `None` until the leader has committed an entry of its own
    /// term, because its commit index may lag an earlier leader's until then.
    index: Option<Index>,
    /// The last round sent before the read arrived. Only later rounds confirm the read.
    after_round: u64,
}

/// The pending reads of one leader in one term. They are matched by round and never by an id from
/// the caller. If a caller reused an id, late replies to an older round could confirm the new read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    /// The reads of each reader. Invariant: `after_round` never decreases from front to back.
    waiting: BTreeMap<MemberId, VecDeque<Read>>,
    /// The last round before the newest broadcast.
    broadcast: Option<u64>,
    /// The same for each broadcast that reads have caused, until a quorum has replied to it.
    in_flight: VecDeque<u64>,
    /// No read expires before this.
    earliest_deadline: Option<Micros>,
}

impl Reads {
    /// When the first read may expire.
    pub(crate) const fn deadline(&self) -> Option<Micros> {
        self.earliest_deadline
    }

    /// The number of pending reads.
    pub(crate) fn len(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }

    /// Queues a read, unless it has expired or the queue is full.
    pub(crate) fn push(
        &mut self,
        reader: MemberId,
        ticket: Ticket,
        deadline: Micros,
        own_term: bool,
        round: u64,
        shared: &mut Shared,
    ) {
        if deadline <= shared.now {
            return shared.reject(ticket, Refusal::Deadline);
        }
        if self.len() >= shared.config.reads {
            return shared.reject(ticket, Refusal::Busy);
        }
        let index = own_term.then(|| shared.commit());
        let read = Read { ticket, deadline, index, after_round: round };
        self.waiting.entry(reader).or_default().push_back(read);
        self.earliest_deadline = Some(self.earliest_deadline.map_or(deadline, |s| s.min(deadline)));
    }

    /// Assigns `commit` to the reads that waited for the leader's first commit. That index covers
    /// every write that completed before they arrived.
    pub(crate) fn own_term_committed(&mut self, commit: Index) {
        for read in self.waiting.values_mut().flatten() {
            read.index.get_or_insert(commit);
        }
    }

    /// Serves the confirmed reads. `confirmed` returns the highest round that a quorum has replied
    /// to, if the given reader counts towards that quorum.
    ///
    /// Returns true if the leader must broadcast a heartbeat now, for the reads that arrived after
    /// the last one.
    pub(crate) fn serve(
        &mut self,
        confirmed: impl Fn(MemberId, &Shared) -> u64,
        last_round: u64,
        shared: &mut Shared,
    ) -> bool {
        let mut needs_round = false;
        for (reader, reads) in &mut self.waiting {
            let confirmed = confirmed(*reader, shared);
            while let Some(read) = reads.front()
                && read.after_round < confirmed
                && let Some(index) = read.index
            {
                shared.effects.push(Effect::ReadAt { ticket: read.ticket, index });
                reads.pop_front();
            }
            needs_round |= reads.back().is_some_and(|newest| {
                newest.after_round >= confirmed && Some(newest.after_round) > self.broadcast
            });
        }
        self.waiting.retain(|_, reads| !reads.is_empty());
        if self.waiting.is_empty() {
            self.earliest_deadline = None;
            self.in_flight.clear();
        }
        needs_round && self.admit_broadcast(confirmed(shared.config.member, shared), last_round)
    }

    /// Counts a broadcast that starts after `last_round`, or returns false if too many are in flight.
    /// If all of those are lost, the replies to a periodic heartbeat confirm the reads.
    fn admit_broadcast(&mut self, confirmed: u64, last_round: u64) -> bool {
        self.in_flight.retain(|before| *before >= confirmed);
        let has_room = self.in_flight.len() < BROADCASTS_MAX;
        if has_room {
            self.in_flight.push_back(last_round);
        }
        has_room
    }

    /// Records that a broadcast starts after round `before`.
    pub(crate) const fn record_broadcast(&mut self, before: u64) {
        self.broadcast = Some(before);
    }

    /// Rejects reads whose deadline has passed.
    pub(crate) fn expire(&mut self, shared: &mut Shared) {
        if self.earliest_deadline.is_none_or(|at| at > shared.now) {
            return;
        }
        for reads in self.waiting.values_mut() {
            reads.retain(|read| {
                let alive = read.deadline > shared.now;
                if !alive {
                    shared.reject(read.ticket, Refusal::Deadline);
                }
                alive
            });
        }
        self.earliest_deadline = self.waiting.values().flatten().map(|read| read.deadline).min();
    }

    /// Rejects all reads when leadership ends, since they can no longer be confirmed.
    pub(crate) fn reject_all(&mut self, hint: Option<MemberId>, shared: &mut Shared) {
        for read in std::mem::take(&mut self.waiting).into_values().flatten() {
            shared.reject(read.ticket, Refusal::NotLeader { hint });
        }
        self.earliest_deadline = None;
    }

    /// Waiting reads, each with the last round before it, for the fingerprint.
    pub(crate) fn fingerprint_state(&self) -> impl Iterator<Item = (impl Hash, u64)> {
        self.waiting.iter().flat_map(|(reader, reads)| {
            reads.iter().map(move |read| ((reader, read.ticket, read.index), read.after_round))
        })
    }

    /// The last round before each broadcast in flight, for the fingerprint.
    pub(crate) const fn in_flight(&self) -> &VecDeque<u64> {
        &self.in_flight
    }

    /// The last round before the newest broadcast, for the fingerprint.
    pub(crate) const fn newest_broadcast(&self) -> Option<u64> {
        self.broadcast
    }
}
