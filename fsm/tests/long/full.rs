//! Large stores that fill their disks.

use crate::common::full::{apply, apply_sized, apply_until_rejected, open};
use crate::common::{bytes, restore, snapshot};
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_log::disk::layer::{DiskLayer, FileLayer};
use holdfast_log::disk::{Disk, Mode};
use holdfast_log::{MemDisk, MemFile};
use std::assert_matches;
use std::io;

/// A disk that cannot preallocate.
#[derive(Clone, Debug)]
struct NoPreallocDisk(MemDisk);

#[derive(Debug)]
struct NoPreallocFile(MemFile);

impl DiskLayer for NoPreallocDisk {
    type Below = MemDisk;
    type File = NoPreallocFile;

    fn below(&self) -> &MemDisk {
        &self.0
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<NoPreallocFile> {
        self.0.open(path, mode).map(NoPreallocFile)
    }
}

impl FileLayer for NoPreallocFile {
    type Below = MemFile;

    fn below(&self) -> &MemFile {
        &self.0
    }
    fn reserve(&self, _end: u64) -> io::Result<bool> {
        Ok(false)
    }
}

#[test]
fn full_store_rejects_entries_stays_open_and_recovers() {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    for kind in [StorageFull, QuotaExceeded, FileTooLarge] {
        let disk = MemDisk::new();
        disk.set_full_kind(kind);
        check_rejects_and_recovers(disk.clone(), &disk);
        let disk = MemDisk::new();
        disk.set_full_kind(kind);
        check_rejects_and_recovers(NoPreallocDisk(disk.clone()), &disk);
    }
}

fn check_rejects_and_recovers<D: Disk>(on: D, disk: &MemDisk) {
    let mut machine = open(&on);
    let view = machine.view();
    apply(&mut machine, 1).expect("there is space");
    assert!(!machine.low());
    let rejected = apply_until_rejected(&mut machine, disk, 2);
    assert!(rejected > 3, "rejected at {rejected}: the reserve gave the store room");
    let last = machine.applied().last;
    for _ in 0..3 {
        assert_eq!(machine.reopen().expect("it is open").last, last, "it was never closed");
        assert_matches!(apply(&mut machine, rejected), Err(StoreFault::Full { .. }));
        let read = view.kv_get(&bytes("k1")).expect("reads continue");
        assert_eq!((read.applied, read.value.is_some()), (Index(rejected - 1), true));
    }
    let durable = machine.applied().durable;
    assert_eq!(machine.begin_checkpoint().expect("it is deferred").durable, durable);
    assert_matches!(machine.checkpoint(), Err(StoreFault::Full { .. }));
    assert_eq!(machine.reopen().expect("it is open").last, last, "it was never closed");
    machine.make_room();
    assert!(machine.low(), "there is still no space");
    disk.set_budget(None);
    machine.make_room();
    assert!(!machine.low(), "the reserve is refilled");
    assert_eq!(machine.begin_checkpoint().expect("there is space again").durable, last);
    apply(&mut machine, rejected).expect("there is space again");
}

/// The write that exhausts the space must get a response. It is already committed, so its client
/// would otherwise not know the outcome.
#[test]
fn write_that_exhausts_space_is_applied() {
    for bytes in [100, 30_000, 64 << 10] {
        for before in 1..12 {
            let disk = MemDisk::new();
            let mut machine = open(&disk);
            for index in 1..=before {
                apply_sized(&mut machine, index, bytes).expect("there is space");
            }
            disk.set_budget(Some(disk.used()));
            for index in before + 1..before + 5000 {
                apply_sized(&mut machine, index, bytes)
                    .unwrap_or_else(|e| panic!("{index} of {bytes} B, {before} before it: {e}"));
                if machine.low() {
                    break;
                }
            }
            assert!(machine.low(), "the store never ran out of space");
        }
    }
}

/// A restore has priority over the reserve, and an attempt that cannot succeed writes nothing.
#[test]
fn restore_uses_reserve_and_skips_hopeless_attempts() {
    let mut source = open(&MemDisk::new());
    for index in 1..=3000 {
        apply(&mut source, index).expect("there is space");
    }
    let (meta, chunks) = snapshot(&mut source);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    for index in 1..=200 {
        apply(&mut machine, index).expect("there is space");
    }
    let view = machine.view();
    disk.set_budget(Some(disk.used() + 100_000));
    let written = |disk: &MemDisk| disk.counts().store.bytes_written;
    let mut after_two = 0;
    for attempt in 0..20 {
        let tried = machine.restore(&meta).and_then(|mut sink| {
            use holdfast_consensus::traits::SnapshotSink;
            chunks.iter().try_for_each(|chunk| sink.put_chunk(sink.offset(), chunk))
        });
        assert_matches!(tried, Err(StoreFault::Full { .. }), "attempt {attempt}: {tried:?}");
        machine.reopen().expect("the live store is healthy");
        machine.make_room();
        assert!(view.kv_get(&bytes("k1")).expect("reads continue").value.is_some());
        if attempt == 1 {
            after_two = written(&disk);
        }
    }
    assert!(written(&disk) - after_two < 100_000, "failed attempts keep writing");
    // This is enough for the restored state, but not for a reserve as well.
    let state = source.disk().files()["store/meta.redb"].len() as u64;
    disk.set_budget(Some(disk.used() + 2 * state));
    machine.make_room();
    let sink = restore(&mut machine, &meta, &chunks);
    assert_eq!(machine.adopt(sink).expect("it fits").last, meta.last);
    disk.set_budget(None);
    machine.make_room();
    assert!(!machine.low(), "the reserve is refilled after the restore");
}

/// The disk fills up at each point of a checkpoint, including its commit.
#[test]
fn checkpoint_that_waits_for_space_is_not_durable() {
    let mut waited = 0;
    for (blocks, resumes) in (0..70).flat_map(|it| [(it, false), (it, true)]) {
        let disk = MemDisk::new();
        let mut machine = open(&disk);
        (1..=100).for_each(|index| _ = apply(&mut machine, index).expect("there is space"));
        machine.give_room();
        disk.set_budget(Some(disk.used() + blocks * 4096));
        let mut durable = machine.begin_checkpoint().expect("it stays open").durable;
        waited += u32::from(durable.index == Index(0));
        machine.view().verify_digest().expect("every row is readable");
        disk.set_budget(None);
        if resumes {
            durable = machine.checkpoint().expect("it continues").durable;
        }
        let reopened = open(&disk.crash(&mut holdfast_log::mem_disk::LoseAll));
        assert!(reopened.applied().last >= durable, "with {blocks} blocks");
    }
    assert!((20..140).contains(&waited), "{waited} checkpoints have waited");
}

#[test]
fn opening_releases_blocks_that_were_never_written() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    (1..=3500).for_each(|index| _ = apply(&mut machine, index).expect("there is space"));
    let applied = machine.checkpoint().expect("there is space");
    let written = machine.view().disk_usage().expect("it has a reserve").state * 2;
    let dense = MemDisk::from_files(disk.files());
    let file = dense.open("store/meta.redb", Mode::Write).expect("it exists");
    holdfast_log::DiskFile::reserve(&file, 4 * written).expect("there is space");
    assert_eq!(open(&dense).applied().digest, applied.digest);
    assert!(dense.used() < written, "{} bytes", dense.used());
}
