//! A store on a full disk.

use crate::common::full::{apply, apply_sized, apply_until_rejected, open};
use crate::common::{bytes, command, put};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Entries, Index};
use holdfast_fsm::Metastore;
use holdfast_log::MemDisk;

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
