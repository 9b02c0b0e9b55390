//! The leader reports the durable end of its own log to its followers.
//!
//! This is a Holdfast extension for [rollback detection](crate::peer_records). The leader counts its
//! own log towards each commit, but AppendEntries does not say how much of that log is durable. If
//! the leader restarted from an older copy of its data directory with the same term, no peer could
//! notice. It could then help elect a member that lacks committed entries.
//!
//! The report is an ordinary `AppendReply`. A follower's core ignores those, so it is safe to send
//! to any release.
//!
//! Invariant: only durable entries are reported, so a crash never looks like a rollback.

use super::Replica;
use crate::event::RoleKind;
use crate::message::{Message, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{LogId, Micros};

/// The last entry reported, and the earliest time for the next report.
#[derive(Debug, Default)]
pub(super) struct OwnAck {
    reported: LogId,
    not_before: Micros,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Reports the durable end if it has changed, at most once per heartbeat interval. This needs
    /// no timer, because heartbeats wake the leader.
    pub(super) fn pump_own_ack(&mut self) {
        if self.core.role() != RoleKind::Leader || self.now < self.own_ack.not_before {
            return;
        }
        let (term, durable) = (self.core.hard().term, self.core.durable());
        if durable.term != term || durable == self.own_ack.reported {
            return;
        }
        self.own_ack =
            OwnAck { reported: durable, not_before: self.now + self.config.core.heartbeat };
        let (me, low) = (self.core.member(), self.low_disk);
        for to in self.core.membership().1.members().into_iter().filter(|to| *to != me) {
            let ack = Message::AppendReply { term, round: 0, result: Ok(durable), promise: 0, low };
            self.send(to, ack, SendLane::Urgent);
        }
    }
}
