//! Tells every member which entries an absent member lacks.
//!
//! This is a Holdfast extension for snapshots on demand. A member whose store is corrupt has only its
//! log. If the leader is lost too, the member with an intact state must be able to catch up from that
//! log, or neither can serve the other.
//!
//! Invariant: within the log's limit in bytes, no member discards an entry that another member lacks.
//! A member that has heard nothing assumes that all are lacking.
//!
//! Message 16 has one index: how far all members have stored the log. A leader sends it only to
//! members that announce it in field 1 of their hello.

use super::Replica;
use crate::core::PeerStatus;
use crate::event::RoleKind;
use crate::message::{Message, SendLane};
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, MemberId, Micros};

/// How far all members have stored the log, as the last leader has found.
#[derive(Debug, Default)]
pub(super) struct Replicated {
    pub(super) through: Index,
    /// The earliest time at which a leader looks again.
    not_before: Micros,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Reports the index to the followers if it has changed, at most once per heartbeat interval.
    /// This needs no timer, because heartbeats wake the leader.
    pub(super) fn pump_replicated(&mut self) {
        let is_due = self.core.role() == RoleKind::Leader && self.now >= self.replicated.not_before;
        if !is_due || !self.snapshots_on_demand() {
            return;
        }
        self.replicated.not_before = self.now + self.config.core.heartbeat;
        let peers = self.core.peers(self.now);
        // Zero stands for a peer whose log this leader has not matched yet.
        let can_continue = |index: &Index| *index == Index(0) || index.next() >= self.core.first();
        let positions = peers.iter().map(|peer| self.continues_after(peer)).filter(can_continue);
        let through = positions.fold(self.core.durable().index, Index::min);
        if std::mem::replace(&mut self.replicated.through, through) != through {
            for peer in peers {
                self.send(peer.member, Message::Replicated { through }, SendLane::Urgent);
            }
        }
    }

    pub(super) fn on_replicated(&mut self, from: MemberId, through: Index) {
        if self.core.leader() == Some(from) {
            self.replicated.through = through;
        }
    }

    /// The index after which a peer needs entries: the end of its log, or of the snapshot that it gets.
    pub(super) fn continues_after(&self, peer: &PeerStatus) -> Index {
        if let Some(shipping) = self.shipping.get(&peer.member) {
            return shipping.meta.last.index;
        }
        let shipped = self.shipped.get(&peer.member).map_or(Index(0), |(index, _)| *index);
        peer.match_index.max(shipped)
    }
}
