//! Decides when to compact the store's file, and replaces it with the [copy](crate::compaction).
//!
//! Invariant: the copy replaces the live file only in place of a checkpoint, so the log already holds every entry in
//! it durably. A crash before the rename leaves the old file, and a leftover that the next start removes.

use super::{Metastore, RESTORE_CACHE, remove, sync_dir};
use crate::compaction::{Compaction, Slice, StoreCopy};
use crate::header::Header;
use crate::reserve::SpareSpace;
use crate::store::{NEW_FILE, STORE_FILE, Store, StoreOptions, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::Disk;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Compaction starts once the records have shrunk by this fraction of the file. A file is two to four times its
/// records, so the work is proportional to what was deleted.
const FILE_SHARE: u64 = 8;
/// They must also have shrunk by this fraction of the memory unit: 4 MiB on a real node.
const UNIT_SHARE: u64 = 16;
/// Each checkpoint copies this fraction of the memory unit: 1 MiB on a real node.
const SLICE_SHARE: usize = 64;
/// The same while an operator waits for the compaction: 8 MiB.
const REQUESTED_SLICE_SHARE: usize = 8;
/// Checkpoints between a failed attempt and the next one.
const RETRY_AFTER: u32 = 64;

type Report = Box<dyn Fn(Compaction) + Send + Sync>;

/// The compaction state of the file in use.
#[derive(Default)]
pub(super) struct CompactionState {
    /// How far the size of the records is below its peak since the last compaction started, in
    /// bytes.
    vacated: u64,
    /// The same since this file has been in use. Unlike `vacated`, it is never set to force a compaction.
    deleted: u64,
    /// A request was pending at the last checkpoint.
    was_requested: bool,
    /// The file's length was compared with the size of its first snapshot. This detects deletes
    /// from before the file was opened.
    measured: bool,
    /// The number of checkpoints until a failed compaction is retried.
    retry_in: u32,
    copy: Option<StoreCopy>,
    report: Option<Report>,
}

impl CompactionState {
    /// True if [`Self::record_changes`] needs the keys that change.
    pub(super) const fn is_copying(&self) -> bool {
        self.copy.is_some()
    }

    /// A transaction changed these keys, and the total size of the records by `growth` bytes.
    pub(super) fn record_changes(&mut self, growth: i64, keys: Vec<Vec<u8>>) {
        self.vacated = self.vacated.saturating_add_signed(-growth);
        self.deleted = self.deleted.saturating_add_signed(-growth);
        if let Some(copy) = &mut self.copy {
            copy.record_changes(keys);
        }
    }

    fn is_due(&mut self, store: &Store) -> bool {
        let (file, minimum) = (store.gate().len(), store.limits().unit as u64 / UNIT_SHARE);
        if let Some(live) = store.image_bytes().filter(|_| !self.measured) {
            self.measured = true;
            if file > live.saturating_add(minimum).saturating_mul(FILE_SHARE) {
                self.vacated = file;
            }
        }
        self.retry_in = self.retry_in.saturating_sub(1);
        self.retry_in == 0 && self.is_wanted(store)
    }

    /// True if a compaction starts at the next checkpoint, or at a later one after a failure.
    pub(super) fn is_wanted(&self, store: &Store) -> bool {
        self.vacated
            >= (store.limits().unit as u64 / UNIT_SHARE).max(store.gate().len() / FILE_SHARE)
    }

    fn report(&self, outcome: Compaction) {
        if let Some(report) = &self.report {
            report(outcome);
        }
    }
}

impl<D: Disk> Metastore<D> {
    /// Calls `report` after each attempt to compact the store's file. Compaction is automatic: it starts after large
    /// deletes, and advances with each checkpoint.
    pub fn report_compactions(&mut self, report: impl Fn(Compaction) + Send + Sync + 'static) {
        self.compacting.report = Some(Box::new(report));
    }

    /// Runs before a checkpoint, and copies one slice if a compaction is due or in progress. Returns true if the copy
    /// replaced the live file: everything that was applied is then durable.
    pub(super) fn compact(&mut self, live: &Arc<Store>) -> Result<bool, StoreFault> {
        self.slot.compaction.deleted.store(self.compacting.deleted, Ordering::Relaxed);
        let is_requested = self.slot.compaction.is_requested();
        if !std::mem::replace(&mut self.compacting.was_requested, is_requested) && is_requested {
            // A copy that started before the request may include records that were deleted since.
            self.compacting.copy = None;
        }
        let mut copy = match self.compacting.copy.take() {
            Some(copy) => copy,
            None if !self.compacting.is_due(live) && !is_requested => {
                return Ok(false);
            }
            None => match self.create_copy() {
                Ok(copy) => copy,
                Err(fault) => {
                    self.postpone(live, fault);
                    return Ok(false);
                }
            },
        };
        let share = if is_requested { REQUESTED_SLICE_SHARE } else { SLICE_SHARE };
        let slice = copy.read(live, (live.limits().unit / share).max(1))?;
        match self.advance(copy, slice) {
            Ok(None) => Ok(false),
            Ok(Some(compact)) => self.switch(live, compact).map(|()| true),
            Err(fault) => {
                self.postpone(live, fault);
                Ok(false)
            }
        }
    }

    /// Abandons the copy, if there is one.
    pub(super) fn abandon_compaction(&mut self) -> Result<(), StoreFault> {
        self.compacting.measured = false;
        self.reset_deleted();
        match self.compacting.copy.take() {
            Some(_) => remove(&self.disk, NEW_FILE),
            None => Ok(()),
        }
    }

    /// The store has no space for its overlay. No checkpoint will advance the copy, so its space is returned.
    pub(super) fn release_copy(&mut self, live: &Store, fault: &StoreFault) {
        if self.compacting.copy.take().is_some() {
            self.postpone(live, fault.clone());
        }
    }

    fn create_copy(&mut self) -> Result<StoreCopy, StoreFault> {
        remove(&self.disk, NEW_FILE)?;
        let cache_bytes = self.options.cache_bytes.min(RESTORE_CACHE);
        let options = StoreOptions { cache_bytes, ..self.options.clone() };
        let target = Store::create(&self.disk, NEW_FILE, &options, &Header::default(), 0)?;
        self.compacting.vacated = 0;
        Ok(StoreCopy::new(target))
    }

    /// Writes a slice. A complete copy is opened as every store is, with all checks, and returned.
    fn advance(&mut self, mut copy: StoreCopy, slice: Slice) -> Result<Option<Store>, StoreFault> {
        if !copy.write(slice)? {
            self.compacting.copy = Some(copy);
            return Ok(None);
        }
        drop(copy);
        let spare = self.reserve.clone().map(|reserve| reserve as Arc<dyn SpareSpace>);
        // A copy whose sync fails is removed, so the flag is not needed.
        let (compact, header) =
            Store::open(&self.disk, NEW_FILE, &self.options, spare, &mut false)?;
        assert_eq!(header, self.header, "the compact file holds exactly the applied state");
        Ok(Some(compact))
    }

    /// Replaces the live file. Current readers finish on the old file, which closes after the last
    /// of them.
    fn switch(&mut self, live: &Arc<Store>, compact: Store) -> Result<(), StoreFault> {
        self.disk
            .rename(NEW_FILE, STORE_FILE)
            .map_err(|e| disk_fault(&format!("rename {NEW_FILE}"), &e))?;
        sync_dir(&self.disk)?;
        let (before, after) = (live.gate().len(), compact.gate().len());
        let compact = Arc::new(compact);
        self.checkpointing.set_store(&compact);
        self.slot.exchange(compact);
        if let Some(reserve) = &self.reserve {
            // It was sized for the old file.
            reserve.release();
            reserve.invalidate_free_count();
        }
        self.reset_deleted();
        self.finish_compaction(Compaction::Done { before, after });
        Ok(())
    }

    fn reset_deleted(&mut self) {
        self.compacting.deleted = 0;
        self.slot.compaction.deleted.store(0, Ordering::Relaxed);
    }

    fn finish_compaction(&self, outcome: Compaction) {
        self.slot.compaction.finish(&outcome);
        self.compacting.report(outcome);
    }

    fn postpone(&mut self, live: &Store, fault: StoreFault) {
        (self.compacting.vacated, self.compacting.retry_in) = (live.gate().len(), RETRY_AFTER);
        self.finish_compaction(Compaction::Failed(fault));
        if let Err(fault) = remove(&self.disk, NEW_FILE) {
            self.compacting.report(Compaction::Failed(fault));
        }
    }
}
