//! The store's file as redb sees it: a [`DiskFile`] behind a gate.
//!
//! redb writes when a database is dropped, and that write would make effects durable that the log
//! does not cover yet, or touch a file whose sync has failed. So every database is
//! *sealed* before it is dropped: behind a closed gate nothing reaches the disk any more. A store
//! that ends this way is in the state of its last checkpoint, exactly as after kill -9; since
//! checkpoints use quick-repair, opening it again is cheap.

mod commit;

use crate::panic_guard::contained;
use crate::reserve::{GiveUp, Growing};
use crate::store::disk_fault;
use commit::Commit;
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::{DiskFile, is_full};
use redb::StorageBackend;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// Bytes written at a time when blocks are reserved.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// What is known about the health of one open store file.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    sealed: AtomicBool,
    /// Set once a sync has failed: the file must never be used again, since its pages may read
    /// back as written and yet be lost.
    sync_failed: AtomicBool,
    /// Length of the file, in bytes.
    len: AtomicU64,
    /// Length that the file was to get when there was no space for it.
    missed: AtomicU64,
    /// The first error that the disk gave.
    first: Mutex<Option<io::Error>>,
    /// The fault that ended a checkpoint. Whoever uses the store next reports it, on any thread.
    failure: OnceLock<StoreFault>,
    pub(crate) commit: Commit,
}

impl Gate {
    /// Lets nothing through from now on.
    pub(crate) fn seal(&self) {
        self.sealed.store(true, Ordering::Release);
    }

    /// Seals the gate because of a fault that no caller has seen yet.
    pub(crate) fn fail(&self, fault: StoreFault) {
        self.failure.get_or_init(|| fault);
        self.seal();
    }

    /// Length of the store's file as far as it is written, in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// How long the file was to become when there was no space for it; 0 if there always was.
    pub(crate) fn missed(&self) -> u64 {
        self.missed.load(Ordering::Acquire)
    }

    pub(crate) fn sync_failed(&self) -> bool {
        self.sync_failed.load(Ordering::Acquire)
    }

    /// Runs one call of redb that does `what`. If it panics, nothing reaches the file any more.
    pub(crate) fn run<T, E: Into<redb::Error>>(
        &self,
        what: &str,
        act: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, StoreFault> {
        match contained(act) {
            Ok(result) => result.map_err(|e| self.fault(what, e)),
            Err(text) => {
                self.seal();
                let damage =
                    || StoreFault::Untrusted(format!("{what}: the file is corrupt: {text}"));
                Err(self.first_fault(what).unwrap_or_else(damage))
            }
        }
    }

    /// The fault to report when the store failed with `error` while doing `what`. redb latches
    /// and wraps errors; the first one from the disk says what really happened.
    fn fault(&self, what: &str, error: impl Into<redb::Error>) -> StoreFault {
        let error = error.into();
        self.first_fault(what).unwrap_or_else(|| match error {
            error if is_damaged(&error) => {
                StoreFault::Untrusted(format!("{what}: the file is corrupt: {error}"))
            }
            other => StoreFault::Poisoned { detail: format!("{what}: {other}") },
        })
    }

    /// The fault that ended a checkpoint, or else the one that the disk gave first.
    fn first_fault(&self, what: &str) -> Option<StoreFault> {
        if let Some(fault) = self.failure.get() {
            return Some(fault.clone());
        }
        let first = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        first.as_ref().map(|error| match is_damage(error.kind()) {
            true => StoreFault::Untrusted(format!("{what}: the file is corrupt: {error}")),
            false => disk_fault(what, error),
        })
    }

    /// Returns the fault that has closed the gate, if any. redb may go on for long without noticing.
    pub(crate) fn check(&self) -> Result<(), StoreFault> {
        let closed = self.sealed.load(Ordering::Acquire);
        closed.then(|| self.first_fault("write the store back")).flatten().map_or(Ok(()), Err)
    }

    /// Fails if the gate is sealed.
    pub(crate) fn pass(&self) -> io::Result<()> {
        if self.sealed.load(Ordering::Acquire) {
            return Err(io::Error::other("the store is closed"));
        }
        Ok(())
    }

    fn note<T>(&self, operation: &str, result: io::Result<T>) -> io::Result<T> {
        if let Err(e) = &result {
            let mut first = self.first.lock().unwrap_or_else(PoisonError::into_inner);
            first.get_or_insert_with(|| io::Error::new(e.kind(), format!("{operation}: {e}")));
        }
        result
    }
}

/// Errors that say something of the file's content, not of the disk: what is no database, and a
/// page that lies behind the end.
fn is_damage(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// Errors of redb that a healthy file of ours never gives: a version, a table or a type of a table
/// that we never wrote.
fn is_damaged(error: &redb::Error) -> bool {
    use redb::Error as E;
    match error {
        E::Io(e) => is_damage(e.kind()),
        E::Corrupted(_)
        | E::UpgradeRequired(_)
        | E::TableDoesNotExist(_)
        | E::TableIsMultimap(_)
        | E::TableTypeMismatch { .. }
        | E::TypeDefinitionChanged { .. } => true,
        _ => false,
    }
}

/// A checkpoint syncs the file whenever this many bytes are unsynced. The log shares the disk, and would otherwise wait for the
/// sync of a whole checkpoint.
const UNSYNCED: u64 = 256 << 10;

/// Something that redb asked of a file that is still held.
#[derive(Debug)]
enum HeldOp {
    Write(u64, Vec<u8>),
    SetLen(u64),
    Sync,
}

/// The file of one open store. While it is *held*, what redb writes stays in memory, in order.
/// redb writes when it opens a file, and a refused store must keep every byte as evidence: so a
/// store is opened and looked at before the first byte of it changes.
#[derive(Debug)]
pub(crate) struct StoreFile<F> {
    file: F,
    gate: Arc<Gate>,
    /// Have the blocks before the file grows, so that a full disk shows in one place, before any page is
    /// written there.
    reserve: bool,
    /// End of the blocks that the file was given so far; not above its length if there are none.
    ready: AtomicU64,
    /// Bytes written since the last sync.
    unsynced: AtomicU64,
    /// What is given up where there is no space to grow.
    keeps: Option<Arc<dyn GiveUp>>,
    is_held: AtomicBool,
    held: Mutex<Vec<HeldOp>>,
    /// Held while the length or the reserved blocks change. One thread may reserve while another writes a checkpoint.
    sizing: Mutex<()>,
    /// Held during a sync. The kernel reports a failure only once, so no sync may succeed beside or after a failed one.
    syncing: Mutex<()>,
}

impl<F: DiskFile> StoreFile<F> {
    pub(crate) fn new(
        file: F,
        gate: Arc<Gate>,
        reserve: bool,
        keeps: Option<Arc<dyn GiveUp>>,
        held: bool,
    ) -> Self {
        let is_held = AtomicBool::new(held);
        gate.len.store(file.len().unwrap_or(0), Ordering::Release);
        let (ready, unsynced) = (AtomicU64::new(0), AtomicU64::new(0));
        let (held, sizing, syncing) = Default::default();
        Self { file, gate, reserve, ready, unsynced, keeps, is_held, held, sizing, syncing }
    }

    /// Carries out what was held back, in its order, and holds nothing from now on.
    pub(crate) fn release(&self) -> io::Result<()> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        for op in held.drain(..) {
            match op {
                HeldOp::Write(offset, data) => self.write_through(offset, &data)?,
                HeldOp::SetLen(len) => self.resize_through(len)?,
                HeldOp::Sync => self.sync_through()?,
            }
        }
        self.is_held.store(false, Ordering::Release);
        Ok(())
    }

    fn hold(&self, op: impl FnOnce() -> HeldOp) -> bool {
        let is_held = self.is_held.load(Ordering::Acquire);
        if is_held {
            self.held.lock().unwrap_or_else(PoisonError::into_inner).push(op());
        }
        is_held
    }

    fn write_through(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.unsynced.fetch_add(data.len() as u64, Ordering::AcqRel);
        let result = match self.file.write_at(offset, data) {
            // Where changed bytes go to a new place, a write to blocks that are there needs space too.
            Err(e) if is_full(&e) && self.gives_up() => self.file.write_at(offset, data),
            written => written,
        };
        self.gate.note("write", result)
    }

    fn sizing(&self) -> MutexGuard<'_, ()> {
        self.sizing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees the blocks beyond the file's length. Invariant: the length cannot change meanwhile, or pages would be cut.
    fn trim(&self, _sizing: &MutexGuard<'_, ()>) -> io::Result<()> {
        self.ready.store(0, Ordering::Release);
        self.file.set_len(self.gate.len())
    }

    fn resize_through(&self, len: u64) -> io::Result<()> {
        let _sizing = self.sizing();
        let result = self.file.len().and_then(|old| match len > old && self.reserve {
            true => match self.grow(old, len) {
                Err(e) if is_full(&e) && self.gives_up() => self.grow(old, len),
                grown => grown,
            },
            false => self.file.set_len(len).inspect(|()| self.ready.store(0, Ordering::Release)),
        });
        match &result {
            Ok(()) => self.gate.len.store(len, Ordering::Release),
            Err(e) if is_full(e) => self.gate.missed.store(len, Ordering::Release),
            Err(_) => {}
        }
        self.gate.note("resize", result)
    }

    fn sync_through(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.gate.sync_failed() {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        // What is written meanwhile may not be covered.
        let before = self.unsynced.load(Ordering::Acquire);
        let result = self.file.sync();
        if result.is_ok() {
            self.unsynced.fetch_sub(before, Ordering::AcqRel);
        } else {
            self.gate.sync_failed.store(true, Ordering::Release);
        }
        self.gate.note("sync", result)
    }

    fn gives_up(&self) -> bool {
        self.keeps.as_ref().is_some_and(|keeps| keeps.give_up())
    }

    /// Nothing is written if the blocks were had before.
    fn grow(&self, from: u64, to: u64) -> io::Result<()> {
        if to <= self.ready() || self.file.reserve(to)? {
            return self.file.set_len(to);
        }
        let mut at = from;
        while at < to {
            let piece = usize::try_from(to - at).unwrap_or(usize::MAX).min(ZEROS.len());
            self.file.write_at(at, &ZEROS[..piece])?;
            at += piece as u64;
        }
        Ok(())
    }

    /// Length as redb sees it.
    fn seen_len(&self) -> io::Result<u64> {
        let mut len = self.gate.note("length", self.file.len())?;
        if self.is_held.load(Ordering::Acquire) {
            for op in self.held.lock().unwrap_or_else(PoisonError::into_inner).iter() {
                match op {
                    HeldOp::Write(offset, data) => len = len.max(offset + data.len() as u64),
                    HeldOp::SetLen(to) => len = *to,
                    HeldOp::Sync => {}
                }
            }
        }
        Ok(len)
    }

    /// Reads the file as redb sees it: what is on the disk, then what is held over it.
    fn read_held(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let end = offset + out.len() as u64;
        if end > self.seen_len()? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        out.fill(0);
        let on_disk = self.gate.note("length", self.file.len())?.saturating_sub(offset);
        let on_disk = usize::try_from(on_disk).unwrap_or(usize::MAX).min(out.len());
        self.gate.note("read", self.file.read_at(offset, &mut out[..on_disk]))?;
        for op in self.held.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            match op {
                HeldOp::Write(at, data) => patch(offset, out, *at, data),
                HeldOp::SetLen(len) if *len < end => {
                    let kept = usize::try_from(len.saturating_sub(offset)).unwrap_or(usize::MAX);
                    out[kept..].fill(0);
                }
                HeldOp::SetLen(_) | HeldOp::Sync => {}
            }
        }
        Ok(())
    }
}

impl<F: DiskFile> Growing for StoreFile<F> {
    fn len(&self) -> u64 {
        self.gate.len()
    }

    fn ready(&self) -> u64 {
        self.ready.load(Ordering::Acquire)
    }

    fn reserve(&self, end: u64) -> io::Result<bool> {
        let sizing = self.sizing();
        let before = self.ready();
        let result = self.file.reserve(end);
        match &result {
            Ok(true) => self.ready.store(end.max(before), Ordering::Release),
            Ok(false) => {}
            Err(_) => {
                // It may have taken the last free blocks, which belong to others.
                self.trim(&sizing)?;
                if before > self.gate.len() && self.file.reserve(before)? {
                    self.ready.store(before, Ordering::Release);
                }
            }
        }
        result
    }

    fn give_back(&self) -> io::Result<()> {
        self.trim(&self.sizing())
    }

    fn settle(&self) -> io::Result<()> {
        let much = self.unsynced.load(Ordering::Acquire) > UNSYNCED;
        if much { self.sync_through() } else { Ok(()) }
    }
}

/// Copies the part of `data` (at `at`) that lies in `out` (at `offset`).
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
pub(crate) struct Backend<F>(pub(crate) Arc<StoreFile<F>>);

impl<F: DiskFile> StorageBackend for Backend<F> {
    fn len(&self) -> io::Result<u64> {
        self.0.gate.pass()?;
        self.0.seen_len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.gate.pass()?;
        if self.0.is_held.load(Ordering::Acquire) {
            return self.0.read_held(offset, out);
        }
        self.0.gate.note("read", self.0.file.read_at(offset, out))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.gate.pass()?;
        if self.0.hold(|| HeldOp::SetLen(len)) {
            return Ok(());
        }
        self.0.resize_through(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.gate.pass()?;
        if self.0.hold(|| HeldOp::Sync) {
            return Ok(());
        }
        self.0.sync_through()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.gate.pass()?;
        if self.0.hold(|| HeldOp::Write(offset, data.to_vec())) {
            return Ok(());
        }
        self.0.write_through(offset, data)?;
        if self.0.gate.commit.count(data.len()) { self.0.settle() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::MemDisk;
    use holdfast_log::disk::{Disk, Mode};

    fn held_file(disk: &MemDisk) -> Backend<<MemDisk as Disk>::File> {
        let file = disk.open("store/a", Mode::Write).unwrap();
        Backend(Arc::new(StoreFile::new(file, Arc::new(Gate::default()), false, None, true)))
    }

    #[test]
    fn a_held_file_reads_as_written_and_changes_only_when_it_is_released() {
        let files = [("store/a".to_owned(), vec![1u8; 10])];
        let disk = MemDisk::from_files(files.into());
        let before = disk.trace_hash();
        let backend = held_file(&disk);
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
        assert!(backend.read(15, &mut [0; 6]).is_err(), "behind the end");
        assert_eq!(disk.trace_hash(), before, "nothing has reached the disk");
        backend.0.release().unwrap();
        assert_eq!(disk.files()["store/a"], want);
    }

    #[test]
    fn a_reader_reports_the_corruption_that_a_checkpoint_has_found() {
        let (gate, found) = (Gate::default(), StoreFault::Untrusted("a corrupt page".to_owned()));
        gate.fail(found.clone());
        assert_eq!(gate.run("read a record", || gate.pass()), Err(found.clone()));
        assert_eq!(gate.check(), Err(found));
    }

    #[test]
    fn a_commit_syncs_as_it_writes_and_no_sync_succeeds_after_a_failed_one() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = held_file(&disk);
        backend.0.release().unwrap();
        let write = || (0..16).try_for_each(|n| backend.write(n << 16, &ZEROS));
        backend.0.gate.commit.run(write).unwrap();
        assert_eq!(disk.counts().store.syncs, 3);
        disk.fail_next(holdfast_log::mem_disk::Op::Sync, "store/a");
        assert!(backend.0.gate.commit.run(write).is_err());
        assert!(backend.sync_data().is_err());
    }

    #[test]
    fn a_reader_that_evicts_pages_during_a_commit_does_not_sync() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = held_file(&disk);
        backend.0.release().unwrap();
        let evict = || (0..32).for_each(|n| backend.write(n << 16, &ZEROS).unwrap());
        backend.0.gate.commit.run(|| std::thread::scope(|scope| drop(scope.spawn(evict))));
        assert_eq!(disk.counts().store.syncs, 0);
    }

    #[test]
    fn a_sealed_file_lets_nothing_through() {
        let disk = MemDisk::from_files([("store/a".to_owned(), vec![1u8; 10])].into());
        let backend = held_file(&disk);
        backend.0.release().unwrap();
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
