//! Compacted segments are recycled as spares. Their stale records must be ignored, and bytes that a
//! reader references must not change.
#![forbid(unsafe_code)]

use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogReader, LogStore, SpareWork};
use holdfast_consensus::{
    Body, Entries, Entry, HardState, Index, LogId, MemberId, Seq, SnapshotMeta, Term,
};
use holdfast_log::inspect::verify;
use holdfast_log::mem_disk::{LoseAll, RandomLoss};
use holdfast_log::{Disk, DiskFile, Log, LogOptions, MemDisk, Mode, Owner, RealDisk};
use std::assert_matches;
use std::ops::Range;

const OPTIONS: LogOptions = LogOptions { segment_bytes: 32 << 10 };

fn open<D: Disk>(disk: &D) -> Log<D> {
    let owner = Owner { member: MemberId(7), ..Owner::default() };
    Log::open(disk.clone(), owner, OPTIONS).expect("the log opens")
}

fn command(index: u64) -> Entry {
    let mut payload = vec![index.to_le_bytes()[0]; 2000];
    payload[..8].copy_from_slice(&index.to_le_bytes());
    Entry { id: LogId::new(1, index), time: index, body: Body::Command(Bytes::from(payload)) }
}

fn append<D: Disk>(log: &mut Log<D>, n: u64) -> Result<(), LogFault> {
    let append = Entries::new((3 * n + 1..=3 * n + 3).map(command).collect()).expect("in order");
    let hard = Some(HardState { term: Term(1), voted_for: None });
    log.persist(&[Persist { seq: Seq(n + 1), truncate_from: None, append, hard }]).map(drop)
}

/// Prepares the spare that the log wants, if it wants one.
fn prepare<D: Disk>(log: &mut Log<D>) -> Result<(), LogFault> {
    let Some(mut spare) = log.spare() else { return Ok(()) };
    while !spare.step()? {}
    log.add_spare(spare)
}

/// Appends batches and compacts after each. Stops at the first fault, and returns the number of
/// acknowledged batches.
fn append_and_compact<D: Disk>(log: &mut Log<D>, batches: Range<u64>) -> u64 {
    for n in batches.clone() {
        if prepare(log).and_then(|()| append(log, n)).is_err() {
            return n;
        }
        if log.compact(Index((3 * n).saturating_sub(20))).is_err() {
            return n + 1;
        }
    }
    batches.end
}

fn files(disk: &MemDisk) -> Vec<String> {
    disk.files().into_keys().filter(|path| path.starts_with("log/")).collect()
}

/// Returns the recycled spares, which have a zero header and stale records.
fn used_spares<D: Disk>(disk: &D) -> Vec<String> {
    let names = disk.list("log").expect("listed");
    let mut spares: Vec<String> =
        names.into_iter().filter(|n| n.starts_with("spare-") && !n.ends_with(".tmp")).collect();
    spares.retain(|name| {
        let file = disk.open(&format!("log/{name}"), Mode::Read).expect("there");
        let mut bytes = vec![0; usize::try_from(file.len().expect("a length")).expect("small")];
        file.read_at(0, &mut bytes).expect("readable");
        assert!(bytes[..8192].iter().all(|byte| *byte == 0), "{name} has no header");
        bytes.iter().any(|byte| *byte != 0)
    });
    spares
}

#[test]
fn a_new_log_continues_on_a_disk_that_stays_full() {
    let disk = MemDisk::new();
    let owner = Owner { member: MemberId(7), ..Owner::default() };
    // The first segment is shorter than the others.
    let mut log = Log::open(disk.clone(), owner, LogOptions { segment_bytes: 2 << 20 }).unwrap();
    (0..3).for_each(|_| prepare(&mut log).unwrap());
    for batch in 0..900 {
        disk.set_budget(Some(disk.used()));
        assert_matches!(prepare(&mut log), Ok(()) | Err(LogFault::Full { .. }));
        append(&mut log, batch).unwrap();
        log.compact(Index(3 * batch)).unwrap();
    }
}

#[test]
fn recycling_bounds_the_file_count() {
    let disk = MemDisk::new();
    let mut log = open(&disk);
    assert_eq!(append_and_compact(&mut log, 0..240), 240);
    assert!(files(&disk).len() < 10, "{:?}", files(&disk));
    prepare(&mut log).expect("there is space");
    assert!(!used_spares(&disk).is_empty(), "a compacted segment was recycled");
    drop(log);
    let found = open(&disk.crash(&mut LoseAll)).recovered();
    assert_eq!((found.last, found.corrupt, found.fenced), (LogId::new(1, 720), vec![], None));
}

#[test]
fn stale_records_in_recycled_file_are_ignored() {
    for (batches, loss) in (30..60).zip((0..4).cycle()) {
        let disk = MemDisk::new();
        let mut log = open(&disk);
        assert_eq!(append_and_compact(&mut log, 0..batches), batches);
        let first = log.recovered().first;
        drop(log);
        let report = verify(&disk).expect("a log");
        assert!(report.healthy(), "{batches}: {report:?}");
        let log = open(&disk.crash(&mut RandomLoss::new(loss)));
        let found = log.recovered();
        assert_eq!((found.first, found.last.index), (first, Index(3 * batches)), "{batches}");
        for index in first.0..=3 * batches {
            let read = log.reader().read(Index(index), Index(index), 1 << 20);
            assert_eq!(read.expect("readable").as_slice(), [command(index)]);
        }
    }
}

#[test]
fn recycling_is_crash_safe() {
    let mut crashes = 0;
    for operations in (0..).step_by(5) {
        let disk = MemDisk::new();
        let mut log = open(&disk);
        assert_eq!(append_and_compact(&mut log, 0..20), 20);
        disk.set_fuse(Some(operations));
        let acknowledged = append_and_compact(&mut log, 20..50);
        drop(log);
        if !disk.is_blown() {
            break;
        }
        crashes += 1;
        let found = open(&disk.crash(&mut RandomLoss::new(operations))).recovered();
        assert_eq!((found.corrupt, found.fenced), (vec![], None), "after {operations} operations");
        assert!(found.last.index >= Index(3 * acknowledged), "after {operations} operations");
    }
    assert!(crashes > 30, "{crashes}");
}

#[test]
fn referenced_file_is_not_recycled() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = RealDisk::open(dir.path()).expect("there");
    let mut log = open(&disk);
    for n in 0..40 {
        prepare(&mut log).and_then(|()| append(&mut log, n)).expect("there is space");
    }
    let views: Vec<Entries> = (1..=120)
        .map(|at| log.reader().read(Index(at), Index(at), 1 << 20).expect("readable"))
        .collect();
    assert_eq!(append_and_compact(&mut log, 40..120), 120);
    for (entries, index) in views.iter().zip(1..) {
        assert_eq!(entries.as_slice(), [command(index)], "earlier reads stay valid");
    }
    // Without references, segments are recycled again.
    drop(views);
    assert_eq!(append_and_compact(&mut log, 120..200), 200);
    prepare(&mut log).expect("there is space");
    assert!(!used_spares(&disk).is_empty());
}

/// A disk without a free byte rejects new names, as ext4 does when the directory needs another block.
#[test]
fn full_disk_allows_roll_restart_and_compaction() {
    let mut disk = MemDisk::new();
    let fill = |disk: &MemDisk| disk.set_budget(Some(disk.used()));
    let mut log = open(&disk);
    for round in [0..8, 8..16] {
        for n in round {
            disk.set_budget(None);
            prepare(&mut log).unwrap();
            prepare(&mut log).unwrap();
            fill(&disk);
            append(&mut log, n).expect("a spare is ready");
        }
        let last = log.recovered().last;
        // With a durable watermark the restart copies nothing, so it does not need the whole spare.
        (0..2).for_each(|_| log.watermark(last.index).unwrap());
        drop(log);
        disk = disk.crash(&mut LoseAll);
        fill(&disk);
        log = open(&disk);
        assert_eq!(log.recovered().last, last);
        let all = log.reader().read(log.recovered().first, last.index, usize::MAX).unwrap();
        assert!(all.iter().all(|entry| *entry == command(entry.id.index.0)));
        fill(&disk);
        let first = log.recovered().first;
        assert!(log.compact(last.index).expect("releasing a segment needs no space") > first);
    }
}

/// Another program takes every byte that the log releases.
#[test]
fn log_recycles_indefinitely_on_a_disk_that_stays_full() {
    for space_for_names in [0, 64 << 10] {
        let (mut disk, options) = (MemDisk::new(), LogOptions { segment_bytes: 256 << 10 });
        let open =
            |disk: &MemDisk| Log::open(disk.clone(), Owner::default(), options.clone()).unwrap();
        let mut log = open(&disk);
        assert_eq!(append_and_compact(&mut log, 0..100), 100);
        disk.set_space_for_names(space_for_names);
        for n in 100..1000 {
            disk.set_budget(Some(disk.used()));
            assert_matches!(prepare(&mut log), Ok(()) | Err(LogFault::Full { .. }));
            append(&mut log, n).unwrap_or_else(|why| panic!("batch {n}: {why}"));
            log.compact(Index(3 * n - 20)).unwrap();
        }
        drop(log);
        disk = disk.crash(&mut LoseAll);
        disk.set_budget(Some(disk.used()));
        assert_eq!(open(&disk).recovered().last, LogId::new(1, 3000));
    }
}

#[test]
fn restarts_ignore_a_base_that_compaction_has_passed() {
    let (disk, options) = (MemDisk::new(), LogOptions { segment_bytes: 1 << 20 });
    let open =
        || Log::open(disk.clone(), Owner::default(), options.clone()).expect("the log opens");
    let mut log = open();
    log.persist(&[crate::common::entries::batch(1, 1, 52, 20_000)])
        .expect("it starts a second segment");
    let snapshot = SnapshotMeta { last: LogId::new(1, 3), time: 3, ..SnapshotMeta::default() };
    assert_eq!(log.reset(&snapshot), Ok(LogId::new(1, 52)));
    let first = log.compact(Index(52)).expect("the first segment is removed");
    assert!(first > Index(4), "{first}");
    drop(log);
    // The first restart copies the short segment, and the second reads that copy.
    for _ in 0..2 {
        let found = open().recovered();
        assert_eq!((found.fenced, found.first, found.last), (None, first, LogId::new(1, 52)));
    }
}
