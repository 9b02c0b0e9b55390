//! Calls that request a leadership transfer. `core/transfer.rs` has the protocol.

use super::Replica;
use crate::fault::Refusal;
use crate::io::Input;
use crate::message::Outcome;
use crate::traits::{LogStore, StateMachine};
use crate::types::MemberId;

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Starts a leadership transfer (dissertation 3.10). The call completes on a leader change.
    pub(super) fn begin_transfer(&mut self, id: u64, to: MemberId, is_leader: bool) {
        if self.core.leader() == Some(to) {
            let applied = self.apply.applied.last.index;
            return self.complete(id, Outcome::Ready { applied, age: 0 });
        }
        if !is_leader {
            let hint = self.core.leader();
            return self.complete(id, Outcome::NotCommitted(Refusal::NotLeader { hint }));
        }
        if !self.core.membership().1.voters.contains(&to) {
            return self.complete(id, Outcome::NotCommitted(Refusal::NotVoter));
        }
        if self.core.would_transfer_back(to) {
            return self.complete(id, Outcome::NotCommitted(Refusal::DiskFull));
        }
        if self.core.transfer_target().is_some_and(|target| target != to) {
            return self.complete(id, Outcome::NotCommitted(Refusal::Busy));
        }
        self.feed(Input::Transfer { to });
    }

    /// Completes the calls whose transfer has ended.
    pub(super) fn complete_transfers(&mut self) {
        let leader = self.core.leader();
        for (id, to) in self.calls.transfers() {
            if leader == Some(to) {
                let applied = self.apply.applied.last.index;
                self.complete(id, Outcome::Ready { applied, age: 0 });
            } else if leader.is_some_and(|leader| leader != self.core.member()) {
                self.complete(id, Outcome::NotCommitted(Refusal::LostLeadership));
            } else if leader.is_some() && self.core.transfer_target() != Some(to) {
                // This member is still the leader, because the transfer timed out.
                self.complete(id, Outcome::NotCommitted(Refusal::Busy));
            }
        }
    }
}
