//! Simulates a failed sync on real files. The kernel reports the error once and marks the pages
//! clean, so later syncs succeed without writing them. Reads return the new data until the power
//! fails (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).

use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Body, Entries, Entry, HardState, Index, LogId, MemberId, Seq, Term};
use holdfast_log::disk::layer::{DiskLayer, FileLayer};
use holdfast_log::mem_disk::{LoseAll, Op};
use holdfast_log::{Disk, DiskFile, Log, LogOptions, MemDisk, Mode, Owner, RealDisk};
use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

type File = <RealDisk as Disk>::File;

/// What a power loss undoes.
#[derive(Debug, Default)]
struct Kernel {
    /// The next sync of a file of the log fails.
    fails: bool,
    /// By path: bytes as they were before writes that no sync has covered, oldest first.
    dirty: BTreeMap<String, Vec<(u64, Vec<u8>)>>,
    /// The same for writes whose sync failed: no later sync covers them.
    dropped: BTreeMap<String, Vec<(u64, Vec<u8>)>>,
    /// Files whose sync failed, and syncs of them that were tried afterwards.
    failed: BTreeMap<String, u32>,
}

/// A directory of the real file system on a disk whose syncs may fail.
#[derive(Clone, Debug)]
struct Failing {
    disk: RealDisk,
    kernel: Arc<Mutex<Kernel>>,
}

#[derive(Debug)]
struct FailingFile {
    file: File,
    path: String,
    kernel: Arc<Mutex<Kernel>>,
}

impl Failing {
    fn kernel<T>(&self, act: impl FnOnce(&mut Kernel) -> T) -> T {
        act(&mut self.kernel.lock().expect("unpoisoned"))
    }

    /// Undoes all writes that were not successfully synced.
    fn lose_power(&self) {
        self.kernel(|kernel| {
            for lost in [&mut kernel.dirty, &mut kernel.dropped] {
                for (path, writes) in std::mem::take(lost) {
                    let file = self.disk.open(&path, Mode::Write);
                    // A file that was removed since has nothing to lose.
                    let Ok(file) = file else { continue };
                    for (offset, bytes) in writes.iter().rev() {
                        file.write_at(*offset, bytes).expect("the real disk has no faults");
                    }
                }
            }
        });
    }
}

impl DiskLayer for Failing {
    type Below = RealDisk;
    type File = FailingFile;

    fn below(&self) -> &RealDisk {
        &self.disk
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<FailingFile> {
        let file = self.disk.open(path, mode)?;
        Ok(FailingFile { file, path: path.to_owned(), kernel: Arc::clone(&self.kernel) })
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)?;
        self.kernel(|kernel| {
            for map in [&mut kernel.dirty, &mut kernel.dropped] {
                if let Some(writes) = map.remove(from) {
                    map.insert(to.to_owned(), writes);
                }
            }
        });
        Ok(())
    }
}

impl FileLayer for FailingFile {
    type Below = File;

    fn below(&self) -> &File {
        &self.file
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut before = vec![0; data.len()];
        let existing = self.file.len()?.saturating_sub(offset);
        let existing = usize::try_from(existing).unwrap_or(usize::MAX).min(before.len());
        self.file.read_at(offset, &mut before[..existing])?;
        let mut kernel = self.kernel.lock().expect("unpoisoned");
        kernel.dirty.entry(self.path.clone()).or_default().push((offset, before));
        drop(kernel);
        self.file.write_at(offset, data)
    }
    fn sync(&self) -> io::Result<()> {
        let mut kernel = self.kernel.lock().expect("unpoisoned");
        let dirty = kernel.dirty.remove(&self.path).unwrap_or_default();
        if let Some(tries) = kernel.failed.get_mut(&self.path) {
            *tries += 1;
        }
        if std::mem::take(&mut kernel.fails) {
            kernel.dropped.entry(self.path.clone()).or_default().extend(dirty);
            kernel.failed.insert(self.path.clone(), 0);
            return Err(io::Error::other("the device reports an error"));
        }
        drop(kernel);
        self.file.sync()
    }
}

const OWNER: MemberId = MemberId(0xa);

fn open<D: Disk>(disk: &D) -> Log<D> {
    open_with(disk, LogOptions::SEGMENT_MIN)
}

fn open_with<D: Disk>(disk: &D, segment_bytes: u64) -> Log<D> {
    let owner = Owner { member: OWNER, ..Owner::default() };
    let options = LogOptions { segment_bytes };
    Log::open(disk.clone(), owner, options).expect("the log opens")
}

fn batch(seq: u64, from: u64, to: u64) -> Persist {
    let body = |i: u64| Body::Command(Bytes::from(format!("{seq} {i} {}", "-".repeat(900))));
    let entry = |i| Entry { id: LogId::new(1, i), time: i, body: body(i) };
    Persist {
        seq: Seq(seq),
        truncate_from: None,
        append: Entries::new((from..=to).map(entry).collect()).expect("consecutive"),
        hard: (seq == 1).then_some(HardState { term: Term(1), voted_for: Some(OWNER) }),
    }
}

#[test]
fn failed_sync_loses_no_acknowledged_write() {
    // The sync fails at each of a run of writes in turn, those that roll to another segment too.
    for at in 0..24u64 {
        let dir = tempfile::tempdir().expect("a directory");
        let disk =
            Failing { disk: RealDisk::open(dir.path()).expect("there"), kernel: Arc::default() };
        let mut log = open(&disk);
        let (mut acknowledged, mut failures) = (Vec::new(), 0);
        for round in 0..30u64 {
            let next = log.recovered().last.index.0 + 1;
            let write = batch(round + 1, next, next + 1);
            disk.kernel(|kernel| kernel.fails = round == at);
            match log.persist(std::slice::from_ref(&write)) {
                Ok(_) => acknowledged.extend(write.append.as_slice().iter().cloned()),
                Err(LogFault::Poisoned { .. }) => {
                    failures += 1;
                    // The log stays poisoned although the disk works again.
                    let again = log.persist(std::slice::from_ref(&write));
                    assert_matches!(again, Err(LogFault::Poisoned { .. }));
                    assert!(log.watermark(Index(0)).is_err() && log.compact(Index(0)).is_err());
                    let last = log.reopen().expect("the log reopens").last;
                    let expected = acknowledged.last().map(|e: &Entry| e.id).unwrap_or_default();
                    assert_eq!(last, expected, "the failed write is discarded");
                }
                Err(other) => panic!("{other}"),
            }
        }
        assert_eq!(failures, 1, "the fault of round {at} struck");
        let tries = disk.kernel(|kernel| kernel.failed.values().sum::<u32>());
        assert_eq!(tries, 0, "a file whose sync failed is never synced again (round {at})");
        drop(log);
        disk.lose_power();
        let log = open(&RealDisk::open(dir.path()).expect("there"));
        let last = acknowledged.last().expect("most writes succeed").id;
        assert_eq!(log.recovered().last, last, "round {at}");
        let mut found = Vec::new();
        while let Some(next) = Some(Index(found.len() as u64 + 1)).filter(|n| *n <= last.index) {
            let read = log.reader().read(next, last.index, usize::MAX).expect("readable");
            found.extend(read.as_slice().iter().cloned());
        }
        assert_eq!(found, acknowledged, "round {at}");
    }
}

/// A disk on which files of the log cannot be removed for a while.
#[derive(Clone, Debug)]
struct FailingUnlink {
    disk: MemDisk,
    /// The number of removals that will fail, and of directory syncs after a removal.
    fails: Arc<Mutex<(u32, u32)>>,
    removed: Arc<AtomicBool>,
}

fn fail_if_planned(left: &mut u32) -> io::Result<()> {
    if *left == 0 {
        return Ok(());
    }
    *left -= 1;
    Err(io::Error::other("the device reports an error"))
}

impl DiskLayer for FailingUnlink {
    type Below = MemDisk;
    type File = <MemDisk as Disk>::File;

    fn below(&self) -> &MemDisk {
        &self.disk
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<Self::File> {
        self.disk.open(path, mode)
    }
    fn unlink(&self, path: &str) -> io::Result<()> {
        fail_if_planned(&mut self.fails.lock().expect("unpoisoned").0)?;
        self.removed.store(true, Ordering::Relaxed);
        self.disk.unlink(path)
    }
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        if self.removed.swap(false, Ordering::Relaxed) {
            fail_if_planned(&mut self.fails.lock().expect("unpoisoned").1)?;
        }
        self.disk.sync_dir(path)
    }
}

/// A reopen succeeds even if it cannot remove a superseded segment. Compaction must remove that
/// segment first, or a restart would find a gap after it.
#[test]
fn reopen_survives_failure_to_remove_superseded_segment() {
    for fails in [(1, 0), (0, 1), (3, 0), (0, 3)] {
        let disk = FailingUnlink {
            disk: MemDisk::new(),
            fails: Arc::new(Mutex::new((0, 0))),
            removed: Arc::default(),
        };
        // The last index that would survive a power loss.
        let last = || {
            let found = open_with(&disk.disk.point().whole(&mut LoseAll), 1 << 20).recovered();
            assert_eq!((found.fenced, found.corrupt), (None, vec![]), "{fails:?}");
            found.last.index.0
        };
        let mut log = open_with(&disk, 1 << 20);
        log.persist(&[batch(1, 1, 2)]).expect("a sound disk");
        disk.disk.fail_next(Op::Sync, "log/");
        log.persist(&[batch(2, 3, 4)]).expect_err("the sync fails");
        *disk.fails.lock().expect("unpoisoned") = fails;
        assert_eq!(log.reopen().map(|found| found.last), Ok(LogId::new(1, 2)), "{fails:?}");
        assert_eq!(last(), 2);
        for seq in 3..23 {
            log.persist(&[batch(seq, 200 * seq - 597, 200 * seq - 398)]).expect("a sound disk");
        }
        while let Err(fault) = log.compact(Index(4000)) {
            assert_matches!(fault, LogFault::Poisoned { .. });
            assert_eq!(last(), 4002);
            assert_eq!(log.reopen().map(|found| found.last), Ok(LogId::new(1, 4002)));
        }
        assert!(log.recovered().first > Index(2), "{fails:?}");
        assert_eq!(last(), 4002);
    }
}
