//! The leader's handlers for AppendEntries replies (Raft 5.3), completed log reads and finished
//! snapshot transfers.

use super::Core;
use super::leader::Leader;
use super::progress::{Progress, SendContext};
use super::role::Role;
use super::shared::Shared;
use crate::entries::Entries;
use crate::fault::LogFault;
use crate::io::Effect;
use crate::marks::Dropped;
use crate::message::Conflict;
use crate::types::{FetchId, LogId, MemberId, Micros, TransferId};

impl Core {
    /// Handles an AppendEntries reply of the current term (Raft figure 2, rules for leaders).
    ///
    /// Invariant: `matchIndex` only advances to an entry of the leader's log, and only in response
    /// to a round that this leader has sent.
    pub(crate) fn on_append_reply(
        &mut self,
        from: MemberId,
        round: u64,
        result: Result<LogId, Conflict>,
        (lease_grant, low_disk): (Micros, bool),
    ) {
        let shared = &mut self.shared;
        let Role::Leader(leader) = &mut self.role else { return };
        let round_was_sent = round <= leader.round;
        let Some(peer) = leader.peers.get_mut(&from).filter(|_| round_was_sent) else {
            return shared.drop_with(Dropped::AnswerFromNobody);
        };
        peer.on_reply(round, low_disk, shared.now);
        peer.lease_until =
            peer.lease_until.max(leader.lease.grant_expiry(round, lease_grant, shared));
        match result {
            Err(conflict) => peer.on_conflict(&conflict, round, leader.round, shared),
            Ok(id) => {
                let last = shared.log.last();
                let term_differs = shared.log.term_at(id.index).is_some_and(|term| term != id.term);
                if id.index > last.index || term_differs {
                    return shared.drop_with(Dropped::AnswerAboutAnotherLog);
                }
                if let Some(transfer) = peer.on_match(id, round, shared) {
                    shared.effects.push(Effect::StopShip { transfer });
                }
            }
        }
    }

    /// Passes the result of a log read to the peer that needed the entries.
    pub(crate) fn on_fetched(&mut self, fetch: FetchId, result: Result<Entries, LogFault>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let shared = &mut self.shared;
        let own_term = leader.committed_own_term(shared);
        if let Err(fault) = &result
            && !matches!(fault, LogFault::Compacted { .. })
        {
            shared.drop_with(Dropped::FetchFailed);
        }
        let entries = result.as_ref().ok();
        for (to, peer) in &mut leader.peers {
            let mut cx = SendContext { shared, round: &mut leader.round, own_term };
            if peer.on_fetched(*to, fetch, entries, &mut cx) {
                return;
            }
        }
    }

    /// A snapshot transfer to a peer ended.
    pub(crate) fn on_snapshot_transfer_ended(&mut self, transfer: TransferId, ok: bool) {
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        for peer in leader.peers.values_mut() {
            if peer.on_snapshot_transfer_ended(transfer, ok, round, &self.shared) {
                return;
            }
        }
    }
}

impl Core {
    /// Describes all violations of the invariants of `Leader::peers`.
    pub(crate) fn peer_violations(&self) -> Vec<String> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        let (at, membership) = self.shared.log.membership();
        let me = self.shared.config.member;
        let members = membership.members().into_iter().filter(|m| *m != me);
        if !leader.peers.keys().copied().eq(members) {
            return vec![format!("peers {:?} are not the members of {at}", leader.peers.keys())];
        }
        let last = self.shared.log.last();
        let broken = |(member, peer): (&MemberId, &Progress)| {
            peer.violation(last).map(|found| format!("{member}: {found}"))
        };
        leader.peers.iter().filter_map(broken).collect()
    }
}

impl Leader {
    /// Cancels all outgoing snapshots when leadership ends.
    pub(crate) fn cancel_snapshots(&mut self, shared: &mut Shared) {
        let transfers = self.peers.values().filter_map(Progress::transfer);
        shared.effects.extend(transfers.map(|transfer| Effect::StopShip { transfer }));
    }
}
