//! Checkpoints, whose syncs the apply lane need not wait for.
//!
//! Keeps: `durable` rises only once the file has met the last sync of its checkpoint.

use super::Metastore;
use crate::backend::Deferring;
use crate::backlog::{Worker, Writeback};
use crate::store::{Store, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Entry, LogId};
use holdfast_log::disk::Disk;
use std::sync::Arc;

/// In a store that is larger than its cache each row changes a page of its own, or two. A checkpoint holds up applying
/// for as long as it takes to hand them over, and keeps them in memory until they are written.
const CROWDED: usize = 64;
/// Bytes of a page.
const PAGE: usize = 4096;

/// The file in use, and its checkpoint.
#[derive(Default)]
pub(super) struct Saving {
    worker: Option<Worker>,
    /// Kept until another one is opened: a reader may close the store at any time.
    file: Option<Arc<dyn Deferring>>,
    /// The last entry of the checkpoint that is under way, and how many operations the file has done at its end.
    begun: Option<(LogId, u64)>,
    /// Rows that were written since the last one began.
    rows: usize,
}

impl Saving {
    /// This store is in use from now on.
    pub(super) fn follow(&mut self, store: &Store) {
        self.file = store.deferring();
        self.defer();
    }

    fn defer(&self) {
        if let (Some(file), Some(worker)) = (self.file.clone(), self.worker.clone()) {
            file.defer(worker);
        }
    }

    fn gathering<T>(&self, commit: impl FnOnce() -> T) -> T {
        self.file.iter().for_each(|file| file.gather(true));
        let done = commit();
        self.file.iter().for_each(|file| file.gather(false));
        done
    }

    fn counts(&self) -> (u64, u64) {
        self.file.as_ref().map_or((0, 0), |file| file.counts())
    }
}

impl<D: Disk> Metastore<D> {
    /// Makes applying entries independent of the store's syncs. `worker` receives the pending
    /// writes. It must arrange for them to run soon and must not block. Call this once.
    pub fn write_behind(&mut self, worker: impl Fn(Writeback) + Send + Sync + 'static) {
        self.saving.worker = Some(Arc::new(worker));
        self.saving.defer();
    }

    /// Begins a checkpoint unless one is under way or none is needed, and sees how far it is, or `waits` for its end.
    pub(super) fn save(&mut self, waits: bool) -> Result<(), StoreFault> {
        if self.durable == self.header.last {
            return Ok(());
        }
        self.on_store(|me, store| {
            if me.saving.begun.is_none() {
                if !me.compact(store)? {
                    me.brake(store)?;
                    me.saving.gathering(|| store.commit(store.begin(false)?))?;
                }
                me.saving.rows = 0;
                me.slot.set_crowded(false);
                me.saving.begun = Some((me.header.last, me.saving.counts().1));
                me.reserve.iter().for_each(|reserve| reserve.saved());
            }
            let Some(file) = me.saving.file.as_ref().filter(|_| waits) else { return Ok(()) };
            let done = file.catch_up();
            store.gate().check()?;
            done.map_err(|e| disk_fault("write the store back", &e))
        })?;
        self.note_saved();
        Ok(())
    }

    /// Keeps the next checkpoint from freeing much at once, unless it is space that lacks.
    fn brake(&self, store: &Store) -> Result<(), StoreFault> {
        if self.saving.worker.is_none() || self.low() {
            store.long_reads.release();
            return Ok(());
        }
        store.long_reads.brake(self.saving.rows, || store.read())
    }

    /// Entries were refused for want of space. What brakes keep is freed by a commit, and no checkpoint would come while
    /// nothing is applied. This one makes nothing durable that was not.
    pub(super) fn free_what_is_kept(&mut self) -> Result<(), StoreFault> {
        self.on_store(|me, store| {
            if me.durable == me.header.last && store.long_reads.release() {
                me.saving.gathering(|| store.commit(store.begin(false)?))?;
                me.reserve.iter().for_each(|reserve| reserve.saved());
            }
            Ok(())
        })
    }

    /// These entries have changed so many rows; a long value counts as one for each of its pages. Where checkpoints hold
    /// up nothing else, many short ones are better than a long one.
    pub(super) fn note_written(&mut self, store: &Store, entries: &[Entry], rows: usize) {
        let pages = entries.iter().map(|entry| entry.weight() / PAGE).sum::<usize>();
        self.saving.rows += rows.max(entries.len()) + pages;
        let is_large = store.gate().len() > self.options.cache_bytes as u64;
        let is_behind = self.saving.worker.is_some();
        self.slot.set_crowded(is_behind && is_large && self.saving.rows >= CROWDED);
    }

    pub(super) fn note_saved(&mut self) {
        let Some((last, at_end)) = self.saving.begun else { return };
        if self.saving.counts().0 >= at_end {
            (self.durable, self.saving.begun) = (last, None);
        }
    }

    /// Lets the file go as a crash would. Its worker may have met a sync that failed.
    pub(super) fn retire(&mut self) {
        self.saving.begun = None;
        if let Some(file) = self.saving.file.take() {
            self.condemned |= file.retire().sync_failed();
        }
    }
}
