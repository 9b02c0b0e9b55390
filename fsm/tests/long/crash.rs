//! The store under power losses and disk errors at many points.

use crate::common::crash::{digests, losses, revisions, run_workload};
use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::{SnapshotSink, StateMachine};
use holdfast_consensus::{Entries, LogId};
use holdfast_fsm::Metastore;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{Op, RandomLoss};
use std::assert_matches;

fn digest_at(digests: &[u128], last: LogId) -> u128 {
    digests[usize::try_from(last.index.0).expect("small")]
}

#[test]
fn crash_during_apply_or_checkpoint_keeps_durable_state() {
    crash_at_every_point(&random_history(4, 100));
}

#[test]
fn crash_while_chunks_are_written_or_deleted_keeps_durable_state() {
    crash_at_every_point(&revisions(4, 100));
}

fn crash_at_every_point(all: &Entries) {
    let want = digests(all);
    let mut fuse = 0;
    loop {
        let mut blown = false;
        for (which, mut loss) in losses(fuse).into_iter().enumerate() {
            let disk = MemDisk::new();
            let mut machine = open(&disk);
            disk.set_fuse(Some(fuse));
            let (durable, result) = run_workload(&mut machine, all);
            blown |= result.is_err();
            let crashed = disk.crash(&mut *loss);
            drop(machine);
            let mut machine = open(&crashed);
            let found = machine.applied();
            let why = format!("fuse {fuse}, loss {which}, durable {durable}");
            assert!(found.last >= durable, "{why}: found {}", found.last);
            assert_eq!(found.digest, digest_at(&want, found.last), "{why}");
            machine.view().verify_digest().unwrap_or_else(|e| panic!("{why}: {e}"));
            feed(&mut machine, all, 11);
            assert_eq!(machine.applied().digest, want[100], "{why}");
            machine.checkpoint().expect("the disk works again");
        }
        if !blown {
            break;
        }
        fuse += 1;
    }
    assert!(fuse > 50, "the test covered only {fuse} operations");
}

#[test]
fn crash_during_install_leaves_old_or_new_state() {
    crash_at_every_point_of_an_install(&random_history(5, 160));
}

#[test]
fn crash_during_install_of_chunks_leaves_old_or_new_state() {
    crash_at_every_point_of_an_install(&revisions(5, 160));
}

fn crash_at_every_point_of_an_install(all: &Entries) {
    let want = digests(all);
    let mut source = fresh();
    feed(&mut source, &all.take(120), 120);
    let (meta, chunks) = snapshot(&mut source);
    let mut seen = [0; 2];
    let mut fuse = 0;
    loop {
        let mut adopted = false;
        for mut loss in losses(fuse) {
            let disk = MemDisk::new();
            let mut machine = open(&disk);
            machine.apply(&all.take(30), &mut Vec::new()).expect("the disk works");
            machine.checkpoint().expect("the disk works");
            disk.set_fuse(Some(fuse));
            let install = |machine: &mut Metastore<MemDisk>| -> Result<(), StoreFault> {
                let mut sink = machine.restore(&meta)?;
                for chunk in &chunks {
                    sink.put_chunk(sink.offset(), chunk)?;
                }
                machine.adopt(sink).map(drop)
            };
            let done = install(&mut machine).is_ok();
            adopted |= done;
            let crashed = disk.crash(&mut *loss);
            drop(machine);
            let mut machine = open(&crashed);
            let last = machine.applied().last.index.0;
            assert!([30, 120].contains(&last), "fuse {fuse}: at {last}");
            assert!(!done || last == 120, "an adopted state is durable");
            seen[usize::from(last == 120)] += 1;
            machine.view().verify_digest().expect("the digest matches the rows");
            feed(&mut machine, all, 50);
            assert_eq!(machine.applied().digest, want[160], "fuse {fuse}");
            assert_eq!(crashed.files().len(), 1, "leftovers are removed");
        }
        if adopted {
            break;
        }
        fuse += 1;
    }
    assert!(seen[0] > 0 && seen[1] > 0, "both outcomes: {seen:?}");
}

#[test]
fn reopen_recovers_from_random_disk_errors() {
    let all = random_history(9, 120);
    let want = digests(&all);
    let mut reopened = 0;
    for seed in 0..150 {
        let mut rng = SplitMix64::new(seed);
        let disk = MemDisk::new();
        let mut machine = open(&disk);
        let (mut durable, mut budget) = (LogId::default(), 12);
        while machine.applied().durable.index.0 < 120 {
            if budget > 0 && rng.chance(300) {
                budget -= 1;
                let op = [Op::Sync, Op::Write, Op::SetLen, Op::Rename, Op::SyncDir, Op::Create];
                disk.fail_next(op[usize::try_from(rng.between(0, 6)).unwrap() % 6], "store");
            }
            let from = machine.applied().last.index.0;
            let to = usize::try_from(from + rng.between(1, 20)).unwrap();
            let step = machine.apply(&all.take(to), &mut Vec::new());
            let step = step.and_then(|_| {
                if rng.chance(400) { machine.checkpoint() } else { Ok(machine.applied()) }
            });
            match step {
                Ok(applied) => durable = applied.durable,
                Err(_) => {
                    reopened += 1;
                    while let Err(fault) = machine.reopen() {
                        assert_matches!(fault, StoreFault::Poisoned { .. }, "seed {seed}: {fault}");
                    }
                    let back = machine.applied();
                    assert_eq!(back.digest, digest_at(&want, back.last), "seed {seed}");
                    assert_eq!(back.durable, back.last, "seed {seed}");
                    durable = back.durable;
                }
            }
        }
        assert_eq!(machine.applied().digest, want[120], "seed {seed}");
        machine.view().verify_digest().unwrap();
        let machine = open(&disk.crash(&mut RandomLoss::new(seed)));
        assert!(machine.applied().last >= durable, "seed {seed}");
        assert_eq!(machine.applied().digest, digest_at(&want, machine.applied().last));
    }
    assert!(reopened > 100, "only {reopened} reopened");
}
