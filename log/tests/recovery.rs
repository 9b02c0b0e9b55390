//! Tests of the recovery rules: torn writes, corruption, fencing and rejection.
#![expect(clippy::unwrap_used, reason = "tests may panic on unexpected errors")]

use crate::common::entries::{OPTIONS, OWNER, append, batch, command, open};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::reconcile::{Mismatch, Next};
use holdfast_consensus::traits::{LogReader, LogStore, SnapshotSink, SnapshotStore, SpareWork};
use holdfast_consensus::{
    Body, Entries, Entry, HardState, Index, LogId, MemberId, Membership, Seq, SnapshotMeta, Term,
};
use holdfast_log::inspect::{records, verify};
use holdfast_log::mem_disk::{KeepAll, LoseAll, Op};
use holdfast_log::{Disk, DiskFile, Log, LogOptions, MemDisk, Mode, Owner};
use std::assert_matches;
use std::collections::BTreeMap;

/// Writes three batches: entries 1..=2, 3..=4 and 5..=6. The last is after the durable position.
fn three_batches() -> MemDisk {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    for n in 0..3 {
        append(&mut log, n + 1, 2 * n + 1, 2 * n + 2);
    }
    disk
}

/// Returns the file and offset of an entry's record.
fn locate<D: Disk>(disk: &D, index: u64) -> (String, u64) {
    let found = records(disk).unwrap().map(Result::unwrap);
    let entry = found.filter(|r| r.kind == "entry" && r.index == Index(index)).last().unwrap();
    (entry.file, entry.offset)
}

fn flip<D: Disk>(disk: &D, path: &str, offset: u64) {
    let file = disk.open(path, Mode::Write).unwrap();
    let mut byte = [0];
    file.read_at(offset, &mut byte).unwrap();
    file.write_at(offset, &[byte[0] ^ 4]).unwrap();
    file.sync().unwrap();
}

/// Asserts that the log is fenced and unmodified, and returns the reason.
fn assert_fenced(disk: &MemDisk) -> String {
    let before = disk.files();
    let why = match open(disk) {
        Ok(mut log) => {
            let why = log.recovered().fenced.expect("must be fenced");
            let rejected = LogFault::Fenced { why: why.clone() };
            assert_eq!(log.persist(&[batch(9, 7, 7, 8)]), Err(rejected.clone()));
            assert_eq!(log.watermark(Index(1)), Err(rejected.clone()));
            assert_eq!(log.compact(Index(1)), Err(rejected));
            assert!(log.spare().is_none());
            why
        }
        Err(LogFault::Fenced { why }) => why,
        Err(other) => panic!("{other}"),
    };
    assert_eq!(disk.files(), before, "a fenced log is not modified");
    why
}

/// Asserts over two opens that exactly these entries (index, identified) are corrupt, that all
/// others are readable, and that the corrupt file is unchanged.
fn assert_corrupt(disk: &MemDisk, file: &str, want: &[(u64, bool)]) -> Log<MemDisk> {
    let before = disk.files().get(file).cloned();
    for round in 0..2 {
        let log = open(disk).unwrap();
        let found = log.recovered();
        assert_eq!(found.fenced, None);
        let reported: Vec<_> =
            found.corrupt.iter().map(|h| (h.index.0, h.known.is_some())).collect();
        assert_eq!(reported, want, "round {round}");
        for index in found.first.0..=found.last.index.0 {
            let read = log.reader().read(Index(index), Index(index), 1 << 20);
            if want.iter().any(|(corrupt, _)| *corrupt == index) {
                assert_matches!(read, Err(LogFault::Damaged { first: Index(at), .. }) if at == index);
            } else {
                assert_eq!(read.unwrap().last().map(|id| id.index), Some(Index(index)));
            }
        }
        assert_eq!(disk.files().get(file).cloned(), before, "the evidence stays");
    }
    open(disk).unwrap()
}

#[test]
fn bit_flip_before_durable_position_is_corruption() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    flip(&disk, &file, offset + 40);
    let log = assert_corrupt(&disk, &file, &[(3, true)]);
    let known = log.recovered().corrupt[0].known;
    assert_eq!(known, Some(command(1, 3, 100).identity().unwrap()));
    let found = log.recovered();
    assert_eq!((found.last, found.hard.voted_for), (LogId::new(1, 6), Some(MemberId(3))));
}

#[test]
fn corrupt_block_marks_all_its_entries() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    let block = offset / 4096 * 4096;
    disk.open(&file, Mode::Write).unwrap().write_at(block, &[0xEE; 4096]).unwrap();
    // The batch header is gone as well: a later one repeats its hard state.
    assert_corrupt(&disk, &file, &[(3, true), (4, true)]);
}

#[test]
fn corrupt_entry_without_side_index_is_unidentified() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    flip(&disk, &file, offset + 40);
    let mut all = records(&disk).unwrap().map(Result::unwrap);
    let index = all.find(|r| r.kind == "index" && r.file == file && r.offset > offset).unwrap();
    flip(&disk, &file, index.offset + 40);
    assert_corrupt(&disk, &file, &[(3, false)]);
}

#[test]
fn repair_accepts_only_the_original_entry() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    flip(&disk, &file, offset + 40);
    let evidence = disk.files()[&file].clone();
    let mut log = open(&disk).unwrap();
    let other = Entry { time: 9, ..command(1, 3, 100) };
    assert_matches!(log.repair(&[other]), Err(LogFault::Refused(_)));
    let syncs = disk.counts().log.syncs;
    let different = Entry { time: 9, ..command(1, 4, 100) };
    let given = [command(1, 2, 100), command(1, 3, 100), different];
    assert_eq!(log.repair(&given), Ok(vec![Index(2), Index(3)]), "4 is intact and different");
    assert_eq!(disk.counts().log.syncs, syncs + 1, "one sync");
    assert_eq!(log.recovered().corrupt, []);
    let mut disk = disk;
    for _ in 0..4 {
        disk = disk.crash(&mut LoseAll);
        drop(log);
        log = open(&disk).unwrap();
        assert_eq!(log.recovered().corrupt, []);
        let read = log.reader().read(Index(1), Index(6), 1 << 20).unwrap();
        assert_eq!(read.as_slice()[2], command(1, 3, 100));
        assert_eq!((read.len(), read.as_slice()[5].id), (6, LogId::new(1, 6)));
    }
    assert_eq!(disk.files()[&file], evidence, "the corrupt record is unchanged");
    // If the repair record is corrupted too, the entry is again corrupt and identified.
    let repair = records(&disk).unwrap().map(Result::unwrap).filter(|r| r.kind == "repair");
    let repair = repair.last().unwrap();
    drop(log);
    flip(&disk, &repair.file, repair.offset + 40);
    let found = open(&disk).unwrap().recovered();
    let reported: Vec<_> = found.corrupt.iter().map(|h| (h.index.0, h.known.is_some())).collect();
    assert_eq!((reported, found.fenced), (vec![(3, true)], None));
}

#[test]
fn repaired_entry_is_read_in_index_order() {
    let disk = three_batches();
    let mut log = open(&disk).unwrap();
    append(&mut log, 4, 7, 12);
    let (file, offset) = locate(&disk, 8);
    flip(&disk, &file, offset + 50);
    // The repair stores entry 8 after entry 12 in the same segment.
    assert_eq!(log.repair(&[command(1, 8, 100)]), Ok(vec![Index(8)]));
    let read = log.reader().read(Index(1), Index(12), 1 << 20).unwrap();
    let ids: Vec<u64> = read.iter().map(|e| e.id.index.0).collect();
    assert_eq!(ids, (1..=12).collect::<Vec<_>>());
}

#[test]
fn truncation_and_snapshot_clear_corrupt_entries() {
    for reset in [false, true] {
        let disk = three_batches();
        let (file, offset) = locate(&disk, 3);
        flip(&disk, &file, offset + 40);
        let mut log = open(&disk).unwrap();
        if reset {
            let meta = SnapshotMeta { last: LogId::new(1, 3), time: 3, ..Default::default() };
            assert_eq!(log.reset(&meta), Ok(LogId::new(1, 6)));
        } else {
            let append = Entries::new(vec![command(2, 3, 50)]).unwrap();
            let hard = Some(HardState { term: Term(2), voted_for: None });
            let cut = Some(Index(3));
            let batch = Persist { seq: Seq(1), truncate_from: cut, append, hard };
            assert_eq!(log.persist(&[batch]), Ok(Seq(1)));
        }
        assert_eq!(log.recovered().corrupt, []);
        drop(log);
        let found = open(&disk.crash(&mut LoseAll)).unwrap().recovered();
        assert_eq!((found.corrupt, found.fenced), (vec![], None));
        assert_eq!(found.last, if reset { LogId::new(1, 6) } else { LogId::new(2, 3) });
    }
}

#[test]
fn compaction_keeps_corrupt_segment_with_live_entries() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let (file, offset) = locate(&disk, 20);
    flip(&disk, &file, offset + 100);
    let mut log = assert_corrupt(&disk, &file, &[(20, true)]);
    assert_eq!(log.repair(&[command(1, 20, 2000)]), Ok(vec![Index(20)]));
    // The entries after the repaired one are still in the corrupt segment.
    let first = log.compact(Index(20)).unwrap();
    assert!(first <= Index(20), "{first}");
    let read = log.reader().read(Index(20), Index(22), 1 << 20).unwrap();
    assert_eq!(read.as_slice()[0], command(1, 20, 2000));
    assert!(disk.files().contains_key(&file));
    let first = log.compact(Index(60)).unwrap();
    assert!(first > Index(20) && !disk.files().contains_key(&file));
    drop(log);
    let found = open(&disk.crash(&mut LoseAll)).unwrap().recovered();
    assert_eq!((found.first, found.last, found.corrupt), (first, LogId::new(1, 120), vec![]));
}

#[test]
fn reopen_after_failed_sync_keeps_corrupt_entries() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    flip(&disk, &file, offset + 40);
    let mut log = open(&disk).unwrap();
    disk.fail_next(Op::Sync, "log/");
    assert!(log.persist(&[batch(2, 7, 8, 100)]).is_err());
    let found = log.reopen().unwrap();
    assert_eq!((found.last, found.fenced, found.corrupt.len()), (LogId::new(1, 6), None, 1));
    assert_eq!(log.persist(&[batch(3, 7, 8, 100)]), Ok(Seq(3)));
    disk.fail_next(Op::Sync, "log/");
    assert!(log.repair(&[command(1, 3, 100)]).is_err());
    assert_eq!(log.reopen().unwrap().corrupt.len(), 1, "an unsynced repair is discarded");
    assert_eq!(log.repair(&[command(1, 3, 100)]), Ok(vec![Index(3)]));
}

#[test]
fn corruption_after_open_is_detected_and_repaired() {
    let disk = three_batches();
    let mut log = open(&disk).unwrap();
    let (file, offset) = locate(&disk, 3);
    flip(&disk, &file, offset + 50);
    let reader = log.reader();
    assert_eq!(reader.read(Index(1), Index(6), 1 << 20).unwrap().len(), 2);
    let bad = reader.read(Index(3), Index(6), 1 << 20);
    assert_matches!(bad, Err(LogFault::Damaged { first: Index(3), .. }));
    let known = command(1, 3, 100).identity().unwrap();
    assert_eq!(reader.corrupt(Index(3), Index(3))[0].known, Some(known));
    assert_eq!(log.repair(&[command(1, 3, 100)]), Ok(vec![Index(3)]));
    assert_eq!(reader.read(Index(1), Index(6), 1 << 20).unwrap().len(), 6);
}

#[test]
fn bit_flip_after_durable_position_is_a_torn_write() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 6);
    flip(&disk, &file, offset + 40);
    let log = open(&disk).unwrap();
    assert_eq!(log.recovered().last, LogId::new(1, 5));
    drop(log);
    // The truncation is permanent, even if the record becomes valid again.
    flip(&disk, &file, offset + 40);
    assert_eq!(open(&disk).unwrap().recovered().last, LogId::new(1, 5));
}

#[test]
fn short_newest_segment_fences_the_member() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 3);
    disk.open(&file, Mode::Write).unwrap().set_len(offset).unwrap();
    let why = assert_fenced(&disk);
    assert!(why.contains(&file) && why.contains("became shorter"), "{why}");
    assert!(
        why.contains("put the data directory back") && why.contains("replace this member"),
        "{why}"
    );
}

#[test]
fn watermark_advances_the_durable_position() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 2);
    log.watermark(Index(2)).unwrap();
    log.watermark(Index(2)).unwrap();
    drop(log);
    let (file, offset) = locate(&disk, 2);
    flip(&disk, &file, offset);
    assert_corrupt(&disk, &file, &[(2, true)]);
}

#[test]
fn valid_records_after_a_torn_write_are_discarded() {
    // One unsynced batch of which the disk kept the second half: an ordinary power cut.
    let disk = three_batches();
    let (file, offset) = locate(&disk, 5);
    flip(&disk, &file, offset);
    let log = open(&disk).unwrap();
    assert_eq!(log.recovered().last, LogId::new(1, 4));
    assert_eq!(log.recovered().hard.voted_for, Some(MemberId(3)));
}

#[test]
fn torn_tail_does_not_hide_later_writes() {
    let disk = three_batches();
    let (file, offset) = locate(&disk, 6);
    flip(&disk, &file, offset);
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 6, 9);
    drop(log);
    // The second recovery ignores the old torn write in the first segment.
    let log = open(&disk.crash(&mut LoseAll)).unwrap();
    assert_eq!(log.recovered().last, LogId::new(1, 9));
    let read = log.reader().read(Index(1), Index(9), 1 << 20).unwrap();
    assert_eq!(read.len(), 9);
}

#[test]
fn zero_header_means_empty_only_without_records() {
    let disk = three_batches();
    let mut files = disk.files();
    let empty = "log/00000000000000000007-0000000099".to_owned();
    files.insert(empty.clone(), vec![0; 32 << 10]);
    let with_empty = MemDisk::from_files(files);
    assert_eq!(open(&with_empty).unwrap().recovered().last, LogId::new(1, 6));
    assert!(!with_empty.files().contains_key(&empty), "the leftover is removed");

    let (file, _) = locate(&disk, 1);
    let handle = disk.open(&file, Mode::Write).unwrap();
    // One copy of the header is enough.
    handle.write_at(0, &[0; 4096]).unwrap();
    assert!(!verify(&disk).unwrap().healthy());
    let again = MemDisk::from_files(disk.files());
    assert_eq!(open(&again).unwrap().recovered().last, LogId::new(1, 6));
    handle.write_at(4096, &[0; 4096]).unwrap();
    let why = assert_fenced(&disk);
    assert!(why.contains(&file), "{why}");
}

/// A log of many segments.
fn long<D: Disk>(disk: &D) -> Log<D> {
    let mut log = open(disk).unwrap();
    for n in 0..40 {
        if let Some(mut spare) = log.spare() {
            while !spare.step().unwrap() {}
            log.add_spare(spare).unwrap();
        }
        assert_eq!(log.persist(&[batch(n + 1, 3 * n + 1, 3 * n + 3, 2000)]), Ok(Seq(n + 1)));
    }
    log
}

fn segments(files: &BTreeMap<String, Vec<u8>>) -> Vec<String> {
    files.keys().filter(|p| p.starts_with("log/0")).cloned().collect()
}

#[test]
fn missing_middle_segment_is_corruption() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let mut files = disk.files();
    let names = segments(&files);
    assert!(names.len() > 5, "{names:?}");
    files.remove(&names[2]);
    let disk = MemDisk::from_files(files);
    let first = |name: &str| name[4..24].parse::<u64>().unwrap();
    // The next segment begins with the side index of the last batch.
    let (from, to) = (first(&names[2]), first(&names[3]));
    let want: Vec<_> = (from..to).map(|at| (at, at + 1 == to)).collect();
    assert!(verify(&disk).unwrap().segments.iter().any(|s| s.state == "missing"));
    let found = assert_corrupt(&disk, &names[2], &want).recovered();
    assert_eq!((found.first, found.last), (Index(1), LogId::new(1, 120)));
}

#[test]
fn segment_without_header_is_read_via_successor() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let name = segments(&disk.files())[2].clone();
    disk.open(&name, Mode::Write).unwrap().write_at(0, &[0; 8192]).unwrap();
    assert!(!verify(&disk).unwrap().healthy());
    assert_corrupt(&disk, &name, &[]);
}

#[test]
fn short_older_segment_is_corruption() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let name = segments(&disk.files())[2].clone();
    let (first, next) = (name[4..24].parse::<u64>().unwrap(), segments(&disk.files())[3].clone());
    let next = next[4..24].parse::<u64>().unwrap();
    disk.open(&name, Mode::Write).unwrap().set_len(8192).unwrap();
    let want: Vec<_> = (first..next).map(|at| (at, at + 1 == next)).collect();
    let found = open(&disk).unwrap().recovered();
    let reported: Vec<_> = found.corrupt.iter().map(|h| h.index.0).collect();
    assert_eq!(reported, want.iter().map(|(at, _)| *at).collect::<Vec<_>>());
    assert_eq!((found.last, found.fenced), (LogId::new(1, 120), None));
}

#[test]
fn missing_newest_segment_fences_the_member() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let mut files = disk.files();
    let newest = segments(&files).pop().unwrap();
    files.remove(&newest);
    let why = assert_fenced(&MemDisk::from_files(files.clone()));
    assert!(why.contains("missing") && why.contains("S13"), "{why}");
    files.retain(|name, _| !segments(&disk.files()).contains(name));
    let why = assert_fenced(&MemDisk::from_files(files));
    assert!(why.contains("missing"), "{why}");
}

#[test]
fn zeroed_newest_segments_fence_the_member() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let mut files = disk.files();
    for segment in segments(&files).iter().rev() {
        files.get_mut(segment).unwrap().fill(0);
        let why = assert_fenced(&MemDisk::from_files(files.clone()));
        assert!(why.contains("S11"), "{why}");
    }
}

#[test]
fn missing_newest_segment_is_noticed_before_an_empty_file() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let mut files = disk.files();
    files.remove(&segments(&files).pop().unwrap());
    files.insert("log/00000000000000000200-0000000099".to_owned(), vec![0; 32 << 10]);
    assert!(assert_fenced(&MemDisk::from_files(files)).contains("S13"));
}

#[test]
fn compacted_log_recovers() {
    let disk = MemDisk::new();
    let mut log = long(&disk);
    let reader = log.reader();
    let earlier = reader.read(Index(1), Index(3), 1 << 20).unwrap();
    let first = log.compact(Index(60)).unwrap();
    assert!(first > Index(40) && first <= Index(61), "{first}");
    assert_eq!(reader.read(Index(1), Index(3), 1), Err(LogFault::Compacted { first }));
    assert_eq!(earlier.as_slice()[2], command(1, 3, 2000), "earlier reads stay valid");
    drop(log);
    let log = open(&disk.crash(&mut LoseAll)).unwrap();
    let found = log.recovered();
    assert_eq!((found.first, found.last), (first, LogId::new(1, 120)));
    assert_eq!(found.base, LogId { term: Term(1), index: first.prev() });
    assert_eq!(found.time, 120);
}

#[test]
fn verify_finds_corruption_in_older_segment() {
    let disk = MemDisk::new();
    drop(long(&disk));
    let (file, offset) = locate(&disk, 20);
    flip(&disk, &file, offset + 100);
    let report = verify(&disk).unwrap();
    assert!(!report.healthy());
    assert!(report.segments.iter().any(|s| s.file == file && s.state == "damaged"));
    let corrupt = &report.corrupt[0];
    let crc = format!("{:08x}", command(1, 20, 2000).identity().unwrap().crc);
    assert_eq!((corrupt.index, corrupt.term, &corrupt.crc), (Index(20), Some(Term(1)), &crc));
    let place = &report.damage[0];
    assert_eq!((&place.file, place.offset, place.row), (&file, offset, "P5"));
    let bad = records(&disk).unwrap().map(Result::unwrap).filter(|r| !r.ok);
    assert!(bad.into_iter().any(|r| r.file == file && r.offset == offset));
}

#[test]
fn inspection_of_open_log_is_complete_and_read_only() {
    let disk = MemDisk::new();
    let log = long(&disk);
    let (before, count) = (disk.files(), disk.counts().mutations);
    let entries = records(&disk).unwrap().map(Result::unwrap).filter(|r| r.kind == "entry");
    assert_eq!(entries.count(), 120);
    let report = verify(&disk).unwrap();
    assert!(report.healthy(), "{:?}", report.fault);
    assert_eq!((report.member, report.last, report.term), (OWNER, LogId::new(1, 120), Term(1)));
    assert_eq!(report.voted_for, Some(MemberId(3)));
    assert!(report.segments.iter().all(|s| s.state == "ok"), "{:?}", report.segments);
    assert_eq!((disk.files(), disk.counts().mutations), (before, count));
    drop(log);
}

#[test]
fn many_restarts_do_not_pile_up_segments() {
    let disk = MemDisk::new();
    let open = |disk: &MemDisk| {
        let owner = Owner { member: OWNER, ..Owner::default() };
        Log::open(disk.clone(), owner, LogOptions { segment_bytes: 256 << 10 })
    };
    for n in 0..50 {
        let mut log = open(&disk).unwrap();
        append(&mut log, 1, n + 1, n + 1);
        assert_eq!(log.recovered().boot, n + 1);
    }
    let names = segments(&disk.files());
    assert!(names.len() < 5, "{names:?}");
    let log = open(&disk).unwrap();
    assert_eq!(log.reader().read(Index(1), Index(50), 1 << 20).unwrap().len(), 50);
}

#[test]
fn full_disk_rejects_before_writing() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 2);
    let used: u64 = disk.files().values().map(|f| f.len() as u64).sum();
    disk.set_budget(Some(used));
    let mut spare = log.spare().expect("a spare is wanted");
    assert!(!log.low(), "not before it has failed");
    assert_matches!(spare.step(), Err(LogFault::Full { .. }));
    drop(spare);
    assert!(log.low());
    assert_eq!(disk.files().values().map(|f| f.len() as u64).sum::<u64>(), used, "nothing is left");
    let big = batch(2, 3, 20, 2000);
    for _ in 0..2 {
        let rejected = log.persist(std::slice::from_ref(&big));
        assert_matches!(rejected, Err(LogFault::Full { .. }), "the log is not poisoned");
    }
    // The log is not poisoned, so it can still persist a hard state.
    let hard = Some(log.recovered().hard);
    let vote = Persist { seq: Seq(3), truncate_from: None, append: Entries::empty(), hard };
    assert_eq!(log.persist(&[vote]), Ok(Seq(3)));
    assert_eq!(log.recovered().last, LogId::new(1, 2));
    disk.set_budget(None);
    assert_eq!(log.persist(&[batch(4, 3, 22, 2000)]), Ok(Seq(4)));
    drop(log);
    assert_eq!(open(&disk.crash(&mut LoseAll)).unwrap().recovered().last, LogId::new(1, 22));
}

/// Each start uses a spare segment, and a full disk cannot replace it.
#[test]
fn repeated_starts_on_a_full_disk_use_the_space_of_the_next_snapshot() {
    let mut disk = MemDisk::new();
    let log = open(&disk).unwrap();
    log.snapshots().reserve_space(1 << 20, &mut (4 << 20), 0).unwrap();
    drop(log);
    let size = disk.used() + 512;
    for index in 1..=6 {
        disk = disk.kill();
        disk.set_budget(Some(size));
        let mut log = open(&disk).unwrap_or_else(|fault| panic!("start {index}: {fault}"));
        assert_eq!(log.recovered().last.index, Index(index - 1));
        append(&mut log, index, index, index);
    }
}

/// Commands leave room for votes, and the reserved spare lets the log open on a full disk.
#[test]
fn full_disk_allows_votes_and_restart() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 1);
    while let Some(mut spare) = log.spare() {
        while !spare.step().unwrap() {}
        log.add_spare(spare).unwrap();
    }
    // `MemDisk` requires one free sector for a rename.
    let name = 512;
    disk.set_budget(Some(disk.used() + name));
    let (mut last, mut rejected) = (1, 0);
    for seq in 2..200 {
        match log.persist(&[batch(seq, last + 1, last + 1, 1500)]) {
            Ok(_) => last += 1,
            Err(LogFault::Full { .. }) => rejected += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(rejected > 0 && last > 5 && log.low(), "{rejected} refused, {last} written");
    let vote = |term| Persist {
        seq: Seq(200 + term),
        truncate_from: None,
        append: Entries::empty(),
        hard: Some(HardState { term: Term(term), voted_for: Some(MemberId(3)) }),
    };
    log.persist(&[vote(7)]).expect("there is room for a vote");
    let blank = Entry { id: LogId::new(7, last + 1), time: 9, body: Body::Blank };
    let opens = Persist { append: Entries::new(vec![blank]).unwrap(), ..vote(8) };
    log.persist(&[opens]).expect("and for the entry that opens a term");
    drop(log);
    let disk = disk.crash(&mut LoseAll);
    disk.set_budget(Some(disk.used() + name));
    let mut log = open(&disk).expect("a start needs nothing but the spare");
    assert_eq!(log.recovered().last, LogId::new(7, last + 1));
    assert_eq!(log.recovered().hard.term, Term(8));
    log.persist(&[vote(9)]).expect("and it votes");
}

#[test]
fn acknowledged_writes_survive_a_full_disk() {
    for room in (0..200).map(|n| n * 1024) {
        let disk = MemDisk::new();
        disk.set_budget(Some(room));
        let mut acknowledged = 0;
        if let Ok(mut log) = open(&disk) {
            for n in 0..12 {
                if log.persist(&[batch(n + 1, 3 * n + 1, 3 * n + 3, 1500)]).is_err() {
                    break;
                }
                acknowledged = 3 * n + 3;
            }
        }
        disk.set_budget(None);
        let log = open(&disk.crash(&mut KeepAll)).unwrap_or_else(|e| panic!("room {room}: {e}"));
        assert!(log.recovered().last.index >= Index(acknowledged), "room {room}");
    }
}

#[test]
fn a_batch_of_the_usual_size_costs_one_sync() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    let before = disk.counts().log.syncs;
    let batches = [batch(1, 1, 3, 100), batch(2, 4, 5, 100), batch(3, 6, 9, 100)];
    assert_eq!(log.persist(&batches), Ok(Seq(3)));
    assert_eq!(disk.counts().log.syncs, before + 1);
}

#[test]
fn startup_without_spare_uses_a_short_segment() {
    const LONG: LogOptions = LogOptions { segment_bytes: 4 << 20 };
    let disk = MemDisk::new();
    let start = || Log::open(disk.clone(), Owner { member: OWNER, ..Owner::default() }, LONG);
    let mut log = start().unwrap();
    let newest = |disk: &MemDisk| disk.files().into_iter().rfind(|(name, _)| name.contains('-'));
    assert_eq!(newest(&disk).unwrap().1.len(), 1 << 20);
    // The next segment has the configured size.
    for n in 1..=40 {
        assert_eq!(log.persist(&[batch(n, n, n, 50_000)]), Ok(Seq(n)));
    }
    assert_eq!(newest(&disk).unwrap().1.len(), 4 << 20);
    drop(log);
    let log = start().unwrap();
    assert_eq!(log.recovered().last.index, Index(40));
    assert_eq!(log.reader().read(Index(1), Index(40), 1 << 30).unwrap().len(), 40);
}

#[test]
fn newer_format_is_rejected_unmodified() {
    let disk = three_batches();
    let (file, _) = locate(&disk, 1);
    let handle = disk.open(&file, Mode::Write).unwrap();
    [8, 4096 + 8].iter().for_each(|at| handle.write_at(*at, &[9]).unwrap());
    let before = disk.files();
    let Err(LogFault::Refused(text)) = open(&disk).map(|_| ()) else { panic!("must be rejected") };
    assert!(text.contains("format 9") && text.contains("reads 2"), "{text}");
    assert_eq!(disk.files(), before);
}

#[test]
fn foreign_log_is_rejected_unmodified() {
    let disk = three_batches();
    let before = disk.files();
    let other = Owner { member: MemberId(8), ..Owner::default() };
    let rejected = Log::open(disk.clone(), other, OPTIONS).map(|_| ());
    assert_matches!(rejected, Err(LogFault::Refused(_)));
    assert_eq!(disk.files(), before);
}

#[test]
fn reopen_discards_bytes_of_failed_sync() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 2);
    disk.fail_next(Op::Sync, "log/");
    assert_matches!(log.persist(&[batch(2, 3, 4, 100)]), Err(LogFault::Poisoned { .. }));
    assert_matches!(log.watermark(Index(1)), Err(LogFault::Poisoned { .. }));
    // They would read back, but they are not durable.
    assert_eq!(log.reopen().unwrap().last, LogId::new(1, 2));
    append(&mut log, 3, 3, 3);
    drop(log);
    assert_eq!(open(&disk.crash(&mut LoseAll)).unwrap().recovered().last, LogId::new(1, 3));
}

/// Either a crash interrupted a snapshot installation, or an older log was restored. Only the state
/// machine's store can tell which, so the caller must decide.
#[test]
fn open_does_not_reset_to_a_newer_snapshot() {
    let disk = three_batches();
    let log = open(&disk).unwrap();
    let meta = SnapshotMeta {
        last: LogId::new(2, 50),
        time: 50,
        membership: Membership::of_voters([(MemberId(7), "a".to_owned())]),
        membership_index: Index(1),
        ..SnapshotMeta::default()
    };
    let store = log.snapshots();
    let mut writer = store.create(&meta).unwrap();
    writer.put_chunk(0, b"state").unwrap();
    let published = store.publish(writer).unwrap();
    assert_eq!(log.recovered().last, LogId::new(1, 6));
    drop(log);
    let mut log = open(&disk.crash(&mut LoseAll)).unwrap();
    let found = log.recovered();
    assert_eq!((found.base, found.last), (LogId::default(), LogId::new(1, 6)));
    assert_eq!(found.snapshot, Some(published.clone()));
    let (state, lost) = (LogId::new(2, 40), LogId::new(1, 6));
    assert_eq!(found.reconcile(state), Err(Mismatch::StateAhead { state, log: lost }));
    let restored = Ok(Next::Restore { snapshot: meta.last });
    assert_eq!(found.reconcile(LogId::new(1, 6)), restored);
    assert_eq!(log.reset(&published), Ok(meta.last));
    let found = log.recovered();
    assert_eq!((found.base, found.last, found.first), (meta.last, meta.last, Index(51)));
    assert_eq!(found.hard.term, Term(1));
}

#[test]
fn side_index_adds_no_sync_or_block() {
    let cases = [(1, 128, 4096), (16, 128, 4096), (256, 128, 49_152), (256, 1024, 278_528)];
    for (entries, len, before) in cases {
        let disk = MemDisk::new();
        let owner = Owner { member: OWNER, ..Owner::default() };
        let options = LogOptions { segment_bytes: 4 << 20 };
        let mut log = Log::open(disk.clone(), owner, options).unwrap();
        for seq in 1..=2 {
            let from = (seq - 1) * entries + 1;
            let syncs = disk.counts().log.syncs;
            let persist = batch(seq, from, from + entries - 1, len);
            assert_eq!(log.persist(&[persist]), Ok(Seq(seq)));
            assert_eq!(disk.counts().log.syncs, syncs + 1);
        }
        // The second batch carries the side index of the first.
        let all: Vec<_> = records(&disk).unwrap().map(Result::unwrap).filter(|r| r.ok).collect();
        let start = all.iter().rposition(|r| r.kind == "batch").unwrap();
        assert_eq!(all[start + 1].kind, "index");
        let bytes = all[start..].iter().map(|r| r.len).sum::<u64>().next_multiple_of(4096);
        println!("{entries} x {len} B: {bytes} bytes written, {before} without side index");
        assert_eq!(bytes, before, "{entries} of {len}");
    }
}

/// A leader with a wrong log time can propose such an entry.
#[test]
fn decreasing_term_or_time_is_rejected_before_writing() {
    let disk = three_batches();
    let mut log = open(&disk).unwrap();
    let before = disk.files();
    for (term, time) in [(1, 5), (0, 7)] {
        let entry = Entry { time, ..command(term, 7, 100) };
        let append = Entries::new(vec![entry]).unwrap();
        let persist = Persist { seq: Seq(1), truncate_from: None, append, hard: None };
        let rejected = log.persist(&[persist]);
        let reported =
            matches!(&rejected, Err(LogFault::Refused(why)) if why.contains("goes back"));
        assert!(reported, "{rejected:?}");
        assert_eq!(disk.files(), before, "not a byte was written");
        log.reopen().unwrap();
    }
    append(&mut log, 2, 7, 8);
}
