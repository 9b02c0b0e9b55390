//! The store under power loss, disk errors and full disks. Durable entries survive, rolled-back
//! entries are applied again exactly once, and no other state is ever visible.
#![forbid(unsafe_code)]

use crate::common::crash::{digests, losses, run_workload};
use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::{Command, Metastore, OpenError, ReadError, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{LoseAll, Op};
use std::assert_matches;

#[test]
fn replay_after_kill_applies_nothing_twice() {
    let all = random_history(1, 120);
    let want = digests(&all);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    machine.apply(&all.take(50), &mut Vec::new()).unwrap();
    machine.checkpoint().unwrap();
    machine.apply(&all.take(90), &mut Vec::new()).unwrap();
    let killed = disk.kill();
    drop(machine);
    let mut machine = open(&killed);
    assert_eq!(machine.applied().last.index, Index(50), "back to the last checkpoint");
    assert_eq!(machine.applied().durable, machine.applied().last);
    assert_eq!(machine.applied().digest, want[50]);
    let replies = feed(&mut machine, &all, 7);
    assert_eq!(machine.applied().digest, want[120]);
    assert!(replies.iter().all(|(index, _)| *index > Index(50)), "no entry gets a second response");
    assert_eq!(machine.applied().skipped, 49 + 1, "applied entries are skipped and counted");
    machine.view().verify_digest().unwrap();
}

#[test]
fn clean_stop_needs_no_replay() {
    let all = random_history(2, 60);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    feed(&mut machine, &all, 9);
    let stopped = machine.checkpoint().unwrap();
    drop(machine);
    let machine = open(&disk);
    assert_eq!(machine.applied().last, stopped.last);
    assert_eq!(machine.applied().digest, stopped.digest);
}

#[test]
fn drop_writes_nothing() {
    let all = random_history(3, 40);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    machine.apply(&all.take(20), &mut Vec::new()).unwrap();
    machine.checkpoint().unwrap();
    machine.apply(&all, &mut Vec::new()).unwrap();
    let before = disk.trace_hash();
    drop(machine);
    assert_eq!(disk.trace_hash(), before, "dropping writes nothing");
    assert_eq!(open(&disk).applied().last.index, Index(20));
}

#[test]
fn empty_checkpoint_does_no_io() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &create("a"));
    machine.checkpoint().unwrap();
    let before = disk.trace_hash();
    machine.checkpoint().unwrap();
    assert_eq!(disk.trace_hash(), before);
}

#[test]
fn crash_during_creation_leaves_empty_store() {
    let mut fuse = 0;
    loop {
        let mut created = false;
        for mut loss in losses(fuse) {
            let disk = MemDisk::new();
            disk.set_fuse(Some(fuse));
            created |= Metastore::open(disk.clone(), options()).is_ok();
            let machine = open(&disk.crash(&mut *loss));
            assert_eq!(machine.applied().last, LogId::default());
        }
        if created {
            break;
        }
        fuse += 1;
    }
    assert!(fuse > 5, "the test covered only {fuse} operations");
}

#[test]
fn failed_sync_discards_the_file() {
    let all = random_history(6, 80);
    let want = digests(&all);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    machine.apply(&all.take(40), &mut Vec::new()).unwrap();
    machine.checkpoint().unwrap();
    machine.apply(&all.take(60), &mut Vec::new()).unwrap();
    disk.fail_next(Op::Sync, "meta.redb");
    let fault = machine.checkpoint().unwrap_err();
    assert_matches!(&fault, StoreFault::Poisoned { detail } if detail.contains("sync"));
    let closed = machine.apply(&all, &mut Vec::new()).unwrap_err();
    assert_matches!(closed, StoreFault::Poisoned { .. });
    let reopened = machine.reopen().unwrap();
    assert_eq!(reopened.last, LogId::default(), "the store is empty, and the log is replayed");
    assert_eq!(reopened.durable, LogId::default());
    feed(&mut machine, &all, 20);
    assert_eq!(machine.applied().digest, want[80]);
    machine.checkpoint().unwrap();
    let machine = open(&disk.crash(&mut LoseAll));
    assert_eq!(machine.applied().digest, want[80]);
}

#[test]
fn failed_write_reopens_at_last_checkpoint() {
    let all = random_history(7, 80);
    let want = digests(&all);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    let view = machine.view();
    machine.apply(&all.take(40), &mut Vec::new()).unwrap();
    machine.checkpoint().unwrap();
    machine.apply(&all.take(60), &mut Vec::new()).unwrap();
    let before = view.held().unwrap();
    assert_eq!(before.last.index, Index(60));
    disk.fail_next(Op::Write, "meta.redb");
    machine.checkpoint().unwrap_err();
    assert_matches!(view.held(), Err(ReadError::Closed { .. }), "no reads from a closed store");
    let reopened = machine.reopen().unwrap();
    assert_eq!(reopened.last.index, Index(40));
    let catching_up = ReadError::CatchingUp { applied: Index(40), needed: Index(60) };
    assert_eq!(view.held().unwrap_err(), catching_up, "reads never go back in time");
    machine.apply(&all.take(59), &mut Vec::new()).unwrap();
    assert_matches!(view.held(), Err(ReadError::CatchingUp { .. }));
    machine.apply(&all.take(60), &mut Vec::new()).unwrap();
    let after = view.held().unwrap();
    assert_eq!((after.last, after.digest), (before.last, before.digest));
    assert!(after.generation > before.generation);
    feed(&mut machine, &all, 20);
    assert_eq!(machine.applied().digest, want[80]);
}

#[test]
fn full_disk_is_reported_and_recoverable() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &create("a"));
    machine.checkpoint().unwrap();
    let used: u64 = disk.files().values().map(|f| f.len() as u64).sum();
    disk.set_budget(Some(used + 8192));
    let mut all = vec![command(1, None, &create("a"))];
    for index in 2..=40 {
        let value = vec![b'x'; 60_000].into();
        let put = Command::KvPut { key: bytes(&format!("k{index}")), value };
        all.push(command(index, None, &put));
    }
    let all = run(all);
    let fault = all
        .iter()
        .skip(1)
        .find_map(|e| {
            let one = run(vec![e.clone()]);
            machine.apply(&one, &mut Vec::new()).and_then(|_| machine.checkpoint()).err()
        })
        .expect("the disk is full");
    assert_matches!(fault, StoreFault::Full { .. });
    assert!(machine.apply(&all, &mut Vec::new()).is_err(), "closed until it is reopened");
    disk.set_budget(None);
    machine.reopen().unwrap();
    machine.apply(&all, &mut Vec::new()).unwrap();
    machine.checkpoint().unwrap();
    assert_eq!(machine.counts().0, [1, 0, 0, 0, 39, 0, 0]);
    machine.view().verify_digest().unwrap();
}

#[test]
fn disk_operations_are_deterministic() {
    let all = random_history(8, 100);
    let traces: Vec<u64> = (0..2)
        .map(|_| {
            let disk = MemDisk::new();
            let (_, result) = run_workload(&mut open(&disk), &all);
            result.expect("nothing fails");
            disk.trace_hash()
        })
        .collect();
    assert_eq!(traces[0], traces[1]);
}

#[test]
fn store_of_other_cluster_or_epoch_is_rejected_unmodified() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &create("a"));
    machine.checkpoint().unwrap();
    drop(machine);
    let (before, trace) = (disk.files(), disk.trace_hash());
    let other = StoreOptions { cluster: holdfast_consensus::ClusterId(9), ..options() };
    let rejected = Metastore::open(disk.clone(), other).unwrap_err();
    assert_matches!(rejected, OpenError::OtherCluster { .. });
    assert!(rejected.to_string().contains("Move the file aside"));
    let other = StoreOptions { epoch: 2, ..options() };
    let rejected = Metastore::open(disk.clone(), other).unwrap_err();
    assert_matches!(rejected, OpenError::OtherEpoch { .. });
    let header = Metastore::inspect(&disk, &options()).unwrap().unwrap();
    assert_eq!(header.last.index, Index(1));
    assert_eq!((disk.files(), disk.trace_hash()), (before, trace), "nothing was written");
}

#[test]
fn corrupt_store_is_rejected_at_open() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    for n in 0..20 {
        apply_one(&mut machine, None, &put(&format!("key-{n}"), "a value to be changed"));
    }
    machine.checkpoint().unwrap();
    drop(machine);
    let mut files = disk.files();
    let file = files.get_mut("store/meta.redb").unwrap();
    let needle = b"a value to be changed";
    let found = (0..file.len() - needle.len()).filter(|at| file[*at..].starts_with(needle));
    for at in found.collect::<Vec<_>>() {
        file[at] ^= 1;
    }
    let rejected = Metastore::open(MemDisk::from_files(files), options()).unwrap_err();
    assert_matches!(rejected, OpenError::Untrusted(_));
    let empty = MemDisk::from_files([("store/meta.redb".to_owned(), Vec::new())].into());
    let rejected = Metastore::open(empty, options()).unwrap_err();
    assert_matches!(rejected, OpenError::Untrusted(_));
}
