//! The driver's part of log repair. It serves peers' requests from the local log, even while
//! fenced, and reports corruption found by reads to the core. The log lane writes the replacements.
//!
//! This is a Holdfast extension. Raft assumes that stable storage is never corrupted, and
//! truncating a corrupt entry could lose a committed write.

use super::Replica;
use crate::core::{can_repair, requested_snapshot};
use crate::damage::{CorruptEntry, corrupt_at};
use crate::event::{Event, RoleKind};
use crate::fault::Problem;
use crate::fault::{LogFault, StopReason};
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob};
use crate::marks::Mark;
use crate::message::{Message, SendLane};
use crate::peer_records::is_rollback;
use crate::traits::{LogReader, LogStore, StateMachine};
use crate::types::{Index, MemberId, Membership, Recovered};
use std::collections::{BTreeMap, VecDeque};

pub(super) const MISSING_STATE: &str = "this member has no intact state or snapshot, and waits for a \
    snapshot from another member; keep the others running";

pub(super) const UNUSABLE_EVIDENCE: &str = "this member's state is evidence in a dispute, so it installs no snapshot; it \
    waits until its store can be used again, or until the other voters agree. Replace it only if its state is lost";

/// A peer's request for copies of its corrupt entries.
#[derive(Clone, Debug)]
struct RepairRequest {
    from: MemberId,
    ask: u64,
    wants: Vec<CorruptEntry>,
}

/// Pending repair requests. The queue holds at most one per peer, which bounds its size.
#[derive(Clone, Debug, Default)]
pub(super) struct RepairRequests {
    queue: VecDeque<RepairRequest>,
    /// The request whose read job is in flight.
    in_flight: Option<RepairRequest>,
    /// The requests that wait for a snapshot to be written, by peer.
    deferred: BTreeMap<MemberId, RepairRequest>,
}

/// A summary of the log's corrupt entries, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageStatus {
    /// The lowest corrupt entry.
    pub first: Index,
    /// The highest corrupt entry.
    pub last: Index,
    /// How many there are.
    pub count: usize,
}

/// Rejects a start that no peer could help with: the only member has corrupt entries, or the only
/// voter's log is fenced. [`Replica::open`] calls this, and the code that opens the log may call it
/// earlier.
///
/// # Errors
/// The reason and the remedy. Nothing was changed.
pub fn refuse_alone(recovered: &Recovered, member: MemberId) -> Result<(), StopReason> {
    let current = recovered.memberships.last();
    let is = |alone: fn(&Membership, MemberId) -> bool| {
        current.is_some_and(|(_, membership)| alone(membership, member))
    };
    let why = match (&recovered.fenced, recovered.corrupt.as_slice()) {
        (Some(_), _) if !is(Membership::is_sole_voter) => return Ok(()),
        (Some(why), _) if is_rollback(why) => {
            return Err(StopReason::NeedsOperator(Problem::of_fence(why)));
        }
        (Some(why), _) => why.clone(),
        (None, []) => return Ok(()),
        // Any other member can supply the entries, even a learner.
        _ if !is(Membership::is_only_member) => return Ok(()),
        (None, [first, .., last]) => {
            format!("log entries {} to {} are corrupt", first.index, last.index)
        }
        (None, [one]) => format!("log entry {} is corrupt", one.index),
    };
    Err(StopReason::NeedsOperator(
        format!(
            "{why}, and the cluster has no other member to repair the log from. The log was not \
         changed. Put the data directory back from a copy that was made before the \
         corruption; entries written after that copy are lost",
        )
        .into(),
    ))
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Summarises the log's corrupt entries, if there are any.
    pub(super) fn corruption_status(&self) -> Option<DamageStatus> {
        let corrupt_entries = self.core.corrupt_entries();
        let (first, last) = (corrupt_entries.first()?.index, corrupt_entries.last()?.index);
        Some(DamageStatus { first, last, count: corrupt_entries.len() })
    }

    /// The index that a peer's snapshot must reach, if the store is behind the start of the log and
    /// no local snapshot can or may close the gap.
    pub(super) fn missing_state(&self) -> Option<Index> {
        let (base, snapshot) = (self.core.first().prev(), self.snapshot_index());
        let is_missing = self.apply.applied.last.index < base
            && (snapshot < base || self.build.unreadable || self.holds_evidence())
            && self.core.membership().1.members().len() > 1;
        // An older snapshot would not replace an unreadable one.
        is_missing.then_some(base.max(snapshot))
    }

    /// Makes the core request a snapshot for as long as the state is missing.
    pub(super) fn pump_state_repair(&mut self) {
        let through = self.missing_state().filter(|_| !self.holds_evidence());
        if self.core.set_missing_state(through) && through.is_some() {
            // A member with snapshots on demand has none that could have failed.
            if self.newest_snapshot.is_some() {
                self.observe(Event::SnapshotFailed { why: MISSING_STATE.to_owned() });
            }
            self.feed(Input::Wake);
        }
    }

    /// Queues a peer's repair request, replacing any earlier one from that peer.
    pub(super) fn on_repair(&mut self, from: MemberId, ask: u64, wants: Vec<CorruptEntry>) {
        let request = RepairRequest { from, ask, wants: wants.clone() };
        match self.repair_requests.queue.iter_mut().find(|other| other.from == from) {
            Some(other) => *other = request,
            None => self.repair_requests.queue.push_back(request),
        }
        let base = self.core.first().prev();
        let is_compacted = wants.iter().any(|want| want.index <= base);
        let needed = requested_snapshot(&wants).or(is_compacted.then_some(base));
        match needed {
            Some(through) if through > self.snapshot_index() => {
                self.core.note_repair_request(from, &wants);
                if self.core.role() == RoleKind::Leader || self.may_send_repair_snapshot(from) {
                    self.repair_requests.deferred.insert(from, RepairRequest { from, ask, wants });
                    self.supply_snapshot(from, through);
                }
                return;
            }
            Some(_) => self.offer_repair_snapshot(from),
            None => {}
        }
        // If this member leads, the core sends a snapshot when needed, as to any follower.
        self.feed(Input::Message { from, message: Message::Repair { ask, wants } });
    }

    /// Offers a new snapshot to the peers that wait for it. They may not ask again before the log has passed it.
    pub(super) fn resume_repair_requests(&mut self) {
        for request in std::mem::take(&mut self.repair_requests.deferred).into_values() {
            self.on_repair(request.from, request.ask, request.wants);
        }
    }

    /// True if this member can determine which entry belongs at the corrupt index.
    fn can_repair(&self, want: &CorruptEntry, wants: &[CorruptEntry]) -> bool {
        let is_leader = self.core.role() == RoleKind::Leader;
        let leader_commit = if is_leader { self.core.commit() } else { Index(0) };
        // A fenced log may be incomplete, so its terms are not evidence.
        let term_at = |index| self.core.term_at(index).filter(|_| self.fenced.is_none());
        can_repair(want, wants, leader_commit, term_at)
    }

    /// Starts reading the entries that this member can supply for the next request.
    pub(super) fn pump_repair_requests(&mut self) {
        if self.repair_requests.in_flight.is_some() {
            return;
        }
        let Some(request) = self.repair_requests.queue.pop_front() else { return };
        let wants = &request.wants;
        let wants = wants.iter().filter(|want| self.can_repair(want, wants)).copied().collect();
        self.repair_requests.in_flight = Some(request);
        let reader = self.reader.clone();
        let max_bytes = self.config.core.append_bytes;
        self.run(Job::Side(Lane::Repair, SideJob::Repair { reader, wants, max_bytes }));
    }

    /// Sends the entries that were read. An empty reply makes the peer try another member.
    pub(super) fn on_repair_read(&mut self, done: SideDone<L, M>) {
        let Some(RepairRequest { from: to, ask, wants }) = self.repair_requests.in_flight.take()
        else {
            return self.mark(Mark::UnexpectedRead);
        };
        let SideDone::Repair { mut entries, damaged } = done else {
            return self.mark(Mark::UnexpectedRead);
        };
        // The log may have been truncated during the read. Check that it still holds both the entry
        // and the evidence that this is the right entry.
        entries.retain(|entry| {
            let want = corrupt_at(&wants, entry.id.index);
            let is_in_log = self.core.term_at(entry.id.index) == Some(entry.id.term);
            want.is_some_and(|want| {
                want.known.is_some() || is_in_log && self.can_repair(want, &wants)
            })
        });
        if !damaged.is_empty() {
            self.feed(Input::Damaged { corrupt: damaged });
        }
        self.send(to, Message::RepairReply { ask, entries }, SendLane::Bulk);
    }

    /// Reports the corrupt entries in `fault` to the core. Returns true if any of them is new.
    pub(super) fn report_corruption(&mut self, fault: &LogFault) -> bool {
        let LogFault::Damaged { first, last, .. } = fault else { return false };
        let mut found = self.reader.corrupt(*first, *last);
        let known = self.core.corrupt_entries();
        found.retain(|corrupt| {
            known.binary_search_by_key(&corrupt.index, |known| known.index).is_err()
        });
        if found.is_empty() {
            return false;
        }
        self.mark(Mark::DamageMetByARead);
        self.feed(Input::Damaged { corrupt: found });
        true
    }

    /// Returns how far entries may be applied: up to `commit`, but not to a corrupt entry.
    pub(super) fn readable_through(&self, from: Index, commit: Index) -> Index {
        let corrupt_entries = self.core.corrupt_entries();
        let next = corrupt_entries.partition_point(|corrupt| corrupt.index < from);
        corrupt_entries.get(next).map_or(commit, |corrupt| commit.min(corrupt.index.prev()))
    }

    /// The first index, not below `low`, from which everything up to `from` is readable.
    pub(super) fn readable_since(&self, low: Index, from: Index) -> Index {
        let corrupt_entries = self.core.corrupt_entries();
        let below = corrupt_entries.partition_point(|corrupt| corrupt.index < from);
        let last = below.checked_sub(1).and_then(|at| corrupt_entries.get(at));
        last.map_or(low, |corrupt| low.max(corrupt.index.next()))
    }
}
