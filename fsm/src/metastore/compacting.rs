//! Decides when to compact the store's file, and replaces it with the [copy](crate::storage::compaction).
//!
//! Invariant: the copy replaces the live file only in place of a checkpoint, so the log already holds every entry in
//! it durably. A crash before the rename leaves the old file, and a leftover that the next start removes.

use super::{Metastore, RESTORE_CACHE, remove, sync_dir};
use crate::header::Header;
use crate::storage::Density;
use crate::storage::budget::scaled;
use crate::storage::compaction::{Compaction, Slice, StoreCopy};
use crate::storage::file::File;
use crate::storage::space::{Borrowed, Space};
use crate::store::{Model, NEW_FILE, STORE_FILE, Store, StoreOptions, disk_fault, open_existing};
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_log::disk::{Disk, Mode};
use std::sync::Arc;

/// Compaction starts once the records have shrunk by this fraction of the file. A file is two to four times its
/// records, so the work is proportional to what was deleted.
const FILE_SHARE: u64 = 8;
/// They must also have shrunk by this fraction of the memory unit: 4 MiB on a real node.
const UNIT_SHARE: u64 = 16;
/// Each checkpoint copies this fraction of the memory unit: 1 MiB on a real node.
const SLICE_SHARE: usize = 64;
/// The same while the compaction may hurry: 8 MiB.
const HURRIED_SLICE_SHARE: usize = 8;
/// Checkpoints or seconds between a failed attempt and the next one.
const RETRY_AFTER: u32 = 64;

/// The seconds for which a compaction in place waits for the leader to trim the history. That may make room for a copy.
const TRIM_PATIENCE: u32 = 10;

type Report = Box<dyn Fn(Compaction) + Send + Sync>;

/// The compaction state of the file in use.
#[derive(Default)]
pub(super) struct CompactionState {
    /// How far the size of the records is below its peak since the last compaction started, in
    /// bytes.
    vacated: u64,
    /// A request was pending at the last checkpoint.
    was_requested: bool,
    /// The copy may use the reserve.
    borrows_reserve: bool,
    /// The copy only shrinks a store at rest, so it ends if writes resume.
    is_optional: bool,
    /// The store was closed in order to compact its file in place.
    is_closed: bool,
    /// The number of checkpoints until a failed compaction is retried.
    retry_in: u32,
    /// The same for a compaction in place. A failed copy does not delay it, because it is the remedy for that.
    retry_in_place_in: u32,
    /// The seconds for which the file has needed a compaction in place.
    oversized_for: u32,
    /// A copy of the state at this index was no smaller than the file, so another one would not be either.
    futile_at: Option<Index>,
    copy: Option<StoreCopy<Model>>,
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
        if let Some(copy) = &mut self.copy {
            copy.record_changes(keys);
        }
    }

    /// Detects deletes from before the file was opened.
    pub(super) fn on_opened(&mut self, store: &Store) {
        let needed = store.read().state_bytes() + store.limits().unit as u64 / UNIT_SHARE;
        let is_wasteful = store.allocated().is_ok_and(|file| file / FILE_SHARE > needed);
        self.vacated = if is_wasteful { store.gate().len() } else { 0 };
    }

    pub(super) const fn count_down(&mut self) {
        self.retry_in = self.retry_in.saturating_sub(1);
        self.retry_in_place_in = self.retry_in_place_in.saturating_sub(1);
    }

    pub(super) fn borrowed(&self) -> Result<Borrowed, StoreFault> {
        let copy = self.copy.as_ref().map_or(Ok(0), |copy| copy.target.allocated())?;
        Ok(Borrowed { copy, reserve: self.is_copying() && self.borrows_reserve })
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
        // A copy of a stand-in would replace the file that it stands in for.
        if self.is_standing_in {
            return Ok(false);
        }
        let is_requested = self.slot.compaction.is_requested();
        if !std::mem::replace(&mut self.compacting.was_requested, is_requested) && is_requested {
            // A copy that started before the request may include records that were deleted since.
            self.compacting.copy = None;
        }
        self.compacting.count_down();
        if self.compacting.copy.is_none()
            && (is_requested || self.is_compaction_due(live))
            && let Err(fault) = self.create_copy(live, is_requested)
        {
            self.postpone(live, fault);
        }
        let Some(mut copy) = self.compacting.copy.take() else { return Ok(false) };
        self.space.iter_mut().for_each(Space::invalidate);
        let share = if self.may_hurry() { HURRIED_SLICE_SHARE } else { SLICE_SHARE };
        let slice = copy.read(live, (live.limits().unit / share).max(1))?;
        match self.advance(live, copy, &slice) {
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
        match self.compacting.copy.take() {
            Some(_) => remove(&self.disk, NEW_FILE),
            None => Ok(()),
        }
    }

    fn is_compaction_due(&self, live: &Store) -> bool {
        let space = self.space.as_ref();
        (self.compacting.is_wanted(live) || space.is_some_and(Space::wants_compaction))
            && self.compacting.retry_in == 0
            && self.compacting.futile_at != Some(self.header.last.index)
            && !live.is_blocked()
            && space.is_none_or(|it| it.compaction_fits(false).is_some())
    }

    /// True if an operator waits for the compaction, or few writes would wait for it.
    fn may_hurry(&self) -> bool {
        self.slot.compaction.is_requested()
            || self.low()
            || self.space.as_ref().is_some_and(Space::is_at_rest)
    }

    /// Ends a compaction that is in the way of writes. Returns true if one should advance without waiting for entries.
    pub(super) fn review_compaction(&mut self, live: &Store) -> Result<bool, StoreFault> {
        let is_tight = self.space.as_ref().is_some_and(Space::is_tight);
        let lacks_space = live.is_blocked() || is_tight && !self.compacting.borrows_reserve;
        let is_hopeless = live.is_blocked() && self.slot.compaction.is_requested();
        if lacks_space && self.compacting.copy.take().is_some() || is_hopeless {
            self.postpone(
                live,
                StoreFault::Full { detail: "writes need the space of its copy".to_owned() },
            );
        }
        if self.compacting.is_optional && !self.may_hurry() {
            self.abandon_compaction()?;
        }
        let is_started = self.compacting.is_copying() || self.slot.compaction.is_requested();
        Ok(self.may_hurry()
            && self.restoring.is_none()
            && !self.is_standing_in
            && (is_started || self.is_compaction_due(live)))
    }

    /// The last resort for a file that has outgrown its share so far that no copy fits. The error closes the store. Call it
    /// once a second.
    pub(super) fn close_if_oversized(&mut self) -> Result<(), StoreFault> {
        let Some(space) = &self.space else { return Ok(()) };
        let is_idle = !self.compacting.is_copying() && self.restoring.is_none();
        let is_oversized = is_idle
            && !self.is_standing_in
            && self.compacting.retry_in_place_in == 0
            && space.is_oversized();
        let oversized_for = &mut self.compacting.oversized_for;
        *oversized_for = if is_oversized { oversized_for.saturating_add(1) } else { 0 };
        let awaits_trim = self.history.bytes > space.status.usage.history_limit
            && *oversized_for <= TRIM_PATIENCE;
        if space.budget.asks_to_close(self.options.group, is_oversized && !awaits_trim) {
            self.compacting.is_closed = true;
            self.compacting.retry_in_place_in = RETRY_AFTER;
            return Err(StoreFault::Full {
                detail: "its file is being compacted in place".to_owned(),
            });
        }
        Ok(())
    }

    /// Lets the next member close its store. One that has failed to reopen must not hold the others up.
    pub(super) fn end_turn(&self) {
        if let Some(space) = &self.space {
            space.budget.asks_to_close(self.options.group, false);
        }
    }

    /// Runs before the file is reopened. redb commits each step, so an interruption loses nothing.
    pub(super) fn compact_in_place(&mut self) -> Result<(), StoreFault> {
        if !std::mem::take(&mut self.compacting.is_closed) {
            return Ok(());
        }
        self.space
            .iter()
            .try_for_each(|it| it.release_ballast().and_then(|()| it.release_spare()))?;
        let (file, before) = open_existing(&self.disk, STORE_FILE, Mode::Write)?;
        let mut file = File::open(file, self.options.cache_bytes, None, None)?;
        let compacted = file.compact();
        self.sync_failed |= file.io.gate.sync_failed();
        compacted?;
        let after = file.io.gate.len();
        // Only an attempt that has returned nothing delays the next one.
        if after < before {
            self.compacting.retry_in = 0;
            self.compacting.retry_in_place_in = 0;
        }
        self.finish_compaction(Compaction::Done { before, after });
        Ok(())
    }

    fn create_copy(&mut self, live: &Store, is_requested: bool) -> Result<(), StoreFault> {
        remove(&self.disk, NEW_FILE)?;
        let is_needed = self.low() || self.space.as_ref().is_some_and(Space::exceeds_share);
        self.compacting.is_optional = !self.compacting.is_wanted(live) && !is_needed;
        if let Some(space) = &self.space {
            let full = || StoreFault::Full { detail: "a copy of its file does not fit".to_owned() };
            self.compacting.borrows_reserve =
                space.compaction_fits(is_requested).ok_or_else(full)?;
            if self.compacting.borrows_reserve {
                self.compacting.is_optional = space.low.is_none();
                space.release_spare()?;
            }
        }
        let cache_bytes = self.options.cache_bytes.min(RESTORE_CACHE);
        let options = StoreOptions { cache_bytes, ..self.options.clone() };
        let target = Store::create(&self.disk, NEW_FILE, &options, &Header::default(), 0)?;
        (self.compacting.vacated, self.compacting.copy) = (0, Some(StoreCopy::new(target)));
        Ok(())
    }

    /// Writes a slice. A complete copy is opened as a store, and returned.
    fn advance(
        &mut self,
        live: &Store,
        mut copy: StoreCopy<Model>,
        slice: &Slice<Model>,
    ) -> Result<Option<Store>, StoreFault> {
        if !copy.write(slice)? {
            self.compacting.copy = Some(copy);
            return Ok(None);
        }
        // Measuring the pages would stall this thread. They take at most the whole file, and no more than before.
        let bytes = live.read().state_bytes();
        let before = live.density();
        let pages = scaled(bytes, before.pages, before.bytes).min(copy.target.allocated()?);
        copy.target.set_density(Density { bytes, pages });
        let summary = Some(copy.target.into_summary());
        // A copy whose sync fails is removed, so the flag is not needed.
        let (compact, header) =
            Store::open(&self.disk, NEW_FILE, &self.options, self.ballast(), summary, &mut false)?;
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
        self.compacting.futile_at = (after >= before).then_some(self.header.last.index);
        self.keep_summary(&compact);
        let compact = Arc::new(compact);
        self.checkpointing.set_store(&compact);
        self.slot.exchange(compact);
        // An export that still reads the old file keeps all of it on the disk.
        live.pacer.add(before);
        self.finish_compaction(Compaction::Done { before, after });
        Ok(())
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
