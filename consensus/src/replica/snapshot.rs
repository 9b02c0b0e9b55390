//! Takes snapshots of the local state machine and compacts the log (Raft paper 7).
//!
//! The apply lane *pins* an immutable image of the state, and the build lane writes it out while
//! more entries are applied (dissertation 5.1.1). The cooldown between snapshots is a Holdfast
//! extension that leaves disk bandwidth for the log.

use super::Replica;
use super::receive::Install;
use crate::event::Event;
use crate::fault::StoreFault;
use crate::io::Input;
use crate::job::{Job, Lane, SideDone, SideJob};
use crate::marks::Mark;
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, Micros, SnapshotMeta};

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

    pub(super) fn snapshot_index(&self) -> Index {
        self.newest_snapshot.as_ref().map_or(Index(0), |meta| meta.last.index)
    }

    pub(super) fn entries_since_snapshot(&self) -> u64 {
        self.apply.applied.last.index.0.saturating_sub(self.snapshot_index().0)
    }

    /// True if enough was applied since the newest snapshot, or if that snapshot is unreadable and
    /// its replacement would not be older. A snapshot that was corrupt at startup is replaced too,
    /// because peers may need the compacted entries.
    fn snapshot_wanted(&self) -> bool {
        let base = self.core.first().prev().max(M::replay_floor(&self.view));
        self.entries_since_snapshot() >= self.config.snapshot_entries.max(1)
            && !self.state_outweighs_log()
            || self.log_needs_snapshot()
            || self.build.is_requested
            || self.apply.plan.is_some_and(|plan| plan.wants_snapshot)
                && self.entries_since_snapshot() > 0
            || self.build.unreadable && self.apply.applied.last.index >= self.snapshot_index()
            || self.snapshot_index() < base
                && base <= self.apply.applied.last.index
                && self.fenced.is_none()
    }

    /// True if the state should be pinned for a snapshot now. Like a checkpoint, a snapshot covers
    /// only entries that are durable in the local log.
    pub(super) fn snapshot_due(&self) -> bool {
        !self.build.busy
            && !self.is_disputed()
            && self.now >= self.build.not_before
            && (self.now >= self.build.cooldown_until || self.snapshot_overdue())
            && matches!(self.install, Install::Idle)
            && !self.is_receiving()
            && self.snapshot_wanted()
            && self.core.durable().index >= self.apply.applied.last.index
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
        let can_start =
            !self.build.busy && self.now >= self.build.not_before && !self.is_disputed();
        let is_required =
            || self.log_needs_snapshot() || self.log_index_is_full() && self.snapshot_wanted();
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
            || self.log_needs_snapshot()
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
                self.observe(Event::SnapshotTaken { last: meta.last, bytes: meta.bytes });
                self.record_snapshot(&meta);
                self.retention.snapshot_growth = self.build.pinned_growth;
                self.feed(Input::Snapshotted { meta });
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
        let has_loan = matches!(fault, StoreFault::Full { .. }) && self.request_loan();
        self.build.not_before = if has_loan { self.now } else { self.now + RETRY_AFTER };
        // The store's pending changes rely on its reserve.
        self.apply.checkpoint_wanted |= has_loan;
        self.observe(Event::SnapshotFailed { why: fault.to_string() });
    }

    /// Schedules a replacement for an unreadable snapshot. An idle cluster would otherwise never
    /// take another one, and the peer that needs it would wait forever.
    pub(super) fn on_snapshot_unreadable(&mut self, last: Index, fault: &StoreFault) {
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

    /// Requests a compaction if it would discard more than the last one. Its bound is the lowest
    /// of:
    ///
    /// - the store's durable index;
    /// - the newest verified snapshot, less `kept_entries`;
    /// - any snapshot in transfer or just sent, because its receiver will need the entries after it.
    ///
    /// The log's size limit overrides `kept_entries` and the transfers, which only save work.
    /// Nothing is compacted while states are disputed, because a diverged replica may need the log
    /// to rebuild.
    pub(super) fn pump_compaction(&mut self) {
        if self.is_disputed() {
            return;
        }
        let Some(newest) = &self.newest_snapshot else { return };
        let tail = Index(newest.last.index.0.saturating_sub(self.config.kept_entries));
        let shipped = self.shipped.values().map(|(index, _)| *index);
        let shipping = self.shipping.values().map(|s| s.meta.last.index).chain(shipped).min();
        let bound = [Some(tail), Some(self.apply.applied.durable.index), shipping];
        let Some(through) = bound.into_iter().flatten().min() else { return };
        if through >= self.core.first() && through > self.build.compacted_by_count {
            self.build.compacted_by_count = through;
            self.log.compact(through);
        }
        let through = self.excess_through(newest.last.index).min(self.apply.applied.durable.index);
        if through > self.build.compacted_by_size {
            self.build.compacted_by_size = through;
            self.log.compact(through);
            // A replica that rejects writes may have no other reason to take another step.
            self.pump_log();
        }
    }
}
