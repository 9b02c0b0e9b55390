//! Takes snapshots of the local state machine and compacts the log (Raft paper 7).
//!
//! The apply lane *pins* an immutable image of the state, and the build lane writes it out while
//! more entries are applied (dissertation 5.1.1). The cooldown between snapshots is a Holdfast
//! extension that leaves disk bandwidth for the log.
//!
//! A replica normally keeps a *standing* snapshot that reaches its log. A state machine with a durable
//! store may ask for snapshots *on demand* instead (dissertation 5.2). Its checkpoints then release the
//! log, and a snapshot is written only for a peer.
//!
//! Invariant: the log is compacted only through entries that are durable in the store.

use super::Replica;
use super::receive::Install;
use crate::event::{Event, RoleKind};
use crate::fault::StoreFault;
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob};
use crate::marks::Mark;
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, MemberId, Micros, SnapshotMeta};

/// Pause before a snapshot that failed is tried again.
const RETRY_AFTER: Micros = 5_000_000;

/// The cooldown after a snapshot, as a multiple of the time it took. Each snapshot writes the whole
/// state, so a large state would otherwise keep the disk busy and delay writes.
const COOLDOWN_FACTOR: Micros = 9;
/// The minimum cooldown, per entry of `snapshot_entries`. Each snapshot also costs the syncs of a
/// checkpoint. This keeps their rate constant between 2,000 and 16,000 writes a second, however
/// small the state is.
const COOLDOWN_PER_ENTRY: Micros = 500;
/// The maximum cooldown, however long the last snapshot took.
const COOLDOWN_MAX: Micros = 60_000_000;
/// The cooldown ends early once this many times `snapshot_entries` were applied, and they weigh as
/// much as the last snapshot. The log stays bounded, and snapshots write about as many bytes as the
/// entries themselves.
const OVERDUE_FACTOR: u64 = 8;
/// After a snapshot, a peer that is low on disk space waits for the next one for this many times as
/// long as it took, and at least for the minimum.
const LOW_PEER_FACTOR: Micros = 20;
const LOW_PEER_PAUSE_MIN: Micros = 20_000_000;

/// The state of local snapshots and compaction.
#[derive(Debug, Default)]
pub(super) struct Build {
    /// True from pinning the state until the snapshot is published.
    busy: bool,
    /// When the last pin was requested.
    started_at: Micros,
    /// The earliest time to retry after a failure.
    not_before: Micros,
    /// When the cooldown after the last snapshot ends.
    cooldown_until: Micros,
    /// The weight of the entries that were applied since the last pin.
    pub(super) applied_weight: u64,
    /// The machine's growth at the last pin.
    pinned_growth: i64,
    /// The bound of the last compaction requested because of the entry count.
    compacted_by_count: Index,
    /// The bound of the last compaction requested because of the log's size.
    compacted_by_size: Index,
    /// True if the newest snapshot could not be read, for a peer or for a restore.
    pub(super) unreadable: bool,
    /// True from [`Replica::request_snapshot`] until the next pin.
    is_requested: bool,
    /// The last entry of the last pinned image.
    pinned: Index,
    /// By this time, the last snapshot has been offered to the peers that wait for it.
    offered_by: Micros,
    /// Until this time, no snapshot is written for a peer that is low on disk space.
    low_peers_wait_until: Micros,
}

impl Build {
    pub(super) fn start(&mut self, now: Micros, growth: i64) {
        self.busy = true;
        self.is_requested = false;
        self.started_at = now;
        self.applied_weight = 0;
        self.pinned_growth = growth;
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.busy
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Makes a snapshot due from the next step on, if any entry was applied since the last one.
    #[doc(hidden)]
    pub fn request_snapshot(&mut self) {
        self.build.is_requested = self.entries_since_snapshot() > 0 && self.fenced.is_none();
        self.build.cooldown_until = 0;
    }

    pub(super) fn snapshots_on_demand(&self) -> bool {
        self.apply.plan.is_some_and(|plan| plan.snapshots_on_demand)
    }

    /// Writes a snapshot for a peer that needs one through this index, unless one is in progress.
    ///
    /// Invariant: a peer that reports low disk space costs a bounded share of this member's time. It still gets a
    /// snapshot now and then, because a smaller state may be what frees its disk.
    pub(super) fn supply_snapshot(&mut self, peer: MemberId, through: Index) {
        let must_wait =
            self.core.is_peer_low_on_disk(peer) && self.now < self.build.low_peers_wait_until;
        if !self.build.busy && !must_wait && through <= self.apply.applied.last.index {
            self.request_snapshot();
        }
    }

    /// Acts on the core's demand for a snapshot, and forgets one that the log has passed. The state machine
    /// removes its file.
    pub(super) fn pump_snapshot_demand(&mut self) {
        let waiting = self.core.take_snapshot_demand();
        let base = self.core.first().prev();
        if !self.snapshots_on_demand() || self.snapshot_index() >= base {
            return;
        }
        self.newest_snapshot = None;
        self.build.unreadable = false;
        self.abort_passed_transfers();
        for peer in waiting {
            self.supply_snapshot(peer, base);
        }
    }

    /// The index through which the state is durable without the log.
    pub(super) fn covered_index(&self) -> Index {
        // The state machine decides by the applied configuration, but a smaller one is in force once it is in the log.
        match self.snapshots_on_demand() && self.core.membership().1.tolerates_a_failure() {
            true => self.apply.applied.durable.index,
            false => self.snapshot_index(),
        }
    }

    /// The end of a snapshot that is being written on demand, or that has yet to be offered.
    pub(super) fn awaited_snapshot(&self) -> Option<Index> {
        let is_awaited = self.build.busy || self.now < self.build.offered_by;
        (is_awaited && self.snapshots_on_demand()).then_some(self.build.pinned)
    }

    pub(super) fn snapshot_index(&self) -> Index {
        self.newest_snapshot.as_ref().map_or(Index(0), |meta| meta.last.index)
    }

    pub(super) fn entries_since_snapshot(&self) -> u64 {
        self.apply.applied.last.index.0.saturating_sub(self.snapshot_index().0)
    }

    /// True if a snapshot was requested, if the newest one is unreadable and its replacement would not
    /// be older, or if a standing snapshot is outdated.
    fn snapshot_wanted(&self) -> bool {
        self.build.is_requested
            || self.apply.plan.is_some_and(|plan| plan.wants_snapshot)
                && self.entries_since_snapshot() > 0
            || self.build.unreadable && self.apply.applied.last.index >= self.snapshot_index()
            || !self.snapshots_on_demand() && self.standing_snapshot_is_outdated()
    }

    /// True if enough was applied since the newest snapshot, or if none reaches the log. It may have been
    /// corrupt at startup, or the replica may have had snapshots on demand.
    fn standing_snapshot_is_outdated(&self) -> bool {
        let base = self.core.first().prev().max(M::replay_floor(&self.view));
        self.entries_since_snapshot() >= self.config.snapshot_entries.max(1)
            && !self.state_outweighs_log()
            || self.log_needs_release()
            || self.snapshot_index() < base
                && base <= self.apply.applied.last.index
                && self.fenced.is_none()
    }

    /// True if the state should be pinned for a snapshot now. Like a checkpoint, a snapshot covers
    /// only entries that are durable in the local log.
    pub(super) fn snapshot_due(&self) -> bool {
        !self.build.busy
            && !self.dispute_prevents_snapshot()
            && self.now >= self.build.not_before
            && (self.now >= self.build.cooldown_until || self.snapshot_overdue())
            && matches!(self.install, Install::Idle)
            && !self.is_receiving()
            && self.snapshot_wanted()
            && self.core.durable().index >= self.apply.applied.last.index
    }

    /// A snapshot of a disputed state would replace the one that may still be right. But a leader needs one that it can
    /// send, because the member that waits for it may be the one that ends the dispute.
    fn dispute_prevents_snapshot(&self) -> bool {
        let is_usable = !self.build.unreadable && self.snapshot_index() >= self.core.first().prev();
        let leader_lacks_one = self.core.role() == RoleKind::Leader && !is_usable;
        let is_demanded = self.snapshots_on_demand() && self.build.is_requested;
        self.is_disputed() && !leader_lacks_one && !is_demanded
    }

    /// Returns how far to apply. A snapshot can start only while the log holds all applied entries durably, so one that
    /// the size of the log requires must not be postponed by applying ahead of a slow or full disk. The same
    /// holds for a checkpoint that the disk budget requires.
    ///
    /// Invariant: a crash never leaves a state machine ahead of its log.
    pub(super) fn apply_bound(&self, commit: Index) -> Index {
        if !M::applies_in_memory(&self.view) {
            return commit.min(self.core.durable_last().index);
        }
        let can_start = !self.build.busy
            && self.now >= self.build.not_before
            && !self.dispute_prevents_snapshot();
        let is_urgent = || self.log_index_is_full() || self.snapshots_on_demand();
        let is_required = || self.log_needs_release() || is_urgent() && self.snapshot_wanted();
        match can_start && is_required() || self.apply.planned_checkpoint().is_some() {
            true => commit.min(self.core.durable_last().index),
            false => commit,
        }
    }

    fn snapshot_overdue(&self) -> bool {
        let factor = OVERDUE_FACTOR - self.stagger();
        let weight = self.newest_snapshot.as_ref().map_or(0, |meta| self.staggered(meta.bytes));
        self.entries_since_snapshot() >= self.config.snapshot_entries.max(1).saturating_mul(factor)
            && (self.build.applied_weight >= weight || self.log_index_is_full())
            || self.log_needs_release()
    }

    /// Reduces a threshold by this member's [stagger](Self::stagger).
    pub(super) fn staggered(&self, bytes: u64) -> u64 {
        bytes / OVERDUE_FACTOR * (OVERDUE_FACTOR - self.stagger())
    }

    /// How much this member subtracts from [`COOLDOWN_FACTOR`] and [`OVERDUE_FACTOR`]. All members apply the same entries, so with equal
    /// intervals a whole quorum would be busy with a snapshot at the same time.
    fn stagger(&self) -> u64 {
        let voters = &self.core.membership().1.voters;
        voters.iter().filter(|voter| **voter < self.core.member()).count() as u64 % 3
    }

    pub(super) fn snapshot_deadline(&self) -> Option<Micros> {
        let cooldown_until = if self.snapshot_overdue() { 0 } else { self.build.cooldown_until };
        let next = self.build.not_before.max(cooldown_until);
        let waits = !self.build.busy && next > self.now && self.snapshot_wanted();
        waits.then_some(next)
    }

    pub(super) fn on_pinned(&mut self, pinned: Option<(SnapshotMeta, M::Image)>) {
        let Some((meta, image)) = pinned else {
            self.build.busy = false;
            return self.mark(Mark::PinWithoutImage);
        };
        self.build.pinned = meta.last.index;
        // Compaction also requires a checkpoint, so take one along with the snapshot.
        self.apply.checkpoint_wanted = true;
        let snapshots = self.snapshots.clone();
        self.run(Job::Side(Lane::Build, SideJob::BuildBegin { meta, image, snapshots }));
    }

    pub(super) fn on_build_done(&mut self, done: SideDone<L, M>) {
        match done {
            SideDone::More(job) => self.run(Job::Side(Lane::Build, job)),
            SideDone::Published(meta) => {
                self.build.busy = false;
                let took = self.now.saturating_sub(self.build.started_at);
                let minimum = self.config.snapshot_entries.saturating_mul(COOLDOWN_PER_ENTRY);
                let cooldown = took
                    .saturating_mul(COOLDOWN_FACTOR - self.stagger())
                    .max(minimum)
                    .min(COOLDOWN_MAX);
                self.build.cooldown_until = self.now.saturating_add(cooldown);
                let pause = took.saturating_mul(LOW_PEER_FACTOR).max(LOW_PEER_PAUSE_MIN);
                self.build.low_peers_wait_until = self.now.saturating_add(pause);
                self.observe(Event::SnapshotTaken { last: meta.last, bytes: meta.bytes });
                self.record_snapshot(&meta);
                self.retention.snapshot_growth = self.build.pinned_growth;
                self.build.offered_by = self.now + self.config.core.election_max;
                self.feed(Input::Snapshotted { meta });
                self.resume_repair_requests();
            }
            SideDone::Failed(fault) => self.on_snapshot_failed(&fault),
            _ => {
                self.build.busy = false;
                self.mark(Mark::UnexpectedBuild);
            }
        }
    }

    pub(super) fn on_snapshot_failed(&mut self, fault: &StoreFault) {
        self.build.busy = false;
        let frees_log = !self.snapshots_on_demand();
        let has_loan = matches!(fault, StoreFault::Full { .. }) && frees_log && self.request_loan();
        self.build.not_before = if has_loan { self.now } else { self.now + RETRY_AFTER };
        // The store's pending changes rely on its reserve.
        self.apply.checkpoint_wanted |= has_loan;
        self.observe(Event::SnapshotFailed { why: fault.to_string() });
    }

    /// Schedules a replacement for an unreadable snapshot. An idle cluster would otherwise never
    /// take another one, and the peer that needs it would wait forever.
    pub(super) fn on_snapshot_unreadable(&mut self, last: Index, fault: &StoreFault) {
        // A failed read is no corruption, so it does not justify replacing a snapshot that may be right.
        if self.is_disputed() && !matches!(fault, StoreFault::Snapshot(_)) {
            return;
        }
        if last == self.snapshot_index() && !std::mem::replace(&mut self.build.unreadable, true) {
            self.observe(Event::SnapshotFailed { why: format!("it cannot be sent: {fault}") });
        }
    }

    /// Records a published snapshot, whether built locally or received.
    pub(super) fn record_snapshot(&mut self, meta: &SnapshotMeta) {
        if meta.last.index >= self.snapshot_index() {
            self.newest_snapshot = Some(meta.clone());
            self.build.unreadable = false;
            self.retention.published(M::growth(&self.view));
        }
    }

    /// Hides the entries up to the state machine's [floor](StateMachine::replay_floor) from the core,
    /// although their segments may still exist. A replica that needs them gets the snapshot.
    pub(super) fn hide_unreplayable(&mut self) {
        let through = M::replay_floor(&self.view).min(self.snapshot_index());
        if (self.core.first()..=self.core.commit()).contains(&through)
            && self.core.corrupt_entries().is_empty()
        {
            self.core.on_compacted(through.next());
        }
    }

    /// True if a compaction that has not finished may discard this entry.
    pub(super) fn is_compacting(&self, index: Index) -> bool {
        let requested = self.build.compacted_by_count.max(self.build.compacted_by_size);
        index <= requested && self.log.is_compacting()
    }

    /// A compaction can wait for other jobs of the log. Meanwhile, a smaller configuration may need a snapshot again.
    pub(super) fn limit_queued_compaction(&mut self) {
        let covered = self.covered_index();
        if self.log.limit_compaction(covered) {
            self.build.compacted_by_count = self.build.compacted_by_count.min(covered);
            self.build.compacted_by_size = self.build.compacted_by_size.min(covered);
        }
    }

    /// Requests a compaction if it would discard more than the last one. Its bound is the lowest
    /// of:
    ///
    /// - the store's durable index;
    /// - the [covered index](Self::covered_index), less `kept_entries`;
    /// - with snapshots on demand, what [other members have yet to receive](Self::needed_by_members);
    /// - any snapshot in transfer or just sent, because its receiver will need the entries after it.
    ///
    /// The log's size limit overrides all but the first, which only save work.
    /// Nothing is compacted while states are disputed, because a diverged replica may need the log
    /// to rebuild.
    pub(super) fn pump_compaction(&mut self) {
        // The host may have a dispute of its own, whose parties install no snapshot.
        if self.is_disputed() || self.host_rejects_clients {
            return;
        }
        let covered = self.covered_index();
        if covered == Index(0) {
            return;
        }
        let tail = Index(covered.0.saturating_sub(self.config.kept_entries));
        let shipped = self.shipped.values().map(|(index, _)| *index);
        let shipping = self.shipping.values().map(|s| s.meta.last.index).chain(shipped);
        let bounds = shipping.chain(self.awaited_snapshot());
        let mut through = bounds.fold(tail.min(self.apply.applied.durable.index), Index::min);
        if through > self.build.compacted_by_count && self.snapshots_on_demand() {
            through = through.min(self.needed_by_members());
        }
        if through >= self.core.first() && through > self.build.compacted_by_count {
            self.build.compacted_by_count = through;
            self.log.compact(through);
        }
        let through = self.excess_through(covered).min(self.apply.applied.durable.index);
        // A snapshot that the log has passed cannot be offered. Only a full disk justifies that.
        let awaited = self.awaited_snapshot().filter(|_| !self.must_reuse_segments());
        let through = awaited.map_or(through, |index| index.min(through));
        if through > self.build.compacted_by_size {
            self.build.compacted_by_size = through;
            self.log.compact(through);
            // A replica that rejects writes may have no other reason to take another step.
            self.pump_log();
        }
    }
}
