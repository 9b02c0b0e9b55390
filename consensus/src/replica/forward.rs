//! Forwarding of calls: a follower proxies writes to the leader (Raft dissertation 6.2), and
//! requests a read index from it for reads (dissertation 6.4).
//!
//! Deduplication by ticket and the resending of unique commands are Holdfast extensions. They make
//! a forwarded write take effect at most once without the client sessions of dissertation 6.3.
//! `inquiry.rs` recovers from a lost request or response.

use super::Replica;
use super::calls::{CallState, Origin, ticket};
use super::inquiry::Inquiries;
use crate::event::RoleKind;
use crate::fault::Refusal;
use crate::marks::{Dropped, Mark};
use crate::message::{Message, Outcome, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, LogId, MemberId, Term, Ticket};
use bytes::Bytes;

/// A forwarded call's result of more bytes than this is sent with bulk priority.
const LARGE_RESULT_BYTES: usize = 16 << 10;

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Forwards a command to the leader.
    pub(super) fn forward(&mut self, id: u64, to: MemberId, command: Bytes) {
        let term = self.core.hard().term;
        let inquiries = Inquiries::new(self.now);
        let state = CallState::Forwarded { to, term, command: command.clone(), inquiries };
        let Some(id) = self.calls.set_state(id, state) else { return };
        let Some(waiter) = self.calls.get(id) else { return };
        let within = waiter.deadline.saturating_sub(self.now);
        let message = Message::Forward { ticket: ticket(id), term, command, within };
        self.send(to, message, SendLane::Bulk);
        self.schedule_call_retry();
    }

    /// Asks the leader for a read index.
    ///
    /// Invariant: `to` is the leader of this member's current term, and no later read joins the
    /// request. The leader counts it as this member's confirmation; see `core/read.rs`.
    pub(super) fn forward_read(&mut self, id: u64, to: MemberId) {
        let state = CallState::ReadForwarded { to, sent: self.now };
        let Some(id) = self.calls.set_forwarded(id, state) else { return };
        let Some(waiter) = self.calls.get(id) else { return };
        let within = waiter.deadline.saturating_sub(self.now);
        self.send(to, Message::ReadIndex { ticket: ticket(id), within }, SendLane::Urgent);
        self.schedule_call_retry();
    }

    /// Handles a command that a peer forwarded.
    pub(super) fn on_forward(
        &mut self,
        from: MemberId,
        ticket: Ticket,
        term: Term,
        command: Bytes,
        within: u64,
    ) {
        if !self.seen.insert(from, ticket) {
            self.repeat_response(from, ticket);
            return self.dropped(Dropped::RepeatedForward);
        }
        // Invariant: a command forwarded to the leader of a term enters the log in that term or
        // never. `resolve_forwarded` relies on this.
        let leads_term = self.core.role() == RoleKind::Leader && self.core.hard().term == term;
        let refusal = if leads_term {
            let deadline = self.now.saturating_add(within);
            let (origin, len) = (Origin::Peer(from, ticket), command.len());
            match self.admit(origin, deadline, len, CallState::AwaitsLeader(command)) {
                Ok(id) => return self.route(id),
                Err(why) => why,
            }
        } else {
            Refusal::NotLeader { hint: self.core.leader() }
        };
        let outcome = Outcome::NotCommitted(refusal);
        if leads_term || within > 0 {
            self.respond_to_forward(from, ticket, outcome);
        } else {
            // This is an inquiry, and an earlier process may have accepted the command. The
            // rejection says nothing about the command, so it must not be kept as its outcome.
            self.send_forward_reply(from, ticket, outcome);
        }
    }

    /// Sends the outcome of a forwarded command, and keeps it in case the message is lost.
    pub(super) fn respond_to_forward(&mut self, to: MemberId, ticket: Ticket, outcome: Outcome) {
        self.seen.keep_outcome(to, ticket, outcome.clone());
        self.send_forward_reply(to, ticket, outcome);
    }

    pub(super) fn send_forward_reply(&mut self, to: MemberId, ticket: Ticket, outcome: Outcome) {
        let lane = match &outcome {
            // A large result must not delay heartbeats.
            Outcome::Committed { result, .. } if result.len() > LARGE_RESULT_BYTES => {
                SendLane::Bulk
            }
            _ => SendLane::Urgent,
        };
        self.send(to, Message::ForwardReply { ticket, outcome }, lane);
    }

    /// Handles a peer's request for a read index.
    pub(super) fn on_read_index(&mut self, from: MemberId, ticket: Ticket, within: u64) {
        // On a slow link, a peer repeats its request before the response can arrive. If the copy
        // were rejected at a limit, that would fail the read although it is being confirmed.
        if self.calls.peer_reads.contains(&(from, ticket)) {
            return self.dropped(Dropped::RepeatedForward);
        }
        let refusal = if self.core.role() == RoleKind::Leader {
            let deadline = self.now.saturating_add(within);
            match self.admit(Origin::Peer(from, ticket), deadline, 0, CallState::ReadAwaitsLeader) {
                Ok(id) => {
                    self.calls.peer_reads.insert((from, ticket));
                    return self.route(id);
                }
                Err(why) => why,
            }
        } else {
            Refusal::NotLeader { hint: self.core.leader() }
        };
        let message = Message::ReadIndexReply { ticket, result: Err(refusal) };
        self.send(from, message, SendLane::Urgent);
    }

    /// Handles the leader's response to a forwarded command. The ticket identifies one attempt at
    /// one leader, so the response cannot affect any other attempt.
    pub(super) fn on_forward_reply(&mut self, from: MemberId, ticket: Ticket, outcome: Outcome) {
        let id = ticket.0;
        let (command, has_inquired) = match self.calls.get(id).map(|w| &w.state) {
            Some(CallState::Forwarded { to, command, inquiries, .. }) if *to == from => {
                (command.clone(), inquiries.has_sent())
            }
            _ => return self.dropped(Dropped::ForwardReply),
        };
        match outcome {
            Outcome::Committed { at, result } => self.complete_after_apply(id, at, result),
            // Invariant (at most once): this may be the response to an inquiry, from a member that
            // has appended the command and restarted. It does not allow a retry.
            Outcome::NotCommitted(Refusal::NotLeader { .. }) if has_inquired => {
                self.dropped(Dropped::ForwardReply);
            }
            Outcome::NotCommitted(Refusal::Deadline) if has_inquired => self.resend(id, command),
            Outcome::NotCommitted(Refusal::NotLeader { .. }) => {
                // The command never entered that member's log, so a retry is safe. Retry
                // immediately only if a different leader is known.
                let has_new_leader = self.core.leader().is_some_and(|leader| leader != from);
                let id = self.calls.set_state(id, CallState::AwaitsLeader(command));
                match id.filter(|_| has_new_leader) {
                    Some(id) => self.route(id),
                    None => self.schedule_call_retry(),
                }
            }
            Outcome::NotCommitted(why) => self.complete(id, Outcome::NotCommitted(why)),
            Outcome::Unknown(why) => self.complete(id, Outcome::Unknown(why)),
            Outcome::Ready { .. } | Outcome::Confirmed(_) => self.dropped(Dropped::ForwardReply),
        }
    }

    /// Uses newly applied entries to resolve unique commands whose leader has not responded.
    ///
    /// A command forwarded to the leader of term T enters the log in T or never. Terms never
    /// decrease along the log. Once this replica applies an entry of a later term, it has therefore
    /// seen every entry of T that will ever commit. A command that was not among them can safely be
    /// forwarded again.
    pub(super) fn resolve_forwarded(
        &mut self,
        commands: &[(LogId, Bytes)],
        replies: &[(Index, Bytes)],
    ) {
        for (at, command) in commands {
            let Some(id) = self.calls.forwarded_as(command) else { continue };
            match replies.binary_search_by_key(&at.index, |(index, _)| *index) {
                Ok(found) => {
                    let result = replies[found].1.clone();
                    self.complete(id, Outcome::Committed { at: *at, result });
                }
                // The store had already applied the entry, and does not keep its reply.
                Err(_) => self.complete(id, Outcome::Unknown(Refusal::LostLeadership)),
            }
        }
        let term = self.apply.applied.last.term;
        for (id, command) in self.calls.forwarded_before(term) {
            self.resend(id, command);
        }
    }

    /// Routes a command again under a new ticket. Its earlier copy must be unable to commit.
    fn resend(&mut self, id: u64, command: Bytes) {
        if let Some(id) = self.calls.set_state(id, CallState::AwaitsLeader(command)) {
            self.mark(Mark::ForwardedAgain);
            self.route(id);
        }
        self.schedule_call_retry();
    }

    /// Handles the leader's response to a request for a read index.
    pub(super) fn on_read_index_reply(
        &mut self,
        from: MemberId,
        ticket: Ticket,
        result: Result<Index, Refusal>,
    ) {
        let id = ticket.0;
        match self.calls.get(id).map(|w| &w.state) {
            Some(CallState::ReadForwarded { to, .. }) if *to == from => {}
            _ => return self.dropped(Dropped::ReadIndexReply),
        }
        match result {
            Ok(index) => {
                self.calls.set_state(id, CallState::ReadAt(index));
                self.advance_apply_waiters();
            }
            Err(Refusal::NotLeader { .. }) => {
                self.calls.set_state(id, CallState::ReadAwaitsLeader);
                self.schedule_call_retry();
            }
            Err(why) => self.complete(id, Outcome::NotCommitted(why)),
        }
    }
}
