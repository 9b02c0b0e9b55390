//! A store whose checkpoints run on another thread.
#![forbid(unsafe_code)]

use crate::common::writeback::{open_with_worker, with_pending_checkpoint, write};
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{LoseAll, Op};
use std::assert_matches;

#[test]
fn pending_checkpoint_blocks_nothing_and_is_durable_only_at_end() {
    let disk = MemDisk::new();
    let (mut machine, due) = with_pending_checkpoint(&disk);
    machine.view().verify_digest().expect("every row reads as it was written");
    due.finish();
    assert_eq!(machine.begin_checkpoint().expect("polled").durable.index, Index(80));
    assert_eq!(machine.checkpoint().expect("the checkpoint completes").durable.index, Index(120));
    drop(machine);
    assert_eq!(open(&disk.crash(&mut LoseAll)).applied().last.index, Index(120));
}

#[test]
fn store_requests_checkpoint_and_leaves_io_to_worker() {
    let disk = MemDisk::new();
    let options = StoreOptions { cache_bytes: 512 << 10, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    machine.write_behind(drop);
    let wants = |machine: &Metastore<_>| Metastore::<MemDisk>::wants_checkpoint(&machine.view());
    let puts = |from: u64, count: u64| {
        let put = |index| command(index, None, &put(&format!("k{index}"), &"v".repeat(1000)));
        run((from..from + count).map(put).collect())
    };
    machine.apply(&puts(1, 600), &mut Vec::new()).expect("applied");
    assert!(wants(&machine));
    machine.checkpoint().expect("the checkpoint completes");
    machine.apply(&puts(601, 20), &mut Vec::new()).expect("applied");
    assert!(!wants(&machine));
    let before = disk.trace_hash();
    machine.begin_checkpoint().expect("the checkpoint starts");
    assert_eq!(disk.trace_hash(), before);
}

#[test]
fn failed_background_sync_closes_and_discards_store() {
    // A reader may be the first to see the fault.
    for is_read in [false, true] {
        let disk = MemDisk::new();
        let (mut machine, due) = with_pending_checkpoint(&disk);
        disk.fail_next(Op::Sync, "meta.redb");
        due.finish();
        assert!(!is_read || machine.view().verify_digest().is_err());
        let next = run(vec![command(121, None, &put("k", "v"))]);
        let fault = machine.apply(&next, &mut Vec::new()).expect_err("the fault is reported");
        assert_matches!(fault, StoreFault::Poisoned { .. });
        assert_eq!(machine.reopen().expect("an empty one").last.index, Index(0));
    }
}

#[test]
fn pages_pinned_by_snapshot_are_reused() {
    let disk = MemDisk::new();
    let (mut machine, _checkpoints) = open_with_worker(&disk);
    let rounds = |machine: &mut Metastore<_>, count| {
        for _ in 0..count {
            write(machine, 40);
            machine.checkpoint().expect("the checkpoint completes");
        }
    };
    rounds(&mut machine, 2);
    let (before, image) = (disk.used(), machine.pin().expect("pinned"));
    rounds(&mut machine, 8);
    drop(image);
    rounds(&mut machine, 1);
    let used = disk.used();
    assert!(used > before, "the image has kept pages");
    rounds(&mut machine, 40);
    assert!(disk.used() <= used);
}

#[test]
fn full_store_frees_pinned_pages_immediately() {
    let disk = MemDisk::new();
    let options = StoreOptions { reserve: true, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    machine.write_behind(drop);
    let puts = |machine: &mut Metastore<_>, count: u64| {
        let from = machine.applied().last.index.0 + 1;
        let put = |n| command(from + n, None, &put(&format!("k{n}"), &"v".repeat(30_000)));
        machine.apply(&run((0..count).map(put).collect()), &mut Vec::new()).map(drop)
    };
    let image = machine.pin().expect("pinned");
    for _ in 0..40 {
        puts(&mut machine, 10).and_then(|()| machine.checkpoint()).expect("there is space");
    }
    drop(image);
    machine.give_room();
    disk.set_budget(Some(disk.used()));
    puts(&mut machine, 40).expect("the overlay takes them");
    assert!(machine.low());
    machine.checkpoint().expect("the old pages are free");
    drop(machine);
    open(&disk.crash(&mut LoseAll)).view().verify_digest().expect("it is intact");
}
