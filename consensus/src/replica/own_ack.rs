//! A leader acknowledges its own entries to its followers.
//!
//! It counts its log towards each commit, and no append says how much of that is on its disk. If it came back with
//! an older copy of its directory from the same term, nobody could [tell](crate::testimony), and it would help elect
//! a member that lacks what it had committed. Whoever does not lead passes over an acknowledgement, so builds of
//! any age may be sent one.
//!
//! Keeps: only what is durable is said, so a crash never makes a leader look forgetful.

use super::Replica;
use crate::event::RoleKind;
use crate::message::{Message, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{LogId, Micros};

/// What was acknowledged last, and when that may be done again.
#[derive(Debug, Default)]
pub(super) struct OwnAck {
    said: LogId,
    not_before: Micros,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Once a heartbeat at most, and only if there is news. It needs no deadline: heartbeats wake a leader.
    pub(super) fn pump_own_ack(&mut self) {
        if self.core.role() != RoleKind::Leader || self.now < self.own_ack.not_before {
            return;
        }
        let (term, durable) = (self.core.hard().term, self.core.durable());
        if durable.term != term || durable == self.own_ack.said {
            return;
        }
        self.own_ack = OwnAck { said: durable, not_before: self.now + self.config.core.heartbeat };
        let (me, low) = (self.core.member(), self.low);
        for to in self.core.membership().1.members().into_iter().filter(|to| *to != me) {
            let ack = Message::AppendReply { term, round: 0, result: Ok(durable), promise: 0, low };
            self.send(to, ack, SendLane::Urgent);
        }
    }
}
