//! The store's file shrinks after deletes, and no crash or disk error during that loses anything.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_consensus::{Entries, Index};
use holdfast_fsm::{Command, Compaction, Metastore, StoreOptions, Trust};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{KeepAll, LoseAll, Op, PowerLoss, RandomLoss};
use std::sync::mpsc::{Receiver, channel};

/// Entries up to here write 1 MiB, and the rest of [`history`] follows the deletes.
const FILLED: usize = 256;
const DELETED: usize = FILLED + 240;

fn remove(key: &str) -> Command {
    Command::KvDelete { key: bytes(key) }
}

/// Sixteen large keys stay, so a copy takes several slices. The last entries change keys on both sides of its cursor.
fn history() -> Entries {
    let large = "v".repeat(4000);
    let mut commands: Vec<_> = (0..FILLED).map(|n| put(&format!("k{n:03}"), &large)).collect();
    commands.extend((0..FILLED).filter(|n| n % 16 != 0).map(|n| remove(&format!("k{n:03}"))));
    let mut rng = SplitMix64::new(1);
    for n in 0..80 {
        let key = format!("k{:03}", rng.between(0, 32) * 8);
        commands.push(if rng.chance(300) {
            remove(&key)
        } else {
            put(&key, &format!("{n:>3000}"))
        });
    }
    run((1..).zip(&commands).map(|(index, what)| command(index, None, what)).collect())
}

/// A store just after the deletes, with its last checkpoint before them.
fn emptied(disk: &MemDisk, all: &Entries) -> (Metastore<MemDisk>, Receiver<Compaction>) {
    let mut machine = open(disk);
    let (report, reports) = channel();
    machine.report_compactions(move |outcome| report.send(outcome).expect("the test listens"));
    feed(&mut machine, &all.take(FILLED), 64);
    machine.checkpoint().expect("a checkpoint");
    feed(&mut machine, &all.take(DELETED), 64);
    (machine, reports)
}

/// Applies the rest with a checkpoint after every eight entries, until a fault. Returns the durable index.
fn finish(machine: &mut Metastore<MemDisk>, all: &Entries) -> Index {
    let mut durable = machine.applied().durable.index;
    for count in (DELETED..=all.len()).step_by(8) {
        match machine.apply(&all.take(count), &mut Vec::new()).and_then(|_| machine.checkpoint()) {
            Ok(applied) => durable = applied.durable.index,
            Err(_) => break,
        }
    }
    durable
}

/// The digest after the whole history, from a store that never takes a checkpoint and so never compacts.
fn expected(all: &Entries) -> u128 {
    let mut machine = fresh();
    feed(&mut machine, all, 64);
    machine.applied().digest
}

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
    assert!(matches!(reports[..], [Compaction::Done { .. }]), "{reports:?}");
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
    assert!(matches!(outcome.get(), Some(Compaction::Done { .. })), "{outcome:?}");
    assert!(!Metastore::<MemDisk>::wants_checkpoint(&view));
    view.verify_digest().unwrap();
}

#[test]
fn power_loss_during_compaction_keeps_checkpoints() {
    let all = history();
    let (expected, mut compacted) = (expected(&all), false);
    for fuse in (0..).step_by(3) {
        let disk = MemDisk::new();
        let (mut machine, reports) = emptied(&disk, &all);
        disk.set_fuse(Some(fuse));
        let durable = finish(&mut machine, &all);
        let mut loss: Box<dyn PowerLoss> = match fuse / 3 % 3 {
            0 => Box::new(LoseAll),
            1 => Box::new(KeepAll),
            _ => Box::new(RandomLoss::new(fuse)),
        };
        let after = disk.crash(&mut *loss);
        let mut again = open(&after);
        assert!(again.applied().last.index >= durable, "fuse {fuse}");
        assert!(!after.files().contains_key("store/new.redb"), "fuse {fuse}");
        feed(&mut again, &all, 64);
        assert_eq!(again.applied().digest, expected, "fuse {fuse}");
        again.view().verify_digest().unwrap();
        if compacted {
            return;
        }
        compacted = reports.try_iter().any(|outcome| matches!(outcome, Compaction::Done { .. }));
        assert!(compacted || disk.is_blown(), "no compaction happened");
    }
}

#[test]
fn failed_compaction_is_reported_and_retried() {
    let all = history();
    for op in [Op::Create, Op::Write, Op::Sync] {
        let disk = MemDisk::new();
        let (mut machine, reports) = emptied(&disk, &all);
        disk.fail_next(op, "new.redb");
        assert_eq!(finish(&mut machine, &all).0, all.len() as u64, "{op:?}");
        assert!(matches!(reports.try_recv(), Ok(Compaction::Failed(_))), "{op:?}");
        assert!(!disk.files().contains_key("store/new.redb"), "{op:?}");
        for _ in 0..80 {
            apply_one(&mut machine, None, &put("small", "x"));
            machine.checkpoint().unwrap();
        }
        assert!(matches!(reports.try_recv(), Ok(Compaction::Done { .. })), "{op:?}");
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
