//! The file of one open store. It is sparse, so it takes space only for the pages that redb has written.
//!
//! redb's operations wait in memory, in order, in two situations:
//! - redb writes when it opens a file, but a rejected store must stay unmodified as evidence.
//! - Any error closes the database, but a store on a full disk must keep serving reads.
//!
//! Invariant: the disk has seen a prefix of redb's operations, which is a state that a crash could leave.

use super::checksums::BLOCK;
use super::{Checksums, Gate, unreadable};
use crate::storage::ballast::SpareSpace;
use holdfast_log::disk::{DiskFile, is_full};
use redb::{BackendError, StorageBackend};
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// A checkpoint syncs the file whenever this many bytes are unsynced. The log shares the disk, and would otherwise wait for the
/// sync of a whole checkpoint.
const UNSYNCED_MAX: u64 = 1 << 20;

#[derive(Debug)]
enum Op<B> {
    Write(u64, B),
    SetLen(u64),
    Sync,
}

#[derive(Debug)]
pub(crate) struct StoreFile {
    file: Box<dyn DiskFile>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) checksums: Checksums,
    /// Bytes written since the last sync.
    unsynced: AtomicU64,
    /// False if the file's owner paces the syncs.
    pub(crate) paces_syncs: AtomicBool,
    /// Bytes that redb has written since the file was opened.
    written: AtomicU64,
    /// Space that is released if the disk is full. For a file without it, a full disk is an error.
    spare: Option<Arc<dyn SpareSpace>>,
    /// Changes only while `buffered` is locked.
    is_buffering: AtomicBool,
    buffered: Mutex<VecDeque<Op<Vec<u8>>>>,
    /// Held during a sync. The kernel reports a failure only once, so no sync may succeed during or
    /// after a failed one.
    sync_lock: Mutex<()>,
    /// Shared while the file and its checksums change. The scrub takes it to see both at rest.
    change_lock: RwLock<()>,
}

impl StoreFile {
    /// Nothing is written until [`Self::flush_buffered`].
    pub(crate) fn new(
        file: Box<dyn DiskFile>,
        spare: Option<Arc<dyn SpareSpace>>,
        checksums: Checksums,
    ) -> io::Result<Self> {
        let gate = Arc::new(Gate { len: file.len()?.into(), ..Gate::default() });
        let (unsynced, buffered, sync_lock) = Default::default();
        let is_buffering = AtomicBool::new(true);
        let written = AtomicU64::new(0);
        Ok(Self {
            file,
            gate,
            checksums,
            unsynced,
            paces_syncs: AtomicBool::new(true),
            written,
            spare,
            is_buffering,
            buffered,
            sync_lock,
            change_lock: RwLock::default(),
        })
    }

    fn buffered(&self) -> MutexGuard<'_, VecDeque<Op<Vec<u8>>>> {
        self.buffered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_buffering(&self) -> bool {
        self.is_buffering.load(Ordering::Acquire)
    }

    pub(crate) fn allocated(&self) -> io::Result<u64> {
        self.file.allocated()
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Executes the buffered operations in order, and stops buffering. It can be repeated if the disk is full.
    pub(crate) fn flush_buffered(&self) -> io::Result<()> {
        loop {
            let mut buffered = self.buffered();
            let Some(op) = buffered.front() else {
                self.is_buffering.store(false, Ordering::Release);
                return Ok(());
            };
            self.gate.check_open()?;
            self.execute(op)?;
            buffered.pop_front();
        }
    }

    /// Releases the unwritten blocks of a file that is not sparse, such as a copy or one of release 0.1.3. Nothing may
    /// write meanwhile.
    pub(crate) fn make_sparse(&self) -> io::Result<()> {
        if self.allocated()? < self.file.len()? {
            return Ok(());
        }
        self.file.set_len(self.file.len()?)?;
        // Splitting an extent can need a block. The file then stays as it is.
        self.checksums
            .punch_zeros(&*self.file)
            .or_else(|e| if is_full(&e) { Ok(()) } else { Err(e) })
    }

    /// Reads up to `bytes` after any hole at `offset` from the device, and verifies them. Returns the offset after them, or
    /// `None` at the end of the file.
    pub(crate) fn scrub(&self, offset: u64, bytes: u64) -> io::Result<Option<u64>> {
        let offset = self.file.skip_hole(offset) / BLOCK as u64 * BLOCK as u64;
        // A concurrent write can cause a mismatch. Only then is it worth making the writers wait.
        self.verify_stored(offset, bytes).or_else(|_| {
            let _at_rest = self.change_lock.write().unwrap_or_else(PoisonError::into_inner);
            // The device is known to lack some writes.
            if self.is_buffering() || self.gate.sync_failed() {
                return Ok(Some(offset + bytes));
            }
            self.verify_stored(offset, bytes)
        })
    }

    fn verify_stored(&self, offset: u64, bytes: u64) -> io::Result<Option<u64>> {
        let len = self.gate.len().saturating_sub(offset).min(bytes);
        if len == 0 {
            return Ok(None);
        }
        let mut piece = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        self.file.read_from_device(offset, &mut piece).map_err(unreadable)?;
        self.checksums.verify_confirmed(offset, &piece).map(|()| Some(offset + len))
    }

    /// True if an operation that has failed with this error can wait for space.
    pub(crate) fn can_wait(&self, error: &io::Error) -> bool {
        is_full(error) && self.spare.is_some() && !self.gate.sync_failed()
    }

    fn submit(&self, op: &Op<&[u8]>) -> io::Result<()> {
        self.gate.check_open()?;
        let waiting = self.is_buffering().then(|| self.buffered()).filter(|_| self.is_buffering());
        let mut buffered = match waiting {
            Some(buffered) => buffered,
            None => match self.execute(op) {
                Err(e) if self.can_wait(&e) => self.buffered(),
                result => return self.gate.record_error("write", result),
            },
        };
        self.is_buffering.store(true, Ordering::Release);
        buffered.push_back(match *op {
            Op::Write(offset, data) => Op::Write(offset, data.to_vec()),
            Op::SetLen(len) => Op::SetLen(len),
            Op::Sync => Op::Sync,
        });
        Ok(())
    }

    fn execute(&self, op: &Op<impl AsRef<[u8]>>) -> io::Result<()> {
        loop {
            let result = match op {
                Op::Write(offset, data) => {
                    self.unsynced.fetch_add(data.as_ref().len() as u64, Ordering::AcqRel);
                    self.file.write_at(*offset, data.as_ref())
                }
                Op::SetLen(len) => self.file.set_len(*len),
                Op::Sync => return self.sync_through(),
            };
            if !result.as_ref().is_err_and(is_full) {
                return result;
            }
            if !self.spare.as_ref().map_or(Ok(false), |spare| spare.release_step())? {
                self.gate.full_at.store(self.allocated()?.max(1), Ordering::Release);
                return result;
            }
        }
    }

    fn sync_through(&self) -> io::Result<()> {
        let _sync_lock = self.sync_lock.lock().unwrap_or_else(PoisonError::into_inner);
        if self.gate.sync_failed() {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        // The sync may not cover concurrent writes.
        let before = self.unsynced.load(Ordering::Acquire);
        let result = self.file.sync();
        if result.is_ok() {
            self.unsynced.fetch_sub(before, Ordering::AcqRel);
        } else {
            self.gate.sync_failed.store(true, Ordering::Release);
        }
        self.gate.record_error("sync", result)
    }

    /// Syncs the file if redb has written many bytes since the last sync.
    pub(crate) fn sync_if_due(&self) -> io::Result<()> {
        let is_due = self.unsynced.load(Ordering::Acquire) > UNSYNCED_MAX
            && self.paces_syncs.load(Ordering::Relaxed);
        if is_due { self.sync_through() } else { Ok(()) }
    }

    /// Reads from the disk, and applies the buffered operations to the result.
    fn read_buffered(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (buffered, end) = (self.buffered(), offset + out.len() as u64);
        if end > self.gate.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let before = |len: u64| usize::try_from(len.min(end).saturating_sub(offset)).unwrap_or(0);
        let is_resized = buffered.iter().any(|op| matches!(op, Op::SetLen(_)));
        let (stored, rest) =
            out.split_at_mut(before(if is_resized { self.file.len()? } else { end }));
        if !stored.is_empty() {
            self.file.read_at(offset, stored)?;
        }
        rest.fill(0);
        for op in buffered.iter() {
            match op {
                Op::Write(at, data) => patch(offset, out, *at, data),
                Op::SetLen(len) => out[before(*len)..].fill(0),
                Op::Sync => {}
            }
        }
        Ok(())
    }
}

/// Copies the overlapping part of `data` into `out`. They start at the file positions `at` and
/// `offset`.
fn patch(offset: u64, out: &mut [u8], at: u64, data: &[u8]) {
    let from = at.max(offset);
    let to = (at + data.len() as u64).min(offset + out.len() as u64);
    if from < to {
        let index = |position: u64, base: u64| {
            usize::try_from(position - base).expect("a position inside a buffer in memory")
        };
        out[index(from, offset)..index(to, offset)]
            .copy_from_slice(&data[index(from, at)..index(to, at)]);
    }
}

/// The backend of one open store file.
#[derive(Debug)]
pub(crate) struct Backend(pub(crate) Arc<StoreFile>);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.gate.check_open()?;
        Ok(self.0.gate.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.gate.check_open()?;
        let read = match self.0.is_buffering() {
            true => self.0.read_buffered(offset, out),
            false => self.0.file.read_at(offset, out),
        };
        let read = read.map_err(unreadable).and_then(|()| self.0.checksums.verify(offset, out));
        Ok(self.0.gate.record_error("read", read)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _changing = self.0.change_lock.read().unwrap_or_else(PoisonError::into_inner);
        self.0.submit(&Op::SetLen(len))?;
        self.0.checksums.truncate(len);
        self.0.gate.len.store(len, Ordering::Release);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.submit(&Op::Sync)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let is_header = offset + data.len() as u64 <= BLOCK as u64;
        let is_aligned = offset.is_multiple_of(BLOCK as u64) && data.len().is_multiple_of(BLOCK);
        assert!(is_header || is_aligned, "the checksums rely on redb writing whole blocks");
        let _changing = self.0.change_lock.read().unwrap_or_else(PoisonError::into_inner);
        self.0.submit(&Op::Write(offset, data))?;
        self.0.checksums.record(offset, data);
        self.0.written.fetch_add(data.len() as u64, Ordering::Relaxed);
        if self.0.gate.commit.count(data.len()) {
            self.0.sync_if_due()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::fault::StoreFault;
    use holdfast_log::MemDisk;
    use holdfast_log::disk::{Disk, Mode};

    static ZEROS: [u8; 256 << 10] = [0; 256 << 10];

    fn buffering_file(disk: &MemDisk) -> Backend {
        let file = disk.open("store/a", Mode::Write).unwrap();
        Backend(Arc::new(StoreFile::new(Box::new(file), None, Checksums::default()).unwrap()))
    }

    #[test]
    fn buffered_writes_are_readable_but_do_not_reach_the_disk() {
        let files = [("store/a".to_owned(), vec![1u8; 10])];
        let disk = MemDisk::from_files(files.into());
        let before = disk.trace_hash();
        let backend = buffering_file(&disk);
        backend.write(8, &[2; 4]).unwrap();
        backend.set_len(11).unwrap();
        backend.set_len(20).unwrap();
        backend.sync_data().unwrap();
        assert_eq!(backend.len().unwrap(), 20);
        let mut seen = [9u8; 20];
        backend.read(0, &mut seen).unwrap();
        let mut want = [0u8; 20];
        want[..8].fill(1);
        want[8..11].fill(2);
        assert_eq!(seen, want);
        assert!(backend.read(15, &mut [0; 6]).is_err(), "beyond the end");
        assert_eq!(disk.trace_hash(), before, "nothing has reached the disk");
        backend.0.flush_buffered().unwrap();
        assert_eq!(disk.files()["store/a"], want);
    }

    #[test]
    fn reader_reports_corruption_found_by_checkpoint() {
        let (gate, found) = (Gate::default(), StoreFault::Untrusted("a corrupt page".to_owned()));
        gate.fail(found.clone());
        assert_eq!(gate.run("read a record", || gate.check_open()), Err(found.clone()));
        assert_eq!(gate.check(), Err(found));
    }

    #[test]
    fn commit_syncs_periodically_and_sync_failure_is_permanent() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = buffering_file(&disk);
        backend.0.flush_buffered().unwrap();
        let write = || (0..64).try_for_each(|n| backend.write(n << 16, &ZEROS));
        backend.0.gate.commit.run(write).unwrap();
        assert_eq!(disk.counts().store.syncs, 12);
        disk.fail_next(holdfast_log::mem_disk::Op::Sync, "store/a");
        assert!(backend.0.gate.commit.run(write).is_err());
        assert!(backend.sync_data().is_err());
    }

    #[test]
    fn page_eviction_during_commit_does_not_sync() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = buffering_file(&disk);
        backend.0.flush_buffered().unwrap();
        let evict = || (0..32).for_each(|n| backend.write(n << 16, &ZEROS).unwrap());
        backend.0.gate.commit.run(|| std::thread::scope(|scope| drop(scope.spawn(evict))));
        assert_eq!(disk.counts().store.syncs, 0);
    }

    #[test]
    fn sealed_file_rejects_all_io() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = buffering_file(&disk);
        backend.0.flush_buffered().unwrap();
        backend.0.gate.seal();
        let before = disk.trace_hash();
        assert!(backend.write(0, &[2]).is_err());
        assert!(backend.set_len(0).is_err());
        assert!(backend.sync_data().is_err());
        assert!(backend.read(0, &mut [0]).is_err());
        assert!(!backend.0.gate.sync_failed(), "a closed gate is not a failed sync");
        assert_eq!(disk.trace_hash(), before);
    }
}
