//! Leadership transfer (dissertation 3.10).
//!
//! The leader stops accepting proposals, replicates its entire log to the target, and sends it
//! TimeoutNow. If the target has not taken over in the time that a catch-up round may take, about
//! an election timeout, the leader aborts the transfer and resumes.
//!
//! Invariant: a requested transfer blocks proposals only once its target keeps up (`catch_up.rs`).
//!
//! A leader starts a transfer automatically when it shuts down, when its disk is full, and when it
//! finds corruption in its own log.
//!
//! A leader also offers a transfer if it has been unable to apply committed entries for two
//! seconds, or for an election timeout if that is longer. A voter declines any transfer if it has
//! itself been unable to apply entries for half of that time. Otherwise an entry that is slow on
//! every member would pass leadership from one member to the next.
//!
//! A leader that applies again stops repeating its offer. The voter may be campaigning already, so
//! the leader resumes only once the voter has replied to a later request. A leader that has offered
//! a transfer serves no lease reads for the rest of its term, even if the voter declines.

use super::Core;
use super::leader::Leader;
use super::progress::Progress;
use super::role::Role;
use super::shared::Shared;
use crate::marks::{Dropped, Mark};
use crate::message::{Message, UNFIT};
use crate::types::{LogId, MemberId, Micros};

/// How well a driver keeps up with the committed entries.
#[doc(hidden)]
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Applying {
    /// This member can lead.
    Working,
    /// This member declines a transfer. Members notice a slow entry at different times, so this state
    /// comes well before the next one.
    Slow,
    /// This member also gives up leadership.
    Stalled,
}

/// A leadership transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: MemberId,
    /// When the leader aborts the transfer.
    pub(crate) deadline: Micros,
    /// True while a requested transfer waits for its target to keep up.
    pub(crate) awaits_target: bool,
    /// When TimeoutNow was last sent to the target.
    timeout_now_sent_at: Option<Micros>,
    /// The last round before that TimeoutNow.
    pub(crate) round_before_offer: u64,
    /// True if the leader started it because applying had stalled.
    pub(crate) is_for_stall: bool,
}

impl Leader {
    /// A transfer that blocks proposals from now on.
    pub(crate) fn new_transfer(&self, to: MemberId, shared: &Shared) -> Transfer {
        Transfer {
            to,
            deadline: shared.now + self.catch_up_limit(shared),
            awaits_target: false,
            timeout_now_sent_at: None,
            round_before_offer: 0,
            is_for_stall: false,
        }
    }

    /// The target of the transfer that blocks proposals, if there is one.
    pub(crate) fn blocking_transfer(&self) -> Option<MemberId> {
        self.transfer.as_ref().filter(|t| !t.awaits_target).map(|t| t.to)
    }

    /// Sends TimeoutNow once the target has the entire log. Repeats it every heartbeat interval, in
    /// case it is lost. A leader whose stall has ended sends no more.
    ///
    /// Invariant: the leader relinquishes its lease before the target can campaign.
    pub(crate) fn advance_transfer(&mut self, shared: &mut Shared) {
        let Some(Transfer { to, awaits_target, .. }) = self.transfer else { return };
        if !self.may_transfer(shared) || awaits_target && !self.keeps_up(to, shared.now, shared) {
            return;
        }
        let Some(transfer) = &mut self.transfer else { return };
        transfer.awaits_target = false;
        if transfer.is_for_stall && shared.applying != Applying::Stalled {
            // A target that campaigns no longer replies in this term.
            let replied = self.peers.get(&to).map_or(0, |peer| peer.replied_round);
            if replied > transfer.round_before_offer {
                transfer.deadline = shared.now;
            }
            return;
        }
        let last = shared.log.last();
        let caught_up = self.peers.get(&transfer.to).is_some_and(|p| p.matched == last);
        let interval = shared.config.heartbeat;
        let due =
            transfer.timeout_now_sent_at.is_none_or(|at| shared.now.saturating_sub(at) >= interval);
        if !caught_up || !due {
            return;
        }
        transfer.timeout_now_sent_at = Some(shared.now);
        transfer.round_before_offer = self.round;
        self.lease.relinquish();
        let left = transfer.deadline.saturating_sub(shared.now);
        let within = if left > 0 && shared.is_unfit() { UNFIT } else { left };
        shared.send_urgent(to, Message::TimeoutNow { term: shared.term(), last, within });
    }

    /// Chooses a transfer target among the `eligible` voters that replied within an election
    /// timeout. It prefers voters with disk space, and then the highest match index. Outgoing
    /// voters are excluded, because they would have to transfer leadership again.
    pub(crate) fn successor(
        &self,
        shared: &Shared,
        eligible: impl Fn(MemberId, &Progress) -> bool,
    ) -> Option<MemberId> {
        let (_, membership) = shared.log.membership();
        let suitable = |(member, peer): &(&MemberId, &Progress)| {
            let responsive = peer.is_responsive(shared.now, shared);
            membership.voters.contains(member) && responsive && eligible(**member, peer)
        };
        let best = self.peers.iter().filter(suitable).max_by_key(|(_, p)| (!p.low_disk, p.matched));
        best.map(|(member, _)| *member)
    }

    /// Holdfast extension: starts a transfer if this leader cannot apply entries, or if it is low on
    /// disk space and another voter is not. Without such a voter, it stays and rejects commands that
    /// need space.
    ///
    /// Invariant: this member leads until the target campaigns, so a target that is no better off can
    /// decline. After an election timeout, the next voter gets the offer.
    pub(crate) fn transfer_if_unfit(&mut self, shared: &mut Shared) {
        let is_stalled = shared.applying == Applying::Stalled;
        if !shared.is_unfit() || self.transfer.is_some() || shared.now < self.transfer_retry_at {
            return;
        }
        let may_do_better = |member, peer: &Progress| {
            (is_stalled || !peer.low_disk) && self.keeps_up(member, shared.now, shared)
        };
        let untried = self.successor(shared, |m, peer| may_do_better(m, peer) && !peer.was_offered);
        let Some(to) = untried.or_else(|| self.successor(shared, may_do_better)) else { return };
        for (member, peer) in &mut self.peers {
            // Start over once every voter has had an offer.
            peer.was_offered = *member == to || peer.was_offered && untried.is_some();
        }
        let transfer = Transfer { is_for_stall: is_stalled, ..self.new_transfer(to, shared) };
        self.transfer_retry_at = transfer.deadline + self.catch_up_limit(shared);
        self.transfer = Some(transfer);
        shared.mark(if is_stalled {
            Mark::HandingOverForApplyStall
        } else {
            Mark::HandingOverForWantOfSpace
        });
    }

    /// Like [`Leader::successor`], but prefers a target that was already sent TimeoutNow. Two
    /// candidates would split the vote.
    fn notified_or_best_successor(
        &self,
        shared: &Shared,
        eligible: impl Fn(&Progress) -> bool,
    ) -> Option<MemberId> {
        let notified =
            self.transfer.as_ref().filter(|t| t.timeout_now_sent_at.is_some()).map(|t| t.to);
        let notified = notified.filter(|to| self.peers.get(to).is_some_and(&eligible));
        notified.or_else(|| self.successor(shared, |_, peer| eligible(peer)))
    }

    /// Sends TimeoutNow to a voter that has the entire log. Returns false if there is none.
    /// Otherwise the caller must step down, which ends the lease.
    pub(crate) fn send_timeout_now_to_caught_up(
        &self,
        within: Micros,
        shared: &mut Shared,
    ) -> bool {
        let last = shared.log.last();
        let Some(to) = self.notified_or_best_successor(shared, |p| p.matched == last) else {
            return false;
        };
        shared.send_urgent(to, Message::TimeoutNow { term: shared.term(), last, within });
        true
    }

    /// Sends TimeoutNow to the best successor, even if it lacks some entries. The caller must step
    /// down, which ends the lease.
    ///
    /// Unlike in the dissertation, the leader does not wait for the target to catch up, because it
    /// may be unable to replicate. This is safe, because the voters apply the election restriction
    /// as usual (Raft 5.4.1).
    pub(crate) fn send_timeout_now_to_best(&self, shared: &mut Shared) {
        let Some(to) = self.notified_or_best_successor(shared, |_| true) else { return };
        let last = self.peers.get(&to).map_or(LogId::default(), |p| p.matched);
        shared.send_urgent(to, Message::TimeoutNow { term: shared.term(), last, within: UNFIT });
    }

    /// Aborts the transfer if the target has not taken over in time.
    pub(crate) fn expire_transfer(&mut self, shared: &mut Shared) {
        if self.transfer.as_ref().is_some_and(|t| shared.now >= t.deadline) {
            self.transfer = None;
            shared.mark(Mark::TransferExpired);
        }
    }
}

impl Shared {
    /// True if a leader in this state looks for a successor.
    fn is_unfit(&self) -> bool {
        self.low_disk || self.applying == Applying::Stalled
    }
}

impl Core {
    /// The last leader that handed over without having failed, such as for a shutdown or on request.
    /// It is forgotten when that member leads again.
    #[doc(hidden)]
    #[must_use]
    pub const fn handed_over_by(&self) -> Option<MemberId> {
        self.shared.handed_over_by
    }

    /// Records how well the driver applies entries. The next step acts on it.
    #[doc(hidden)]
    pub const fn report_applying(&mut self, applying: Applying) {
        self.shared.applying = applying;
    }

    /// The target of the leadership transfer in progress.
    pub(crate) fn transfer_target(&self) -> Option<MemberId> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// True if `to` would immediately transfer leadership back, because it is low on disk space and
    /// this leader is not.
    pub(crate) fn would_transfer_back(&self, to: MemberId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        !self.shared.low_disk && leader.peers.get(&to).is_some_and(|peer| peer.low_disk)
    }

    /// Returns the voter to which this member would transfer leadership on shutdown. Returns `None`
    /// if it is not the leader or no other voter keeps up.
    #[must_use]
    pub fn successor(&self) -> Option<MemberId> {
        let Role::Leader(leader) = &self.role else { return None };
        let shared = &self.shared;
        leader.successor(shared, |member, _| leader.keeps_up(member, shared.now, shared))
    }

    /// Starts a transfer to `to`, if that is another voter and no transfer is in progress.
    pub(crate) fn on_transfer(&mut self, to: MemberId) {
        let shared = &mut self.shared;
        let Role::Leader(leader) = &mut self.role else {
            return shared.drop_with(Dropped::TransferByFollower);
        };
        let (_, membership) = shared.log.membership();
        let may_lead = to != shared.config.member && membership.voters.contains(&to);
        if !may_lead || leader.transfer.is_some() {
            return shared.drop_with(Dropped::TransferTarget);
        }
        let awaits_target = !leader.keeps_up(to, shared.now, shared);
        leader.transfer = Some(Transfer { awaits_target, ..leader.new_transfer(to, shared) });
    }
}
