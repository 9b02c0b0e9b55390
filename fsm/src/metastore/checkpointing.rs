//! Decides when the overlay is written to the file, and bounds its size.
//!
//! Invariant: `durable` rises only after the last sync of its checkpoint has succeeded.

use super::Metastore;
use super::batch::Cost;
use crate::memory::MemoryShares;
use crate::overlay::Limits;
use crate::store::Store;
use crate::store::flush::Writeback;
use holdfast_consensus::LogId;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_log::disk::Disk;
use std::sync::Arc;

/// A throttled transaction waits until the checkpoint has written this multiple of the
/// transaction's size.
const THROTTLE_FACTOR: usize = 2;
/// The same multiple during the commit that ends a checkpoint. That commit writes up to half of the
/// cache, which is over five times the room left in a throttled overlay.
const COMMIT_THROTTLE_FACTOR: usize = 8;
/// The average number of rows that are measured for each attempt at a deferred checkpoint.
const ROWS_PER_ATTEMPT: usize = 100;

/// The store in use, and its checkpoint.
#[derive(Default)]
pub(super) struct CheckpointState {
    worker: Option<Box<dyn Fn(Writeback) + Send + Sync>>,
    /// Kept until another one is opened, because a reader may close the store at any time.
    store: Option<Arc<Store>>,
    /// The last entry of the checkpoint in progress.
    in_progress: Option<LogId>,
    /// While a checkpoint is deferred: the overlay's footprint, and the entry at which it was
    /// measured.
    footprint: Option<(LogId, (usize, usize))>,
    /// The number of attempts until the footprint is measured again.
    measure_in: usize,
    /// `None` if the store has no memory budget.
    shares: Option<MemoryShares>,
}

impl CheckpointState {
    /// Switches to this store.
    pub(super) fn set_store(&mut self, store: &Arc<Store>) {
        self.store = Some(Arc::clone(store));
        self.share_memory(store);
    }

    /// Until a transaction has counted the rows, the limits are those of a small state.
    fn share_memory(&self, store: &Store) {
        self.shares.iter().for_each(|shares| store.set_limits(Limits::of(*shares, 0)));
    }
}

impl<D: Disk> Metastore<D> {
    /// Moves checkpoints off the thread that applies entries. `worker` receives each one. It must arrange for it to run
    /// soon and must not block. Call this once.
    pub fn write_behind(&mut self, worker: impl Fn(Writeback) + Send + Sync + 'static) {
        self.checkpointing.worker = Some(Box::new(worker));
    }

    /// Lets the overlay and the index of keys grow to their shares. The store must have been opened with that cache.
    #[doc(hidden)]
    pub fn share_memory(&mut self, shares: MemoryShares) {
        self.checkpointing.shares = Some(shares);
        self.checkpointing.store.iter().for_each(|store| self.checkpointing.share_memory(store));
    }

    /// Starts a checkpoint unless one is in progress or none is needed. Runs it to completion if
    /// `wait` is set or there is no worker. A checkpoint without enough space is deferred, which is
    /// an error if `wait` is set.
    pub(super) fn run_checkpoint(&mut self, wait: bool) -> Result<(), StoreFault> {
        if self.durable == self.header.last {
            return Ok(());
        }
        if self.checkpointing.in_progress.is_none()
            && !self.with_store(|this, store| this.prepare_checkpoint(store, wait))?
        {
            return if wait { Err(self.reject()) } else { Ok(()) };
        }
        self.with_store(|this, store| {
            if this.checkpointing.in_progress.is_none() {
                if !this.compact(store)? {
                    store.freeze();
                    if let Some(worker) = this.checkpointing.worker.as_ref().filter(|_| !wait) {
                        worker(Writeback::of(store));
                    }
                }
                this.slot.schedule_checkpoint(false, 0);
                this.checkpointing.in_progress = Some(this.header.last);
                this.reserve.iter().for_each(|reserve| reserve.on_checkpoint_started());
            }
            if wait || this.checkpointing.worker.is_none() {
                while store.step()? {}
            }
            Ok(())
        })?;
        self.poll_checkpoint();
        let Some(reserve) = self.reserve.clone().filter(|_| self.durable == self.header.last)
        else {
            return Ok(());
        };
        self.with_store(|_, store| store.growable().map_or(Ok(()), |file| reserve.shrink(file)))
    }

    /// True if a checkpoint may start. If the overlay has grown with the state, the pages that a snapshot had pinned are
    /// freed first. The checkpoint can then reuse them, and redb does not revisit them at each step.
    fn prepare_checkpoint(&mut self, store: &Store, force: bool) -> Result<bool, StoreFault> {
        // Freeing pages can truncate the file, so the space is checked afterwards.
        if store.limits().is_scaled && !self.low() && store.free_pinned_pages()? {
            self.reserve.iter().for_each(|reserve| reserve.invalidate_free_count());
        }
        self.has_space(store, force)
    }

    /// Makes room in the overlay for a transaction. A checkpoint that cannot keep up slows each transaction
    /// down a little, instead of stopping all of them when the overlay is full. Returns false if the overlay is
    /// full and the file has no space for it.
    pub(super) fn throttle(&mut self, store: &Store, cost: Cost) -> Result<bool, StoreFault> {
        if let (Some(reserve), Some(file)) = (&self.reserve, store.growable()) {
            reserve.prepare(cost.bytes, file)?;
        }
        let limits = store.limits();
        // At each checkpoint, a compaction copies the changes since the previous one on this
        // thread. Checkpoints must therefore be frequent.
        let allowed = if self.compacting.is_copying() { 0 } else { limits.throttle };
        for _ in 0..(THROTTLE_FACTOR * cost.bytes).div_ceil(limits.slice.max(1)) {
            let backlog = store.backlog();
            if backlog.frozen == 0 || backlog.bytes() <= allowed {
                break;
            }
            store.step()?;
        }
        if store.backlog().bytes() > limits.throttle {
            store.gate().commit.wait_for_progress(COMMIT_THROTTLE_FACTOR * cost.bytes);
        }
        let (added, mut has_space) = ((cost.rows, cost.bytes), false);
        while !self.has_room(store, added)? {
            // No later change may reach the file during a checkpoint.
            if store.step()? {
                continue;
            }
            has_space = has_space || self.has_space(store, true)?;
            match has_space {
                false => return Ok(store.backlog().bytes() <= limits.max),
                // Counting the free pages is slow, so write the entire overlay that they were
                // counted for.
                true if self.low() => store.drain()?,
                true => store.shrink()?,
            }
        }
        Ok(true)
    }

    /// Writes the whole overlay to the file if there is space, without making it durable.
    pub(super) fn spill(&mut self, store: &Store) -> Result<(), StoreFault> {
        while store.step()? {}
        if self.has_space(store, false)? { store.drain() } else { Ok(()) }
    }

    /// True if the overlay may be written, which the caller must then do. An error while it is written would close the
    /// store for reads too. No checkpoint may be in progress.
    fn has_space(&mut self, store: &Store, force: bool) -> Result<bool, StoreFault> {
        let (Some(reserve), Some(file)) = (self.reserve.clone(), store.growable()) else {
            return Ok(true);
        };
        let backlog = store.backlog();
        let can_write = |overlay: (usize, usize)| {
            reserve.can_write(overlay, file, force, || store.free_bytes())
        };
        let mut fits = can_write((backlog.rows, backlog.bytes()))?;
        if !fits {
            self.release_copy(store, &self.no_space());
            if store.free_pinned_pages()? {
                reserve.invalidate_free_count();
            }
            fits = self.footprint(store, force)?.map_or(Ok(false), can_write)?;
        }
        if fits {
            (self.checkpointing.footprint, self.checkpointing.measure_in) = (None, 0);
        }
        Ok(fits)
    }

    /// The overlay's [footprint](crate::reader::Reader::footprint). Measuring it is slow, so a
    /// deferred checkpoint measures only occasionally, unless `force` is set.
    fn footprint(
        &mut self,
        store: &Store,
        force: bool,
    ) -> Result<Option<(usize, usize)>, StoreFault> {
        let (checkpointing, last) = (&mut self.checkpointing, self.header.last);
        checkpointing.measure_in = checkpointing.measure_in.saturating_sub(1);
        let is_stale = checkpointing.footprint.is_none_or(|(at, _)| at != last);
        if is_stale && (force || checkpointing.measure_in == 0) {
            checkpointing.footprint = Some((last, store.read().footprint()?));
            checkpointing.measure_in = store.backlog().rows / ROWS_PER_ATTEMPT;
        }
        Ok(checkpointing.footprint.filter(|(at, _)| *at == last).map(|(_, footprint)| footprint))
    }

    fn no_space(&self) -> StoreFault {
        let cause = self.lacks().unwrap_or_default();
        StoreFault::Full { detail: format!("reserve space for the next growth: {cause}") }
    }

    /// Returns the error for an operation that lacked space before it modified the store. The store
    /// stays open.
    pub(super) fn reject(&mut self) -> StoreFault {
        self.can_skip_reopen = true;
        self.no_space()
    }

    /// True if the overlay is within its limit, and the disk has space for it with this many more rows and bytes.
    fn has_room(&self, store: &Store, (rows, bytes): (usize, usize)) -> Result<bool, StoreFault> {
        let backlog = store.backlog();
        if backlog.bytes() > store.limits().max {
            return Ok(false);
        }
        match (&self.reserve, store.growable()) {
            // A store that is low on space checks the overlay when it is about to write it.
            (Some(reserve), Some(file)) if backlog.rows > 0 && !reserve.low() => {
                reserve.covers((backlog.rows + rows, backlog.bytes() + bytes), file)
            }
            _ => Ok(true),
        }
    }

    /// Runs after each transaction, with the number of rows outside the revision history. Asks for a checkpoint if the
    /// overlay is large, and otherwise lets that of a large state wait. A compaction advances only with checkpoints.
    pub(super) fn schedule_checkpoint(&self, store: &Store, last: LogId, rows: u64) {
        let usual = MemoryShares::beside_cache(self.options.cache_bytes);
        let (shares, backlog) = (self.checkpointing.shares.unwrap_or(usual), store.backlog());
        let limits = Limits::of(shares, rows).replacing(store.limits(), backlog.bytes());
        store.set_limits(limits);
        let since = self.checkpointing.in_progress.unwrap_or(self.durable);
        let is_large = backlog.active > limits.checkpoint || backlog.removals > limits.removals;
        let is_due = is_large || self.compacting.is_copying();
        let wait = limits.checkpoint_wait(backlog.rows, last.index.0 - since.index.0);
        self.slot
            .schedule_checkpoint(is_due, if self.compacting.is_wanted(store) { 0 } else { wait });
    }

    pub(super) fn poll_checkpoint(&mut self) {
        let (Some(last), Some(store)) = (self.checkpointing.in_progress, &self.checkpointing.store)
        else {
            return;
        };
        if !store.is_checkpointing() {
            (self.durable, self.checkpointing.in_progress) = (last, None);
        }
    }

    /// Abandons the store as a crash would. Its worker may have seen a sync fail.
    pub(super) fn abandon(&mut self) {
        (self.checkpointing.in_progress, self.checkpointing.footprint) = (None, None);
        self.reserve.iter().for_each(|reserve| reserve.invalidate_free_count());
        if let Some(store) = self.checkpointing.store.take() {
            store.abandon();
            let shortfall = store.gate().failed_len().saturating_sub(store.gate().len());
            self.reserve
                .iter()
                .filter(|_| shortfall > 0)
                .for_each(|reserve| reserve.on_growth_failed(shortfall));
            self.must_recreate |= store.gate().sync_failed();
        }
    }
}
