//! Recovers a forwarded write whose request or response was lost. This is a Holdfast extension.
//!
//! The sender cannot tell a lost message from a slow commit, and repeating large commands would fill
//! a thin link. So it sends an *inquiry*: a request with the same ticket, no command and no time
//! left. The receiver handles each ticket once, so exactly one of the two requests counts:
//!
//! | the receiver | responds | the sender |
//! |---|---|---|
//! | still leads the term, and gets the inquiry first | `Deadline` | forwards the command under a new ticket |
//! | has not committed the command | nothing | waits |
//! | has committed it, but not applied it | its entry | takes the result from its own state machine |
//! | has responded to the command | the same again | completes the call or retries it |
//! | no longer leads the term, and does not know the ticket | `NotLeader` | waits |
//!
//! Invariant (at most once): a command is forwarded again only after the process that was to append
//! it has used up its ticket. A restarted process never leads the same term again.
//!
//! A leader with a slow disk or state machine therefore does not delay the writes of a quicker follower.
//!
//! The first inquiry leaves if there is no response within 50 to 100 ms. The sender repeats it at
//! growing intervals of up to half a second. The leader keeps the newest 1 MiB of responses for
//! each follower.
//!
//! A member that has restarted does not know its earlier tickets, so its rejection of an inquiry
//! allows no retry. The follower then looks for a command with a request id among the entries that
//! it applies, and forwards it again once it has applied an entry of a later term. The outcome of
//! any other command is unknown.
//!
//! The leader treats a ticket as used once it has seen 4,096 later ones of that follower. A lost
//! write that so many others overtake waits for its timeout.

use super::Replica;
use super::calls::{CallState, LEADER_RETRY, ticket};
use crate::fault::Refusal;
use crate::message::{Message, Outcome, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{LogId, MemberId, Micros, Ticket};
use bytes::Bytes;

/// The longest pause between two inquiries about a call.
const PAUSE_MAX: Micros = 500_000;
/// The most inquiries at a time, so that they add little to the load of a leader that is slow already.
const INQUIRIES_MAX: usize = 256;

/// The inquiries about one forwarded command.
#[derive(Copy, Clone, Debug)]
pub(super) struct Inquiries {
    forwarded_at: Micros,
    last_sent_at: Option<Micros>,
}

impl Inquiries {
    pub(super) const fn new(now: Micros) -> Self {
        Self { forwarded_at: now, last_sent_at: None }
    }

    pub(super) const fn has_sent(&self) -> bool {
        self.last_sent_at.is_some()
    }

    /// The pause grows with the age of the call, so a slow commit causes few inquiries.
    fn is_due(&self, now: Micros) -> bool {
        let last = self.last_sent_at.unwrap_or(self.forwarded_at);
        now - last >= ((last - self.forwarded_at) / 2).clamp(LEADER_RETRY, PAUSE_MAX)
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Sends the due inquiries about the forwarded writes among these calls.
    pub(super) fn inquire_about(&mut self, calls: &[u64]) {
        let now = self.now;
        let due = |id: &u64| match &self.calls.get(*id)?.state {
            state @ CallState::Forwarded { inquiries, .. } if inquiries.is_due(now) => {
                Some((*id, state.clone()))
            }
            _ => None,
        };
        let due: Vec<_> = calls.iter().filter_map(due).take(INQUIRIES_MAX).collect();
        for (id, mut state) in due {
            let CallState::Forwarded { to, term, ref mut inquiries, .. } = state else { continue };
            inquiries.last_sent_at = Some(now);
            self.calls.advance(id, state);
            let inquiry =
                Message::Forward { ticket: ticket(id), term, command: Bytes::new(), within: 0 };
            // On the urgent lane it could overtake the command, which would then be sent in vain.
            self.send(to, inquiry, SendLane::Bulk);
        }
    }

    /// Responds to a ticket again, if its outcome is still known.
    pub(super) fn repeat_response(&mut self, to: MemberId, ticket: Ticket) {
        let outcome = match self.seen.outcome(to, ticket) {
            None => return self.report_commit(to, ticket),
            // The command itself was rejected. The sender trusts only this reason after an inquiry.
            Some(Outcome::NotCommitted(Refusal::NotLeader { .. })) => {
                Outcome::NotCommitted(Refusal::Deadline)
            }
            Some(outcome) => outcome.clone(),
        };
        self.send_forward_reply(to, ticket, outcome);
    }

    /// Names the entry of a peer's pending write.
    ///
    /// Invariant (State Machine Safety): that entry is committed, so the peer applies no other at its index.
    fn report_commit(&mut self, to: MemberId, ticket: Ticket) {
        let Some(&at) = self.calls.peer_writes.get(&(to, ticket)) else { return };
        if at.index <= self.core.commit() && self.core.term_at(at.index) == Some(at.term) {
            self.send(to, Message::ForwardCommitted { ticket, at }, SendLane::Urgent);
        }
    }

    /// Completes a forwarded write with the local reply to its entry. Without one, it keeps inquiring.
    pub(super) fn on_forward_committed(&mut self, from: MemberId, ticket: Ticket, at: LogId) {
        if let Some(result) = self.calls.own_reply(at.index) {
            self.on_forward_reply(from, ticket, Outcome::Committed { at, result });
        }
    }
}
