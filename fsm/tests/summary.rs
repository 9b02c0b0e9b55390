//! A start uses the summary of the last checkpoint, and scans the store without one.
#![forbid(unsafe_code)]

use crate::common::replica::{Replica, delete, put};
use crate::common::{options, restore, snapshot};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::KeyRange;
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{Metastore, OpenError, ReadError, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;
use holdfast_log::mem_disk::{Op, RandomLoss};
use std::assert_matches;

const SUMMARY: &str = "store/summary";
const BUDGET: u64 = 1 << 30;
/// A store with fewer rows is scanned at every start.
const KEYS: usize = 2200;
const MARKED: &[u8] = b"a value that is stored once";

fn open(disk: &MemDisk) -> Result<Metastore<MemDisk>, OpenError> {
    Metastore::open(disk.clone(), StoreOptions { reserve: true, ..options() })
}

/// A store with keys, history and deletion markers.
fn filled(disk: &MemDisk) -> Replica {
    let mut replica = Replica::on(disk, BUDGET);
    replica.commit(&put("1500-marked", MARKED, 0));
    for key in 0..KEYS {
        replica.commit(&put(&format!("{key}"), vec![7; 400], 0));
    }
    for key in (0..KEYS).step_by(50) {
        replica.commit(&delete(KeyRange::single(key.to_string())));
    }
    replica.store.checkpoint().expect("there is space");
    replica
}

/// Returns the live data and the state, and whether opening the store has read all of its file.
fn start(disk: &MemDisk) -> ([u64; 2], bool) {
    let before = disk.counts().store.bytes_read;
    let store = open(disk).expect("it opens");
    let read = disk.counts().store.bytes_read - before;
    let usage = store.view().disk_usage().expect("it has a reserve");
    store.view().verify_digest().expect("it is intact");
    ([usage.live, usage.state], read >= disk.files()[STORE_FILE].len() as u64)
}

#[test]
fn only_a_missing_corrupt_or_stale_summary_causes_a_scan() {
    let disk = MemDisk::new();
    let mut replica = filled(&disk);
    let stale = disk.files()[SUMMARY].clone();
    replica.commit(&put("later", "value", 0));
    replica.store.checkpoint().unwrap();
    let sizes = [replica.usage().live, replica.usage().state];
    replica.commit(&put("not-checkpointed", "value", 0));
    let files = disk.files();
    let restarted = disk.kill();
    let before = restarted.counts().store.bytes_read;
    open(&restarted).unwrap();
    assert!(restarted.counts().store.bytes_read - before < sizes[1] / 10);
    assert_eq!(start(&MemDisk::from_files(files.clone())), (sizes, false));
    let current = &files[SUMMARY];
    let flipped = |at: usize| [&current[..at], &[current[at] ^ 1], &current[at + 1..]].concat();
    for summary in [None, Some(stale), Some(flipped(40)), Some(flipped(500)), Some(Vec::new())] {
        let mut files = files.clone();
        files.remove(SUMMARY);
        files.extend(summary.map(|bytes| (SUMMARY.to_owned(), bytes)));
        let disk = MemDisk::from_files(files);
        assert_eq!(start(&disk), (sizes, true));
        assert_eq!(start(&disk.kill()), (sizes, false), "the scan has stored a new summary");
    }
}

#[test]
fn a_restored_or_compacted_store_has_a_summary() {
    let mut source = filled(&MemDisk::new());
    let sizes = [source.usage().live, source.usage().state];
    let (meta, chunks) = snapshot(&mut source.store);
    let disk = MemDisk::new();
    let mut store = open(&disk).unwrap();
    let restored = restore(&mut store, &meta, &chunks);
    store.adopt(restored).unwrap();
    assert_eq!(start(&MemDisk::from_files(disk.files())), (sizes, false));
    let outcome = store.view().request_compaction();
    while outcome.get().is_none() {
        store.begin_checkpoint().unwrap();
    }
    assert_matches!(outcome.get(), Some(holdfast_fsm::Compaction::Done { .. }), "{outcome:?}");
    assert_eq!(start(&MemDisk::from_files(disk.files())), (sizes, false));
}

#[test]
fn a_bit_that_flipped_while_the_store_was_closed_is_not_served() {
    let disk = MemDisk::new();
    drop(filled(&disk));
    let file = disk.files().remove(STORE_FILE).unwrap();
    for (at, _) in (0..).zip(file.windows(MARKED.len())).filter(|(_, bytes)| *bytes == MARKED) {
        disk.flip_bit(STORE_FILE, at, 0).unwrap();
    }
    let store = open(&disk).expect("the page has not been read yet");
    let found = store.view().kv_get(b"1500-marked");
    assert_matches!(found, Err(ReadError::Store(StoreFault::Untrusted(_))));
}

#[test]
fn an_unreadable_block_closes_the_store() {
    let disk = MemDisk::new();
    drop(filled(&disk));
    let mut store = open(&disk).unwrap();
    disk.fail_next(Op::Read, STORE_FILE);
    let found = store.view().kv_get(b"1500-marked");
    assert_matches!(found, Err(ReadError::Store(StoreFault::Unreadable { .. })));
    store.make_room();
    assert!(
        store.check_open().is_err(),
        "the driver learns of it without an entry or a checkpoint"
    );
    drop(store);
    disk.unlink(SUMMARY).unwrap();
    disk.fail_after(Op::Read, STORE_FILE, 2);
    assert_matches!(open(&disk), Err(OpenError::Unreadable(_)));
}

#[test]
fn a_power_failure_never_leaves_a_wrong_summary() {
    let template = MemDisk::new();
    drop(filled(&template));
    for seed in 0..12 {
        let disk = MemDisk::from_files(template.files());
        let mut replica = Replica::on(&disk, BUDGET);
        for key in (1..KEYS).step_by(100) {
            replica.commit(&put(&format!("{key}"), vec![8; 600], 0));
        }
        disk.set_fuse(Some(seed * 8));
        let has_failed = replica.store.checkpoint().is_err();
        assert!(seed > 0 || has_failed);
        let disk = disk.crash(&mut RandomLoss::new(seed));
        let mut without = disk.files();
        without.remove(SUMMARY);
        assert_eq!(start(&disk).0, start(&MemDisk::from_files(without)).0, "seed {seed}");
    }
}
