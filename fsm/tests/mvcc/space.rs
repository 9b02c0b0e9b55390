//! The quota, and the disk space of a store.

use super::{Replica, all, delete, put};
use crate::common::{self, options, snapshot};
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_fsm::mvcc::MvccCommand::{Compact, Enable, Grant, Renew};
use holdfast_fsm::mvcc::{MvccCommand, Retention};
use holdfast_fsm::{DiskBudget, DiskUsage, Export, Metastore, StoreOptions};
use holdfast_log::MemDisk;
use std::sync::Arc;

type Store = Metastore<MemDisk>;

impl Replica {
    fn on(disk: &MemDisk, budget: u64) -> Self {
        let options = StoreOptions { reserve: true, ..options() };
        let mut store = Store::open(disk.clone(), options).expect("it opens");
        store.share_disk(Arc::new(DiskBudget::new(Some(budget), 0)));
        let mut replica = Self { store, now: 0 };
        replica.commit(&Enable);
        replica
    }

    fn usage(&self) -> DiskUsage {
        self.store.view().disk_usage().expect("it has a reserve")
    }

    fn admits(&self, command: &MvccCommand) -> bool {
        !Store::exceeds_quota(&self.store.view(), &command.encode(0).expect("it encodes"), 0)
    }

    /// Writes 200 kB, and keeps no history of them.
    fn rewrite(&mut self) {
        for key in 0..200 {
            self.commit(&put(&format!("{key}"), vec![1; 1000], 0));
            self.commit(&MvccCommand::Trim(Retention { age: 0, bytes: 0, grace: 0 }));
        }
        self.store.checkpoint().expect("there is space");
    }
}

#[test]
fn quota_rejects_only_growth_and_survives_a_restart() {
    let disk = MemDisk::new();
    let mut replica = Replica::on(&disk, 100_000);
    for key in 0..1000 {
        replica.commit(&put(&format!("{key}"), "vv", 0));
    }
    let growing = [put("new", "", 0), put("1", "vvv", 0), Grant { lease: 1, ttl: 2 }];
    assert!(!growing.iter().any(|it| replica.admits(it)));
    let others = [put("1", "ww", 0), delete(all()), Renew(vec![1]), Compact(1)];
    assert!(others.iter().all(|it| replica.admits(it)));
    let rules = common::put("_holdfast/members", "{}").encode(None).unwrap();
    assert!(!Store::exceeds_quota(&replica.store.view(), &rules, 0));
    // A deletion marker is larger than these rows, but it counts as history.
    replica.commit(&delete(all()));
    assert!(growing.iter().all(|it| replica.admits(it)));
    replica.store.checkpoint().unwrap();
    let (before, after) = (replica.usage(), Replica::on(&disk.kill(), 100_000).usage());
    assert_eq!((before.live, before.state), (after.live, after.state));
}

#[test]
fn slow_export_releases_its_pages() {
    let disk = MemDisk::new();
    let mut replica = Replica::on(&disk, 1 << 30);
    replica.rewrite();
    let (view, expected) = (replica.store.view(), snapshot(&mut replica.store).1.concat());
    let mut export = Export::new(view.clone(), view.image().unwrap());
    let mut chunks = vec![export.next_chunk().unwrap().unwrap()];
    assert!(!export.must_spool(), "an idle store needs no copy");
    replica.rewrite();
    while export.must_spool() {
        assert!(export.spool().unwrap());
    }
    replica.store.make_room();
    let before = replica.usage().file;
    (0..10).for_each(|_| replica.rewrite());
    assert!(replica.usage().file < 2 * before, "from {before} to {:?}", replica.usage());
    chunks.extend(std::iter::from_fn(move || export.next_chunk().unwrap()));
    assert!(chunks.concat() == expected);
    assert!(!disk.files().keys().any(|path| path.contains("export")));
}

#[test]
fn store_at_rest_shrinks_without_entries() {
    let mut replica = Replica::on(&MemDisk::new(), 1 << 30);
    replica.rewrite();
    let pinned = replica.store.view().image().unwrap();
    (0..30).for_each(|_| replica.rewrite());
    drop(pinned);
    assert!(replica.usage().file > 6 << 20, "{:?}", replica.usage());
    for _ in 0..20 {
        replica.store.make_room();
        if Store::disk_plan(&replica.store.view()).unwrap().wants_checkpoint {
            replica.store.begin_checkpoint().unwrap();
        }
    }
    assert!(replica.usage().file < 3 * replica.usage().state, "{:?}", replica.usage());
    assert!(!Store::disk_plan(&replica.store.view()).unwrap().wants_checkpoint);
}

#[test]
fn file_above_its_share_shrinks_during_writes() {
    let mut replica = Replica::on(&MemDisk::new(), 8 << 20);
    replica.rewrite();
    let pinned = replica.store.view().image().unwrap();
    while replica.usage().file < 4 << 20 {
        replica.rewrite();
    }
    drop(pinned);
    let has_shrunk = (0..60).any(|_| {
        replica.rewrite();
        replica.store.make_room();
        assert!(!replica.store.low());
        replica.usage().file < 2 << 20
    });
    assert!(has_shrunk, "the state cannot grow to its quota: {:?}", replica.usage());
}

#[test]
fn oversized_file_is_compacted_in_place_on_a_full_disk() {
    let disk = MemDisk::new();
    let mut replica = Replica::on(&disk, 4 << 20);
    replica.rewrite();
    let pinned = replica.store.view().image().unwrap();
    (0..12).for_each(|_| replica.rewrite());
    drop(pinned);
    let applied = replica.store.applied();
    disk.set_budget(Some(disk.used()));
    replica.store.make_room();
    assert!(replica.store.low() && replica.store.begin_checkpoint().is_err());
    assert_eq!(replica.store.reopen().unwrap(), applied);
    replica.store.make_room();
    assert!(!replica.store.low() && disk.used() < 1 << 20, "{} bytes", disk.used());
}
