//! Pending calls, from this replica's clients and forwarded by peers (Raft paper 8).
//!
//! A write has one of three outcomes:
//!
//! - *Committed*, with the state machine's reply, once its entry is applied (paper 5.3).
//! - *Not committed*, only if it never entered a log or an entry of another term was committed at
//!   its index.
//! - *Unknown* in every other case.
//!
//! A linearizable read obtains a read index from the leader, and then waits until the local state
//! machine has applied that index (dissertation 6.4).

use super::Replica;
use super::confirm::{Query, QueryStep, confirm_result};
use super::inquiry::Inquiries;
use super::io::{Call, ReplicaEffect};
use super::own_replies::OwnReplies;
use crate::event::RoleKind;
use crate::fault::Refusal;
use crate::io::Input;
use crate::message::{Message, Outcome, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, LogId, MemberId, Micros, Term, Ticket};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The bytes charged for each pending call in addition to its command.
const WAITER_BYTES: usize = 256;
/// How long a call still waits for its outcome after its entry was truncated or its leader was
/// replaced.
pub(super) const LOST_LEADER_GRACE: Micros = 1_000_000;
/// The delay before retrying calls that found no leader or reached a former leader.
pub(super) const LEADER_RETRY: Micros = 50_000;

/// The caller: a client of this replica, or a peer that forwarded the call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Local(Ticket),
    Peer(MemberId, Ticket),
}

/// The progress of a pending call.
#[derive(Clone, Debug)]
pub(super) enum CallState {
    /// A write that is waiting for a leader.
    AwaitsLeader(Bytes),
    /// A write that waits for a [check of the quota](super::admission), or behind one that does.
    Held(Bytes),
    /// Proposed to the local core, which accepts or rejects it within the same step.
    Proposed(Bytes),
    /// Appended to the log as this entry, and waiting to be committed and applied.
    Appended(LogId),
    /// Forwarded to the leader of `term`, and waiting for its response.
    Forwarded { to: MemberId, term: Term, command: Bytes, inquiries: Inquiries },
    /// Committed, and waiting to be applied locally so that the client can read its own write.
    Committed { at: LogId, result: Bytes },
    /// A read that is waiting for a leader.
    ReadAwaitsLeader,
    /// A read for which the local core is confirming its leadership.
    Reading,
    /// A read that is waiting for the leader's read index.
    ReadForwarded { to: MemberId, sent: Micros },
    /// A read that is waiting for this index to be applied locally.
    ReadAt(Index),
    /// A leadership transfer to this member.
    Transfer(MemberId),
    /// A membership change that started with this entry and has not finished.
    Changing(LogId),
    /// A query that only a confirmed leader may answer.
    Confirm(Query),
}

/// The secondary index of [`Calls`] that lists a waiter in its current state.
enum IndexedBy {
    Appended(LogId),
    AwaitsApply(Index),
    AwaitsLeader,
    /// A forwarded write, with its command if that is unique.
    Forwarded(Option<Bytes>),
    Answerable,
    Changing,
    Nothing,
}

impl CallState {
    /// The member whose response a read or a query is waiting for.
    const fn asked_leader(&self) -> Option<MemberId> {
        match self {
            Self::ReadForwarded { to, .. }
            | Self::Confirm(Query { step: QueryStep::Forwarded { to, .. }, .. }) => Some(*to),
            _ => None,
        }
    }

    /// True if the call may have taken effect, or still may.
    const fn in_doubt(&self) -> bool {
        matches!(
            self,
            Self::Appended(_) | Self::Forwarded { .. } | Self::Proposed(_) | Self::Changing(_)
        )
    }
}

impl Waiter {
    fn indexed_by(&self) -> IndexedBy {
        match &self.state {
            CallState::Appended(at) => IndexedBy::Appended(*at),
            CallState::Committed { at, .. } => IndexedBy::AwaitsApply(at.index),
            CallState::ReadAt(index) => IndexedBy::AwaitsApply(*index),
            CallState::AwaitsLeader(_)
            | CallState::ReadAwaitsLeader
            | CallState::ReadForwarded { .. } => IndexedBy::AwaitsLeader,
            CallState::Forwarded { command, .. } => {
                IndexedBy::Forwarded(self.unique.then(|| command.clone()))
            }
            CallState::Confirm(query) => match &query.step {
                QueryStep::AwaitsLeader | QueryStep::Forwarded { .. } => IndexedBy::AwaitsLeader,
                QueryStep::Applying { index, .. } => IndexedBy::AwaitsApply(*index),
                QueryStep::Answered(confirmation) => IndexedBy::AwaitsApply(confirmation.index),
                QueryStep::Answerable { .. } => IndexedBy::Answerable,
                QueryStep::ConfirmingLeadership { .. } | QueryStep::Reading { .. } => {
                    IndexedBy::Nothing
                }
            },
            CallState::Changing(_) => IndexedBy::Changing,
            CallState::Held(_)
            | CallState::Proposed(_)
            | CallState::Reading
            | CallState::Transfer(_) => IndexedBy::Nothing,
        }
    }
}

/// A pending call.
pub(super) struct Waiter {
    pub(super) origin: Origin,
    pub(super) deadline: Micros,
    /// When the current state times out. This is never later than `deadline`.
    due: Micros,
    weight: usize,
    /// True if the applied entries reveal whether the command committed. This requires that its
    /// bytes are unique, and that no snapshot has hidden entries since it was forwarded.
    unique: bool,
    pub(super) state: CallState,
}

/// All pending calls, with secondary indexes by state.
///
/// Invariant: `due` lists every waiter, and each other index lists exactly the waiters that
/// [`Waiter::indexed_by`] assigns to it. `bytes` is the sum of all waiters' weights.
pub(super) struct Calls {
    /// The next waiter id. Its high bits are the boot number, so a response to a call from before a
    /// restart cannot match a new call.
    next: u64,
    /// Boxed, because the map moves its values on most insertions and removals.
    waiters: BTreeMap<u64, Box<Waiter>>,
    due: BTreeSet<(Micros, u64)>,
    appended: BTreeMap<(Index, Term), u64>,
    await_apply: BTreeSet<(Index, u64)>,
    forwarded: BTreeMap<Bytes, u64>,
    /// The forwarded writes whose commands are not unique.
    forwarded_plain: BTreeSet<u64>,
    /// The replies of the local state machine while there are such writes.
    own_replies: OwnReplies,
    /// Calls that try again or inquire when a leader appears, or at `retry_at`.
    await_leader: BTreeSet<u64>,
    retry_at: Option<Micros>,
    /// Queries for which this leader has confirmed its leadership and applied the read index.
    answerable: BTreeSet<u64>,
    /// Membership changes.
    changing: BTreeSet<u64>,
    /// The pending reads of peers.
    pub(super) peer_reads: BTreeSet<(MemberId, Ticket)>,
    /// The entries of the pending writes of peers.
    pub(super) peer_writes: BTreeMap<(MemberId, Ticket), LogId>,
    bytes: usize,
    /// The commit index up to which `appended` has been checked for overwritten entries.
    checked_through: Index,
}

impl Calls {
    pub(super) fn new(boot: u64) -> Self {
        Self {
            next: (boot & 0x00ff_ffff) << 40 | 1,
            waiters: BTreeMap::new(),
            due: BTreeSet::new(),
            appended: BTreeMap::new(),
            await_apply: BTreeSet::new(),
            forwarded: BTreeMap::new(),
            forwarded_plain: BTreeSet::new(),
            own_replies: OwnReplies::default(),
            await_leader: BTreeSet::new(),
            retry_at: None,
            answerable: BTreeSet::new(),
            changing: BTreeSet::new(),
            peer_reads: BTreeSet::new(),
            peer_writes: BTreeMap::new(),
            bytes: 0,
            checked_through: Index(0),
        }
    }

    pub(super) fn deadline(&self) -> Option<Micros> {
        let due = self.due.first().map(|(at, _)| *at);
        [due, self.retry_at].into_iter().flatten().min()
    }

    pub(super) fn get(&self, id: u64) -> Option<&Waiter> {
        self.waiters.get(&id).map(Box::as_ref)
    }

    /// Bytes charged for the waiting calls.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn admit(
        &mut self,
        origin: Origin,
        deadline: Micros,
        len: usize,
        state: CallState,
    ) -> u64 {
        let weight = WAITER_BYTES + len;
        let waiter = Waiter { origin, deadline, due: deadline, weight, unique: false, state };
        self.bytes += waiter.weight;
        self.insert(Box::new(waiter))
    }

    fn insert(&mut self, waiter: Box<Waiter>) -> u64 {
        let id = self.next;
        self.next += 1;
        self.due.insert((waiter.due, id));
        self.index(id, waiter.indexed_by());
        self.waiters.insert(id, waiter);
        id
    }

    fn index(&mut self, id: u64, by: IndexedBy) {
        match by {
            IndexedBy::Appended(at) => drop(self.appended.insert((at.index, at.term), id)),
            IndexedBy::AwaitsApply(index) => drop(self.await_apply.insert((index, id))),
            IndexedBy::AwaitsLeader => drop(self.await_leader.insert(id)),
            IndexedBy::Forwarded(unique) => {
                self.await_leader.insert(id);
                match unique {
                    Some(command) => drop(self.forwarded.insert(command, id)),
                    None => drop(self.forwarded_plain.insert(id)),
                }
            }
            IndexedBy::Answerable => drop(self.answerable.insert(id)),
            IndexedBy::Changing => drop(self.changing.insert(id)),
            IndexedBy::Nothing => {}
        }
    }

    fn take(&mut self, id: u64) -> Option<Box<Waiter>> {
        let waiter = self.waiters.remove(&id)?;
        self.due.remove(&(waiter.due, id));
        self.unindex(id, waiter.indexed_by());
        Some(waiter)
    }

    fn unindex(&mut self, id: u64, by: IndexedBy) {
        match by {
            IndexedBy::Appended(at) => drop(self.appended.remove(&(at.index, at.term))),
            IndexedBy::AwaitsApply(index) => drop(self.await_apply.remove(&(index, id))),
            IndexedBy::AwaitsLeader => drop(self.await_leader.remove(&id)),
            IndexedBy::Forwarded(unique) => {
                self.await_leader.remove(&id);
                match unique {
                    Some(command) => drop(self.forwarded.remove(&command)),
                    None => drop(self.forwarded_plain.remove(&id)),
                }
            }
            IndexedBy::Answerable => drop(self.answerable.remove(&id)),
            IndexedBy::Changing => drop(self.changing.remove(&id)),
            IndexedBy::Nothing => {}
        }
    }

    /// Replaces the leader's reply to an entry. During an upgrade, it may be of another type than the caller's.
    fn prefer_own_reply(&mut self, index: Index, own: &Bytes) {
        for (_, id) in self.await_apply.range((index, 0)..=(index, u64::MAX)) {
            let state = self.waiters.get_mut(id).map(|waiter| &mut waiter.state);
            if let Some(CallState::Committed { result, .. }) = state {
                result.clone_from(own);
            }
        }
    }

    /// Changes a waiter's state and returns its new id. Responses to the old id are then ignored,
    /// so a late or duplicate response cannot complete a newer attempt.
    pub(super) fn set_state(&mut self, id: u64, state: CallState) -> Option<u64> {
        let mut waiter = self.take(id)?;
        // A shortened timeout applies to one state only. Restore the call's full deadline.
        (waiter.state, waiter.due) = (state, waiter.deadline);
        Some(self.insert(waiter))
    }

    /// Records that a read or a query is sent to a leader, and returns its id.
    ///
    /// A retransmission to the same leader keeps the id, like a duplicate in the network. With a new
    /// id, a response that takes longer than the retransmission interval would never be accepted.
    pub(super) fn set_forwarded(&mut self, id: u64, state: CallState) -> Option<u64> {
        if self.get(id)?.state.asked_leader() != state.asked_leader() {
            return self.set_state(id, state);
        }
        self.advance(id, state);
        Some(id)
    }

    /// Changes the state of a waiter, and keeps its id.
    ///
    /// Invariant: every response to this id is valid in the new state. The local core responds to a proposal once,
    /// within the step, and every transmission of a read was sent after the read began.
    pub(super) fn advance(&mut self, id: u64, state: CallState) {
        let Some(waiter) = self.waiters.get_mut(&id) else { return };
        let before = waiter.indexed_by();
        waiter.state = state;
        let after = waiter.indexed_by();
        self.unindex(id, before);
        self.index(id, after);
    }

    /// Marks a waiter's command as unique. Call this before forwarding it.
    fn set_unique(&mut self, id: u64) {
        if let Some(waiter) = self.waiters.get_mut(&id) {
            waiter.unique = true;
        }
    }

    /// Returns up to `limit` queries that may now be answered from the state machine.
    pub(super) fn answerable(&self, limit: usize) -> Vec<u64> {
        self.answerable.iter().copied().take(limit).collect()
    }

    /// Returns the waiters for membership changes.
    pub(super) fn changing(&self) -> Vec<u64> {
        self.changing.iter().copied().collect()
    }

    /// Returns the waiters for leadership transfers, with their targets.
    pub(super) fn transfers(&self) -> Vec<(u64, MemberId)> {
        let transfers = self.waiters.iter().filter_map(|(id, waiter)| match waiter.state {
            CallState::Transfer(to) => Some((*id, to)),
            _ => None,
        });
        transfers.collect()
    }

    /// True if entries must be reported as they are applied.
    pub(super) fn any_forwarded(&self) -> bool {
        !self.forwarded.is_empty()
    }

    /// Keeps the replies that may belong to a forwarded write whose entry is not known yet.
    fn keep_own_replies(&mut self, replies: &[(Index, Bytes)]) {
        match self.forwarded_plain.is_empty() {
            true => self.own_replies = OwnReplies::default(),
            false => self.own_replies.extend(replies),
        }
    }

    pub(super) fn own_reply(&self, index: Index) -> Option<Bytes> {
        self.own_replies.get(index)
    }

    /// Returns the waiter that forwarded this unique command.
    pub(super) fn forwarded_as(&self, command: &Bytes) -> Option<u64> {
        self.forwarded.get(command).copied()
    }

    /// Returns the unique commands that were forwarded in a term earlier than `before`.
    pub(super) fn forwarded_before(&self, before: Term) -> Vec<(u64, Bytes)> {
        let waiting = self.forwarded.values().filter_map(|id| Some((*id, self.get(*id)?)));
        let early = |(id, waiter): (u64, &Waiter)| match &waiter.state {
            CallState::Forwarded { term, command, .. } if *term < before => {
                Some((id, command.clone()))
            }
            _ => None,
        };
        waiting.filter_map(early).collect()
    }

    /// Stops inferring the outcome of already forwarded commands from applied entries, because a
    /// snapshot has hidden some entries. Only the leader's response can now complete them.
    pub(super) fn untrack_forwarded(&mut self) {
        for id in std::mem::take(&mut self.forwarded).into_values() {
            if let Some(waiter) = self.waiters.get_mut(&id) {
                waiter.unique = false;
                self.forwarded_plain.insert(id);
            }
        }
    }

    pub(super) fn shorten_timeout(&mut self, id: u64, latest: Micros) {
        if let Some(waiter) = self.waiters.get_mut(&id)
            && waiter.due > latest
        {
            self.due.remove(&(waiter.due, id));
            waiter.due = latest;
            self.due.insert((latest, id));
        }
    }
}

/// The ticket that identifies a waiter to the core and to peers.
pub(super) const fn ticket(id: u64) -> Ticket {
    Ticket(id)
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Removes a waiter and sends the outcome to its caller.
    pub(super) fn complete(&mut self, id: u64, outcome: Outcome) {
        let Some(waiter) = self.calls.take(id) else { return };
        self.calls.bytes -= waiter.weight;
        match (waiter.origin, waiter.state) {
            (Origin::Local(ticket), _) => self.out.push(ReplicaEffect::Answer { ticket, outcome }),
            (Origin::Peer(to, ticket), CallState::Confirm(_)) => {
                let result = confirm_result(outcome);
                self.send(to, Message::ConfirmReply { ticket, result }, SendLane::Urgent);
            }
            (Origin::Peer(to, ticket), CallState::Reading | CallState::ReadAwaitsLeader) => {
                self.calls.peer_reads.remove(&(to, ticket));
                let result = match outcome {
                    Outcome::Ready { applied, .. } => Ok(applied),
                    Outcome::NotCommitted(why) | Outcome::Unknown(why) => Err(why),
                    Outcome::Committed { at, .. } => Ok(at.index),
                    Outcome::Confirmed(confirmation) => Ok(confirmation.index),
                };
                self.send(to, Message::ReadIndexReply { ticket, result }, SendLane::Urgent);
            }
            (Origin::Peer(to, ticket), _) => {
                self.calls.peer_writes.remove(&(to, ticket));
                self.respond_to_forward(to, ticket, outcome);
            }
        }
    }

    /// Admits a call unless it is too large, has expired or exceeds the memory budget.
    pub(super) fn admit(
        &mut self,
        origin: Origin,
        deadline: Micros,
        len: usize,
        state: CallState,
    ) -> Result<u64, Refusal> {
        if len > self.config.core.command_bytes {
            return Err(Refusal::TooLarge);
        }
        if deadline <= self.now {
            return Err(Refusal::Deadline);
        }
        if self.calls.bytes + len + WAITER_BYTES > self.config.waiting_bytes {
            return Err(Refusal::Busy);
        }
        Ok(self.calls.admit(origin, deadline, len, state))
    }

    pub(super) fn on_call(&mut self, ticket: Ticket, call: Call, deadline: Micros) {
        let unique = matches!(call, Call::ProposeUnique { .. });
        let (len, state) = match call {
            Call::Confirm { question } => return self.on_confirm_call(ticket, question, deadline),
            Call::Propose { command } | Call::ProposeUnique { command } => {
                (command.len(), CallState::AwaitsLeader(command))
            }
            Call::Barrier => (0, CallState::ReadAwaitsLeader),
            Call::Transfer { to } => (0, CallState::Transfer(to)),
        };
        match self.admit(Origin::Local(ticket), deadline, len, state) {
            Ok(id) => {
                if unique {
                    self.calls.set_unique(id);
                }
                self.route(id);
            }
            Err(why) => {
                let outcome = Outcome::NotCommitted(why);
                self.out.push(ReplicaEffect::Answer { ticket, outcome });
            }
        }
    }

    /// Routes a call to the local core if this replica leads, and otherwise to the leader
    /// (dissertation 6.2). The call keeps waiting if no leader is known.
    pub(super) fn route(&mut self, id: u64) {
        let is_leader = self.core.role() == RoleKind::Leader;
        let leader = self.core.leader().filter(|leader| *leader != self.core.member());
        let Some(waiter) = self.calls.get(id) else { return };
        match waiter.state.clone() {
            CallState::AwaitsLeader(command) if is_leader => self.propose_within_quota(id, command),
            CallState::AwaitsLeader(command) => {
                if let Some(to) = leader {
                    self.forward(id, to, command);
                }
            }
            CallState::ReadAwaitsLeader | CallState::ReadForwarded { .. } if is_leader => {
                self.begin_read(id, waiter.origin, waiter.deadline);
            }
            CallState::ReadAwaitsLeader | CallState::ReadForwarded { .. } => match leader {
                Some(to) => self.forward_read(id, to),
                None => {
                    self.calls.set_state(id, CallState::ReadAwaitsLeader);
                }
            },
            CallState::Transfer(to) => self.begin_transfer(id, to, is_leader),
            CallState::Confirm(_) => self.route_query(id, leader),
            _ => {}
        }
    }

    /// Obtains a read index from the local core, which leads.
    fn begin_read(&mut self, id: u64, origin: Origin, deadline: Micros) {
        let Some(ticket) = self.calls.set_state(id, CallState::Reading).map(ticket) else { return };
        // A valid lease saves the heartbeat round (dissertation 6.4.1).
        if let Some(index) = self.core.leased(self.now) {
            return self.on_read_at(ticket, index);
        }
        self.feed(match origin {
            Origin::Local(_) => Input::ReadIndex { ticket, deadline },
            // The core counts the peer's request towards the quorum.
            Origin::Peer(from, _) => {
                let within = deadline.saturating_sub(self.now);
                Input::Message { from, message: Message::ReadIndex { ticket, within } }
            }
        });
    }

    /// Updates pending calls after the leader changed or was lost. Reads have no effect, so those
    /// in flight are sent again. Forwarded writes are not, because they could then apply twice.
    pub(super) fn on_leader_change(&mut self) {
        self.retry_waiting(true);
        self.shorten_change_timeouts();
        self.shorten_forward_timeouts();
        self.complete_transfers();
    }

    /// Shortens the timeout of writes that were forwarded to a former leader. That member responds
    /// soon or never, and an early "unknown" lets the client check the result itself.
    pub(super) fn shorten_forward_timeouts(&mut self) {
        let Some(leader) = self.core.leader() else { return };
        let stale: Vec<u64> = self
            .calls
            .waiters
            .iter()
            .filter(|(_, w)| {
                // `resolve_forwarded` completes or resends unique commands.
                !w.unique && matches!(w.state, CallState::Forwarded { to, .. } if to != leader)
            })
            .map(|(id, _)| *id)
            .collect();
        for id in stale {
            self.calls.shorten_timeout(id, self.now + LOST_LEADER_GRACE);
        }
    }

    fn retry_waiting(&mut self, leader_changed: bool) {
        self.calls.retry_at = None;
        let waiting: Vec<u64> = self.calls.await_leader.iter().copied().collect();
        self.inquire_about(&waiting);
        for id in waiting {
            let sent_recently = match self.calls.get(id).map(|w| &w.state) {
                Some(CallState::Forwarded { .. }) => continue,
                Some(CallState::ReadForwarded { sent, .. }) => {
                    !leader_changed && *sent + 4 * LEADER_RETRY > self.now
                }
                Some(CallState::Confirm(query)) => {
                    !leader_changed && query.was_sent_recently(self.now)
                }
                _ => false,
            };
            if !sent_recently {
                self.route(id);
            }
        }
        self.schedule_call_retry();
    }

    /// Schedules a retry if calls are waiting for a leader and one is known.
    pub(super) fn schedule_call_retry(&mut self) {
        let known = self.core.leader().is_some();
        if known && !self.calls.await_leader.is_empty() && self.calls.retry_at.is_none() {
            self.calls.retry_at = Some(self.now + LEADER_RETRY);
        }
    }

    /// Records the entry that the core appended for a command.
    pub(super) fn on_accepted(&mut self, ticket: Ticket, at: LogId) {
        if let Some(Origin::Peer(from, theirs)) = self.calls.get(ticket.0).map(|w| w.origin) {
            self.calls.peer_writes.insert((from, theirs), at);
        }
        self.calls.advance(ticket.0, CallState::Appended(at));
    }

    /// Handles a command or read that the core rejected. It never entered the log.
    pub(super) fn on_rejected(&mut self, ticket: Ticket, why: Refusal) {
        let id = ticket.0;
        let Some(waiter) = self.calls.get(id) else { return };
        let is_not_leader = matches!(why, Refusal::NotLeader { .. });
        let retry_state = match (&waiter.origin, &waiter.state) {
            (Origin::Local(_), CallState::Held(command) | CallState::Proposed(command)) => {
                Some(CallState::AwaitsLeader(command.clone()))
            }
            (Origin::Local(_), CallState::Reading) => Some(CallState::ReadAwaitsLeader),
            (Origin::Local(_), CallState::Confirm(query)) => {
                Some(CallState::Confirm(query.restarted()))
            }
            _ => None,
        };
        match retry_state.filter(|_| is_not_leader) {
            Some(state) => {
                // Retry later, because a leader also rejects calls during a leadership transfer.
                self.calls.set_state(id, state);
                self.schedule_call_retry();
            }
            None => self.complete(id, Outcome::NotCommitted(why)),
        }
    }

    /// Shortens the timeout of calls whose entries were truncated. They cannot be failed yet,
    /// because another member may still commit those entries (paper 5.4.2, Figure 8).
    pub(super) fn on_truncated(&mut self, from: Index) {
        let lost: Vec<u64> =
            self.calls.appended.range((from, Term(0))..).map(|(_, id)| *id).collect();
        for id in lost {
            self.calls.shorten_timeout(id, self.now + LOST_LEADER_GRACE);
        }
    }

    /// Fails the calls at whose index an entry of another term was committed. They can never commit
    /// (State Machine Safety, paper 5.4.3).
    pub(super) fn fail_overwritten_calls(&mut self, through: Index) {
        let from = self.calls.checked_through.next();
        if through < from {
            return;
        }
        self.calls.checked_through = through;
        let range = (from, Term(0))..=(through, Term(u64::MAX));
        let appended: Vec<_> =
            self.calls.appended.range(range).map(|(at, id)| (*at, *id)).collect();
        for ((index, term), id) in appended {
            match self.core.term_at(index) {
                Some(committed) if committed == term => {}
                Some(_) => self.complete(id, Outcome::NotCommitted(Refusal::LostLeadership)),
                // A snapshot covers the index, so the entry's term is unknown.
                None => self.complete(id, Outcome::Unknown(Refusal::LostLeadership)),
            }
        }
    }

    /// Completes the calls that were waiting for the newly applied entries.
    pub(super) fn complete_applied(&mut self, replies: Vec<(Index, Bytes)>) {
        let through = self.apply.applied.last.index;
        self.apply.floor = self.apply.floor.max(through);
        self.calls.keep_own_replies(&replies);
        for (index, result) in replies {
            self.calls.prefer_own_reply(index, &result);
            let call = self.calls.appended.range((index, Term(0))..=(index, Term(u64::MAX))).next();
            let Some(((index, term), id)) = call.map(|(at, id)| (*at, *id)) else { continue };
            let at = LogId { term, index };
            self.complete(id, Outcome::Committed { at, result });
        }
        // An applied entry has no reply if it came in a snapshot or was already in the store.
        let without_reply = (Index(0), Term(0))..=(through, Term(u64::MAX));
        let without_reply: Vec<u64> =
            self.calls.appended.range(without_reply).map(|(_, id)| *id).collect();
        for id in without_reply {
            self.complete(id, Outcome::Unknown(Refusal::LostLeadership));
        }
        self.advance_apply_waiters();
    }

    /// Advances the calls whose index the local state machine has reached.
    pub(super) fn advance_apply_waiters(&mut self) {
        while let Some((index, id)) = self.calls.await_apply.first().copied() {
            if !self.apply.can_serve(index) {
                return;
            }
            let applied = self.apply.applied.last.index;
            let outcome = match self.calls.get(id).map(|w| w.state.clone()) {
                Some(CallState::Committed { at, result }) => Outcome::Committed { at, result },
                Some(CallState::Confirm(query)) => {
                    self.on_query_applied(id, query);
                    continue;
                }
                _ => Outcome::Ready { applied, age: 0 },
            };
            self.complete(id, outcome);
        }
    }

    /// Completes a committed write once it is applied locally, or after the `read_your_writes`
    /// timeout. This Holdfast extension lets a follower's client see its write in a local read.
    pub(super) fn complete_after_apply(&mut self, id: u64, at: LogId, result: Bytes) {
        if self.apply.can_serve(at.index) {
            return self.complete(id, Outcome::Committed { at, result });
        }
        if let Some(id) = self.calls.set_state(id, CallState::Committed { at, result }) {
            self.calls.shorten_timeout(id, self.now + self.config.read_your_writes);
        }
    }

    /// Handles a confirmed read index. The read may be served once that index is applied
    /// (dissertation 6.4).
    pub(super) fn on_read_at(&mut self, ticket: Ticket, index: Index) {
        let id = ticket.0;
        if let Some(CallState::Confirm(query)) = self.calls.get(id).map(|w| w.state.clone()) {
            return self.on_leadership_confirmed(id, query, index);
        }
        match self.calls.get(id).map(|w| w.origin) {
            // The peer serves the read, so it waits for its own state machine.
            Some(Origin::Peer(..)) => {
                self.complete(id, Outcome::Ready { applied: index, age: 0 });
            }
            Some(Origin::Local(_)) => {
                self.calls.set_state(id, CallState::ReadAt(index));
                self.advance_apply_waiters();
            }
            None => {}
        }
    }

    /// Completes the calls that have timed out, and retries those that wait for a leader.
    pub(super) fn expire_calls(&mut self) {
        let now = self.now;
        while let Some((at, id)) = self.calls.due.first().copied()
            && at <= now
        {
            let Some(waiter) = self.calls.get(id) else { break };
            let outcome = match &waiter.state {
                state if state.in_doubt() => Outcome::Unknown(match waiter.due < waiter.deadline {
                    true => Refusal::LostLeadership,
                    false => Refusal::Deadline,
                }),
                CallState::Committed { at, result } => {
                    Outcome::Committed { at: *at, result: result.clone() }
                }
                _ => Outcome::NotCommitted(Refusal::Deadline),
            };
            self.complete(id, outcome);
        }
        if self.calls.retry_at.is_some_and(|at| at <= now) {
            self.retry_waiting(false);
        }
    }

    /// Rejects the calls that are waiting for a leader, before the host shuts this replica down.
    /// They had no effect, and another node may know the leader.
    pub fn refuse_leaderless(&mut self, out: &mut Vec<ReplicaEffect<L, M>>) {
        let leaderless = |id: &u64| {
            let waiter = self.calls.get(*id).filter(|w| matches!(w.origin, Origin::Local(_)));
            let state = waiter.map(|waiter| &waiter.state);
            matches!(state, Some(CallState::AwaitsLeader(_) | CallState::ReadAwaitsLeader))
        };
        let leaderless: Vec<u64> =
            self.calls.await_leader.iter().copied().filter(leaderless).collect();
        for id in leaderless {
            self.complete(id, Outcome::NotCommitted(Refusal::Stopping));
        }
        out.append(&mut self.out);
    }

    /// Completes every pending call when the host shuts this replica down. The outcome is unknown
    /// only for commands that entered a log or were forwarded.
    pub fn dismiss(&mut self, out: &mut Vec<ReplicaEffect<L, M>>) {
        self.complete_all_on_stop();
        out.append(&mut self.out);
    }

    /// Completes every pending call because the replica is stopping.
    pub(super) fn complete_all_on_stop(&mut self) {
        while let Some((_, id)) = self.calls.due.first().copied() {
            let Some(waiter) = self.calls.get(id) else { break };
            let outcome = match &waiter.state {
                CallState::Committed { at, result } => {
                    Outcome::Committed { at: *at, result: result.clone() }
                }
                state if state.in_doubt() => Outcome::Unknown(Refusal::Stopping),
                _ => Outcome::NotCommitted(Refusal::Stopping),
            };
            self.complete(id, outcome);
        }
    }
}
