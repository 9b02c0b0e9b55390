//! The store's file shrinks after deletes, and no crash or disk error during that loses anything.
#![forbid(unsafe_code)]

use crate::common::compaction::{DELETED, FILLED, emptied, expected, finish, history};
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_fsm::{Compaction, Metastore, StoreOptions, Trust};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::Op;
use std::assert_matches;

fn file_bytes(machine: &Metastore<MemDisk>) -> u64 {
    machine.view().file_bytes().expect("the store is open")
}

#[test]
fn file_shrinks_after_deletes_without_blocking_reads_or_writes() {
    let (disk, all) = (MemDisk::new(), history());
    let (mut machine, reports) = emptied(&disk, &all);
    let (view, before) = (machine.view(), file_bytes(&machine));
    verify_store(&view);
    let generation = view.held().unwrap().generation;
    let (_, mut image) = machine.pin().unwrap();
    assert_eq!(finish(&mut machine, &all).0, all.len() as u64);

    let reports: Vec<_> = reports.try_iter().collect();
    assert_matches!(reports[..], [Compaction::Done { .. }], "{reports:?}");
    assert!(file_bytes(&machine) <= before / 2, "{before} to {}", file_bytes(&machine));
    assert_eq!(machine.applied().digest, expected(&all));
    view.verify_digest().unwrap();
    assert_eq!((view.held().unwrap().generation, view.trust()), (generation, Ok(Trust::Walked)));
    while image.next_chunk().expect("a snapshot that started earlier completes").is_some() {}

    // Watchers rely on the entries that changed nothing.
    let mut reference = fresh();
    feed(&mut reference, &all, 64);
    let last = machine.applied().last.index;
    let idle = view.idle(Index(1), last).unwrap();
    assert!(idle.as_ref().is_some_and(|idle| !idle.is_empty()));
    assert_eq!(idle, reference.view().idle(Index(1), last).unwrap());
}

#[test]
fn requested_compaction_runs_and_reports_outcome() {
    let (mut machine, all) = (fresh(), history());
    feed(&mut machine, &all.take(16), 64);
    let view = machine.view();
    let outcome = view.request_compaction();
    assert!(Metastore::<MemDisk>::wants_checkpoint(&view));
    for count in 17..FILLED {
        feed(&mut machine, &all.take(count), 64);
        machine.checkpoint().expect("a checkpoint");
    }
    assert_matches!(outcome.get(), Some(Compaction::Done { .. }), "{outcome:?}");
    assert!(!Metastore::<MemDisk>::wants_checkpoint(&view));
    view.verify_digest().unwrap();
}

#[test]
fn failed_compaction_is_reported_and_retried() {
    let all = history();
    for op in [Op::Create, Op::Write, Op::Sync] {
        let disk = MemDisk::new();
        let (mut machine, reports) = emptied(&disk, &all);
        disk.fail_next(op, "new.redb");
        assert_eq!(finish(&mut machine, &all).0, all.len() as u64, "{op:?}");
        assert_matches!(reports.try_recv(), Ok(Compaction::Failed(_)), "{op:?}");
        assert!(!disk.files().contains_key("store/new.redb"), "{op:?}");
        for _ in 0..80 {
            apply_one(&mut machine, None, &put("small", "x"));
            machine.checkpoint().unwrap();
        }
        assert_matches!(reports.try_recv(), Ok(Compaction::Done { .. }), "{op:?}");
    }
}

#[test]
fn opening_detects_deletes_from_before_restart() {
    let (disk, all) = (MemDisk::new(), history());
    let (mut machine, _reports) = emptied(&disk, &all);
    // The first slice does not complete the copy.
    machine.checkpoint().unwrap();
    let before = file_bytes(&machine);
    let mut machine = open(&disk.kill());
    finish(&mut machine, &all);
    assert!(file_bytes(&machine) <= before / 2, "{before} to {}", file_bytes(&machine));
}

#[test]
fn unfinished_copy_is_removed_on_full_disk() {
    let (disk, all) = (MemDisk::new(), history());
    let options = StoreOptions { reserve: true, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).unwrap();
    feed(&mut machine, &all.take(DELETED), 64);
    machine.checkpoint().unwrap();
    assert!(disk.files().contains_key("store/new.redb"), "the copy is unfinished");
    disk.set_budget(Some(disk.used()));
    let large = "v".repeat(60_000);
    let rejected = (DELETED as u64 + 1..2000).any(|index| {
        let entry = command(index, None, &put(&format!("large{index}"), &large));
        machine.apply(&run(vec![entry]), &mut Vec::new()).is_err()
    });
    assert!(rejected && !disk.files().contains_key("store/new.redb"));
}
