//! Sending snapshots to followers: one chunk at a time, each asked for by its receiver.
//!
//! The receiver leads: every acknowledgement names the offset it wants, and the sender reads from
//! there. A message that got lost is made good by offering again, which the receiver answers with
//! where it stands; so does a receiver that was restarted meanwhile.

use super::Replica;
use crate::event::Event;
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob, SnapReader};
use crate::message::{LENT, Message, SendLane, TransferState};
use crate::traits::{LogStore, StateMachine};
use crate::types::{MemberId, Micros, SnapshotMeta, Term, TransferId};
use bytes::Bytes;

/// Offer again after this long without an answer.
const RESEND: Micros = 500_000;
/// Give up on a receiver that has not answered for this long.
const SILENT: Micros = 5_000_000;
/// Give up on a receiver whose offset has not advanced for this long: at the end it verifies and
/// syncs.
const STALLED: Micros = 60_000_000;

/// Pause after a receiver has refused a transfer; doubles with each, up to [`REFUSED_MAX`]: what it lacks,
/// space above all, is not there again at once.
const REFUSED: Micros = 100_000;
const REFUSED_MAX: Micros = 10_000_000;

/// A receiver that has refused transfers of this term.
#[derive(Copy, Clone, Debug)]
pub(super) struct Refusing {
    term: Term,
    pause: Micros,
    until: Micros,
}

/// Where a transfer stands at its sender.
enum SendStage<L: LogStore> {
    /// The receiver is to say what it wants.
    Offered,
    /// A chunk is being read, or will be once the lane is free.
    Reading { offset: u64, reader: Option<SnapReader<L>> },
    /// The lane is at it.
    Out,
    /// A chunk was sent; `reader` stands behind it.
    Sent { offset: u64, chunk: Bytes, reader: SnapReader<L> },
}

/// A transfer to one follower.
pub(super) struct Shipping<L: LogStore> {
    transfer: TransferId,
    term: Term,
    pub(super) meta: SnapshotMeta,
    stage: SendStage<L>,
    /// Highest offset that the receiver asked for.
    wanted: u64,
    heard: Micros,
    advanced: Micros,
    resend: Micros,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    pub(super) fn ship_deadline(&self) -> Option<Micros> {
        self.shipping.values().map(|s| s.resend).min()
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
        let refusing = self.refusing.get(&to).filter(|refusing| refusing.term == term);
        let begin = refusing.map_or(self.now, |refusing| refusing.until.max(self.now));
        let shipping = Shipping {
            transfer,
            term,
            meta,
            stage: SendStage::Offered,
            wanted: 0,
            heard: begin,
            advanced: begin,
            resend: begin,
        };
        self.shipping.insert(to, shipping);
    }

    /// A member asks for an entry that is compacted here. If it has the longest log, nobody leads until it is
    /// mended, so that it would wait for a leader's snapshot for ever.
    pub(super) fn lend_snapshot(&mut self, to: MemberId) {
        if self.may_lend(to)
            && !self.shipping.contains_key(&to)
            && let Some(meta) = self.newest.clone()
        {
            self.mark("snapshot-lent");
            self.begin_shipping(to, TransferId(self.core.hard().term.0), LENT, meta);
        }
    }

    /// A state that is in doubt is given to nobody.
    fn may_lend(&self, to: MemberId) -> bool {
        self.core.leader().is_none()
            && self.held.is_none()
            && !self.disputed()
            && self.core.membership().1.members().contains(&to)
    }

    pub(super) fn stop_shipping(&mut self, transfer: TransferId) {
        let is_meant = |s: &Shipping<L>| s.transfer == transfer && s.term != LENT;
        let peer = self.shipping.iter().find(|(_, s)| is_meant(s)).map(|(to, _)| *to);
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

    /// Offers, offers again, gives up, and hands out reads.
    pub(super) fn pump_shipping(&mut self) {
        let now = self.now;
        let peers: Vec<MemberId> = self.shipping.keys().copied().collect();
        for to in peers {
            if self.shipping.get(&to).is_some_and(|s| s.term == LENT) && !self.may_lend(to) {
                self.end_shipping(to, false);
            }
            let Some(shipping) = self.shipping.get_mut(&to) else { continue };
            if now >= shipping.heard + SILENT || now >= shipping.advanced + STALLED {
                self.end_shipping(to, false);
                continue;
            }
            if now >= shipping.resend {
                shipping.resend = now + RESEND;
                let (term, transfer) = (shipping.term, shipping.transfer);
                let message =
                    Message::SnapshotOffer { term, transfer, meta: shipping.meta.clone() };
                self.send(to, message, SendLane::Bulk);
            }
            self.pump_ship_lane(to);
        }
    }

    fn pump_ship_lane(&mut self, to: MemberId) {
        if self.ship_out.contains_key(&to) {
            return;
        }
        let Some(shipping) = self.shipping.get_mut(&to) else { return };
        if !matches!(shipping.stage, SendStage::Reading { .. }) {
            return;
        }
        let SendStage::Reading { offset, reader } =
            std::mem::replace(&mut shipping.stage, SendStage::Out)
        else {
            return;
        };
        let job = match reader {
            Some(reader) => SideJob::Ship { reader, offset },
            None => SideJob::ShipBegin {
                meta: shipping.meta.clone(),
                offset,
                snapshots: self.snapshots.clone(),
            },
        };
        let transfer = shipping.transfer;
        self.ship_out.insert(to, transfer);
        self.run(Job::Side(Lane::Ship(to), job));
    }

    pub(super) fn on_ship_done(&mut self, to: MemberId, done: SideDone<L, M>) {
        let transfer = self.ship_out.remove(&to);
        let Some(shipping) = self.shipping.get_mut(&to) else { return };
        if Some(shipping.transfer) != transfer {
            return self.mark("read-of-an-older-transfer");
        }
        match done {
            SideDone::More(SideJob::Ship { reader, offset }) => {
                shipping.stage = SendStage::Reading { offset, reader: Some(reader) };
            }
            SideDone::Chunk(reader, next, Some(chunk)) => {
                let offset = next - chunk.len() as u64;
                shipping.resend = self.now + RESEND;
                let (term, transfer) = (shipping.term, shipping.transfer);
                shipping.stage = SendStage::Sent { offset, chunk: chunk.clone(), reader };
                let message = Message::SnapshotChunk { term, transfer, offset, bytes: chunk };
                self.send(to, message, SendLane::Bulk);
            }
            // All was read: the receiver verifies, and is offered again until it says more.
            SideDone::Chunk(_, _, None) => shipping.stage = SendStage::Offered,
            SideDone::Failed(fault) => {
                let last = shipping.meta.last.index;
                self.mark("snapshot-unreadable");
                self.on_snapshot_unreadable(last, &fault);
                self.end_shipping(to, false);
            }
            _ => {
                self.mark("unexpected-ship");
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
            return self.dropped("snapshot-ack");
        };
        match state {
            TransferState::Done => {
                self.refusing.remove(&from);
                return self.end_shipping(from, true);
            }
            TransferState::Failed => {
                let term = shipping.term;
                let last = self.refusing.get(&from).filter(|refusing| refusing.term == term);
                let pause = last.map_or(REFUSED, |last| (last.pause * 2).min(REFUSED_MAX));
                self.refusing.insert(from, Refusing { term, pause, until: now + pause });
                return self.end_shipping(from, false);
            }
            TransferState::Wanted => {}
        }
        shipping.heard = now;
        if next > shipping.wanted {
            shipping.wanted = next;
            shipping.advanced = now;
        }
        if next >= shipping.meta.bytes {
            // It has everything and verifies: ask for its progress now and then.
            return;
        }
        match std::mem::replace(&mut shipping.stage, SendStage::Offered) {
            // A read is under way: this acknowledgement is a duplicate, or will be repeated.
            stage @ (SendStage::Reading { .. } | SendStage::Out) => shipping.stage = stage,
            SendStage::Sent { offset, chunk, reader } if next == offset => {
                // The chunk got lost.
                let term = shipping.term;
                shipping.stage = SendStage::Sent { offset, chunk: chunk.clone(), reader };
                let message = Message::SnapshotChunk { term, transfer, offset, bytes: chunk };
                self.send(from, message, SendLane::Bulk);
            }
            SendStage::Sent { offset, chunk, reader } => {
                let behind = offset + chunk.len() as u64 == next;
                let reader = behind.then_some(reader);
                shipping.stage = SendStage::Reading { offset: next, reader };
            }
            SendStage::Offered => {
                shipping.stage = SendStage::Reading { offset: next, reader: None }
            }
        }
    }
}
