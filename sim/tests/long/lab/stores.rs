//! A state in a database: the conformance suite, crashes during an import, and the lab.

use bytes::Bytes;
use data_encoding::HEXLOWER;
use holdfast_consensus::conformance::{self, MachineFactory, history};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_durable::application::{App, Context};
use holdfast_durable::internal::{StoreMachine, encode_named};
use holdfast_durable::store::{Disk, Note, OnDisk, RealDisk, Store};
use holdfast_log::mem_disk::{KeepAll, LoseAll, Op};
use holdfast_sim::lab::{Journaled, MemDisk, Simulation};
use serde::{Deserialize, Serialize};
use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sum(u64);

impl App for Sum {
    type Command = u64;
    type Reply = u64;

    /// Requests expire during a run, so their notes are also removed.
    const RETRY_WINDOW: Duration = Duration::from_secs(1);

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

type Machine = StoreMachine<Journaled<Sum>>;

fn open(disk: &MemDisk) -> Machine {
    Machine::open(&RealDisk::simulated("", disk.clone())).expect("the store opens")
}

fn add(amount: u64) -> Bytes {
    encode_named::<OnDisk<Journaled<Sum>>>(&amount, Some(u128::from(amount).into()), 0)
        .expect("a number")
}

fn sum(machine: &Machine) -> u64 {
    machine.view().read(|store| store.state().0)
}

/// Holds the disk of the machine that was created last.
struct Factory {
    disk: MemDisk,
    keeps_unsynced: bool,
}

impl MachineFactory for Factory {
    type Machine = Machine;

    fn create(&mut self) -> Result<Machine, String> {
        self.disk = MemDisk::new();
        Ok(open(&self.disk))
    }

    fn crash(&mut self, _: Machine) -> Result<Machine, String> {
        self.disk =
            if self.keeps_unsynced { self.disk.kill() } else { self.disk.crash(&mut LoseAll) };
        Ok(open(&self.disk))
    }

    fn command(&self, n: u64) -> Bytes {
        let entry = holdfast_durable::encode::<OnDisk<Journaled<Sum>>>(&n, 0);
        entry.expect("a number can be encoded")
    }

    fn refused(&self) -> Bytes {
        self.command(0)
    }

    fn unknown(&self) -> Bytes {
        [&0x7fff_u16.to_le_bytes()[..], &[0; 16]].concat().into()
    }
}

#[test]
fn a_store_passes_the_conformance_suite() {
    for keeps_unsynced in [false, true] {
        let mut factory = Factory { disk: MemDisk::new(), keeps_unsynced };
        assert_eq!(conformance::state_machine(&mut factory), Ok(()));
    }
}

/// A machine that has applied and synced the entries up to `last`.
fn machine_at(disk: &MemDisk, last: u64) -> Machine {
    let mut machine = open(disk);
    machine.apply(&history(&add, last), &mut Vec::new()).expect("a healthy disk");
    machine.checkpoint().expect("a healthy disk");
    machine
}

fn install(from: &mut Machine, to: &mut Machine) -> Result<(), StoreFault> {
    let (meta, mut image) = from.pin()?;
    let mut sink = to.restore(&meta)?;
    while let Some(chunk) = image.next_chunk()? {
        sink.put_chunk(sink.offset(), &chunk)?;
    }
    to.adopt(sink).map(drop)
}

#[test]
fn a_crash_at_each_step_of_an_import_leaves_the_old_store_or_the_new_one() {
    let mut source = machine_at(&MemDisk::new(), 40);
    let disk = MemDisk::new();
    let mut target = machine_at(&disk, 10);
    let old = (target.applied().last, sum(&target));
    let new = (source.applied().last, sum(&source));
    disk.watch();
    install(&mut source, &mut target).unwrap();
    let mut seen = BTreeSet::new();
    for point in disk.take_points() {
        for left in [point.whole(&mut KeepAll), point.whole(&mut LoseAll)] {
            let machine = open(&left);
            seen.insert((machine.applied().last, sum(&machine)));
            assert_eq!(left.list("store").unwrap().len(), 1, "before `{}`", point.next());
        }
    }
    assert_eq!(seen, BTreeSet::from([old, new]));
}

#[test]
fn an_import_that_does_not_fit_keeps_the_old_store_and_succeeds_later() {
    let mut source = machine_at(&MemDisk::new(), 40);
    let mut failures = 0;
    for room in (0..6_000).step_by(100) {
        let disk = MemDisk::new();
        let mut target = machine_at(&disk, 10);
        disk.set_budget(Some(disk.used() + room));
        if let Err(fault) = install(&mut source, &mut target) {
            assert_matches!(fault, StoreFault::Full { .. });
            failures += 1;
        }
        disk.set_budget(None);
        assert!([10, 40].contains(&target.reopen().unwrap().last.index.0));
        install(&mut source, &mut target).unwrap();
        assert_eq!(sum(&target), sum(&source));
    }
    assert!((1..60).contains(&failures), "{failures}");
}

#[test]
fn a_store_that_reopens_at_an_earlier_entry_serves_no_reads_until_it_has_caught_up() {
    let disk = MemDisk::new();
    let mut machine = machine_at(&disk, 10);
    let view = machine.view();
    let read = || view.try_read_open(|store| store.map(|store| store.state().0)).unwrap();
    let synced = disk.files().remove("store/database-1/journal").unwrap();
    machine.apply(&history(&add, 20), &mut Vec::new()).unwrap();
    let served = read();
    disk.set_budget(Some(disk.used()));
    let mut replies = Vec::new();
    let fault = machine.apply(&history(&add, 30), &mut replies).unwrap_err();
    assert!(matches!(fault, StoreFault::Full { .. }) && replies.is_empty(), "{fault}");
    assert_eq!(read(), None);
    disk.set_budget(None);
    holdfast_log::disk::atomic_file::replace(&disk, "store/database-1/journal", &synced).unwrap();
    assert_eq!((machine.reopen().unwrap().last.index.0, read()), (10, None));
    machine.apply(&history(&add, 20), &mut replies).unwrap();
    assert!(served.is_some() && read() == served);
}

#[test]
fn what_is_reported_durable_after_a_failed_sync_survives_a_power_loss() {
    for (restarts, rename_fails) in [(false, false), (false, true), (true, false)] {
        let mut disk = MemDisk::new();
        let mut machine = machine_at(&disk, 10);
        machine.apply(&history(&add, 40), &mut Vec::new()).unwrap();
        disk.fail_next(Op::Sync, "journal");
        if rename_fails {
            disk.fail_next(Op::Rename, "");
        }
        machine.checkpoint().unwrap_err();
        if restarts {
            disk = disk.kill();
            machine = open(&disk);
        } else {
            machine.reopen().unwrap();
        }
        machine.apply(&history(&add, 50), &mut Vec::new()).unwrap();
        let durable = machine.checkpoint().unwrap().durable;
        assert_eq!(open(&disk.crash(&mut LoseAll)).applied().last, durable);
    }
}

#[test]
fn a_database_whose_sync_has_failed_is_kept_until_it_is_rebuilt() {
    let disk = MemDisk::new();
    drop(machine_at(&disk, 10));
    disk.fail_next(Op::Sync, "journal");
    assert!(Machine::open(&RealDisk::simulated("", disk.clone())).is_err());
    assert_eq!(machine_at(&disk, 9).applied().last.index.0, 9);
    assert_eq!(disk.list("store").unwrap(), ["database-2", "unsynced-1-at-10"]);
    drop(machine_at(&disk, 10));
    assert_eq!(disk.list("store").unwrap(), ["database-2"]);
}

#[test]
fn the_notes_and_the_snapshot_have_these_bytes() {
    const PROGRESS: &str = "0102d00fcdd6af87f49add8180808080a0e68b84e7c003\
        80020301020300000301026e3102026e3203026e3301000000000000";
    const ID: &str = "02000000000000000000000000000000";
    const RECORD: &str = "90943d02020402";
    let mut machine = machine_at(&MemDisk::new(), 2);
    let notes = machine.view().read(|store| store.notes()).unwrap();
    let hex = |(key, value): &Note| format!("{} {}", HEXLOWER.encode(key), HEXLOWER.encode(value));
    let expected = [format!("70 01{PROGRESS}"), format!("7200000000000f4a10{ID} {RECORD}")];
    assert_eq!(Vec::from_iter(notes.iter().map(hex)), expected);
    let snapshot = machine.pin().unwrap().1.next_chunk().unwrap().unwrap();
    let prefix = HEXLOWER.encode(b"HFAPPDAT\x01\0\0\0\x4b\0\0\0\0\0\0\0");
    let (export, checksum) = ("040200", "1065d8c5");
    assert_eq!(
        HEXLOWER.encode(&snapshot),
        format!("{prefix}{PROGRESS}01{ID}{RECORD}{export}{checksum}")
    );
}

#[test]
fn a_store_survives_the_lab() {
    let read = |store: &Journaled<Sum>| Ok(store.state().0);
    let simulation =
        Simulation::of_store(|random| 1 + random.below(9), read).model(0, |sum, amount| {
            *sum += amount;
            *sum
        });
    let report = simulation.try_run().unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.retries > 0 && report.crashes > 0 && report.snapshots > 0, "{report}");
    assert!(report.verdicts > 0, "{report:?}");
}
