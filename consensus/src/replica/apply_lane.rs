//! The apply lane: applies committed entries in log order (Raft paper 5.3), checkpoints the store,
//! and reopens it after a fault.
//!
//! The *store* is the state machine's storage. A *checkpoint* makes the applied state durable
//! together with its applied index, as a persistent state machine requires (dissertation 3.8).
//! Recovery from store faults is a Holdfast extension, so that a transient fault or a full disk
//! does not stop the replica.

use super::Replica;
use super::compare::COMMON_DIGEST_INTERVAL;
use super::receive::Install;
use super::retention::Loan;
use crate::event::Event;
use crate::fault::{LogFault, StopReason, StoreFault};
use crate::io::Input;
use crate::job::{ApplyDone, ApplyJob, Job};
use crate::marks::Mark;
use crate::reconcile::Mismatch;
use crate::traits::{Applied, DiskPlan, LogStore, StateMachine};
use crate::types::{Index, LogId, Micros};

/// The maximum weight of the entries in one apply transaction.
const APPLY_BYTES: usize = 4 << 20;
/// The number of already applied entries to replay whenever the store opens. The store must skip
/// them by their index, and this keeps that code path exercised.
const REPLAYED_ON_OPEN: u64 = 16;
/// Pause before a failed store is reopened; doubles up to [`RETRY_MAX`].
const RETRY_AFTER: Micros = 100_000;
const RETRY_MAX: Micros = 5_000_000;
/// The maximum retry delay while the disk is full.
const RETRY_FULL: Micros = 1_000_000;
/// The pause between two reopens of a store whose state is missing. The store may find its own files intact again.
const RECHECK_AFTER: Micros = 1_000_000;
/// The minimum delay before a checkpoint that the state machine requests. Checkpoints compete with
/// the log for the disk.
const EARLY_CHECKPOINT_DELAY: Micros = 100_000;
/// Poll a running checkpoint after this long without an apply job that reports its progress.
const CHECKPOINT_POLL_INTERVAL: Micros = 20_000;
/// The [`DiskPlan`] is read this often while it pauses entries. Its checkpoints are this far apart,
/// so that entries are applied in between.
const PLAN_INTERVAL: Micros = 5_000;
/// After this pause, the state machine may apply a few entries, because reads and renewals wait for them.
const PAUSE_MAX: Micros = 500_000;

/// The kind of job in flight on the apply lane.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum JobKind {
    Entries { weight: u64 },
    Checkpoint,
    Pin,
    Restore,
    Adopt,
    Standing,
    Reopen,
    MakeRoom,
    GiveRoom,
}

impl JobKind {
    /// True for jobs that apply no entries and complete no calls.
    const fn is_maintenance(self) -> bool {
        matches!(self, Self::Standing | Self::Reopen | Self::MakeRoom | Self::GiveRoom)
    }
}

/// A store failure, from the first fault until the store has recovered.
struct StoreFailure {
    fault: StoreFault,
    /// The time of the first fault, or of the latest one that a full disk caused.
    since: Micros,
    /// When the next attempt is due, or `None` while one is in flight.
    retry_at: Option<Micros>,
    delay: Micros,
    /// True if the store must be reopened first.
    reopen: bool,
    /// The store has recovered once this index is applied and `work` has succeeded.
    goal: Index,
    /// The kind of work that failed.
    work: JobKind,
}

impl StoreFailure {
    /// True if a checkpoint failed and its entries have since become durable in the store.
    fn is_checkpointed(&self, applied: &Applied) -> bool {
        self.work == JobKind::Checkpoint && applied.durable.index >= self.goal
    }
}

/// A checkpoint that runs in the background while more entries are applied.
#[derive(Copy, Clone)]
struct RunningCheckpoint {
    through: Index,
    poll_at: Micros,
    /// The state machine was low on space. It may have deferred the checkpoint, and then starts it
    /// only on the next checkpoint job.
    may_be_deferred: bool,
}

pub(super) struct ApplyLane {
    in_flight: Option<JobKind>,
    pub(super) applied: Applied,
    /// True if the store has been given no entries since it was opened.
    just_opened: bool,
    /// The highest index that clients may have observed. A store that reopens at a lower index
    /// serves no reads until it has reached this one again.
    pub(super) floor: Index,
    failure: Option<StoreFailure>,
    /// When a store whose state is missing is next reopened.
    recheck_at: Option<Micros>,
    /// When the state machine should next try to reserve space, or `None` if it has no plan and
    /// is not low on space.
    reserve_at: Option<Micros>,
    is_low: bool,
    /// As of the last time that the lane was idle.
    pub(super) plan: Option<DiskPlan>,
    /// The earliest time for a checkpoint that the plan asks for.
    planned_checkpoint_at: Micros,
    /// Since when the plan has paused the next batch.
    paused_since: Option<Micros>,
    /// The operating system's error from the failed attempt to reserve space.
    pub(super) space_error: Option<String>,
    /// Weight applied since the last checkpoint.
    dirty_bytes: u64,
    /// When the first entry after the last checkpoint was applied.
    dirty_since: Option<Micros>,
    /// Forces a checkpoint before the size or time threshold is reached.
    pub(super) checkpoint_wanted: bool,
    checkpoint: Option<RunningCheckpoint>,
}

impl ApplyLane {
    pub(super) fn new(applied: Applied) -> Self {
        Self {
            in_flight: None,
            applied,
            just_opened: true,
            floor: applied.last.index,
            failure: None,
            recheck_at: None,
            reserve_at: None,
            is_low: false,
            plan: None,
            planned_checkpoint_at: 0,
            paused_since: None,
            space_error: None,
            dirty_bytes: 0,
            dirty_since: None,
            checkpoint_wanted: false,
            checkpoint: None,
        }
    }

    /// True if reads at this index may be served.
    pub(super) fn can_serve(&self, index: Index) -> bool {
        self.applied.last.index >= index.max(self.floor)
    }

    /// When the checkpoint that the plan asks for may start.
    pub(super) fn planned_checkpoint(&self) -> Option<Micros> {
        let is_wanted = self.plan?.wants_checkpoint && self.checkpoint.is_none();
        is_wanted.then_some(self.planned_checkpoint_at)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none()
    }

    /// True from a fault that has closed the store until it has reopened.
    pub(super) fn is_closed(&self) -> bool {
        self.in_flight == Some(JobKind::Reopen) || self.failure.as_ref().is_some_and(|it| it.reopen)
    }

    /// True if the store is out of disk space, or may be soon.
    pub(super) fn is_low_on_disk(&self) -> bool {
        self.is_low || self.is_full()
    }

    /// True if the store failed because the disk is full.
    pub(super) fn is_full(&self) -> bool {
        matches!(self.fault(), Some(StoreFault::Full { .. }))
    }

    pub(super) fn fault(&self) -> Option<&StoreFault> {
        self.failure.as_ref().map(|failure| &failure.fault)
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Returns the time at which the apply lane next has work.
    pub(super) fn apply_deadline(&self) -> Option<Micros> {
        if !self.apply.is_idle() {
            return None;
        }
        let is_log_durable = self.core.durable_last().index >= self.apply.applied.last.index;
        let poll_at = self.apply.checkpoint.map(|checkpoint| checkpoint.poll_at);
        if let Some(failure) = &self.apply.failure {
            return failure
                .retry_at
                .or(poll_at.filter(|_| is_log_durable))
                .or(self.apply.recheck_at);
        }
        let due = self.apply.dirty_since.map(|at| at + self.checkpoint_interval());
        let due = poll_at.or(due);
        let due =
            due.filter(|_| is_log_durable && self.apply.applied.durable < self.apply.applied.last);
        let planned = self.apply.planned_checkpoint().filter(|_| is_log_durable);
        let resume_at = self.apply.paused_since.map(|_| self.now + PLAN_INTERVAL);
        [
            due,
            planned,
            resume_at,
            self.apply.reserve_at,
            self.apply.recheck_at,
            self.comparison.store_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Starts the most urgent apply job if the lane is idle.
    pub(super) fn pump_apply(&mut self) {
        if !self.apply.is_idle() {
            return;
        }
        self.apply.plan = M::disk_plan(&self.view);
        if self.apply.plan.is_some() {
            self.apply.reserve_at.get_or_insert(self.now);
        }
        if let Some(failure) = &mut self.apply.failure {
            match failure.retry_at {
                Some(at) if at > self.now => return,
                Some(_) => failure.retry_at = None,
                None => {}
            }
            if std::mem::take(&mut failure.reopen) {
                return self.run_apply_job(JobKind::Reopen, ApplyJob::Reopen);
            }
        }
        if self.is_recheck_due() {
            return self.run_apply_job(JobKind::Reopen, ApplyJob::Reopen);
        }
        if std::mem::take(&mut self.release_reserve) {
            return self.run_apply_job(JobKind::GiveRoom, ApplyJob::GiveRoom);
        }
        if self.apply.reserve_at.is_some_and(|at| at <= self.now) {
            self.apply.reserve_at = Some(self.now + RETRY_FULL);
            if self.snapshot_no_space.is_none() && self.retention.loan != Loan::Active {
                return self.run_apply_job(JobKind::MakeRoom, ApplyJob::MakeRoom);
            }
        }
        if let Some(standing) = self.comparison.start_storing(self.now) {
            return self.run_apply_job(JobKind::Standing, ApplyJob::Standing(standing));
        }
        if self.pump_install() {
            return;
        }
        if self.checkpoint_due() {
            self.apply.checkpoint_wanted &= self.apply.checkpoint.is_some();
            return self.run_apply_job(JobKind::Checkpoint, ApplyJob::Checkpoint);
        }
        if self.snapshot_due() {
            if self.retention.loan == Loan::Wanted {
                self.retention.loan = Loan::Active;
                return self.run_apply_job(JobKind::GiveRoom, ApplyJob::GiveRoom);
            }
            self.build.start(self.now, M::growth(&self.view));
            return self.run_apply_job(JobKind::Pin, ApplyJob::Pin);
        }
        if self.retention.loan == Loan::Active && !self.build.is_busy() {
            self.retention.loan = Loan::None;
            return self.run_apply_job(JobKind::MakeRoom, ApplyJob::MakeRoom);
        }
        self.pump_entries();
    }

    /// Schedules the next reopen of a store whose state is missing, and returns true once it is due.
    ///
    /// Invariant: a member does not wait for its peers alone, because the same fault may have struck all of them.
    fn is_recheck_due(&mut self) -> bool {
        let is_waiting = self.missing_state().is_some()
            && !self.is_receiving()
            && matches!(self.install, Install::Idle);
        let at = self.apply.recheck_at.unwrap_or(self.now + RECHECK_AFTER);
        self.apply.recheck_at = Some(at).filter(|at| is_waiting && *at > self.now);
        is_waiting && at <= self.now
    }

    fn run_apply_job(&mut self, kind: JobKind, job: ApplyJob<L, M>) {
        self.apply.in_flight = Some(kind);
        self.run(Job::Apply(job));
    }

    /// Creates a staging store to restore a snapshot into.
    pub(super) fn run_restore(&mut self, meta: crate::types::SnapshotMeta) {
        self.run_apply_job(JobKind::Restore, ApplyJob::Restore { meta });
    }

    /// Replaces the live store with the restored one.
    pub(super) fn run_adopt(&mut self, restored: M::Restore) {
        self.run_apply_job(JobKind::Adopt, ApplyJob::Adopt(restored));
    }

    /// Grows by a microsecond for each byte, so that checkpoints take a bounded share of the time.
    fn checkpoint_interval(&self) -> Micros {
        self.config.checkpoint_after.max(M::checkpoint_bytes(&self.view))
    }

    /// True if a checkpoint should be started or polled now.
    ///
    /// Invariant: a checkpoint covers only entries that are durable in the local log. Otherwise a
    /// crash would leave the store ahead of its log.
    fn checkpoint_due(&self) -> bool {
        let lane = &self.apply;
        let is_dirty = lane.applied.durable < lane.applied.last;
        let is_retry = lane.failure.as_ref().is_some_and(|failure| {
            failure.work == JobKind::Checkpoint && lane.applied.last.index >= failure.goal
        });
        let over_threshold = lane.dirty_bytes
            >= self.config.checkpoint_bytes.max(M::checkpoint_bytes(&self.view))
            || lane.dirty_since.is_some_and(|at| at + self.checkpoint_interval() <= self.now);
        let frees_log = self.snapshots_on_demand() && self.log_needs_release();
        let is_due = over_threshold || lane.checkpoint_wanted || is_retry || frees_log;
        let is_due = lane.checkpoint.map_or(is_due, |checkpoint| checkpoint.poll_at <= self.now);
        (is_dirty && is_due || lane.planned_checkpoint().is_some_and(|at| at <= self.now))
            && self.core.durable_last().index >= lane.applied.last.index
    }

    fn pump_entries(&mut self) {
        let paused_since = self.apply.paused_since.take().unwrap_or(self.now);
        let mut from = self.apply.applied.last.index.next();
        let (first, commit) = (self.core.first(), self.core.commit());
        // The next entry precedes the log, so a snapshot must be installed first.
        if from < first {
            return;
        }
        // A store that has reopened empty may give up its files for a replay, so the log must keep these entries.
        if self.is_compacting(from) {
            return;
        }
        let batch_end = Index(from.0.next_multiple_of(COMMON_DIGEST_INTERVAL));
        if std::mem::take(&mut self.apply.just_opened) {
            let replay_from = Index(from.0.saturating_sub(REPLAYED_ON_OPEN)).max(first);
            from = self.readable_since(replay_from, from);
        }
        let commit = self.readable_through(from, commit);
        let commit = self.apply_bound(commit);
        if from > commit {
            // No entries are left to retry, so a reopened store counts as recovered.
            let has_recovered = |failure: &StoreFailure| match failure.work {
                JobKind::Checkpoint => failure.is_checkpointed(&self.apply.applied),
                // An install that has failed may still have replaced the file, which has then reopened.
                _ => failure.goal < from,
            };
            if self.apply.failure.as_ref().is_some_and(has_recovered) {
                self.apply.failure = None;
            }
            return;
        }
        let may_pause = self.apply.failure.is_none() && self.now < paused_since + PAUSE_MAX;
        if may_pause && self.apply.plan.is_some_and(|plan| plan.wants_pause) {
            self.apply.paused_since = Some(paused_since);
            return;
        }
        let to = commit.min(batch_end);
        let mut cached = self.core.cached(from, to);
        if cached.first().is_some_and(|first| first.index == from) {
            cached = cached.within(APPLY_BYTES);
        }
        let weight = cached.weight() as u64;
        let reader = self.reader.clone();
        let report = self.calls.any_forwarded();
        let job = ApplyJob::Entries { from, to, cached, reader, report };
        self.run_apply_job(JobKind::Entries { weight }, job);
    }

    pub(super) fn on_apply_done(&mut self, result: Result<ApplyDone<M>, StoreFault>) {
        let Some(kind) = self.apply.in_flight.take() else {
            return self.mark(Mark::UnexpectedApply);
        };
        match kind {
            // A failed job may have replaced the state too.
            JobKind::Adopt => self.comparison.on_copied(result.is_ok()),
            JobKind::Standing => self.comparison.on_stored(result.is_ok(), self.now),
            _ => {}
        }
        match result {
            Ok(done) => self.on_applied(kind, done),
            Err(fault) => self.on_store_fault(kind, fault),
        }
    }

    fn on_applied(&mut self, kind: JobKind, done: ApplyDone<M>) {
        if kind == JobKind::Reopen && done.applied.last.index > self.core.commit() {
            match self.check_against_log(done.applied.last) {
                Ok(()) => self.core.recall_commit(done.applied.last.index),
                Err(mismatch) => return self.stop(mismatch.into()),
            }
        }
        let before = self.apply.applied;
        self.apply.applied = done.applied;
        let through = done.applied.last;
        self.apply.space_error = done.lacks;
        self.apply.is_low = done.low;
        self.apply.reserve_at = match (done.low || self.apply.plan.is_some(), self.apply.reserve_at)
        {
            (true, None) => Some(self.now + RETRY_FULL),
            (true, at) => at,
            (false, _) => None,
        };
        match kind {
            JobKind::Entries { weight } => {
                // The replica makes progress from its log, so it needs no snapshot from the leader.
                self.snapshot_no_space = None;
                self.apply.dirty_bytes += weight;
                self.build.applied_weight += weight;
                // The store can reuse freed pages only after a checkpoint. A plan says when.
                self.apply.checkpoint_wanted |= done.low && self.apply.plan.is_none();
                let since = *self.apply.dirty_since.get_or_insert(self.now);
                self.apply.checkpoint_wanted |=
                    since + EARLY_CHECKPOINT_DELAY <= self.now && M::wants_checkpoint(&self.view);
            }
            JobKind::Checkpoint if self.apply.checkpoint.is_none() => {
                self.apply.planned_checkpoint_at = self.now + PLAN_INTERVAL;
                self.apply.dirty_bytes = 0;
                self.apply.dirty_since = None;
                self.apply.checkpoint = Some(RunningCheckpoint {
                    through: through.index,
                    poll_at: self.now,
                    may_be_deferred: done.low,
                });
            }
            JobKind::Pin => self.on_pinned(done.pinned),
            JobKind::Restore => self.on_staging_store_created(done.restore),
            JobKind::Adopt => self.on_adopted(through),
            JobKind::Reopen => self.on_reopened(before, done.applied),
            // Count from the end of the job, or a slow one would leave no time for entries.
            JobKind::MakeRoom => {
                self.apply.reserve_at.iter_mut().for_each(|at| *at = self.now + RETRY_FULL)
            }
            JobKind::Checkpoint | JobKind::Standing | JobKind::GiveRoom => {}
        }
        if kind == JobKind::Reopen || before.last.index < self.snapshot_index() {
            self.retention.discard_growth(M::growth(&self.view));
        }
        self.track_checkpoint(kind);
        self.clear_failure_if_recovered(kind);
        let replaced = kind == JobKind::Reopen && done.applied.last != before.last;
        self.record_digest(done.applied, replaced);
        let skipped = done.applied.skipped.saturating_sub(before.skipped);
        if through > before.last || skipped > 0 {
            self.observe(Event::Applied { through, digest: done.applied.digest, skipped });
            self.feed(Input::Applied { through: through.index });
        }
        if matches!(kind, JobKind::Entries { .. }) {
            self.resolve_forwarded(&done.commands, &done.replies);
        } else if through.index > before.last.index {
            // Invariant: a command is forwarded again only if every entry since its first attempt
            // was seen here. An adopted snapshot hides entries, and so can a reopened store.
            self.calls.untrack_forwarded();
            self.shorten_forward_timeouts();
        }
        if !kind.is_maintenance() {
            self.complete_applied(done.replies);
        }
    }

    /// Makes the checks of a start for a store that could not be opened then.
    fn check_against_log(&self, state: LogId) -> Result<(), Mismatch> {
        let last = self.core.last();
        match self.core.term_at(state.index) {
            _ if state.index > last.index => Err(Mismatch::StateAhead { state, log: last }),
            Some(log) if log != state.term => Err(Mismatch::StateDiverged { state, log }),
            _ => Ok(()),
        }
    }

    /// Checks whether the running checkpoint has finished. The entries that it covers may be
    /// compacted only then.
    fn track_checkpoint(&mut self, kind: JobKind) {
        let Some(checkpoint) = self.apply.checkpoint.take() else { return };
        let Applied { last, durable, .. } = self.apply.applied;
        if durable.index >= checkpoint.through {
            self.observe(Event::Checkpointed { through: durable.index });
        } else if last.index >= checkpoint.through {
            let was_polled = kind == JobKind::Checkpoint
                || matches!(kind, JobKind::Entries { .. }) && !checkpoint.may_be_deferred;
            let poll_at =
                if was_polled { self.now + CHECKPOINT_POLL_INTERVAL } else { checkpoint.poll_at };
            self.apply.checkpoint = Some(RunningCheckpoint { poll_at, ..checkpoint });
        }
    }

    /// Handles a finished reopen job. A store that only waits for space may have stayed open.
    fn on_reopened(&mut self, before: Applied, applied: Applied) {
        let fault =
            self.apply.fault().map_or("its state was missing".to_owned(), ToString::to_string);
        self.apply.just_opened = true;
        self.abandon_restore();
        if applied.durable == applied.last {
            self.apply.dirty_bytes = 0;
            self.apply.dirty_since = None;
        }
        // A full store and a missing state are retried indefinitely, so report only retries that change the state.
        let is_endless = self.apply.is_full() || self.missing_state().is_some();
        if !is_endless || applied.last != before.last {
            self.observe(Event::StoreReopened { fault, applied: applied.last.index });
        }
    }

    /// Clears the failure once the failed work has succeeded.
    fn clear_failure_if_recovered(&mut self, kind: JobKind) {
        let applied = self.apply.applied.last.index;
        let installed = applied.next() >= self.core.first();
        let has_recovered = |failure: &StoreFailure| {
            let done = match failure.work {
                JobKind::Restore | JobKind::Adopt => installed,
                // A failed checkpoint may still have taken effect, and then needs no retry.
                JobKind::Checkpoint => failure.is_checkpointed(&self.apply.applied),
                _ => true,
            };
            !kind.is_maintenance() && applied >= failure.goal && done
        };
        if self.apply.failure.as_ref().is_some_and(has_recovered) {
            self.apply.failure = None;
        }
    }

    fn on_store_fault(&mut self, kind: JobKind, fault: StoreFault) {
        if let StoreFault::UnknownType { at, kind } = fault {
            return self.stop(StopReason::UnknownEntryType { at, kind });
        }
        let next = self.apply.applied.last.index.next();
        // A restore reads the log to verify the successor of a doubtful store. It must start again after any fault.
        let is_install = matches!(kind, JobKind::Restore | JobKind::Adopt);
        let compacted = matches!(fault, StoreFault::Log(_)) && next < self.core.first();
        if compacted && !is_install {
            // The log was reset before the job read it. The snapshot covers these entries.
            return self.mark(Mark::ApplyOvertakenByReset);
        }
        // The fault names the start of the log, because the core may not know of the compaction yet.
        let lost_only_applied =
            matches!(fault, StoreFault::Log(LogFault::Compacted { first }) if first <= next);
        if lost_only_applied && !is_install {
            // The store would have skipped these entries. The next job starts after them.
            return self.mark(Mark::ReplayOvertakenByCompaction);
        }
        let awaits_repair = matches!(&fault, StoreFault::Log(it) if self.report_corruption(it));
        if awaits_repair && !is_install {
            // The store is healthy. Applying resumes once the corrupt entry is repaired.
            return;
        }
        match kind {
            JobKind::Pin => self.on_snapshot_failed(&fault),
            JobKind::Restore | JobKind::Adopt => {
                self.build.unreadable |= matches!(fault, StoreFault::Snapshot(_));
                self.abandon_restore();
            }
            _ => {}
        }
        let reopen = !matches!(fault, StoreFault::Log(_) | StoreFault::Snapshot(_));
        let now = self.now;
        // If applying failed, the store must apply the next entry to count as recovered.
        let has_next_entry = matches!(kind, JobKind::Entries { .. }) && next <= self.core.commit();
        let goal = if has_next_entry { next } else { next.prev() };
        let work = match kind {
            // These are retried separately, so the store only has to reopen.
            JobKind::Pin | JobKind::Standing | JobKind::MakeRoom => JobKind::Entries { weight: 0 },
            // The background checkpoint may be the cause, so a successful apply is not enough.
            JobKind::Entries { .. } if self.apply.checkpoint.is_some() && reopen => {
                JobKind::Checkpoint
            }
            other => other,
        };
        let failure = self.apply.failure.get_or_insert(StoreFailure {
            fault: fault.clone(),
            since: now,
            retry_at: None,
            delay: RETRY_AFTER,
            reopen,
            goal,
            work,
        });
        failure.goal = failure.goal.max(goal);
        let full = matches!(fault, StoreFault::Full { .. });
        // Each attempt to read a bad sector can take long. A file that stays unreadable is replaced, or fails its reopen.
        let is_unread = matches!(fault, StoreFault::Unreadable { .. }) && kind != JobKind::Reopen;
        if full || awaits_repair || is_unread {
            // Never time out while the store waits for space, for a repair or for its successor.
            failure.since = now;
        }
        if now.saturating_sub(failure.since) >= self.config.store_retry {
            let at = next;
            return self.stop(match fault {
                StoreFault::Log(fault) => StopReason::Log(fault),
                fault => StopReason::StoreRefused { at, fault },
            });
        }
        failure.reopen = reopen || kind == JobKind::Reopen;
        failure.fault = fault;
        failure.retry_at = Some(now + failure.delay);
        failure.delay = (failure.delay * 2).min(if full { RETRY_FULL } else { RETRY_MAX });
    }

    /// Handles a failure to fill the staging store, which happens on the receive lane.
    pub(super) fn on_copy_failed(&mut self, fault: StoreFault) {
        self.on_store_fault(JobKind::Restore, fault);
    }

    /// Drops a partly restored store, so that the install starts over.
    fn abandon_restore(&mut self) {
        if !matches!(self.install, Install::Idle) {
            self.install = Install::Idle;
        }
    }
}
