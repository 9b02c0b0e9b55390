//! Spare segments are preallocated and zero-filled, so that appends neither allocate blocks nor
//! extend the file. Compacted segments are recycled as spares. Their stale records never verify,
//! because checksums cover the segment id.

use crate::disk::{Disk, DiskFile, Mode};
use crate::fault::{create_fault, is_full, poison};
use crate::format::position::{BLOCK, LOG_DIR, Name, align_up, segment_name};
use crate::format::segment::{FIRST_BATCH, SegmentHeader};
use crate::sync::{AtomicBool, Ordering};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::traits::SpareWork;
use std::io;
use std::sync::Arc;

/// Bytes of one write while a file is filled: small, so that a large page-cache folio never forms.
const FILL_WRITE: usize = 64 << 10;
/// The bytes that one step of [`Spare`] fills and syncs. Appends share the disk, and filling an
/// entire segment at 125 MB/s would block them for half an election timeout.
const FILL_STEP: u64 = 256 << 10;
/// The step size while the log is waiting for the spare. More syncs would only delay it.
const URGENT_FILL_STEP: u64 = 1 << 20;

/// A spare lends space to a rename in steps of up to this many blocks.
const LOAN_STEP_BLOCKS: u64 = 16;
const LOAN_STEPS_MAX: u64 = 16;

/// The shortest file that serves as a spare for segments of this size.
pub(crate) const fn shortest_spare(segment_bytes: u64) -> u64 {
    segment_bytes / 2 + BLOCK
}

/// A complete spare on disk.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct SpareFile {
    pub(crate) number: u64,
    /// Its size when it was prepared. On a full disk, the file can be shorter.
    pub(crate) bytes: u64,
    /// True if this process prepared it, so no record was ever written with its number as the id.
    pub(crate) fresh: bool,
    /// True if it may contain the records of an earlier segment.
    pub(crate) used: bool,
}

/// State shared between the log and the spare being prepared.
#[derive(Debug, Default)]
pub(crate) struct SpareStatus {
    /// A spare is being made.
    pub(crate) busy: AtomicBool,
    /// The last attempt failed.
    pub(crate) failed: AtomicBool,
}

/// A spare segment under preparation.
#[derive(Debug)]
pub struct Spare<D: Disk> {
    disk: D,
    number: u64,
    bytes: u64,
    file: Option<D::File>,
    filled: u64,
    done: bool,
    /// True for a recycled segment. Its file already exists under the unfinished name.
    used: bool,
    /// The log may take no more space, so preparing it fails.
    pub(crate) exceeds_limit: bool,
    spare_status: Arc<SpareStatus>,
}

impl<D: Disk> Spare<D> {
    pub(crate) fn new(disk: D, number: u64, bytes: u64, spare_status: Arc<SpareStatus>) -> Self {
        spare_status.busy.store(true, Ordering::Release);
        Self {
            disk,
            number,
            bytes,
            file: None,
            filled: 0,
            done: false,
            used: false,
            exceeds_limit: false,
            spare_status,
        }
    }

    /// Prepares a compacted segment for reuse under this number.
    pub(crate) fn recycled(
        disk: D,
        number: u64,
        bytes: u64,
        spare_status: Arc<SpareStatus>,
    ) -> Self {
        let mut spare = Self::new(disk, number, bytes, spare_status);
        spare.used = true;
        spare
    }

    /// The finished spare, or `None` if it is not finished.
    pub(crate) fn finished(&self) -> Option<SpareFile> {
        let (number, bytes, used) = (self.number, self.bytes, self.used);
        self.done.then_some(SpareFile { number, bytes, fresh: true, used })
    }

    /// Runs all remaining steps.
    pub(crate) fn finish(mut self) -> Result<SpareFile, LogFault> {
        while !self.advance(URGENT_FILL_STEP)? {}
        self.finished().ok_or_else(|| poison("prepare a segment", "it was not finished"))
    }

    fn unfinished_path(&self) -> String {
        Name::Unfinished { number: self.number }.path()
    }

    fn advance(&mut self, step: u64) -> Result<bool, LogFault> {
        if self.done {
            return Ok(true);
        }
        self.try_step(step).map_err(|e| {
            self.spare_status.failed.store(true, Ordering::Release);
            create_fault("prepare the next segment", &e)
        })
    }

    fn try_step(&mut self, step: u64) -> io::Result<bool> {
        let path = self.unfinished_path();
        if self.used {
            // Durably erase the old header before the file gets the name of a usable spare.
            let file = self.disk.open(&path, Mode::Write)?;
            fill(&file, 0, FIRST_BATCH)?;
            match fill(&file, file.len()?, self.bytes) {
                // It has shrunk on a full disk, and is still useful.
                Err(e) if is_full(&e) => file.set_len(file.len()? / BLOCK * BLOCK)?,
                filled => filled?,
            }
            file.sync()?;
            return self.name(&path);
        }
        if self.exceeds_limit {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the log exceeds its share of the disk",
            ));
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let file = none.insert(self.disk.open(&path, Mode::CreateNew)?);
                // On a full disk this is retried every second, so fail before writing anything.
                file.reserve(self.bytes)?;
                file
            }
        };
        let end = (self.filled + step).min(self.bytes);
        fill(file, self.filled, end)?;
        file.sync()?;
        self.filled = end;
        if self.filled < self.bytes {
            return Ok(false);
        }
        self.name(&path)
    }

    fn name(&mut self, path: &str) -> io::Result<bool> {
        let (to, least) = (Name::Spare { number: self.number }.path(), shortest_spare(self.bytes));
        rename_with_loan(&self.disk, (path, &to), path, least, |_, _| Ok(()))?;
        self.disk.sync_dir(LOG_DIR)?;
        self.done = true;
        Ok(true)
    }
}

impl<D: Disk> SpareWork for Spare<D> {
    fn step(&mut self) -> Result<bool, LogFault> {
        self.advance(FILL_STEP)
    }

    fn is_recycled(&self) -> bool {
        self.used
    }
}

impl<D: Disk> Drop for Spare<D> {
    fn drop(&mut self) {
        self.spare_status.busy.store(false, Ordering::Release);
        if (self.file.is_some() || self.used) && !self.done {
            self.file = None;
            // What cannot be removed now is removed by the next open.
            self.disk.unlink(&self.unfinished_path()).ok();
        }
    }
}

/// Writes zeros over `from..to`.
pub(crate) fn fill<F: DiskFile>(file: &F, mut from: u64, to: u64) -> io::Result<()> {
    static ZEROS: [u8; FILL_WRITE] = [0; FILL_WRITE];
    while from < to {
        let piece = usize::try_from(to - from).unwrap_or(FILL_WRITE).min(FILL_WRITE);
        file.write_at(from, &ZEROS[..piece])?;
        from += piece as u64;
    }
    Ok(())
}

/// Creates a complete spare synchronously.
pub(crate) fn make_now<D: Disk>(disk: &D, number: u64, bytes: u64) -> Result<SpareFile, LogFault> {
    Spare::new(disk.clone(), number, bytes, Arc::default()).finish()
}

/// Renames a spare to the number `unique`, so that the id is not reused even after a crash. Returns
/// it with its length, which is at least `needed`.
pub(crate) fn take_spare<D: Disk>(
    disk: &D,
    spare: SpareFile,
    unique: u64,
    needed: u64,
) -> Result<(D::File, u64), LogFault> {
    let (path, needed) = (Name::Spare { number: unique }.path(), align_up(needed));
    if spare.number != unique {
        let from = Name::Spare { number: spare.number }.path();
        rename_with_loan(disk, (&from, &path), &from, needed, |_, _| Ok(()))
            .and_then(|()| disk.sync_dir(LOG_DIR))
            .map_err(|e| create_fault("take a spare segment", &e))?;
    }
    let opened = disk.open(&path, Mode::Write).and_then(|file| Ok((file.len()?, file)));
    let (bytes, file) = opened.map_err(|e| poison("take a spare segment", e))?;
    fill(&file, bytes, needed).map_err(|e| create_fault("extend a segment", &e))?;
    Ok((file, bytes.max(needed)))
}

/// Gives a spare whose header is durable the name of its segment, and returns that name. On a full
/// disk the file may shrink to `least` bytes, which updates the header.
pub(crate) fn name_segment<D: Disk>(
    disk: &D,
    header: &mut SegmentHeader,
    least: u64,
) -> io::Result<String> {
    let from = Name::Spare { number: header.unique }.path();
    let path = segment_name(header.first, header.unique).path();
    rename_with_loan(disk, (&from, &path), &from, least, |file, shorter| {
        header.bytes = shorter;
        file.write_at(0, &header.blocks())
    })?;
    Ok(path)
}

/// Renames a file, even on a disk without a free block. If the directory must grow, ext4 needs one
/// block, and XFS about 256 KiB of which it uses one block. The spare at `lender` provides that
/// space from its end, and preallocates the unused part again. It does not become shorter than
/// `least`. `shrunk` receives each new length before the spare is synced.
pub(crate) fn rename_with_loan<D: Disk>(
    disk: &D,
    (from, to): (&str, &str),
    lender: &str,
    least: u64,
    mut shrunk: impl FnMut(&D::File, u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut result = disk.rename(from, to);
    if !result.as_ref().is_err_and(is_full) {
        return result;
    }
    let file = disk.open(lender, Mode::Write)?;
    let (blocks, allocated) = (file.len()? / BLOCK, file.allocated()? / BLOCK);
    let step = (blocks / 16).clamp(1, LOAN_STEP_BLOCKS);
    // The first step releases only what an earlier loan has returned.
    let lengths = (0..=LOAN_STEPS_MAX).map(|steps| blocks.saturating_sub(steps * step) * BLOCK);
    for length in lengths.take_while(|length| *length >= least.min(blocks * BLOCK)) {
        file.set_len(length)?;
        shrunk(&file, length)?;
        file.sync()?;
        result = disk.rename(from, to);
        if !result.as_ref().is_err_and(is_full) {
            break;
        }
    }
    let mut attempts = (file.len()? / BLOCK..=allocated).rev().map(|it| file.reserve(it * BLOCK));
    attempts.find(|attempt| !attempt.as_ref().is_err_and(is_full)).transpose()?;
    result
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::mem_disk::MemDisk;

    #[test]
    fn spare_is_synced_incrementally() {
        let disk = MemDisk::new();
        disk.make_dir(LOG_DIR).unwrap();
        let mut spare = Spare::new(disk.clone(), 1, 4 * FILL_STEP, Arc::default());
        for steps in 1..4 {
            assert!(!spare.step().unwrap());
            assert_eq!(disk.counts().log.syncs, steps);
        }
        assert!(spare.step().unwrap());
    }
}
