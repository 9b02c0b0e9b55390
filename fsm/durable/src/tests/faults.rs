//! Crashes, disk errors, corruption and panics.

use super::{Command, Lines, Machine, apply, lines, open, push, transfer};
use crate::{Poisoned, encode};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, StateMachine};
use holdfast_disk::mem_disk::{LoseAll, Op, Reach};
use holdfast_disk::{Disk, MemDisk};
use std::assert_matches;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A machine with the line "old" in its checkpoint and the line "new" only in memory.
fn with_unsaved_line(disk: &MemDisk) -> Machine {
    let mut machine = open(disk);
    apply(&mut machine, &[push("old")]).unwrap();
    machine.checkpoint().unwrap();
    apply(&mut machine, &[push("new")]).unwrap();
    machine
}

/// Starts a checkpoint and polls it to its end, as the replica does.
fn background_checkpoint(machine: &mut Machine) -> Result<Applied, StoreFault> {
    loop {
        let applied = machine.begin_checkpoint()?;
        if applied.durable == applied.last {
            return Ok(applied);
        }
        std::thread::yield_now();
    }
}

/// Cuts the power before every disk operation of `work`, which must store the lines `new`.
fn assert_atomic(disk: &MemDisk, new: &[&str], work: impl FnOnce()) {
    disk.watch();
    work();
    let mut indexes = BTreeSet::new();
    for point in disk.take_points() {
        let reach = Reach { bound: 256, samples: 32, draws: 8, seed: 1 };
        let visited = point.outcomes(&reach, &mut |outcome| {
            let mut machine = open(&outcome.disk());
            let index = machine.applied().last.index.0;
            let expected = if index == 1 { &["old"] } else { new };
            assert_eq!(lines(&machine), expected, "before {}", point.next());
            indexes.insert(index);
            machine.checkpoint().map(drop).map_err(|fault| fault.to_string())
        });
        visited.unwrap();
    }
    assert_eq!(indexes, [1, new.len() as u64].into());
    assert_eq!(lines(&open(&disk.crash(&mut LoseAll))), new);
}

#[test]
fn a_crash_during_a_checkpoint_leaves_the_old_or_the_new_state() {
    for checkpoint in [Machine::checkpoint, background_checkpoint] {
        let disk = MemDisk::new();
        let mut machine = with_unsaved_line(&disk);
        assert_atomic(&disk, &["old", "new"], || assert!(checkpoint(&mut machine).is_ok()));
    }
}

#[test]
fn a_crash_during_adopt_leaves_the_old_or_the_new_state() {
    let disk = MemDisk::new();
    let (mut leader, mut machine) = (open(&MemDisk::new()), with_unsaved_line(&disk));
    let long = "x".repeat(2000);
    apply(&mut leader, &[push("old"), push("new"), push(&long)]).unwrap();
    let restore = transfer(&mut leader, &mut machine);
    assert_atomic(&disk, &["old", "new", &long], || assert!(machine.adopt(restore).is_ok()));
}

#[test]
fn a_checkpoint_in_progress_does_not_overwrite_an_adopted_snapshot() {
    let disk = MemDisk::new();
    let (mut leader, mut machine) = (open(&MemDisk::new()), with_unsaved_line(&disk));
    apply(&mut leader, &[push("old"), push("new"), push("newest")]).unwrap();
    let restore = transfer(&mut leader, &mut machine);
    machine.begin_checkpoint().unwrap();
    machine.adopt(restore).unwrap();
    drop(machine);
    assert_eq!(lines(&open(&disk.crash(&mut LoseAll))), ["old", "new", "newest"]);
}

#[test]
fn the_state_found_after_a_kill_survives_a_power_failure() {
    for operations in 0..12 {
        let disk = MemDisk::new();
        let mut machine = with_unsaved_line(&disk);
        disk.set_fuse(Some(operations));
        let finished = machine.checkpoint().is_ok();
        let disk = disk.kill();
        let found = open(&disk).applied();
        assert!(!finished || found.durable.index.0 == 2);
        assert_eq!(open(&disk.crash(&mut LoseAll)).applied(), found, "{operations} operations");
    }
}

#[test]
fn opening_changes_no_file_or_directory() {
    let disk = MemDisk::new();
    drop(open(&disk));
    assert!(disk.list("").unwrap().is_empty());

    drop(with_unsaved_line(&disk));
    let mut files = disk.files();
    files.insert("store/checkpoint.tmp".into(), b"partial".to_vec());
    let disk = MemDisk::from_files(files.clone());
    let mut machine = open(&disk);
    assert_eq!(disk.files(), files);
    machine.checkpoint().unwrap();
    assert_eq!(disk.list("store").unwrap(), ["checkpoint"]);
}

#[test]
fn a_failed_checkpoint_keeps_the_state_and_can_be_retried() {
    for op in [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir] {
        let disk = MemDisk::new();
        let mut machine = with_unsaved_line(&disk);
        let before = machine.applied();
        disk.fail_next(op, "store");
        let failed = background_checkpoint(&mut machine);
        assert_matches!(failed, Err(StoreFault::Poisoned { .. }), "{op:?}: {failed:?}");
        assert_eq!(machine.reopen(), Ok(before), "{op:?}");
        background_checkpoint(&mut machine).unwrap();
        assert_eq!(lines(&open(&disk.crash(&mut LoseAll))), ["old", "new"], "{op:?}");
    }
}

#[test]
fn a_full_disk_is_reported_and_no_partial_file_remains() {
    let disk = MemDisk::new();
    let mut machine = with_unsaved_line(&disk);
    let files = disk.files();
    disk.set_budget(Some(disk.used() + 10));
    assert_matches!(background_checkpoint(&mut machine), Err(StoreFault::Full { .. }));
    assert_eq!(disk.files(), files);
    machine.reopen().unwrap();
    assert_eq!(lines(&machine), ["old", "new"]);
    disk.set_budget(None);
    assert_eq!(background_checkpoint(&mut machine).unwrap().durable.index.0, 2);
}

#[test]
fn every_flipped_byte_and_every_truncation_is_rejected_with_a_remedy() {
    let disk = MemDisk::new();
    drop(with_unsaved_line(&disk));
    let (path, intact) = disk.files().pop_first().unwrap();
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for bytes in [flipped, intact[..at].to_vec()] {
            let disk = MemDisk::from_files([(path.clone(), bytes)].into());
            let error = Machine::<Lines>::open(disk).err().unwrap().to_string();
            assert!(error.contains("store/checkpoint is corrupt"), "{error}");
            assert!(error.contains("move this file"), "{error}");
        }
    }
}

#[test]
fn a_half_applied_command_is_neither_read_nor_stored() {
    let disk = MemDisk::new();
    let mut machine = with_unsaved_line(&disk);
    let (view, files) = (machine.view(), disk.files());
    let command = encode::<Lines>(&Command::PushAndPanic, 0).unwrap();
    let panic = catch_unwind(AssertUnwindSafe(|| apply(&mut machine, &[command]))).unwrap_err();
    assert_eq!(panic.downcast_ref::<String>().unwrap(), "at entry 3: a bug in the application");

    assert_eq!(view.try_read(|lines| lines.0.len()), Err(Poisoned));
    assert!(catch_unwind(AssertUnwindSafe(|| view.read(|lines| lines.0.len()))).is_err());
    assert!(machine.checkpoint().is_err() && machine.begin_checkpoint().is_err());
    assert!(machine.pin().is_err() && apply(&mut machine, &[push("next")]).is_err());
    assert_eq!(disk.files(), files);

    assert_eq!(machine.reopen().unwrap().last.index.0, 1);
    assert_eq!(lines(&machine), ["old"]);
}
