//! The sender's side of InstallSnapshot (Raft paper 7, Figure 13).
//!
//! Unlike in the paper, a transfer can resume. The sender offers a snapshot, and each acknowledgement
//! names the offset that the receiver needs next. Chunks are pipelined in a [`Window`]. The offer is
//! repeated while nothing else is sent, so that the receiver reports its offset after a lost message.

use super::Replica;
use super::window::Window;
use crate::event::Event;
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob, SnapReader};
use crate::marks::{Dropped, Mark};
use crate::message::{LENT, Message, SendLane, TransferState};
use crate::traits::{LogStore, StateMachine};
use crate::types::{MemberId, Micros, SnapshotMeta, Term, TransferId};

/// Repeat the offer after this long without a response.
const OFFER_INTERVAL: Micros = 500_000;
/// Abort a transfer after this long without any message from the receiver.
const RECEIVER_TIMEOUT: Micros = 5_000_000;
/// Abort a transfer whose offset has not advanced for this long. This allows for the receiver's
/// final verification and sync.
pub(super) const STALL_TIMEOUT: Micros = 60_000_000;
/// A large snapshot may stall for as long as it takes to read it at this rate, which is 10 MB/s.
const BYTES_PER_MICRO: u64 = 10;

/// The delay after a receiver rejects a transfer. It doubles up to [`BACKOFF_MAX`], because the
/// cause, usually a full disk, takes time to clear.
const BACKOFF_MIN: Micros = 100_000;
const BACKOFF_MAX: Micros = 10_000_000;

/// The backoff for a receiver that has rejected transfers in this term.
#[derive(Copy, Clone, Debug)]
pub(super) struct TransferBackoff {
    term: Term,
    delay: Micros,
    until: Micros,
}

/// A transfer to one follower.
pub(super) struct Shipping<L: LogStore> {
    transfer: TransferId,
    term: Term,
    pub(super) meta: SnapshotMeta,
    window: Window,
    /// The open file and its position, unless a read job has it.
    reader: Option<(SnapReader<L>, u64)>,
    pub(super) last_contact: Micros,
    started_at: Micros,
    offer_at: Micros,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    pub(super) fn ship_deadline(&self) -> Option<Micros> {
        self.shipping.values().map(|s| s.offer_at).min()
    }

    pub(super) fn begin_shipping(
        &mut self,
        to: MemberId,
        transfer: TransferId,
        term: Term,
        meta: SnapshotMeta,
    ) {
        if let Some(old) = self.shipping.remove(&to) {
            self.observe(Event::TransferEnded { transfer: old.transfer, peer: to, ok: false });
        }
        self.observe(Event::TransferBegan { transfer, peer: to, sending: true });
        let backoff = self.ship_backoff.get(&to).filter(|backoff| backoff.term == term);
        let start = backoff.map_or(self.now, |backoff| backoff.until.max(self.now));
        let shipping = Shipping {
            transfer,
            term,
            window: Window::new(meta.bytes, start),
            meta,
            reader: None,
            last_contact: start,
            started_at: start,
            offer_at: start,
        };
        self.shipping.insert(to, shipping);
    }

    /// Offers a snapshot to a peer that needs to repair an entry which is compacted here.
    ///
    /// This is a Holdfast extension: in Raft, only leaders send snapshots. If that peer has the
    /// longest log, there may be no leader until it is repaired, so it cannot wait for one.
    /// The reserved term [`LENT`] marks the transfer, and its id is this member's real term.
    pub(super) fn offer_repair_snapshot(&mut self, to: MemberId) {
        if self.may_send_repair_snapshot(to)
            && !self.shipping.contains_key(&to)
            && let Some(meta) = self.newest_snapshot.clone()
        {
            self.mark(Mark::SnapshotLent);
            self.begin_shipping(to, TransferId(self.core.hard().term.0), LENT, meta);
        }
    }

    /// True if there is no leader, this member's state is trustworthy, and `to` is a member.
    pub(super) fn may_send_repair_snapshot(&self, to: MemberId) -> bool {
        self.core.leader().is_none()
            && self.fenced.is_none()
            && !self.is_disputed()
            && self.core.membership().1.members().contains(&to)
    }

    pub(super) fn stop_shipping(&mut self, transfer: TransferId) {
        let is_target = |s: &Shipping<L>| s.transfer == transfer && s.term != LENT;
        let peer = self.shipping.iter().find(|(_, s)| is_target(s)).map(|(to, _)| *to);
        if let Some(peer) = peer {
            self.shipping.remove(&peer);
            self.observe(Event::TransferEnded { transfer, peer, ok: false });
        }
    }

    fn end_shipping(&mut self, to: MemberId, ok: bool) {
        if let Some(shipping) = self.shipping.remove(&to) {
            let transfer = shipping.transfer;
            self.observe(Event::TransferEnded { transfer, peer: to, ok });
            if shipping.term != LENT {
                self.feed(Input::TransferEnded { transfer, ok });
            }
        }
    }

    /// Aborts the transfers whose receivers could not continue from the log afterwards. One that only repairs a
    /// member's state or entries continues, because that member has the rest of the log.
    pub(super) fn abort_passed_transfers(&mut self) {
        let base = self.core.first().prev();
        if self.shipping.values().all(|shipping| shipping.meta.last.index >= base) {
            return;
        }
        for peer in self.core.peers(self.now) {
            if self.continues_after(&peer).max(peer.match_index) < base {
                self.end_shipping(peer.member, false);
            }
        }
    }

    /// Sends due offers, aborts transfers that have timed out, and starts reads.
    pub(super) fn pump_shipping(&mut self) {
        let now = self.now;
        self.shipped.retain(|_, (_, until)| now < *until);
        let peers: Vec<MemberId> = self.shipping.keys().copied().collect();
        for to in peers {
            if self.shipping.get(&to).is_some_and(|s| s.term == LENT)
                && !self.may_send_repair_snapshot(to)
            {
                self.end_shipping(to, false);
            }
            let Some(shipping) = self.shipping.get_mut(&to) else { continue };
            let stall_timeout = STALL_TIMEOUT.max(shipping.meta.bytes / BYTES_PER_MICRO);
            // The receiver was down, and can start with the newer snapshot.
            let is_outdated =
                self.newest_snapshot.as_ref().is_some_and(|it| it.last > shipping.meta.last);
            if is_outdated && !shipping.window.has_started()
                || now >= shipping.last_contact + RECEIVER_TIMEOUT
                || now >= shipping.window.advanced_at + stall_timeout
            {
                self.end_shipping(to, false);
                continue;
            }
            if shipping.window.rewind_if_due(now) {
                shipping.offer_at = now + OFFER_INTERVAL;
            } else if now >= shipping.offer_at {
                shipping.offer_at = now + OFFER_INTERVAL;
                let (term, transfer) = (shipping.term, shipping.transfer);
                let message =
                    Message::SnapshotOffer { term, transfer, meta: shipping.meta.clone() };
                self.send(to, message, SendLane::Bulk);
            }
            self.pump_ship_lane(to);
        }
    }

    fn pump_ship_lane(&mut self, to: MemberId) {
        if self.ship_in_flight.contains_key(&to) {
            return;
        }
        let Some(shipping) = self.shipping.get_mut(&to) else { return };
        let Some(offset) = shipping.window.next() else { return };
        let job = match shipping.reader.take().filter(|(_, position)| *position == offset) {
            Some((reader, _)) => SideJob::Ship { reader, offset },
            None => SideJob::ShipBegin {
                meta: shipping.meta.clone(),
                offset,
                snapshots: self.snapshots.clone(),
            },
        };
        let transfer = shipping.transfer;
        self.ship_in_flight.insert(to, transfer);
        self.run(Job::Side(Lane::Ship(to), job));
    }

    pub(super) fn on_ship_done(&mut self, to: MemberId, done: SideDone<L, M>) {
        let transfer = self.ship_in_flight.remove(&to);
        let Some(shipping) = self.shipping.get_mut(&to) else { return };
        if Some(shipping.transfer) != transfer {
            return self.mark(Mark::ReadOfAnOlderTransfer);
        }
        match done {
            SideDone::More(SideJob::Ship { reader, offset }) => {
                shipping.reader = Some((reader, offset));
            }
            SideDone::Chunk(reader, next, Some(bytes)) => {
                let offset = next - bytes.len() as u64;
                shipping.reader = Some((reader, next));
                if shipping.window.send(offset..next) {
                    shipping.offer_at = self.now + OFFER_INTERVAL;
                    let (term, transfer) = (shipping.term, shipping.transfer);
                    self.send(
                        to,
                        Message::SnapshotChunk { term, transfer, offset, bytes },
                        SendLane::Bulk,
                    );
                }
            }
            SideDone::Failed(fault) => {
                let last = shipping.meta.last.index;
                self.mark(Mark::SnapshotUnreadable);
                self.on_snapshot_unreadable(last, &fault);
                self.end_shipping(to, false);
            }
            _ => {
                self.mark(Mark::UnexpectedShip);
                self.end_shipping(to, false);
            }
        }
    }

    pub(super) fn on_snapshot_ack(
        &mut self,
        from: MemberId,
        transfer: TransferId,
        next: u64,
        state: TransferState,
    ) {
        let now = self.now;
        let Some(shipping) = self.shipping.get_mut(&from).filter(|s| s.transfer == transfer) else {
            return self.dropped(Dropped::SnapshotAck);
        };
        match state {
            TransferState::Done => {
                self.ship_backoff.remove(&from);
                // The entries after a snapshot are rarely larger than it.
                let until = now + 2 * now.saturating_sub(shipping.started_at);
                self.shipped.insert(from, (shipping.meta.last.index, until));
                return self.end_shipping(from, true);
            }
            TransferState::Failed => {
                let term = shipping.term;
                let last = self.ship_backoff.get(&from).filter(|backoff| backoff.term == term);
                let delay = last.map_or(BACKOFF_MIN, |last| (last.delay * 2).min(BACKOFF_MAX));
                self.ship_backoff.insert(from, TransferBackoff { term, delay, until: now + delay });
                return self.end_shipping(from, false);
            }
            TransferState::Wanted => {}
        }
        if let Some(at) = shipping.window.acknowledge(next, now) {
            // Another offer would get another acknowledgement, which postpones the decision.
            shipping.offer_at = at;
        }
    }
}
