//! Disk space that is reserved for the growth of the store's file.
//!
//! redb doubles its file when it runs out of pages. An error there closes the store, which then
//! serves no reads until it has been reopened and has replayed the log. The blocks for the next
//! growth are therefore allocated in advance, beyond the end of the file. If the file system cannot
//! preallocate, a separate *ballast* file holds the space, and is removed when the store needs it.
//!
//! Invariant: the overlay is written only if it fits into the reserve and the file's free pages.
//!
//! If the reserve cannot be allocated, the store is *low* on space. It keeps applying entries,
//! because an unapplied entry blocks reads, renewals and expiry. An overlay that does not fit stays
//! in memory; its entries are durable in the log. The store rejects entries only when that overlay
//! has reached its limit, and it stays open even then. A store that a snapshot is about to replace
//! releases its reserve, because recovery has priority.

use crate::store::{STORE_DIR, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::{Disk, DiskFile, Mode, is_full};
use std::fmt::Debug;
use std::io;
use std::sync::{Mutex, PoisonError};

/// The ballast file.
pub(crate) const BALLAST_FILE: &str = "store/reserve";
/// A temporary file that tests whether space is available.
pub(crate) const PROBE_FILE: &str = "store/probe";
/// The minimum and maximum reserve, in bytes. The minimum covers the growth of a new store by the
/// largest entry. The maximum is one redb region, which is the most that redb grows by.
const SIZE_RANGE: (u64, u64) = (1 << 20, 4 << 30);
/// The reserve to try if even the minimum does not fit. It is enough to bootstrap a cluster.
const FALLBACK_BYTES: u64 = 256 << 10;
/// Before each transaction, the reserve grows by the largest of: this many bytes, a fraction of its
/// target, and a multiple of the size of the entries. It is therefore complete long before the
/// pages of the last growth are used up.
const STEP_BYTES_MIN: u64 = 4 << 20;
const STEPS_MAX: u64 = 16;
const STEP_PER_ENTRY_BYTE: u64 = 16;
/// The estimated cost of a checkpoint: this many bytes, plus a multiple of the size of its rows.
const CHECKPOINT_COST: u64 = 16 << 10;
const COST_PER_BYTE: u64 = 4;
/// The fixed cost of a row in a checkpoint: a copy of its leaf, and a share of the branch pages.
const COST_PER_ROW: u64 = 4608;
/// A large value can make a file below this length grow by more than its length. Its later lengths are then
/// unpredictable, and up to half of the reserve may be unusable.
const SMALL_FILE: u64 = 4 << 20;

/// Zeros written at a time.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// Disk space that can be released when the store's file must grow.
pub(crate) trait SpareSpace: Debug + Send + Sync {
    /// Releases all of the space. Returns true if there was any.
    fn release(&self) -> bool;
}

/// The operations on the store's file that manage its space.
pub(crate) trait GrowableFile: Debug + Send + Sync {
    /// Length in bytes.
    fn len(&self) -> u64;
    /// The end of its allocated blocks.
    fn allocated_end(&self) -> u64;
    /// Preallocates blocks up to `end`. Returns false if the file system cannot guarantee them.
    fn reserve(&self, end: u64) -> io::Result<bool>;
    /// Releases the blocks beyond its length.
    fn release_preallocated(&self) -> io::Result<()>;
    /// Syncs the file if redb has written many bytes since the last sync.
    fn sync_if_due(&self) -> io::Result<()>;
}

/// The reserve of one store.
#[derive(Debug)]
pub(crate) struct Reserve<D: Disk> {
    disk: D,
    state: Mutex<State>,
    /// Held while the ballast file is extended or removed. The checkpoint thread may remove it at
    /// any time.
    ballast_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The length of the ballast file.
    ballast_bytes: u64,
    /// The error message, if the reserve could not be fully allocated.
    low: Option<String>,
    /// Bytes that may still be written before the free pages must be counted again.
    budget: u64,
    /// The file has not changed since its free pages were counted.
    is_counted: bool,
    /// The reserve that an overlay is waiting for, in bytes.
    needed: u64,
    /// The reserve is released, and is not refilled, because a snapshot or a restore needs the
    /// space.
    is_suspended: bool,
    /// An attempt to reserve space for a larger overlay has failed since the last checkpoint.
    is_capped: bool,
}

impl<D: Disk> Reserve<D> {
    /// Opens the reserve, and reuses the ballast file of an earlier process.
    pub(crate) fn open(disk: D) -> Self {
        let ballast_bytes =
            disk.open(BALLAST_FILE, Mode::Read).and_then(|file| file.len()).unwrap_or(0);
        Self {
            disk,
            state: Mutex::new(State { ballast_bytes, ..State::default() }),
            ballast_lock: Mutex::new(()),
        }
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// True if the store's next growth may fail for lack of space.
    pub(crate) fn low(&self) -> bool {
        self.with(|state| state.low.is_some())
    }

    /// The reason why the store is low on space, if it is.
    pub(crate) fn low_reason(&self) -> Option<String> {
        self.with(|state| state.low.clone())
    }

    /// Extends the reserve by one step before entries of this size are applied. On a full disk the
    /// store becomes low.
    pub(crate) fn prepare(&self, weight: usize, file: &dyn GrowableFile) -> Result<(), StoreFault> {
        // A store that applies entries is not waiting to be replaced.
        self.resume();
        if self.low() {
            return Ok(());
        }
        ignore_full(self.step(file, (weight as u64).saturating_mul(STEP_PER_ENTRY_BYTE)).map(drop))
    }

    /// True if an overlay with this many rows and bytes may be written now. Otherwise the store is
    /// low until there is space for it. `free` counts the bytes of the file's free pages. A store
    /// that is already low tries to allocate space only if `force` is set.
    pub(crate) fn can_write(
        &self,
        overlay: (usize, usize),
        file: &dyn GrowableFile,
        force: bool,
        free: impl FnOnce() -> Result<u64, StoreFault>,
    ) -> Result<bool, StoreFault> {
        let (cost, len) = (cost(overlay, file), file.len().max(1));
        let wanted = growth_for(cost, len).max(self.with(|state| state.needed));
        // Unless the store is low, either the reserve is complete or the file has just doubled.
        let is_small = !self.low() && cost <= len / 4;
        let mut fits = is_small || self.reserved_bytes(file) >= wanted;
        if fits {
            self.invalidate_free_count();
        } else {
            fits = self.try_spend(cost, file, free)?;
        }
        if !fits {
            self.with(|state| state.needed = wanted);
            if force || !self.low() {
                ignore_full(self.fill(file))?;
            }
            fits = self.reserved_bytes(file) >= wanted;
        }
        if fits {
            self.with(|state| (state.needed, state.is_counted) = (0, false));
        }
        Ok(fits)
    }

    /// Deducts `cost` from the free pages and the reserve. Returns false if they are too small.
    fn try_spend(
        &self,
        cost: u64,
        file: &dyn GrowableFile,
        free: impl FnOnce() -> Result<u64, StoreFault>,
    ) -> Result<bool, StoreFault> {
        if self.with(|state| state.budget < cost && !state.is_counted) {
            // The cost is an estimate, and free pages may be too scattered for a large value.
            let growth = self.possible_growth(file) / if file.len() < SMALL_FILE { 2 } else { 1 };
            let budget = free()? / 4 * 3 + growth;
            self.with(|state| (state.budget, state.is_counted) = (budget, true));
        }
        Ok(self.with(|state| {
            let budget = state.budget.checked_sub(cost);
            state.budget = budget.unwrap_or(state.budget);
            budget.is_some()
        }))
    }

    /// Call this when the number of free pages may have changed.
    pub(crate) fn invalidate_free_count(&self) {
        self.with(|state| (state.budget, state.is_counted) = (0, false));
    }

    /// The file failed to grow by this many bytes, so an estimate was wrong. Nothing is written until they are reserved.
    pub(crate) fn on_growth_failed(&self, bytes: u64) {
        self.with(|state| {
            (state.budget, state.is_counted, state.needed) = (0, true, bytes);
            state.low.get_or_insert_with(|| format!("its file cannot grow by {bytes} bytes"));
        });
    }

    /// Allows another attempt to reserve space for a larger overlay.
    pub(crate) fn on_checkpoint_started(&self) {
        self.with(|state| state.is_capped = false);
    }

    /// True if the reserve is large enough for an overlay with this many rows and bytes, after extending it if needed.
    pub(crate) fn covers(
        &self,
        overlay: (usize, usize),
        file: &dyn GrowableFile,
    ) -> Result<bool, StoreFault> {
        let len = file.len().max(1);
        let wanted = growth_for(cost(overlay, file), len);
        if self.reserved_bytes(file) >= wanted {
            return Ok(true);
        }
        if self.with(|state| state.is_capped) {
            return Ok(false);
        }
        // Reserving more than one growth is optional, so it must leave the same amount free for the
        // log and snapshots.
        let is_spare = if wanted > default_size(file) { self.probe(2 * wanted) } else { Ok(true) };
        let is_reserved =
            match is_spare.and_then(|is_spare| Ok(is_spare && file.reserve(len + wanted)?)) {
                Err(e) if is_full(&e) => false,
                result => result.map_err(|e| disk_fault("reserve space for a checkpoint", &e))?,
            };
        self.with(|state| state.is_capped = !is_reserved);
        Ok(is_reserved)
    }

    /// True if this many bytes can be preallocated. A failed attempt on the store's own file would release its reserve.
    fn probe(&self, bytes: u64) -> io::Result<bool> {
        let reserved = match self.disk.open(PROBE_FILE, Mode::CreateNew) {
            // The last removal has failed.
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                self.disk.open(PROBE_FILE, Mode::Write)
            }
            created => created,
        }?
        .reserve(bytes);
        self.disk.unlink(PROBE_FILE)?;
        reserved
    }

    /// Releases the space that [`Self::covers`] has reserved beyond the next growth. The overlay
    /// must be empty.
    pub(crate) fn shrink(&self, file: &dyn GrowableFile) -> Result<(), StoreFault> {
        if self.reserved_bytes(file) <= 2 * default_size(file) {
            return Ok(());
        }
        file.release_preallocated().map_err(|e| disk_fault("release reserved space", &e))?;
        self.invalidate_free_count();
        ignore_full(self.fill(file))
    }

    /// Releases the reserve for a snapshot, or for the store that replaces this one.
    pub(crate) fn suspend(&self, file: Option<&dyn GrowableFile>) {
        self.with(|state| state.is_suspended = true);
        self.invalidate_free_count();
        self.release();
        if let Some(file) = file {
            // If this fails, the operation that needs the space reports the full disk.
            file.release_preallocated().ok();
        }
    }

    /// A snapshot is using the released reserve. The store is low, so applying entries does not take the space back.
    pub(crate) fn on_lent_to_snapshot(&self) {
        self.with(|state| {
            state.low.get_or_insert_with(|| "a snapshot is using its reserved space".to_owned());
        });
    }

    /// Allows the reserve to be refilled after [`Self::suspend`].
    pub(crate) fn resume(&self) {
        self.with(|state| state.is_suspended = false);
    }

    /// Allocates the entire reserve, unless it is suspended.
    ///
    /// # Errors
    /// [`StoreFault::Full`] if there is no space, or any other disk fault. Space that was already
    /// reserved stays reserved.
    pub(crate) fn fill(&self, file: &dyn GrowableFile) -> Result<(), StoreFault> {
        if self.with(|state| state.is_suspended) {
            return Ok(());
        }
        while !self.step(file, STEP_BYTES_MIN)? {}
        Ok(())
    }

    /// The current size of the reserve.
    fn reserved_bytes(&self, file: &dyn GrowableFile) -> u64 {
        file.allocated_end().saturating_sub(file.len()).max(self.with(|state| state.ballast_bytes))
    }

    /// How far the file can grow within the reserve, given that each growth doubles it.
    fn possible_growth(&self, file: &dyn GrowableFile) -> u64 {
        let reserved = self.reserved_bytes(file);
        growths(file.len().max(1)).take_while(|grown| *grown <= reserved).last().unwrap_or(0)
    }

    /// Extends the reserve by one step. Returns true if it is now complete.
    fn step(&self, file: &dyn GrowableFile, step_bytes: u64) -> Result<bool, StoreFault> {
        let wanted = default_size(file).max(self.with(|state| state.needed));
        let reserved = self.reserved_bytes(file);
        let next = wanted.min(reserved + step_bytes.max(STEP_BYTES_MIN).max(wanted / STEPS_MAX));
        if reserved < wanted
            && let Err(e) = self.extend(file, next)
        {
            if reserved < FALLBACK_BYTES {
                // The store is low even if this succeeds.
                self.extend(file, FALLBACK_BYTES).ok();
            }
            self.with(|state| state.low = Some(e.to_string()));
            return Err(disk_fault("reserve space for the next growth", &e));
        }
        let is_complete = next == wanted || reserved >= wanted;
        if is_complete {
            self.with(|state| state.low = None);
        }
        Ok(is_complete)
    }

    fn extend(&self, file: &dyn GrowableFile, to: u64) -> io::Result<()> {
        let end = file.len() + to;
        let preallocated = match file.reserve(end) {
            // An earlier build used a ballast file on every file system.
            Err(e) if is_full(&e) && self.release() => file.reserve(end),
            preallocated => preallocated,
        };
        if preallocated? {
            self.release();
            return Ok(());
        }
        let _ballast_lock = self.ballast_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let ballast_bytes = self.with(|state| state.ballast_bytes);
        self.extend_ballast(ballast_bytes, to)?;
        self.with(|state| state.ballast_bytes = ballast_bytes.max(to));
        Ok(())
    }

    fn extend_ballast(&self, ballast_bytes: u64, wanted: u64) -> io::Result<()> {
        let file = match self.disk.open(BALLAST_FILE, Mode::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                self.disk.open(BALLAST_FILE, Mode::CreateNew)?
            }
            file => file?,
        };
        let mut at = ballast_bytes;
        while at < wanted {
            let step_bytes = usize::try_from(wanted - at).unwrap_or(usize::MAX).min(ZEROS.len());
            if let Err(e) = file.write_at(at, &ZEROS[..step_bytes]) {
                // Leave the last free bytes to other files. If truncation fails, the next failed
                // attempt truncates.
                file.set_len(ballast_bytes).ok();
                return Err(e);
            }
            at += step_bytes as u64;
        }
        // File systems delay allocation, so only a sync secures the blocks.
        file.sync()?;
        self.disk.sync_dir(STORE_DIR)
    }
}

/// Ignores a lack of space, which the store reports by being low.
fn ignore_full(result: Result<(), StoreFault>) -> Result<(), StoreFault> {
    match result {
        Err(StoreFault::Full { .. }) => Ok(()),
        other => other,
    }
}

/// The bytes that writing an overlay may allocate. A checkpoint needs at most one copy of each page.
fn cost((rows, bytes): (usize, usize), file: &dyn GrowableFile) -> u64 {
    CHECKPOINT_COST + (COST_PER_ROW * rows as u64).min(file.len()) + COST_PER_BYTE * bytes as u64
}

/// The reserve with which a file of this length can allocate `cost` bytes, even if it has no free page.
fn growth_for(cost: u64, len: u64) -> u64 {
    let cost = if len < SMALL_FILE { 2 * cost + len } else { cost };
    growths(len).find(|grown| *grown >= cost).unwrap_or(cost)
}

/// The reserve for the next growth of a file.
fn default_size(file: &dyn GrowableFile) -> u64 {
    file.len().clamp(SIZE_RANGE.0, SIZE_RANGE.1)
}

/// The total growth of a file of this length after it has grown once, twice, and so on.
fn growths(len: u64) -> impl Iterator<Item = u64> {
    std::iter::successors(Some(0), move |grown| Some(grown + (len + grown).min(SIZE_RANGE.1)))
        .skip(1)
}

impl<D: Disk> SpareSpace for Reserve<D> {
    fn release(&self) -> bool {
        let _ballast_lock = self.ballast_lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.with(|state| {
            let released = state.ballast_bytes > 0 && self.disk.unlink(BALLAST_FILE).is_ok();
            if released {
                state.ballast_bytes = 0;
            }
            released
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::mem_disk::{MemDisk, Op};

    #[test]
    fn probe_works_after_a_failed_removal() {
        let disk = MemDisk::new();
        disk.make_dir(crate::store::STORE_DIR).expect("a directory");
        let reserve = Reserve::open(disk.clone());
        disk.fail_next(Op::Unlink, PROBE_FILE);
        reserve.probe(1).expect_err("the removal fails");
        reserve.probe(1).expect("the disk works again");
        assert!(disk.files().is_empty());
    }
}
