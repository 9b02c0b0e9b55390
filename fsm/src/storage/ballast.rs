//! A preallocated file that holds the space for the next checkpoint, in case another program fills the disk.

use holdfast_log::disk::{Disk, DiskFile, Mode, grow_within, shrink_to};
use std::fmt::Debug;
use std::io;
use std::sync::{Mutex, PoisonError};

pub(crate) const BALLAST_FILE: &str = "store/reserve";
/// Space is released in small steps, because the other program may take it first.
const STEP_BYTES: u64 = 256 << 10;

/// Disk space that can be released when the store's file must grow.
pub(crate) trait SpareSpace: Debug + Send + Sync {
    /// Returns false if there was none.
    fn release_step(&self) -> io::Result<bool>;
}

/// The checkpoint thread may release space at any time, so each change takes the lock.
#[derive(Debug)]
pub(crate) struct Ballast<D>(pub(super) Mutex<D>);

impl<D: Disk> Ballast<D> {
    /// Grows to `bytes`, and deducts what that takes from `room`.
    pub(super) fn grow(&self, bytes: u64, room: &mut u64) -> io::Result<()> {
        let disk = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let file = match disk.open(BALLAST_FILE, Mode::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                disk.open(BALLAST_FILE, Mode::CreateNew)
            }
            file => file,
        };
        grow_within(&file?, bytes, room)
    }

    /// Shrinks to the size that `keep` chooses, given the current one. Returns the sizes before and after.
    pub(super) fn shrink(&self, keep: impl FnOnce(u64) -> u64) -> io::Result<(u64, u64)> {
        let disk = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let file = match disk.open(BALLAST_FILE, Mode::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((0, 0)),
            file => file?,
        };
        let before = file.allocated()?;
        let kept = keep(before);
        if kept < before {
            shrink_to(&file, kept)?;
        }
        Ok((before, file.allocated()?))
    }
}

impl<D: Disk> SpareSpace for Ballast<D> {
    fn release_step(&self) -> io::Result<bool> {
        self.shrink(|bytes| bytes.saturating_sub(STEP_BYTES)).map(|(before, after)| after < before)
    }
}
