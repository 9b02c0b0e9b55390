//! A store on a full disk.

use crate::common::{bytes, command, options, put, restore, snapshot};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, StateMachine};
use holdfast_consensus::{Entries, Index};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::disk::layer::{DiskLayer, FileLayer};
use holdfast_log::disk::{Disk, Mode};
use holdfast_log::{MemDisk, MemFile};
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

fn open<D: Disk>(disk: &D) -> Metastore<D> {
    let options = StoreOptions { reserve: true, ..options() };
    Metastore::open(disk.clone(), options).expect("the store opens")
}

fn apply<D: Disk>(machine: &mut Metastore<D>, index: u64) -> Result<Applied, StoreFault> {
    apply_sized(machine, index, 1000)
}

fn apply_sized<D: Disk>(
    machine: &mut Metastore<D>,
    index: u64,
    bytes: usize,
) -> Result<Applied, StoreFault> {
    let entry = command(index, None, &put(&format!("k{index}"), &"x".repeat(bytes)));
    let entries = Entries::new(vec![entry]).expect("one entry");
    machine.apply(&entries, &mut Vec::new())
}

/// Fills the disk, and applies entries until the store rejects one. Returns that entry's index.
fn apply_until_rejected<D: Disk>(machine: &mut Metastore<D>, disk: &MemDisk, from: u64) -> u64 {
    disk.set_budget(Some(disk.used()));
    let mut low = None;
    for index in from..from + 5000 {
        match apply(machine, index) {
            Ok(_) if machine.low() => {
                low.get_or_insert(index);
            }
            Ok(_) => {}
            Err(StoreFault::Full { .. }) => {
                assert!(low.is_some_and(|at| at < index), "it reports low space first");
                return index;
            }
            Err(other) => panic!("{index}: {other}"),
        }
    }
    panic!("the store never ran out of space")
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

#[test]
fn full_store_reports_completed_checkpoint() {
    let (disk, (sender, checkpoints)) = (MemDisk::new(), std::sync::mpsc::channel());
    let mut machine = open(&disk);
    machine.write_behind(move |due| sender.send(due).expect("the test listens"));
    apply(&mut machine, 1).expect("there is space");
    assert_eq!(machine.begin_checkpoint().expect("the checkpoint starts").durable.index, Index(0));
    apply_until_rejected(&mut machine, &disk, 2);
    checkpoints.try_iter().for_each(holdfast_fsm::Writeback::finish);
    assert_eq!(machine.reopen().expect("it is open").durable.index, Index(1));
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
        assert!(matches!(apply(&mut machine, rejected), Err(StoreFault::Full { .. })));
        let read = view.kv_get(&bytes("k1")).expect("reads continue");
        assert_eq!((read.applied, read.value.is_some()), (Index(rejected - 1), true));
    }
    let durable = machine.applied().durable;
    assert_eq!(machine.begin_checkpoint().expect("it is deferred").durable, durable);
    assert!(matches!(machine.checkpoint(), Err(StoreFault::Full { .. })));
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

/// The member must get far enough to report that it is low on space.
#[test]
fn new_store_applies_first_entries_without_reserve() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    disk.set_budget(Some(disk.used() + (300 << 10)));
    for index in 1..=4 {
        apply_sized(&mut machine, index, 100).expect("there is space for this");
    }
    assert!(machine.low());
}

#[test]
fn restart_on_full_disk_replays_overlay() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    let rejected = apply_until_rejected(&mut machine, &disk, 1);
    drop(machine);
    let disk = disk.kill();
    disk.set_budget(Some(disk.used()));
    let mut machine = open(&disk);
    // Part of the overlay may have reached the file, but only a checkpoint makes it durable.
    for index in machine.applied().last.index.0 + 1..rejected {
        apply(&mut machine, index).unwrap_or_else(|fault| panic!("{index} of {rejected}: {fault}"));
    }
    assert!(machine.view().kv_get(&bytes("k1")).expect("it serves reads").value.is_some());
    disk.set_budget(None);
    apply(&mut machine, rejected).expect("there is space again");
    assert_eq!(machine.checkpoint().expect("there is space again").durable.index, Index(rejected));
}

/// A store that is low on space can keep applying deletes, because checkpoints free pages for
/// reuse.
#[test]
fn low_store_keeps_applying_deletes() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    for index in 1..=40 {
        apply(&mut machine, index).expect("there is space");
    }
    disk.set_budget(Some(disk.used()));
    let is_low = |index: &u64| {
        apply(&mut machine, *index).and_then(|_| machine.checkpoint()).expect("it fits");
        machine.low()
    };
    let next = (41..5000).find(is_low).expect("the store becomes low") + 1;
    for (n, index) in (next..next + 30).enumerate() {
        machine.checkpoint().expect("the checkpoint fits");
        let delete = holdfast_fsm::Command::KvDelete { key: bytes(&format!("k{}", n + 1)) };
        let entries = Entries::new(vec![command(index, None, &delete)]).expect("one entry");
        let done = machine.apply(&entries, &mut Vec::new());
        done.unwrap_or_else(|fault| panic!("delete {n}: {fault}"));
    }
    assert!(machine.low());
}

/// If the checkpoint needed a free page for each row, it could never free the space of these
/// deletes.
#[test]
fn low_store_checkpoints_bulk_delete() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    let apply_all = |machine: &mut Metastore<MemDisk>, commands: Vec<holdfast_fsm::Command>| {
        let indexes = machine.applied().last.index.0 + 1..;
        let entries = indexes.zip(&commands).map(|(index, it)| command(index, None, it)).collect();
        machine.apply(&Entries::new(entries).expect("in order"), &mut Vec::new()).expect("applied");
    };
    let (key, value) = (|n: u64| format!("k{n:06}"), "x".repeat(200));
    let mut keys = 0;
    while !machine.low() {
        apply_all(&mut machine, (keys..keys + 100).map(|n| put(&key(n), &value)).collect());
        machine.checkpoint().expect("it fits");
        keys += 100;
        if keys == 2000 {
            disk.set_budget(Some(disk.used()));
        }
    }
    let delete = |n| holdfast_fsm::Command::KvDelete { key: bytes(&key(n)) };
    apply_all(&mut machine, (0..2000).map(delete).collect());
    let applied = machine.begin_checkpoint().expect("it stays open");
    assert_eq!(applied.durable, applied.last);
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
        assert!(matches!(tried, Err(StoreFault::Full { .. })), "attempt {attempt}: {tried:?}");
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
