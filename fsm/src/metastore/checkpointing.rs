//! Decides when the overlay is written to the file, and bounds its size.
//!
//! Invariant: `durable` rises only after the last sync of its checkpoint has succeeded.
//!
//! A checkpoint starts before any operation that depends on the store's durability, and at the
//! first of these triggers:
//!
//! | trigger | normally | with 100,000 to two million rows |
//! |---|---|---|
//! | time since the first change | 5 s | longer as more rows change, up to 270 s |
//! | size of the applied entries | 64 MiB, or 8 MiB for streams | more as more rows change, up to 256 MiB |
//! | changes in the overlay | at most 3/4 of its limit | 3/4 of its limit |
//! | removed rows | 12,288 | 12,288 |
//! | trimmed history | the overlay's limit | the overlay's limit |
//!
//! With 100,000 rows or more, a checkpoint rewrites a page for nearly every change. Waiting longer
//! lets more changes share a page, which saves writes. The longer wait ends after 750,000 entries,
//! to bound the time of a restart.
//!
//! A graceful stop takes a checkpoint first, unless that would write more than 16 MiB.

use super::Metastore;
use crate::memory::MemoryShares;
use crate::storage::overlay::Limits;
use crate::store::Store;
use crate::writeback::Writeback;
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

/// The store in use, and its checkpoint.
#[derive(Default)]
pub(super) struct CheckpointState {
    worker: Option<Box<dyn Fn(Writeback) + Send + Sync>>,
    /// Kept until another one is opened, because a reader may close the store at any time.
    store: Option<Arc<Store>>,
    /// The last entry of the checkpoint in progress.
    in_progress: Option<LogId>,
    /// `None` if the store has no memory budget.
    shares: Option<MemoryShares>,
}

impl CheckpointState {
    /// Switches to this store.
    pub(super) fn set_store(&mut self, store: &Arc<Store>) {
        self.store = Some(Arc::clone(store));
        self.share_memory(store);
    }

    /// Hands the checkpoint in progress to the worker.
    pub(super) fn dispatch(&self, store: &Arc<Store>) {
        self.worker.iter().for_each(|worker| worker(Writeback::of(store)));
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
    pub fn share_memory(&mut self, shares: MemoryShares) {
        self.checkpointing.shares = Some(shares);
        self.checkpointing.store.iter().for_each(|store| self.checkpointing.share_memory(store));
    }

    /// Starts a checkpoint unless one is in progress or none is needed. Runs it to completion if
    /// `wait` is set or there is no worker. A checkpoint pauses while the disk is full, which is an
    /// error if `wait` is set.
    pub(super) fn run_checkpoint(&mut self, wait: bool) -> Result<(), StoreFault> {
        let is_blocked = self.with_store(|this, store| {
            if wait {
                this.unblock(store)?;
            }
            if this.checkpointing.in_progress.is_none() {
                this.start_checkpoint(store, wait)?;
            }
            if wait || this.checkpointing.worker.is_none() {
                while store.step()? {}
            }
            Ok(store.is_blocked())
        })?;
        self.poll_checkpoint();
        self.with_store(|this, store| this.update_space(store))?;
        if wait && is_blocked { Err(self.reject()) } else { Ok(()) }
    }

    fn start_checkpoint(&mut self, store: &Arc<Store>, wait: bool) -> Result<(), StoreFault> {
        // The checkpoint can then reuse the pages that a snapshot had pinned, and redb does not revisit them at each step.
        if store.limits().is_scaled || self.low() || store.pacer.is_urgent() {
            store.free_pinned_pages()?;
        }
        if !self.compact(store)? && self.durable != self.header.last {
            store.freeze();
            if !wait {
                self.checkpointing.dispatch(store);
            }
        }
        self.slot.schedule_checkpoint(false, 0);
        self.checkpointing.in_progress = Some(self.header.last);
        Ok(())
    }

    /// Makes room in the overlay for a transaction. A checkpoint that cannot keep up slows each transaction
    /// down a little, instead of stopping all of them when the overlay is full. Returns false if the overlay is
    /// full and the file has no space for it.
    pub(super) fn throttle(
        &mut self,
        store: &Arc<Store>,
        bytes: usize,
    ) -> Result<bool, StoreFault> {
        let limits = store.limits();
        // At each checkpoint, a compaction copies the changes since the previous one on this
        // thread. Checkpoints must therefore be frequent.
        let allowed = if self.compacting.is_copying() { 0 } else { limits.throttle };
        for _ in 0..(THROTTLE_FACTOR * bytes).div_ceil(limits.slice.max(1)) {
            let backlog = store.backlog();
            if backlog.frozen == 0 || backlog.bytes() <= allowed {
                break;
            }
            store.step()?;
        }
        if store.backlog().bytes() > limits.throttle {
            store.gate().commit.wait_for_progress(COMMIT_THROTTLE_FACTOR * bytes);
        }
        while store.backlog().bytes() > limits.max {
            if !self.unblock(store)? {
                return Ok(false);
            }
            // No later change may reach the file during a checkpoint.
            if !store.step()? && !store.is_checkpointing() {
                store.shrink()?;
            }
        }
        Ok(true)
    }

    /// Returns the error for an operation that lacked space before it modified the store. The store
    /// stays open.
    pub(super) fn reject(&mut self) -> StoreFault {
        self.can_skip_reopen = true;
        let cause = self.lacks().unwrap_or_default();
        StoreFault::Full { detail: format!("write a checkpoint: {cause}") }
    }

    /// Runs after each transaction, with the number of rows outside the revision history. Asks for a checkpoint if the
    /// overlay is large, and otherwise lets that of a large state wait. A compaction advances only with checkpoints.
    pub(super) fn schedule_checkpoint(&self, store: &Store, last: LogId, rows: u64) {
        let usual = MemoryShares::beside_cache(self.options.cache_bytes);
        let (shares, backlog) = (self.checkpointing.shares.unwrap_or(usual), store.backlog());
        let limits = Limits::of(shares, rows).replacing(store.limits(), backlog.bytes());
        store.set_limits(limits);
        let since = self.checkpointing.in_progress.unwrap_or(self.durable);
        let is_large = backlog.active > limits.checkpoint
            || backlog.removals > limits.removals
            || backlog.trimmed > limits.max as u64;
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
        self.checkpointing.in_progress = None;
        if let Some(store) = self.checkpointing.store.take() {
            store.abandon();
            self.sync_failed |= store.gate().sync_failed();
        }
    }
}
