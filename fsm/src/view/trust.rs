//! The full scan that verifies a store against its digest, and the scrub that verifies its file afterwards.

use super::{ReadError, Slot, View};
use crate::header::HEADER_KEY;
use crate::reader::{Flow, Reader, Tally};
use crate::storage::pace::Pace;
use crate::store::Store;
use holdfast_consensus::fault::StoreFault;
use holdfast_partitions::metadata::Trust;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The bytes that one call of [`View::scrub`] verifies.
pub const SCRUB_STEP_BYTES: u64 = 256 << 10;

/// The result of one step of a [`DigestWalk`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum WalkStep {
    /// There are more records to scan.
    More,
    /// The store passed; it is trusted until it is closed.
    Passed,
    /// The store was closed or replaced during the scan. Start again.
    Replaced,
}

/// A full scan of an open store's records, in bounded steps. It holds a read transaction, which
/// pins its pages until the scan ends.
pub struct DigestWalk {
    view: View,
    reader: Arc<Reader>,
    /// Keeps the store open; it is sealed, not dropped, when it is replaced.
    store: Arc<Store>,
    generation: u64,
    /// The last key that was scanned.
    cursor: Vec<u8>,
    tally: Tally,
    pace: Arc<Pace>,
    unscanned: u64,
}

impl DigestWalk {
    /// Scans up to `rows` more records.
    ///
    /// # Errors
    /// [`ReadError::Store`] if the records contradict the digest, or cannot be read; the store is
    /// closed.
    pub fn step(&mut self, rows: usize) -> Result<WalkStep, ReadError> {
        if self.view.generation() != self.generation {
            return Ok(WalkStep::Replaced);
        }
        match self.scan(rows.max(1)) {
            Ok(false) => Ok(WalkStep::More),
            Ok(true) => Ok(self.view.slot.mark_verified(self.generation)),
            Err(_) if self.view.generation() != self.generation => Ok(WalkStep::Replaced),
            Err(fault) => {
                let reached = self.reader.header.last.index;
                Err(self.view.close_on_fault(self.generation, reached, fault))
            }
        }
    }

    /// Scans up to `rows` records. Returns true at the end.
    fn scan(&mut self, rows: usize) -> Result<bool, StoreFault> {
        let (mut left, mut last) = (rows, None);
        let (tally, cursor) = (&mut self.tally, &self.cursor);
        self.reader.scan_from(cursor, |key, value| {
            if key == HEADER_KEY || key == cursor {
                return Ok(Flow::Continue);
            }
            if left == 0 {
                return Ok(Flow::Stop);
            }
            left -= 1;
            tally.add(key, value)?;
            last = Some(key.to_vec());
            Ok(Flow::Continue)
        })?;
        if left == 0 {
            self.unscanned = self.unscanned.saturating_sub(rows as u64);
            self.pace.set_remaining(self.unscanned);
            self.cursor = last.unwrap_or_default();
            return Ok(false);
        }
        self.tally.check(&self.reader.header)?;
        if self.view.needs_density() {
            self.store.measure_density(&self.reader.base)?;
        }
        Ok(true)
    }
}

impl Slot {
    /// Records that the store of this generation has passed its scan.
    fn mark_verified(&self, generation: u64) -> WalkStep {
        self.with(|state| {
            if state.generation != generation {
                return WalkStep::Replaced;
            }
            state.verified = Some(generation);
            WalkStep::Passed
        })
    }
}

impl View {
    /// Starts a full scan of the open store. Checksums show only that the pages are as redb wrote
    /// them. The scan shows that they hold the records of the header.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn walk(&self) -> Result<DigestWalk, ReadError> {
        let (generation, _, store, _) = self.open_store()?;
        self.slot.unscanned_bytes.store(0, Ordering::Relaxed);
        let unscanned = store.read().header.counts.total();
        Ok(DigestWalk {
            view: self.clone(),
            reader: store.read(),
            pace: store.pacer.begin_scan(unscanned),
            store,
            generation,
            cursor: Vec::new(),
            tally: Tally::default(),
            unscanned,
        })
    }

    /// Verifies [`SCRUB_STEP_BYTES`] of the store's file against their checksums, past redb's cache and the kernel's. A pass
    /// starts at zero. Returns the next offset, or `None` at the end of the file.
    ///
    /// Invariant: a bit that has flipped on the device is found, even if no read ever misses a cache.
    ///
    /// # Errors
    /// [`ReadError::Store`] if a block differs or cannot be read; the store is closed.
    pub fn scrub(&self, offset: u64) -> Result<Option<u64>, ReadError> {
        let (generation, _, store, _) = self.open_store()?;
        let next = store.scrub(offset, SCRUB_STEP_BYTES);
        next.map_err(|fault| self.close_on_fault(generation, store.read().header.last.index, fault))
    }

    /// Measures the store's pages if its budget needs that, and restarts the count for [`Self::is_scrub_due`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn remeasure(&self) -> Result<(), ReadError> {
        let (generation, _, store, _) = self.open_store()?;
        self.slot.unscanned_bytes.store(0, Ordering::Relaxed);
        if !self.needs_density() {
            return Ok(());
        }
        let reader = store.read();
        let measured = store.measure_density(&reader.base);
        measured
            .map(drop)
            .map_err(|fault| self.close_on_fault(generation, reader.header.last.index, fault))
    }

    /// True if the budget needs a measurement of the pages, and no standing snapshot takes one.
    fn needs_density(&self) -> bool {
        self.space_status().is_some_and(|it| it.snapshots_on_demand && it.needs_density)
    }

    /// True if a standing snapshot would have made a second copy of the whole store by now, but the store has none.
    #[doc(hidden)]
    #[must_use]
    pub fn is_scrub_due(&self) -> bool {
        let unscanned = self.slot.unscanned_bytes.load(Ordering::Relaxed);
        self.space_status().is_some_and(|it| {
            it.snapshots_on_demand && unscanned > it.usage.state.min(it.log_share)
        })
    }

    /// True if a store is open, and has passed its scan since it was opened.
    #[doc(hidden)]
    #[must_use]
    pub fn is_scanned(&self) -> bool {
        self.slot.with(|state| state.store.is_some() && state.verified == Some(state.generation))
    }

    /// How far the open store is trusted.
    ///
    /// # Errors
    /// [`ReadError::Closed`] if there is none.
    pub fn trust(&self) -> Result<Trust, ReadError> {
        Ok(self.open_store()?.3)
    }
}
