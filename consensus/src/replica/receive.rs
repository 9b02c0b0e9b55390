//! The receiver's side of InstallSnapshot (Raft paper 7, Figure 13).
//!
//! An install has three steps, ordered so that a restart can finish it after a crash:
//!
//! 1. Receive, verify and publish the snapshot file.
//! 2. Durably reset the log to start after the snapshot.
//! 3. Restore the snapshot into a staging store, which then replaces the live store.
//!
//! Holdfast also has *repair snapshots*, which a peer sends to a member with a corrupt log while
//! there is no leader. They carry the reserved term [`LENT`].

use super::Replica;
use super::ship::STALL_TIMEOUT;
use super::window::WINDOW_BYTES;
use crate::event::{Event, RoleKind};
use crate::fault::{StopReason, StoreFault};
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob, SnapWriter};
use crate::marks::{Dropped, Mark};
use crate::message::{LENT, Message, SendLane, TransferState};
use crate::reconcile::Mismatch;
use crate::traits::{LogStore, SNAPSHOT_CHUNK_MAX, SnapshotSink, StateMachine};
use crate::types::{Index, LogId, MemberId, Micros, SnapshotMeta, Term, TransferId};
use bytes::Bytes;
use std::collections::VecDeque;

/// Abort a transfer after this long without a chunk or an offer, unless the sender still leads. Its link may be slow.
const SENDER_TIMEOUT: Micros = 10_000_000;

/// A repair snapshot may replace a transfer whose sender has been silent for this long. This is
/// twice the interval between offers.
const REPLACE_SENDER_AFTER: Micros = 1_000_000;

/// The receiver's progress in a transfer.
enum ReceiveStage<L: LogStore> {
    /// Waiting for the lane, to open the file.
    Opening,
    /// A job is in flight.
    InFlight,
    /// Waiting for the next chunk, or for the lane, which may be filling a staging store.
    Waiting(SnapWriter<L>),
    /// The file is published, and the log reset is not durable yet.
    Published,
}

/// An incoming snapshot transfer.
pub(super) struct Receiving<L: LogStore> {
    from: MemberId,
    term: Term,
    transfer: TransferId,
    meta: SnapshotMeta,
    stage: ReceiveStage<L>,
    /// The number of bytes that are known to be written.
    offset: u64,
    /// Consecutive chunks that wait to be written, with their offsets.
    chunks: VecDeque<(u64, Bytes)>,
    /// The end of the last chunk that was added to them.
    accepted: u64,
    last_contact: Micros,
}

/// The progress of restoring the store from the newest snapshot. A restore is needed while there is
/// a gap between the applied index and the start of the log.
pub(super) enum Install<M: StateMachine> {
    Idle,
    /// The apply lane is creating a staging store for this snapshot.
    Creating(SnapshotMeta),
    /// The empty staging store is waiting for the receive lane.
    Created(SnapshotMeta, M::Restore),
    /// The receive lane is filling the staging store.
    Copying,
    /// The complete staging store is waiting for the apply lane.
    Filled(M::Restore),
    /// The apply lane is replacing the live store.
    Adopting,
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    pub(super) fn is_receiving(&self) -> bool {
        self.receiving.is_some()
    }

    pub(super) fn receive_deadline(&self) -> Option<Micros> {
        let r = self.receiving.as_ref()?;
        let leads = self.core.leader() == Some(r.from) && self.core.hard().term == r.term;
        let may_be_slow = leads && self.core.wants_snapshot(r.meta.last);
        Some(r.last_contact + if may_be_slow { STALL_TIMEOUT } else { SENDER_TIMEOUT })
    }

    /// Handles a new or repeated snapshot offer that the core has accepted.
    pub(super) fn expect_snapshot(
        &mut self,
        from: MemberId,
        transfer: TransferId,
        term: Term,
        meta: SnapshotMeta,
    ) {
        // The snapshot would replace the log from which the state can still catch up.
        if self.holds_evidence() {
            return self.feed(Input::SnapshotAborted { transfer });
        }
        let now = self.now;
        if let Some(receiving) = &mut self.receiving
            && (receiving.from, receiving.term, receiving.transfer) == (from, term, transfer)
            && receiving.meta.last == meta.last
        {
            receiving.last_contact = now;
            return self.repeat_offset();
        }
        // Several peers may offer repair snapshots under the same transfer id. Accept one at a
        // time. The others repeat their offers.
        let busy =
            self.receiving.as_ref().is_some_and(|r| now < r.last_contact + REPLACE_SENDER_AFTER);
        if term == LENT && (busy || self.receive_in_flight.is_some()) {
            return;
        }
        self.observe(Event::TransferBegan { transfer, peer: from, sending: false });
        let stage = ReceiveStage::Opening;
        self.receiving = Some(Receiving {
            from,
            term,
            transfer,
            meta,
            stage,
            offset: 0,
            chunks: VecDeque::new(),
            accepted: 0,
            last_contact: now,
        });
    }

    /// Responds to an offer or an unexpected chunk, unless the sender would take a pending write for a loss. It responds
    /// during other jobs, because resuming or verifying a large file takes longer than the sender waits.
    fn repeat_offset(&mut self) {
        if self.receiving.as_ref().is_some_and(|r| r.accepted <= r.offset || r.offset == 0) {
            self.acknowledge_progress();
        }
    }

    /// Sends the next expected offset to the sender.
    fn acknowledge_progress(&mut self) {
        let Some(receiving) = &self.receiving else { return };
        self.acknowledge(receiving.offset, TransferState::Wanted);
    }

    fn acknowledge(&mut self, next: u64, state: TransferState) {
        let Some(receiving) = &self.receiving else { return };
        let (to, transfer) = (receiving.from, receiving.transfer);
        let term = self.core.hard().term;
        let message = Message::SnapshotAck { term, transfer, next, state };
        self.send(to, message, SendLane::Urgent);
    }

    /// Ends the transfer and reports the result to the sender.
    fn end_receiving(&mut self, ok: bool) {
        let Some(receiving) = &self.receiving else { return };
        let (transfer, peer, bytes) = (receiving.transfer, receiving.from, receiving.meta.bytes);
        let state = if ok { TransferState::Done } else { TransferState::Failed };
        self.acknowledge(bytes, state);
        self.receiving = None;
        self.observe(Event::TransferEnded { transfer, peer, ok });
        if !ok {
            self.feed(Input::SnapshotAborted { transfer });
        }
    }

    pub(super) fn on_chunk(
        &mut self,
        from: MemberId,
        term: Term,
        transfer: TransferId,
        offset: u64,
        chunk: Bytes,
    ) {
        let now = self.now;
        let Some(receiving) = &mut self.receiving else {
            return self.dropped(Dropped::SnapshotChunk);
        };
        let is_current =
            (receiving.from, receiving.term, receiving.transfer) == (from, term, transfer);
        let end = offset.checked_add(chunk.len() as u64);
        let fits = !chunk.is_empty()
            && chunk.len() <= SNAPSHOT_CHUNK_MAX
            && end.is_some_and(|end| end <= receiving.meta.bytes);
        if !is_current || !fits {
            return self.dropped(Dropped::SnapshotChunk);
        }
        receiving.last_contact = now;
        let expected = receiving.accepted.max(receiving.offset);
        if offset != expected || offset - receiving.offset > WINDOW_BYTES {
            self.dropped(Dropped::SnapshotChunk);
            return self.repeat_offset();
        }
        receiving.accepted = offset + chunk.len() as u64;
        receiving.chunks.push_back((offset, chunk));
    }

    fn run_receive(&mut self, job: SideJob<L, M>) {
        assert!(self.receive_in_flight.is_none(), "a lane has at most one job in flight");
        let current = self.receiving.as_ref().map(|r| (r.term, r.transfer));
        self.receive_in_flight = Some(current);
        self.run(Job::Side(Lane::Receive, job));
    }

    /// Aborts a transfer that has timed out, and starts the next job of the receive lane.
    pub(super) fn pump_receiving(&mut self) {
        if self.receive_deadline().is_some_and(|at| at <= self.now) {
            self.mark(Mark::SnapshotSenderSilent);
            self.end_receiving(false);
        }
        if self.receive_in_flight.is_some() {
            return;
        }
        if matches!(self.install, Install::Created(..)) {
            let created = std::mem::replace(&mut self.install, Install::Copying);
            let Install::Created(meta, sink) = created else { return };
            let snapshots = self.snapshots.clone();
            self.receive_in_flight = Some(None);
            let job = SideJob::RestoreBegin { meta, snapshots, sink };
            return self.run(Job::Side(Lane::Receive, job));
        }
        let Some(receiving) = &mut self.receiving else { return };
        match std::mem::replace(&mut receiving.stage, ReceiveStage::InFlight) {
            ReceiveStage::Opening => {
                let meta = receiving.meta.clone();
                let snapshots = self.snapshots.clone();
                self.run_receive(SideJob::ReceiveBegin { meta, snapshots });
            }
            ReceiveStage::Waiting(writer) => match receiving.chunks.pop_front() {
                Some((offset, chunk)) => {
                    self.run_receive(SideJob::Receive { writer, offset, chunk })
                }
                None => receiving.stage = ReceiveStage::Waiting(writer),
            },
            other => receiving.stage = other,
        }
    }

    pub(super) fn on_receive_done(&mut self, done: SideDone<L, M>) {
        let job_transfer = self.receive_in_flight.take();
        match done {
            SideDone::More(job @ SideJob::Restore { .. }) => {
                if matches!(self.install, Install::Copying) {
                    self.receive_in_flight = Some(None);
                    self.run(Job::Side(Lane::Receive, job));
                }
            }
            SideDone::Restored(sink) => {
                if matches!(self.install, Install::Copying) {
                    self.install = Install::Filled(sink);
                }
            }
            SideDone::Receiving(writer) => self.on_chunk_written(writer, job_transfer.flatten()),
            SideDone::Published(meta) => self.on_received(meta, job_transfer.flatten()),
            SideDone::Failed(fault) => {
                if job_transfer == Some(None) {
                    self.on_restore_failed(fault);
                } else if self.is_current(job_transfer.flatten()) {
                    self.mark(Mark::SnapshotNotReceived);
                    self.on_snapshot_no_space(&fault);
                    self.end_receiving(false);
                }
            }
            _ => self.mark(Mark::UnexpectedReceive),
        }
    }

    /// Releases the state machine's reserved space if `fault` shows that the snapshot did not fit.
    /// The failure is reported once, however often the transfer is retried.
    fn on_snapshot_no_space(&mut self, fault: &StoreFault) {
        if !matches!(fault, StoreFault::Full { .. }) {
            return;
        }
        let why = fault.to_string();
        if self.snapshot_no_space.is_none() {
            self.release_reserve = true;
            self.observe(Event::SnapshotFailed { why: why.clone() });
        }
        self.snapshot_no_space = Some(why);
    }

    fn is_current(&self, job_transfer: Option<(Term, TransferId)>) -> bool {
        self.receiving.as_ref().map(|r| (r.term, r.transfer)) == job_transfer
    }

    fn on_chunk_written(
        &mut self,
        writer: SnapWriter<L>,
        job_transfer: Option<(Term, TransferId)>,
    ) {
        if !self.is_current(job_transfer) {
            return self.mark(Mark::ChunkOfAnOlderTransfer);
        }
        let Some(receiving) = &mut self.receiving else { return };
        receiving.offset = writer.offset();
        // A partial file was resumed after these had arrived.
        if receiving.chunks.front().is_some_and(|(offset, _)| *offset != receiving.offset) {
            (receiving.chunks, receiving.accepted) = (VecDeque::new(), 0);
        }
        if writer.offset() >= receiving.meta.bytes {
            receiving.stage = ReceiveStage::InFlight;
            let snapshots = self.snapshots.clone();
            return self.run_receive(SideJob::Publish { writer, snapshots });
        }
        receiving.stage = ReceiveStage::Waiting(writer);
        self.acknowledge_progress();
    }

    /// Completes step 1 of the install: the file is verified, published and durable.
    fn on_received(&mut self, meta: SnapshotMeta, job_transfer: Option<(Term, TransferId)>) {
        self.snapshot_no_space = None;
        self.record_snapshot(&meta);
        if self.is_current(job_transfer)
            && let Some(receiving) = &mut self.receiving
        {
            receiving.stage = ReceiveStage::Published;
            receiving.offset = receiving.meta.bytes;
            receiving.last_contact = self.now;
            self.acknowledge_progress();
        }
        let last = meta.last;
        self.feed(Input::SnapshotReceived { meta });
        if self.core.role() == RoleKind::Leader || !self.core.wants_snapshot(last) {
            // The log has caught up in the meantime, so there is nothing to install.
            self.end_receiving(true);
        }
    }

    /// Completes step 2 of the install: the log reset is durable, so entries after the snapshot can
    /// be acknowledged. After a crash, startup finds the gap and restores the store from the
    /// snapshot.
    pub(super) fn on_reset_durable(&mut self, meta: &SnapshotMeta) {
        if self.receiving.as_ref().is_some_and(|r| r.meta.last == meta.last) {
            self.end_receiving(true);
        }
        // Discard a staging store for an older snapshot.
        if matches!(self.install, Install::Created(..) | Install::Filled(_)) {
            self.install = Install::Idle;
        }
    }

    /// Starts the install's next job on the apply lane. Returns true if there was a step to take.
    pub(super) fn pump_install(&mut self) -> bool {
        if self.holds_evidence() {
            return false;
        }
        match std::mem::replace(&mut self.install, Install::Idle) {
            Install::Filled(restored) => {
                self.install = Install::Adopting;
                self.run_adopt(restored);
                return true;
            }
            Install::Idle => {}
            other => {
                self.install = other;
                return false;
            }
        }
        let needed = self.apply.applied.last.index.next() < self.core.first();
        if !needed || self.log.is_resetting() || self.receive_in_flight.is_some() {
            return false;
        }
        let base = self.core.first().prev();
        match self.newest_snapshot.clone().filter(|meta| meta.last.index >= base) {
            // Another attempt could time out before the replacement has arrived.
            Some(_) if self.build.unreadable && self.is_receiving() => return false,
            Some(meta) => {
                self.install = Install::Creating(meta.clone());
                self.run_restore(meta);
            }
            None if self.missing_state().is_some() => return false,
            None => self.stop(missing_snapshot(self.apply.applied.last, base)),
        }
        true
    }

    pub(super) fn on_staging_store_created(&mut self, restore: Option<M::Restore>) {
        if let (Install::Creating(meta), Some(sink)) = (&self.install, restore) {
            self.install = Install::Created(meta.clone(), sink);
        }
    }

    fn on_restore_failed(&mut self, fault: StoreFault) {
        if !matches!(self.install, Install::Copying) {
            return;
        }
        self.install = Install::Idle;
        self.on_copy_failed(fault);
    }

    /// Completes step 3 of the install: the restored store is live.
    pub(super) fn on_adopted(&mut self, through: LogId) {
        self.install = Install::Idle;
        self.observe(Event::Installed { last: through });
    }
}

/// The error for a gap between the store and the log that no snapshot covers.
fn missing_snapshot(applied: LogId, base: Index) -> StopReason {
    Mismatch::Gap { state: applied.index, first: base.next() }.into()
}
