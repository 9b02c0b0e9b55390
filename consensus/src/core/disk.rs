//! Tracks asynchronous log writes and the durable watermark, the last entry known to be on stable
//! storage.
//!
//! The paper assumes synchronous writes. Holdfast keeps processing messages during a write, on
//! leaders (dissertation 10.2.1) and on followers. A step *stages* its changes and *issues* them as
//! one batch, and the host later reports that the batch has *completed*.
//!
//! Writes are identified by sequence number. The same (term, index) can be written, truncated and
//! written again while older writes are still in flight.

use super::latency::Latency;
use super::stall::WriteLatencies;
use crate::entries::Entries;
use crate::io::Persist;
use crate::types::{HardState, Index, LogId, Micros, Seq, SnapshotMeta};
use std::collections::VecDeque;

/// A write that was issued and has not completed.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) seq: Seq,
    /// The durable watermark once this write completes. A later truncation lowers it.
    pub(crate) end: Option<LogId>,
    /// Hard state that becomes durable with it.
    pub(crate) hard: Option<HardState>,
    /// When the write was issued.
    pub(crate) at: Micros,
}

/// The changes of the current step. They are issued as one batch when the step ends.
#[derive(Clone, Debug, Default)]
struct Staged {
    truncate_from: Option<Index>,
    append: Entries,
    hard: Option<HardState>,
    end: Option<LogId>,
}

/// The core's record of which log writes are durable.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    /// The next sequence number. It never decreases.
    next: Seq,
    /// The highest completed sequence number.
    done: Seq,
    /// The durable watermark. No acknowledgement reports a later entry.
    durable: LogId,
    /// Hard state known durable.
    hard: HardState,
    /// Invariant: sequence numbers strictly increase and lie in `done + 1..next`.
    pending: VecDeque<Pending>,
    staged: Staged,
    /// True from a failed write until the log was reopened.
    poisoned: bool,
    /// A pending reset of the log to a snapshot, with its sequence number.
    reset: Option<(Seq, SnapshotMeta)>,
    /// The limit for acknowledgements until that reset is durable: the last entry before the
    /// corruption that the snapshot replaces. The corrupt entries are still on disk until then.
    ack_limit: Option<LogId>,
    /// Recent write latencies.
    times: WriteLatencies,
    /// The latency of the newest write in each completion, which has waited least for the others.
    pub(crate) latency: Latency,
}

impl Disk {
    /// Starts from the recovered state, all of which is durable.
    pub(crate) fn new(durable: LogId, hard: HardState) -> Self {
        Self {
            next: Seq(1),
            done: Seq(0),
            durable,
            hard,
            pending: VecDeque::new(),
            staged: Staged::default(),
            poisoned: false,
            reset: None,
            ack_limit: None,
            times: WriteLatencies::default(),
            latency: Latency::default(),
        }
    }

    pub(crate) const fn durable(&self) -> LogId {
        self.durable
    }

    pub(crate) const fn ack_limit(&self) -> Option<LogId> {
        self.ack_limit
    }

    pub(crate) const fn hard(&self) -> HardState {
        self.hard
    }

    pub(crate) const fn done(&self) -> Seq {
        self.done
    }

    pub(crate) const fn next(&self) -> Seq {
        self.next
    }

    pub(crate) const fn poisoned(&self) -> bool {
        self.poisoned
    }

    pub(crate) const fn times(&self) -> &WriteLatencies {
        &self.times
    }

    pub(crate) const fn pending(&self) -> &VecDeque<Pending> {
        &self.pending
    }

    pub(crate) const fn reset(&self) -> Option<&(Seq, SnapshotMeta)> {
        self.reset.as_ref()
    }

    /// When the oldest pending write was issued.
    pub(crate) fn oldest_pending_at(&self) -> Option<Micros> {
        self.pending.front().map(|p| p.at)
    }

    /// Stages a new hard state. Returns the write that dependent replies must wait for.
    pub(crate) fn stage_hard(&mut self, hard: HardState) -> Seq {
        self.staged.hard = Some(hard);
        self.next
    }

    /// Stages the truncation of all entries after `kept`.
    ///
    /// Invariant: truncated entries are never reported as durable. The watermark drops immediately,
    /// and writes in flight cannot raise it past `kept`.
    pub(crate) fn stage_truncate(&mut self, kept: LogId) {
        self.staged.truncate_from = Some(kept.index.next());
        self.staged.end = Some(kept);
        self.lower_watermark(kept);
    }

    /// Reverts a [`Disk::stage_truncate`] that was never performed. The log on disk still ends at
    /// `last`.
    pub(crate) fn undo_truncate(&mut self, last: LogId) {
        assert!(
            self.pending.is_empty() && self.staged.end.is_none(),
            "no write is staged or in flight"
        );
        self.durable = last;
    }

    /// Stages an append.
    #[inline]
    pub(crate) fn stage_append(&mut self, entries: Entries) {
        self.staged.end = entries.last();
        if self.staged.append.is_empty() {
            self.staged.append = entries;
        } else {
            let mut all = self.staged.append.as_slice().to_vec();
            all.extend_from_slice(entries.as_slice());
            self.staged.append = Entries::new(all).expect("appends of one step are contiguous");
        }
    }

    fn lower_watermark(&mut self, to: LogId) {
        if self.durable.index > to.index {
            self.durable = to;
        }
        for pending in &mut self.pending {
            if let Some(end) = &mut pending.end
                && end.index > to.index
            {
                *end = to;
            }
        }
    }

    /// Issues this step's batch, if there is one. A poisoned log gets no writes, because
    /// [`Disk::reopened`] later rewrites them from memory.
    #[inline]
    pub(crate) fn flush(&mut self, now: Micros) -> Option<Persist> {
        let Staged { truncate_from, append, hard, .. } = &self.staged;
        if truncate_from.is_none() && append.is_empty() && hard.is_none() {
            return None;
        }
        let staged = std::mem::take(&mut self.staged);
        if self.poisoned {
            return None;
        }
        let seq = self.issue(staged.end, staged.hard, now);
        let Staged { truncate_from, append, hard, .. } = staged;
        Some(Persist { seq, truncate_from, append, hard })
    }

    #[inline]
    fn issue(&mut self, end: Option<LogId>, hard: Option<HardState>, now: Micros) -> Seq {
        let seq = self.next;
        self.next = seq.next();
        self.pending.push_back(Pending { seq, end, hard, at: now });
        seq
    }

    /// Issues a reset of the log to a snapshot. Returns `None` if the log is poisoned, and the
    /// reset is then issued after reopening.
    ///
    /// If the log's suffix is discarded, the watermark drops to `committed`. Only committed entries
    /// are certain to be part of the snapshot's history.
    pub(crate) fn reset_to(
        &mut self,
        meta: &SnapshotMeta,
        suffix_kept: bool,
        committed: LogId,
        ack_limit: Option<LogId>,
        now: Micros,
    ) -> Option<Seq> {
        // Keep the first limit. The corruption stays on disk until a reset completes, however many
        // are issued.
        self.ack_limit = self.ack_limit.or(ack_limit);
        let staged = &self.staged;
        assert!(
            self.poisoned || (staged.hard.is_none() && staged.end.is_none()),
            "staged writes are flushed before a reset"
        );
        if !suffix_kept {
            self.lower_watermark(committed);
        }
        if self.poisoned {
            self.reset = Some((self.next, meta.clone()));
            return None;
        }
        let seq = self.issue(Some(meta.last), None, now);
        self.reset = Some((seq, meta.clone()));
        Some(seq)
    }

    /// Returns the write that makes `index` durable. It may be complete, in flight or not yet
    /// issued.
    pub(crate) fn seq_covering(&self, index: Index) -> Seq {
        if self.durable.index >= index {
            return self.done;
        }
        self.pending
            .iter()
            .find(|p| p.end.is_some_and(|end| end.index >= index))
            .map_or(self.next, |p| p.seq)
    }

    /// Every write up to `through` is on stable storage.
    pub(crate) fn completed(&mut self, through: Seq, now: Micros) {
        while let Some(first) = self.pending.front()
            && first.seq <= through
        {
            let Some(pending) = self.pending.pop_front() else { return };
            self.done = pending.seq;
            self.times.record(now.saturating_sub(pending.at));
            if pending.seq == through {
                self.latency.record(now.saturating_sub(pending.at));
            }
            self.hard = pending.hard.unwrap_or(self.hard);
            if let Some(end) = pending.end
                && end.index > self.durable.index
            {
                self.durable = end;
            }
            if self.reset.as_ref().is_some_and(|(seq, _)| *seq <= pending.seq) {
                (self.reset, self.ack_limit) = (None, None);
            }
        }
    }

    /// Records that the writes from `at` onwards failed. Their sequence numbers will never
    /// complete.
    pub(crate) fn failed(&mut self, at: Seq) {
        self.pending.retain(|p| p.seq < at);
        self.poisoned = true;
    }

    /// Reissues the writes that ran out of space. The arguments are those of [`Disk::reopened`].
    /// Returns the write after which the hard state is durable, and the new writes.
    ///
    /// The hard state is written first, so that a vote does not wait for entries that may not fit.
    /// A truncation stays in one batch with the replacement entries. On its own, it would only
    /// remove entries that were acknowledged.
    pub(crate) fn no_space(
        &mut self,
        disk_last: LogId,
        memory_last: LogId,
        hard: HardState,
        now: Micros,
        tail: impl Fn(Index) -> Entries,
    ) -> (Seq, Vec<Rewrite>) {
        if self.reset.is_some() {
            let writes = self.reopened(disk_last, memory_last, hard, now, tail);
            return (Seq(self.next.0 - 1), writes);
        }
        self.poisoned = false;
        self.pending.clear();
        let mut writes = Vec::new();
        let truncate_from = truncation_point(disk_last, self.durable);
        let mut hard_seq = self.done;
        if hard != self.hard {
            hard_seq = self.issue(None, Some(hard), now);
            let (append, hard) = (Entries::empty(), Some(hard));
            let vote = Persist { seq: hard_seq, truncate_from: None, append, hard };
            writes.push(Rewrite::Persist(vote));
        }
        let append = tail(self.durable.index.next());
        if !append.is_empty() || truncate_from.is_some() {
            let seq = self.issue(Some(memory_last), None, now);
            let rest = Persist { seq, truncate_from, append, hard: None };
            writes.push(Rewrite::Persist(rest));
        }
        (hard_seq, writes)
    }

    /// Returns the writes that make a reopened log equal to the log in memory. The log on disk ends
    /// at `disk_last`, and the log in memory at `memory_last`. `tail` returns the entries from an
    /// index onwards.
    pub(crate) fn reopened(
        &mut self,
        disk_last: LogId,
        memory_last: LogId,
        hard: HardState,
        now: Micros,
        tail: impl Fn(Index) -> Entries,
    ) -> Vec<Rewrite> {
        self.poisoned = false;
        self.pending.clear();
        let mut writes = Vec::new();
        let Some((_, meta)) = self.reset.take() else {
            let truncate_from = truncation_point(disk_last, self.durable);
            let append = tail(self.durable.index.next());
            let seq = self.issue(Some(memory_last), Some(hard), now);
            writes.push(Rewrite::Persist(Persist { seq, truncate_from, append, hard: Some(hard) }));
            return writes;
        };
        // The reset may or may not have reached the disk before the fault, so nothing up to the
        // snapshot's end is truncated. Entries after both that end and the watermark are truncated,
        // so that log and core agree on the suffix that the reset retains. A log that ends before
        // the snapshot retains nothing anyway.
        let kept = if self.durable.index > meta.last.index { self.durable } else { meta.last };
        let truncate_from = truncation_point(disk_last, kept);
        if truncate_from.is_some() {
            let seq = self.issue(None, None, now);
            let append = Entries::empty();
            writes.push(Rewrite::Persist(Persist { seq, truncate_from, append, hard: None }));
        }
        let seq = self.issue(Some(kept), None, now);
        self.reset = Some((seq, meta.clone()));
        writes.push(Rewrite::Reset { seq, meta, last: kept });
        let append = tail(kept.index.next());
        let seq = self.issue(Some(memory_last), Some(hard), now);
        let rest = Persist { seq, truncate_from: None, append, hard: Some(hard) };
        writes.push(Rewrite::Persist(rest));
        writes
    }
}

/// Returns the index from which to truncate a log that ends at `last`, so that it ends at `kept`.
fn truncation_point(last: LogId, kept: LogId) -> Option<Index> {
    (last.index > kept.index).then(|| kept.index.next())
}

/// A write for a reopened log.
#[derive(Clone, Debug)]
pub(crate) enum Rewrite {
    Persist(Persist),
    Reset { seq: Seq, meta: SnapshotMeta, last: LogId },
}
