//! The receiver's side of InstallSnapshot (Raft section 7 and figure 13).
//!
//! The core accepts the offer and later resets the log. In between, the replica driver receives and
//! verifies the chunks.
//!
//! The reset first checks that the snapshot is still ahead of the replica, and records its last
//! entry as the new base of the log. Later entries are kept only if the log contains that exact
//! entry. Acknowledgements wait until the new base is durable.

use super::Core;
use super::role::Role;
use super::shared::{IncomingSnapshot, Shared};
use crate::event::{Cut, Event};
use crate::fault::StopReason;
use crate::io::Effect;
use crate::marks::{Dropped, Mark};
use crate::message::{LENT, Message, TransferState};
use crate::types::{LogId, MemberId, SnapshotMeta, Term, TransferId};
use std::collections::BTreeSet;

impl Core {
    /// Handles a snapshot offer from the leader of the current term.
    pub(crate) fn on_snapshot_offer(
        &mut self,
        from: MemberId,
        transfer: TransferId,
        meta: SnapshotMeta,
    ) {
        self.follow_leader(from);
        let shared = &mut self.shared;
        let term = shared.term();
        if !shared.wants_snapshot(meta.last) {
            let state = TransferState::Done;
            let ack = Message::SnapshotAck { term, transfer, next: meta.bytes, state };
            return shared.send_urgent(from, ack);
        }
        let superseded = shared
            .incoming_snapshot
            .as_ref()
            .is_some_and(|e| e.from == from && e.term == term && e.transfer > transfer);
        if superseded {
            return shared.drop_with(Dropped::OldSnapshotOffer);
        }
        // A repeated offer is passed on too, so that the driver replies with the offset to resume
        // from.
        shared.incoming_snapshot = Some(IncomingSnapshot { from, term, transfer });
        shared.effects.push(Effect::Expect { transfer, from, term, meta });
    }

    /// Holdfast extension: handles a snapshot offer from a non-leader, which is accepted only to
    /// repair corrupt entries. The transfer id is the sender's term.
    ///
    /// Invariant: a member that knows an entry to be committed never follows a leader that lacks
    /// it. Any snapshot contains only committed entries, but only leaders from the sender's term
    /// onwards are certain to have them all (Raft 5.4.3). This member therefore adopts that term.
    pub(crate) fn on_repair_snapshot(
        &mut self,
        from: MemberId,
        transfer: TransferId,
        meta: SnapshotMeta,
    ) {
        if !self.shared.is_repaired_by(meta.last) {
            return self.reject_snapshot_offer(from, transfer);
        }
        let sender_term = Term(transfer.0);
        if sender_term > self.shared.term() {
            self.adopt_term(sender_term, None);
        }
        self.shared.effects.push(Effect::Expect { transfer, from, term: LENT, meta });
    }

    /// Rejects an offer from an older term (Raft figure 13, rule 1), or a repair snapshot that is
    /// not needed.
    pub(crate) fn reject_snapshot_offer(&mut self, from: MemberId, transfer: TransferId) {
        let term = self.shared.term();
        let state = TransferState::Failed;
        self.shared.send_urgent(from, Message::SnapshotAck { term, transfer, next: 0, state });
    }

    /// Installs a snapshot that the driver has received, verified and published. Replication may
    /// have overtaken it meanwhile, so this checks again that it is needed.
    pub(crate) fn on_snapshot_received(&mut self, meta: SnapshotMeta) {
        self.shared.incoming_snapshot = None;
        let is_leader = matches!(self.role, Role::Leader(_));
        if is_leader || !self.shared.wants_snapshot(meta.last) {
            self.shared.mark(Mark::SnapshotOvertaken);
            self.shared.log.record_snapshot(meta);
            return;
        }
        if meta.last.index <= self.shared.commit() && !self.shared.log.may_contain(meta.last) {
            let detail = format!("the leader's snapshot ends at {}, not stored here", meta.last);
            let at = meta.last.index;
            return self.shared.stop(StopReason::Diverged { at, detail });
        }
        if meta.last.term > self.shared.term() {
            self.adopt_term(meta.last.term, None);
        }
        if !matches!(self.role, Role::Follower(_)) {
            // The install changes the log that the campaign advertised, so abandon the campaign.
            self.become_follower();
        }
        self.shared.install(meta);
    }

    /// The followers for which this leader has had no snapshot since the last call.
    pub(crate) fn take_snapshot_demand(&mut self) -> BTreeSet<MemberId> {
        std::mem::take(&mut self.shared.lack_snapshot)
    }

    /// True if this member leads, and the peer's last reply has reported low disk space.
    pub(crate) fn is_peer_low_on_disk(&self, peer: MemberId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.peers.get(&peer).is_some_and(|progress| progress.low_disk)
    }

    /// Forgets an incoming transfer that was aborted.
    pub(crate) fn on_snapshot_aborted(&mut self, transfer: TransferId) {
        if self.shared.incoming_snapshot.as_ref().is_some_and(|e| e.transfer == transfer) {
            self.shared.incoming_snapshot = None;
        }
    }
}

impl Shared {
    /// True if a snapshot that ends at `last` is useful: it is ahead of the commit index, or it
    /// covers a corrupt entry or a lost state.
    pub(crate) fn wants_snapshot(&self, last: LogId) -> bool {
        last.index > self.commit() || self.is_repaired_by(last)
    }

    fn is_repaired_by(&self, last: LogId) -> bool {
        self.log.first_corrupt().is_some_and(|corrupt| corrupt <= last.index)
            || self.repair.missing_state.is_some_and(|through| through <= last.index)
    }

    /// Resets the log to start after the snapshot. The suffix is retained only if the log has the
    /// snapshot's last entry (Raft figure 13, rules 6 and 7).
    ///
    /// Invariant: the snapshot is acknowledged only after the reset is durable, like any other
    /// write.
    fn install(&mut self, meta: SnapshotMeta) {
        let committed = self.commit_id();
        let ack_limit = self.has_corruption().then(|| self.durable());
        let last = self.log.last();
        // The commit index stops before entries of unknown identity, so those directly after it may
        // already be committed and applied. Do not report them as truncated.
        let mut from = committed.index.next();
        while from <= last.index && self.log.term_at(from).is_none() {
            from = from.next();
        }
        let suffix_kept = self.log.reset(&meta);
        if !suffix_kept && from <= last.index {
            self.effects.push(Effect::Lost { from });
            self.observe(Event::Truncated { from, last: last.index, why: Cut::Snapshot });
        }
        // The staged changes were already assigned the next sequence number, so issue them first.
        self.flush();
        if let Some(seq) = self.disk.reset_to(&meta, suffix_kept, committed, ack_limit, self.now) {
            let last = self.log.last();
            self.effects.push(Effect::Reset { seq, meta: meta.clone(), last });
        }
        self.contact = None;
        self.commit_through(meta.last.index);
        self.observe(Event::Membership { at: meta.membership_index });
    }
}
