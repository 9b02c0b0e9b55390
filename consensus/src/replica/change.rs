//! Membership changes as calls (Raft paper 6). The call completes when the final configuration
//! commits, even under a later leader.

use super::Replica;
use super::calls::{CallState, LOST_LEADER_GRACE, Origin};
use crate::change::ChangeRefusal;
use crate::event::RoleKind;
use crate::fault::Refusal;
use crate::message::Outcome;
use crate::replica::ReplicaEffect;
use crate::traits::{LogStore, StateMachine};
use crate::types::{Membership, Micros, Ticket};
use bytes::Bytes;

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Starts a change to the membership `to`, if this replica is the leader. `ticket` then completes like a
    /// call. The outcome is [`Outcome::Committed`] with the entry of the final (not the joint)
    /// configuration, or [`Outcome::NotCommitted`] if a later leader replaced the change. Otherwise
    /// it is [`Outcome::Unknown`], and the current configuration eventually shows the result.
    ///
    /// # Errors
    /// The reason the change was not started. `ticket` then gets no outcome.
    pub fn change(
        &mut self,
        now: Micros,
        ticket: Ticket,
        to: &Membership,
        deadline: Micros,
        out: &mut Vec<ReplicaEffect<L, M>>,
    ) -> Result<(), ChangeRefusal> {
        if self.stopped {
            return Err(ChangeRefusal::NotLeader { hint: None });
        }
        self.now = self.now.max(now);
        let mut effects = Vec::new();
        let appended = self.core.change(self.now, to, &mut effects);
        if let Ok(at) = appended {
            self.calls.admit(Origin::Local(ticket), deadline, 0, CallState::Changing(at));
        }
        for effect in effects {
            self.on_effect(effect);
        }
        self.finish_step();
        out.append(&mut self.out);
        appended.map(drop)
    }

    /// Completes the calls whose membership change has finished or was overwritten.
    pub(super) fn complete_changes(&mut self) {
        for id in self.calls.changing() {
            let Some(CallState::Changing(at)) = self.calls.get(id).map(|w| &w.state) else {
                continue;
            };
            if self.core.commit() < at.index {
                continue;
            }
            match self.core.term_at(at.index) {
                Some(term) if term == at.term => {
                    if let Some(end) = self.core.change_completed_at(at.index) {
                        self.complete_after_apply(id, end, Bytes::new());
                    }
                }
                Some(_) => self.complete(id, Outcome::NotCommitted(Refusal::LostLeadership)),
                // A snapshot covers the index, so the entry's term is unknown.
                None => self.complete(id, Outcome::Unknown(Refusal::LostLeadership)),
            }
        }
    }

    /// Shortens the timeout of pending changes if this member no longer leads. Either the next
    /// leader finishes a change promptly, or this member will not learn the result.
    pub(super) fn shorten_change_timeouts(&mut self) {
        if self.core.role() != RoleKind::Leader {
            for id in self.calls.changing() {
                self.calls.shorten_timeout(id, self.now + LOST_LEADER_GRACE);
            }
        }
    }

    /// Drops the per-peer state of members that the new configuration no longer includes.
    pub(super) fn prune_removed_members(&mut self) {
        let members = self.core.membership().1.members();
        self.ship_backoff.retain(|member, _| members.contains(member));
        self.seen.prune_removed(&members);
    }
}
