//! Limits how far writes run ahead of a checkpoint or a scan.
//!
//! redb reuses a replaced page only after the next checkpoint, and only once no older reader exists. Until then every
//! write enlarges the file. *Churn* is the [cost](super::overlay::Layer::cost) of the writes. Each checkpoint or scan
//! has an allowance of churn, which it hands out as it advances. Writes therefore slow down instead of waiting for its end.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

const PAUSED_BATCH_COST: u64 = 256 << 10;

/// A checkpoint or scan in progress. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Pace {
    /// The churn at its start.
    start: u64,
    allowance: u64,
    total: u64,
    remaining: AtomicU64,
}

impl Pace {
    pub(crate) fn set_remaining(&self, work: u64) {
        self.remaining.store(work.min(self.total), Ordering::Relaxed);
    }

    /// The churn that it allows so far. A quarter is available from the start.
    fn limit(&self) -> u64 {
        let done = 768 * (self.total - self.remaining.load(Ordering::Relaxed)) / self.total;
        self.start.saturating_add(self.allowance / 1024 * (256 + done))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pacer(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    churn: u64,
    /// The churn when the last checkpoint began.
    checkpointed: u64,
    /// The allowances. `None` is unlimited.
    per_scan: Option<u64>,
    per_checkpoint: Option<u64>,
    running: Vec<Weak<Pace>>,
}

impl State {
    fn begin(&mut self, work: u64, allowance: Option<u64>) -> Arc<Pace> {
        let (total, allowance) = (work.max(1), allowance.unwrap_or(u64::MAX));
        let pace = Arc::new(Pace { start: self.churn, allowance, total, remaining: total.into() });
        self.running.retain(|it| it.strong_count() > 0);
        self.running.push(Arc::downgrade(&pace));
        pace
    }

    /// True if the changes since the last checkpoint began exceed this fraction of the allowance.
    fn has_used(&self, divisor: u64) -> bool {
        self.per_checkpoint.is_some_and(|it| self.churn - self.checkpointed > it / divisor)
    }
}

impl Pacer {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, churn: u64) {
        self.lock().churn += churn;
    }

    pub(crate) fn churn(&self) -> u64 {
        self.lock().churn
    }

    /// A checkpoint copies each of the `pages` at most once, so it needs no limit if they all fit.
    pub(super) fn allow(&self, bytes: u64, pages: u64) {
        let mut state = self.lock();
        (state.per_scan, state.per_checkpoint) =
            (Some(bytes), Some(bytes).filter(|it| *it < pages));
    }

    pub(crate) fn allowance(&self) -> u64 {
        self.lock().per_scan.unwrap_or(u64::MAX)
    }

    pub(crate) fn begin_scan(&self, work: u64) -> Arc<Pace> {
        let state = &mut *self.lock();
        state.begin(work, state.per_scan)
    }

    pub(super) fn begin_checkpoint(&self, work: u64) -> Arc<Pace> {
        let state = &mut *self.lock();
        state.checkpointed = state.churn;
        state.begin(work, state.per_checkpoint)
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.lock().has_used(2)
    }

    /// True if the checkpoint in progress would soon delay writes.
    pub(crate) fn is_urgent(&self) -> bool {
        self.lock().has_used(8)
    }

    /// A transaction takes no further entry once it costs this much. The driver ends a long pause, and only a little may
    /// be written then.
    pub(crate) fn batch_cost(&self) -> u64 {
        (self.allowance() / 4)
            .clamp(1, if self.wants_pause() { PAUSED_BATCH_COST } else { u64::MAX })
    }

    pub(crate) fn wants_pause(&self) -> bool {
        let state = self.lock();
        state.running.iter().filter_map(Weak::upgrade).any(|pace| state.churn > pace.limit())
    }
}
