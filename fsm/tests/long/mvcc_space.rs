//! Large files with revision history release their disk space.

use crate::common::mvcc_space::Store;
use crate::common::replica::Replica;
use crate::common::snapshot;
use holdfast_consensus::Index;
use holdfast_consensus::traits::{Applied, SnapshotSource, StateMachine};
use holdfast_fsm::Export;
use holdfast_fsm::store::STORE_FILE;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::Op;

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

/// A store that has closed for a compaction in place, and what it had applied.
fn closed_on_a_full_disk(disk: &MemDisk) -> (Replica, Applied) {
    let mut replica = Replica::on(disk, 4 << 20);
    replica.rewrite();
    let pinned = replica.store.view().image().expect("the store is open");
    (0..12).for_each(|_| replica.rewrite());
    drop(pinned);
    let applied = replica.store.applied();
    disk.set_budget(Some(disk.used()));
    replica.store.make_room();
    assert!(replica.store.low() && replica.store.begin_checkpoint().is_err());
    (replica, applied)
}

#[test]
fn oversized_file_is_compacted_in_place_on_a_full_disk() {
    let disk = MemDisk::new();
    let (mut replica, applied) = closed_on_a_full_disk(&disk);
    assert_eq!(replica.store.reopen().unwrap(), applied);
    replica.store.make_room();
    assert_eq!(replica.store.lacks(), None);
    assert!(disk.used() < 1 << 20, "{} bytes", disk.used());
}

/// After a failed sync, the kernel may hold pages that are not on the disk.
#[test]
fn a_file_is_not_trusted_after_any_failed_sync_of_its_compaction_in_place() {
    for successes in 0.. {
        let disk = MemDisk::new();
        let (mut replica, _) = closed_on_a_full_disk(&disk);
        let failed = disk.counts().failed;
        disk.set_budget(None);
        disk.fail_after(Op::Sync, STORE_FILE, successes);
        let reopened = replica.store.reopen().or_else(|_| replica.store.reopen()).unwrap();
        if disk.counts().failed == failed {
            return assert!(successes > 1, "only {successes} syncs have failed");
        }
        assert_eq!(reopened.last.index, Index(0), "after {successes} syncs");
    }
}
