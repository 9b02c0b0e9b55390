//! The log lane: schedules writes to the log, and recovers the log after a fault.
//!
//! Raft requires the term, the vote and the entries to be durable before a member responds (Raft
//! paper, Figure 2). Persists and resets run in the order in which the core issued them. Persists
//! that queue up during a job are merged into the next job and share one sync (group commit;
//! dissertation 10.2.2).
//!
//! The rest is Holdfast's extension for disks that fail or fill up, which Raft does not model:
//! watermarks, preallocated *spare* segments, retries on a full disk, and reopening a failed log.

use super::Replica;
use super::retention::Loan;
use crate::event::Event;
use crate::fault::Problem;
use crate::fault::{LogFault, StopReason, StoreFault};
use crate::io::{Input, Persist};
use crate::job::{Job, Lane, LogDone, LogJob, LogResult, SideDone, SideJob};
use crate::marks::Mark;
use crate::traits::{LogStore, SpareWork, StateMachine};
use crate::types::{Entry, Index, LogId, Micros, Recovered, Seq, SnapshotMeta};
use std::collections::VecDeque;

/// The maximum number of batches that one job merges.
const MAX_MERGED_BATCHES: usize = 1024;
/// The maximum weight that one job merges, in bytes. A single batch may be larger.
const MAX_MERGED_BYTES: usize = 8 << 20;
/// The idle time before the first watermark, which records that the newest batch was durable. If
/// that batch fails verification after a restart, it is then known to be corrupt rather than torn.
const WATERMARK_AFTER: Micros = 50_000;
/// The additional idle time before the second watermark, which makes the first one durable.
const SECOND_WATERMARK_AFTER: Micros = 1_000_000;
/// Pause before the first reopening of a failed log; doubles up to [`REOPEN_MAX`].
const REOPEN_AFTER: Micros = 100_000;
const REOPEN_MAX: Micros = 5_000_000;
/// The replica stops if its log fails more often than this within an hour.
const MAX_REOPENS_PER_HOUR: usize = 10;
const HOUR: Micros = 3_600_000_000;
/// Pause before the next attempt at a spare segment while the disk is full.
const SPARE_RETRY: Micros = 1_000_000;
/// Pause before a write that found no space is tried again.
const FULL_RETRY: Micros = 500_000;

/// A queued write.
enum Queued {
    Persist(Persist),
    Reset { seq: Seq, meta: SnapshotMeta, last: LogId },
}

/// The kind of job in flight on the log lane.
enum JobKind {
    Write,
    Reset { seq: Seq, meta: Box<SnapshotMeta>, last: LogId },
    Compact,
    Watermark,
    Repair,
    Reopen,
    Other,
}

/// A log that failed and waits to be reopened.
struct Failed {
    fault: LogFault,
    at: Micros,
}

/// A job that found the disk full, kept unchanged for a retry.
struct BlockedWrite<L: LogStore> {
    job: LogJob<L>,
    job_kind: Option<JobKind>,
    /// When to retry, unless space is released earlier.
    at: Micros,
}

/// The progress of the two watermarks that follow a change to the log.
#[derive(Copy, Clone, PartialEq, Eq)]
enum WatermarkState {
    /// The log changed at this time, and the first watermark is pending.
    Dirty(Micros),
    /// The first watermark was written at this time, and the second is pending.
    FirstWritten(Micros),
    /// Nothing to do until something changes.
    Done,
}

pub(super) struct LogLane<L: LogStore> {
    in_flight: Option<JobKind>,
    queue: VecDeque<Queued>,
    /// Highest sequence number that completed.
    persisted: Seq,
    failed: Option<Failed>,
    blocked: Option<BlockedWrite<L>>,
    /// The error of the write that found the disk full. A successful write clears it.
    pub(super) full: Option<String>,
    /// The times of the attempts to reopen the log within the last hour.
    reopens: VecDeque<Micros>,
    reopen_delay: Micros,
    watermark: WatermarkState,
    watermarked_commit: Index,
    /// True if the log lacks space for a write or for another segment.
    pub(super) low_disk: bool,
    compact: Option<Index>,
    /// Replacements for corrupt entries.
    repair: Option<Vec<Entry>>,
    /// A spare segment that needs more preparation.
    pending_spare: Option<L::Spare>,
    /// The `generation` in which the running spare job started.
    spare_in_flight: Option<u64>,
    ready_spare: Option<L::Spare>,
    /// Incremented whenever the log is reopened. Spares from an older generation are dropped.
    generation: u64,
    /// When to request another spare from the log after one could not be prepared.
    spare_retry_at: Option<Micros>,
    /// Requests an empty compaction, whose result reports the log's free space and next spare.
    poll: bool,
}

impl<L: LogStore> LogLane<L> {
    pub(super) fn new(log: &mut L) -> Self {
        Self {
            in_flight: None,
            queue: VecDeque::new(),
            persisted: Seq(0),
            failed: None,
            blocked: None,
            full: None,
            reopens: VecDeque::new(),
            reopen_delay: REOPEN_AFTER,
            watermark: WatermarkState::Done,
            watermarked_commit: Index(0),
            low_disk: log.low(),
            compact: None,
            repair: None,
            pending_spare: log.spare(),
            spare_in_flight: None,
            ready_spare: None,
            generation: 0,
            spare_retry_at: None,
            poll: false,
        }
    }

    pub(super) fn persist(&mut self, persist: Persist) {
        self.queue.push_back(Queued::Persist(persist));
    }

    pub(super) fn reset(&mut self, seq: Seq, meta: SnapshotMeta, last: LogId) {
        self.queue.push_back(Queued::Reset { seq, meta, last });
    }

    /// Queues replacements for corrupt entries. The core requests one repair at a time.
    pub(super) fn repair(&mut self, entries: Vec<Entry>) {
        self.repair = Some(entries);
    }

    /// Queues a compaction through an index.
    pub(super) fn compact(&mut self, through: Index) {
        self.compact = self.compact.max(Some(through));
    }

    /// Lowers a queued compaction to this index. Returns true if it was higher.
    pub(super) fn limit_compaction(&mut self, through: Index) -> bool {
        let queued = self.compact.as_mut().filter(|queued| **queued > through);
        queued.map(|queued| *queued = through).is_some()
    }

    /// True while a reset is queued or in flight, or cannot be issued because the log failed.
    pub(super) fn is_resetting(&self) -> bool {
        let blocked = self.blocked.as_ref().and_then(|write| write.job_kind.as_ref());
        [self.in_flight.as_ref(), blocked]
            .iter()
            .any(|kind| matches!(kind, Some(JobKind::Reset { .. })))
            || self.failed.is_some()
            || self.queue.iter().any(|q| matches!(q, Queued::Reset { .. }))
    }

    /// True if a compaction is waiting or in flight.
    pub(super) const fn is_compacting(&self) -> bool {
        self.compact.is_some() || matches!(self.in_flight, Some(JobKind::Compact))
    }

    /// Restarts the watermark timer.
    fn mark_dirty(&mut self, now: Micros) {
        self.watermark = WatermarkState::Dirty(now);
    }

    /// Records a successful write.
    fn on_written(&mut self, now: Micros) {
        self.full = None;
        self.mark_dirty(now);
    }

    fn watermark_at(&self) -> Option<Micros> {
        match self.watermark {
            WatermarkState::Dirty(at) => Some(at + WATERMARK_AFTER),
            WatermarkState::FirstWritten(at) => Some(at + SECOND_WATERMARK_AFTER),
            WatermarkState::Done => None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Micros> {
        if self.in_flight.is_some() {
            return None;
        }
        if let Some(failed) = &self.failed {
            return Some(failed.at);
        }
        let blocked = self.blocked.as_ref().map(|write| write.at);
        [self.watermark_at(), self.spare_retry_at, blocked].into_iter().flatten().min()
    }

    /// True if the entries that wait for space block a write of the hard state or a later
    /// truncation. A truncation in the first blocked batch does not count, because it belongs with
    /// those entries.
    fn blocks_vote_or_truncation(&self, batches: &[Persist]) -> bool {
        let queued = self.queue.iter().filter_map(|queued| match queued {
            Queued::Persist(persist) => Some(persist),
            Queued::Reset { .. } => None,
        });
        let mut from_first_append =
            batches.iter().chain(queued).skip_while(|persist| persist.append.is_empty());
        from_first_append.next().is_some_and(|first| first.hard.is_some())
            || from_first_append
                .any(|persist| persist.hard.is_some() || persist.truncate_from.is_some())
    }

    /// Dequeues the next write: as many persists as may share one sync, or one reset.
    fn next_write(&mut self) -> Option<LogJob<L>> {
        let mut batches = Vec::new();
        let mut weight = 0usize;
        while let Some(Queued::Persist(next)) = self.queue.front() {
            let next_weight = next.append.weight();
            // On a full disk, entries start a new job so that earlier writes can succeed alone.
            let is_job_full = batches.len() >= MAX_MERGED_BATCHES
                || weight + next_weight > MAX_MERGED_BYTES
                || (self.full.is_some() && next_weight > 0);
            if is_job_full && !batches.is_empty() {
                break;
            }
            weight += next_weight;
            if let Some(Queued::Persist(batch)) = self.queue.pop_front() {
                batches.push(batch);
            }
        }
        if !batches.is_empty() {
            self.in_flight = Some(JobKind::Write);
            return Some(LogJob::Persist(batches));
        }
        let Some(Queued::Reset { seq, meta, last }) = self.queue.pop_front() else { return None };
        self.in_flight = Some(JobKind::Reset { seq, meta: Box::new(meta.clone()), last });
        Some(LogJob::Reset { to: meta })
    }

    fn next_job(&mut self, now: Micros, commit: Index) -> Option<LogJob<L>> {
        if let Some(failed) = &self.failed {
            if now < failed.at {
                return None;
            }
            self.reopens.push_back(now);
            self.in_flight = Some(JobKind::Reopen);
            return Some(LogJob::Reopen);
        }
        if let Some(spare) = self.ready_spare.take() {
            self.in_flight = Some(JobKind::Other);
            return Some(LogJob::AddSpare(spare));
        }
        let compact = self.compact.take();
        if let Some(through) = compact.or(self.poll.then_some(Index(0))) {
            self.poll = false;
            self.in_flight = Some(JobKind::Compact);
            return Some(LogJob::Compact { through });
        }
        // Writes keep their order, so a write that waits for space blocks the whole queue.
        if let Some(blocked) = self.blocked.take_if(|write| write.at <= now) {
            self.in_flight = blocked.job_kind;
            return Some(blocked.job);
        }
        if self.blocked.is_some() {
            // The last write needs its watermark even so. A restart would otherwise have to copy it,
            // which may not fit into the reserved segment. The commit index waits for the queue.
            return self.next_watermark(now, self.watermarked_commit);
        }
        if let Some(entries) = self.repair.take() {
            self.in_flight = Some(JobKind::Repair);
            return Some(LogJob::Repair(entries));
        }
        self.next_write().or_else(|| self.next_watermark(now, commit))
    }

    fn next_watermark(&mut self, now: Micros, commit: Index) -> Option<LogJob<L>> {
        if self.watermark_at().is_some_and(|at| at <= now) {
            self.in_flight = Some(JobKind::Watermark);
            self.watermarked_commit = commit;
            return Some(LogJob::Watermark { commit });
        }
        None
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Starts the next log job, and the next step of preparing a spare segment.
    pub(super) fn pump_log(&mut self) {
        let now = self.now;
        if self.log.spare_retry_at.is_some_and(|at| at <= now) {
            self.log.spare_retry_at = None;
            self.log.poll = true;
        }
        let commit = self.core.durable_commit();
        let is_idle = self.log.watermark == WatermarkState::Done && self.log.blocked.is_none();
        if is_idle && commit > self.log.watermarked_commit {
            self.log.mark_dirty(now);
        }
        self.limit_queued_compaction();
        if self.log.in_flight.is_none()
            && let Some(job) = self.log.next_job(now, commit)
        {
            self.run(Job::Log(job));
        }
        if self.log.spare_in_flight.is_none()
            && self.retention.loan != Loan::Active
            && let Some(spare) = self.log.pending_spare.take()
        {
            self.log.spare_in_flight = Some(self.log.generation);
            self.run(Job::Side(Lane::Spare, SideJob::Spare(spare)));
        }
    }

    pub(super) fn on_log_done(&mut self, result: Result<LogDone<L>, LogFault>) {
        self.retention.measure(&self.reader);
        let job_kind = self.log.in_flight.take();
        match result {
            Ok(done) => {
                let is_due = |it: &L::Spare| self.log.spare_retry_at.is_none() || it.is_recycled();
                if done.spare.as_ref().is_some_and(is_due) {
                    self.log.pending_spare = done.spare;
                }
                let full = done.again.is_some() || self.log.blocked.is_some();
                self.set_log_low_disk(done.low || full);
                let has = done.room && !(full || self.core.disk_full() && done.low);
                if has == self.core.disk_full() {
                    self.feed(Input::Room { has });
                }
                match (done.result, done.again) {
                    (LogResult::NoSpace { detail, log }, Some(job)) => {
                        self.on_log_full(
                            BlockedWrite { job, job_kind, at: self.now + FULL_RETRY },
                            detail,
                            log,
                        );
                    }
                    (result, _) => self.on_log_result(result, job_kind),
                }
            }
            Err(LogFault::Refused(_)) if matches!(job_kind, Some(JobKind::Repair)) => {
                // The replacements do not match the log's own records. The log wrote nothing and
                // remains usable.
                self.mark(Mark::RepairRefusedByTheLog);
                self.feed(Input::Repaired { filled: Vec::new() });
            }
            // The log on disk is no longer the one that was open. A retry cannot change that.
            Err(fault @ LogFault::Refused(_)) if matches!(job_kind, Some(JobKind::Reopen)) => {
                self.stop(StopReason::Log(fault));
            }
            Err(fault) => self.on_log_fault(fault),
        }
    }

    fn on_log_result(&mut self, result: LogResult, job_kind: Option<JobKind>) {
        match result {
            LogResult::Persisted { through } => {
                self.log.persisted = through;
                self.log.on_written(self.now);
                self.feed(Input::Persisted { through });
            }
            LogResult::Reset { last } => {
                let Some(JobKind::Reset { seq, meta, last: expected }) = job_kind else { return };
                if last != expected {
                    // The log and the core would disagree about which entries are acknowledged.
                    return self.stop(StopReason::Diverged {
                        at: last.index,
                        detail: format!(
                            "after the snapshot at {} the log ends at {last}, but the core \
                             expects {expected}",
                            meta.last
                        ),
                    });
                }
                self.log.persisted = seq;
                self.log.on_written(self.now);
                self.feed(Input::Persisted { through: seq });
                self.on_reset_durable(&meta);
            }
            LogResult::Repaired { filled } => {
                self.log.on_written(self.now);
                self.feed(Input::Repaired { filled });
            }
            LogResult::Reopened(recovered) if recovered.fenced.is_some() => {
                // The reopened log is fenced: it may have lost votes or acknowledged entries.
                let why = recovered.fenced.unwrap_or_default();
                self.stop(StopReason::NeedsOperator(Problem::of_fence(&why)));
            }
            LogResult::Reopened(recovered) => {
                let fault = self.log.failed.take().map(|f| f.fault.to_string());
                self.log.generation += 1;
                self.log.ready_spare = None;
                self.observe(Event::LogReopened { fault: fault.unwrap_or_default() });
                let Recovered { last, hard, corrupt, .. } = *recovered;
                self.feed(Input::Reopened { last, hard, corrupt });
            }
            LogResult::Compacted { first } => {
                if first > self.core.first() {
                    self.feed(Input::Compacted { first });
                    self.observe(Event::Compacted { first });
                    self.retry_blocked_write();
                }
            }
            LogResult::Watermarked => {
                self.log.watermark = match self.log.watermark {
                    WatermarkState::Dirty(_) => WatermarkState::FirstWritten(self.now),
                    WatermarkState::FirstWritten(_) | WatermarkState::Done => WatermarkState::Done,
                };
            }
            LogResult::SpareAdded => self.retry_blocked_write(),
            LogResult::NoSpace { .. } => {}
        }
    }

    /// Handles a job that found the disk full. The log is unchanged, so nothing durable is at risk.
    ///
    /// Queued persists are handed back to the core if it does not know yet that the disk is full,
    /// or if they block a vote or a truncation. Otherwise the job waits for a retry, and
    /// compactions continue.
    fn on_log_full(&mut self, blocked: BlockedWrite<L>, detail: String, log: Box<Recovered>) {
        if self.log.full.is_none() {
            self.log.full = Some(detail);
            self.mark(Mark::WriteWaitsForSpace);
        }
        let LogJob::Persist(batches) = &blocked.job else {
            self.log.blocked = Some(blocked);
            return;
        };
        if !self.core.disk_full() || self.log.blocks_vote_or_truncation(batches) {
            self.log.queue.clear();
            self.log.repair = None;
            return self.feed(Input::NoSpace { log });
        }
        self.log.blocked = Some(blocked);
    }

    /// Makes a blocked write due immediately, because space may have been released.
    fn retry_blocked_write(&mut self) {
        if let Some(blocked) = &mut self.log.blocked {
            blocked.at = self.now;
        }
    }

    /// Schedules a reopen of the failed log and drops the queued writes. The core issues them again
    /// once the log is open.
    fn on_log_fault(&mut self, fault: LogFault) {
        let now = self.now;
        let lane = &mut self.log;
        let is_first_fault = lane.failed.is_none();
        let full = matches!(fault, LogFault::Full { .. });
        if full {
            // A reopen that fails on a full disk does not count towards the limit. It will succeed
            // once there is space.
            lane.reopens.pop_back();
            lane.full = Some(fault.to_string());
            lane.low_disk = true;
        }
        (lane.blocked, lane.reopen_delay) =
            (None, if full { FULL_RETRY } else { lane.reopen_delay });
        lane.queue.clear();
        lane.compact = None;
        lane.repair = None;
        while lane.reopens.front().is_some_and(|at| at + HOUR <= now) {
            lane.reopens.pop_front();
        }
        if lane.reopens.len() >= MAX_REOPENS_PER_HOUR {
            return self.stop(StopReason::Log(fault));
        }
        if lane.reopens.is_empty() {
            lane.reopen_delay = REOPEN_AFTER;
        }
        lane.failed = Some(Failed { fault: fault.clone(), at: now + lane.reopen_delay });
        if !full {
            lane.reopen_delay = (lane.reopen_delay * 2).min(REOPEN_MAX);
        }
        if is_first_fault {
            let at = lane.persisted.next();
            self.feed(Input::PersistFailed { at, fault });
        }
    }

    /// Handles a finished step of preparing a spare segment.
    pub(super) fn on_spare_done(&mut self, done: SideDone<L, M>) {
        let generation = self.log.spare_in_flight.take();
        if generation != Some(self.log.generation) {
            return self.mark(Mark::SpareOfAnOlderLog);
        }
        match done {
            SideDone::Spare(spare, true) => self.log.ready_spare = Some(spare),
            SideDone::Spare(spare, false) => self.log.pending_spare = Some(spare),
            SideDone::Failed(fault) => {
                // Poll the log later. It then reports whether space is low, and returns a new
                // spare.
                self.log.spare_retry_at = Some(self.now + SPARE_RETRY);
                if matches!(fault, StoreFault::Log(LogFault::Full { .. })) {
                    self.mark(Mark::SpareWithoutSpace);
                } else {
                    self.mark(Mark::SpareFailed);
                }
            }
            _ => self.mark(Mark::UnexpectedSpare),
        }
    }

    /// True if the log, the store or a snapshot from the leader lacks disk space.
    pub(super) fn is_low_on_disk(&self) -> bool {
        self.log.low_disk || self.apply.is_low_on_disk() || self.snapshot_no_space.is_some()
    }

    /// Notifies the core when disk space becomes low or recovers.
    pub(super) fn report_low_disk(&mut self) {
        let low = self.is_low_on_disk();
        if self.low_disk != low {
            self.low_disk = low;
            self.feed(Input::Headroom { low });
        }
    }

    /// Returns why this member is out of disk space, if it is. The condition clears automatically.
    pub(super) fn no_space(&self) -> Option<String> {
        if let Some(why) = &self.snapshot_no_space {
            return Some(format!("a snapshot from the leader waits for space: {why}"));
        }
        if let Some(fault) = self.apply.fault().filter(|_| self.apply.is_full()) {
            return Some(fault.to_string());
        }
        if let Some(detail) = &self.log.full {
            return Some(format!("the log waits for space: {detail}"));
        }
        if self.log.low_disk {
            return Some("there is no space for another segment of the log".to_owned());
        }
        self.low_disk.then(|| {
            let reason = self
                .apply
                .space_error
                .as_deref()
                .unwrap_or("its state machine is low on disk space");
            format!("cannot reserve disk space for the store: {reason}")
        })
    }

    fn set_log_low_disk(&mut self, low: bool) {
        self.log.low_disk = low;
        if low && self.log.pending_spare.is_none() && self.log.spare_retry_at.is_none() {
            self.log.spare_retry_at = Some(self.now + SPARE_RETRY);
        }
    }
}
