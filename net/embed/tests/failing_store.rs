//! How the state machine of a store judges its errors, on a simulated disk.

use crate::hooked::{Hooked, Hooks};
use holdfast::OnDisk;
use holdfast::store::{Disk, RealDisk, Replicated};
use holdfast_consensus::conformance::history;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, Entry, Index, LogId};
use holdfast_durable::internal::{
    Gate, Progress, StoreMachine, StoreSettings, encode_named, start,
};
use holdfast_sim::lab::MemDisk;
use holdfast_sim::lab::mem_disk::{LoseAll, Op};
use std::assert_matches;
use std::io;

const EIO: i32 = 5;

fn open<const VERSION: u16>(disk: &MemDisk, hooks: &Hooks) -> StoreMachine<Hooked<VERSION>> {
    let disk = RealDisk::simulated("", disk.clone());
    OnDisk::open_machine(&disk, &StoreSettings::new(hooks.clone())).expect("the store opens")
}

fn apply_through(machine: &mut StoreMachine<Hooked>, last: u64) -> Result<(), StoreFault> {
    // With the notes of its requests, a batch fills sectors that no later one touches.
    let add = |amount: u64| {
        encode_named::<OnDisk<Hooked>>(&amount, Some(u128::from(amount).into()), 0)
            .expect("a number")
    };
    machine.apply(&history(&add, last), &mut Vec::new()).map(drop)
}

/// A machine that has applied and synced ten entries.
fn synced() -> (MemDisk, Hooks, StoreMachine<Hooked>) {
    let disk = MemDisk::new();
    let hooks = Hooks::default();
    let mut machine = open(&disk, &hooks);
    apply_through(&mut machine, 10).expect("a healthy disk");
    machine.checkpoint().expect("a healthy disk");
    (disk, hooks, machine)
}

fn folders(disk: &MemDisk) -> Vec<String> {
    disk.list("store").expect("it exists")
}

#[test]
fn what_is_durable_after_a_failed_sync_in_a_commit_survives_a_power_loss() {
    for restarts in [false, true] {
        let (mut disk, hooks, mut machine) = synced();
        disk.fail_next(Op::Sync, "journal");
        apply_through(&mut machine, 40).unwrap_err();
        if restarts {
            disk = disk.kill();
            machine = open(&disk, &hooks);
        } else {
            machine.reopen().unwrap();
        }
        apply_through(&mut machine, 50).unwrap();
        let durable = machine.checkpoint().unwrap().durable;
        assert_eq!(open::<0>(&disk.crash(&mut LoseAll), &hooks).applied().last, durable);
    }
}

#[test]
fn a_commit_that_fails_on_every_member_discards_no_database() {
    let (disk, hooks, mut machine) = synced();
    hooks.fail("commit");
    for _ in 0..3 {
        apply_through(&mut machine, 20).unwrap_err();
        assert_eq!(machine.reopen().unwrap().last.index, Index(10));
        assert_eq!(folders(&disk), ["database-1"]);
    }
}

#[test]
fn a_failed_device_in_a_commit_discards_no_database() {
    let (disk, hooks, mut machine) = synced();
    hooks.set(|name| {
        if name == "commit" { Err(io::Error::from_raw_os_error(EIO).into()) } else { Ok(()) }
    });
    apply_through(&mut machine, 20).unwrap_err();
    assert_eq!(machine.reopen().unwrap().last.index, Index(10));
    assert_eq!(folders(&disk), ["database-1"]);
}

#[test]
fn an_error_without_a_cause_counts_as_a_full_disk_if_the_disk_is_full() {
    for step in ["apply", "commit", "sync"] {
        let (disk, hooks, mut machine) = synced();
        if step == "sync" {
            apply_through(&mut machine, 20).unwrap();
        }
        disk.set_budget(Some(disk.used()));
        hooks.fail(step);
        let fault =
            apply_through(&mut machine, 20).and_then(|()| machine.checkpoint()).unwrap_err();
        assert_matches!(fault, StoreFault::Full { .. });
        hooks.clear();
        disk.set_budget(None);
        assert!(machine.reopen().unwrap().last.index >= Index(10));
        assert_eq!(folders(&disk), ["database-1"]);
    }
}

#[test]
fn a_trial_without_room_says_so_and_leaves_no_copy() {
    const ROOM_FOR_ENTRIES: u64 = 1 << 20;
    let entry = |index, bytes| {
        let entry = Entry { id: LogId::new(1, index), time: 0, body: Body::Command(bytes) };
        Entries::new(vec![entry]).unwrap()
    };
    let disk = MemDisk::new();
    let hooks = Hooks::default();
    let initial = entry(1, start::<OnDisk<Hooked>>(0).unwrap());
    open::<0>(&disk, &hooks).apply(&initial, &mut Vec::new()).unwrap();
    let mut machine = open::<1>(&disk, &hooks);
    let mut trial = |index, budget| {
        disk.set_budget(budget);
        let bytes = Gate::new(&machine.view(), Vec::new()).trial(0);
        machine.apply(&entry(index, bytes), &mut Vec::new()).unwrap();
        assert_eq!(folders(&disk), ["database-1"]);
        machine.view().examiner().progress(Index(index))
    };
    let cramped = trial(2, Some(disk.used() + ROOM_FOR_ENTRIES));
    assert_matches!(&cramped, Progress::Done(Err(why)) if why.contains("no room"));
    assert_matches!(trial(3, None), Progress::Done(Ok(_)));
}
