//! A copy of the state is given up only if the snapshot and the log verify.
#![forbid(unsafe_code)]

use crate::common::start::{formed, history, persist, start_with_reserve, try_start};
use crate::common::{apply_one, entry, fresh, open, put, restore, run, snapshot};
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotStore, StateMachine};
use holdfast_consensus::{Body, Index, MemberId, Membership};
use holdfast_fsm::Started;
use holdfast_fsm::backup::{Footprint, RedundantFiles, write_snapshot};
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{DISTRUST_FILE, Plan, contradicted};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::{LoseAll, Op};
use holdfast_log::restore::catch_up;
use holdfast_log::{MemDisk, Overlay};
use std::assert_matches;
use std::error::Error;

const LAST: u64 = 600;

/// A stopped member with two snapshots and a compacted log.
fn member() -> MemDisk {
    let disk = formed();
    let mut started = start_with_reserve(&disk);
    let entries = history(LAST);
    persist(&mut started, &entries.starting_at(Index(2)));
    for count in [200, 400] {
        started.store.apply(&entries.take(count), &mut Vec::new()).expect("the disk works");
        let (meta, chunks) = snapshot(&mut started.store);
        let mut file = started.log.snapshots().create(&meta).expect("the disk works");
        chunks
            .iter()
            .for_each(|chunk| file.put_chunk(file.offset(), chunk).expect("the disk works"));
        started.log.snapshots().publish(file).expect("the disk works");
    }
    started.store.apply(&entries, &mut Vec::new()).expect("the disk works");
    started.store.checkpoint().expect("the disk works");
    assert!(started.log.compact(Index(400)).expect("the disk works") > Index(1));
    disk.kill()
}

fn redundant(disk: &MemDisk) -> RedundantFiles {
    RedundantFiles::of(Overlay::over(disk.clone()).expect("the disk works"), 0)
        .expect("the disk works")
        .0
}

fn newest(disk: &MemDisk, matches: fn(&String) -> bool) -> String {
    disk.files().into_keys().rfind(matches).expect("a file matches")
}

fn corrupt_snapshot(disk: &MemDisk) {
    disk.flip_bit(&newest(disk, |path| path.ends_with(".snap")), 1000, 0).expect("the disk works");
}

/// Corrupts an entry after the newest snapshot.
fn corrupt_entry(disk: &MemDisk) {
    for (path, bytes) in disk.files().into_iter().filter(|(path, _)| path.starts_with("log/0")) {
        if let Some(at) = bytes.windows(4).position(|window| window == b"k500") {
            return disk.flip_bit(&path, at as u64, 0).expect("the disk works");
        }
    }
    panic!("the log has no such entry");
}

#[test]
fn one_snapshot_and_the_log_are_kept_and_have_the_whole_state() {
    let disk = member();
    let expected = try_start(&MemDisk::from_files(disk.files())).unwrap().store.applied().digest;
    let RedundantFiles { reserves, store } = redundant(&disk);
    reserves.iter().chain(&store).for_each(|path| disk.unlink(path).unwrap());
    let count = |prefix| disk.files().keys().filter(|path| path.starts_with(prefix)).count();
    assert_eq!(["store/", "snap/", "log/spare"].map(count), [0, 1, 0]);
    let mut started = try_start(&disk).unwrap();
    catch_up::<Box<dyn Error>>(&started.log, &mut started.store).unwrap();
    assert_eq!(started.store.applied().digest, expected);
}

/// A stopped member whose checkpoints have released its log.
fn member_without_snapshot() -> MemDisk {
    let disk = member();
    let snapshots = disk.files().into_keys().filter(|path| path.ends_with(".snap"));
    snapshots.for_each(|path| disk.unlink(&path).expect("the disk works"));
    disk
}

#[test]
fn a_store_that_is_the_only_copy_is_kept_until_it_has_a_snapshot() {
    let disk = member_without_snapshot();
    let expected = try_start(&MemDisk::from_files(disk.files())).unwrap().store.applied().digest;
    let preview = Overlay::over(disk.clone()).unwrap();
    let (files, only_copy) = RedundantFiles::of(preview, 0).unwrap();
    assert_eq!(files.store, Vec::<String>::new());
    write_snapshot(&disk, 0).unwrap();
    let RedundantFiles { store, .. } = redundant(&disk);
    assert_eq!(store, only_copy.unwrap().files);
    store.iter().for_each(|path| disk.unlink(path).unwrap());
    let mut started = try_start(&disk).unwrap();
    catch_up::<Box<dyn Error>>(&started.log, &mut started.store).unwrap();
    assert_eq!(started.store.applied().digest, expected);
}

#[test]
fn a_store_that_is_the_only_copy_survives_a_failed_sync() {
    let disk = member_without_snapshot();
    let mut started = start_with_reserve(&disk);
    let entries = history(LAST + 50);
    persist(&mut started, &entries.starting_at(Index(LAST + 1)));
    started.store.apply(&entries, &mut Vec::new()).unwrap();
    let expected = started.store.applied().digest;
    disk.fail_next(Op::Sync, "meta.redb");
    started.store.checkpoint().unwrap_err();
    assert!(started.store.reopen().unwrap().last.index >= Index(LAST));
    started.store.apply(&entries, &mut Vec::new()).unwrap();
    started.store.checkpoint().unwrap();
    let restarted = try_start(&disk.crash(&mut LoseAll)).unwrap();
    assert_eq!(restarted.store.view().verify_digest().unwrap().value, expected);
}

#[test]
fn a_store_without_standing_snapshots_asks_for_a_scan_once_as_much_was_applied() {
    for (voters, is_scanned) in [(2, false), (3, true)] {
        let mut store = start_with_reserve(&formed()).store;
        store.allow_snapshots_on_demand();
        let members = Membership::of_voters((1..=voters).map(|n| (MemberId(n), format!("n{n}"))));
        let first = run(vec![entry(1, Body::Membership(members.into()))]);
        store.apply(&first, &mut Vec::new()).unwrap();
        let value = "v".repeat(1000);
        (0..3).for_each(|_| drop(apply_one(&mut store, None, &put("key", &value))));
        assert_eq!(store.view().is_scrub_due(), is_scanned);
        drop(store.view().walk().unwrap());
        assert!(!store.view().is_scrub_due());
    }
}

#[test]
fn temporary_files_give_their_space_to_the_image_of_a_recovery() {
    let disk = member();
    for path in ["store/export-0", "store/restore-1.redb"] {
        disk.open(path, Mode::CreateNew).unwrap().write_at(0, b"a part").unwrap();
        assert!(redundant(&disk).reserves.iter().any(|reserve| reserve == path));
    }
}

#[test]
fn everything_is_kept_unless_that_copy_verifies() {
    let lose_segment = |disk: &MemDisk| {
        disk.unlink(&newest(disk, |path| path.starts_with("log/0"))).unwrap();
    };
    let lose_identity = |disk: &MemDisk| disk.unlink("identity").unwrap();
    for damage in [corrupt_snapshot, corrupt_entry, lose_segment, lose_identity] {
        let disk = member();
        damage(&disk);
        let only_ballast = RedundantFiles { reserves: vec!["store/reserve".into()], store: vec![] };
        assert_eq!(redundant(&disk), only_ballast);
    }
}

#[test]
fn a_corrupt_store_gives_its_space_to_a_rebuild_only_if_that_copy_verifies() {
    for damage in [None, Some(corrupt_snapshot as fn(&MemDisk)), Some(corrupt_entry)] {
        let disk = member();
        disk.zero(STORE_FILE, 0..4096).unwrap();
        let mut started = start_with_reserve(&disk);
        let stale = disk.open("store/stale-1.redb", Mode::Read).unwrap();
        started.store.make_room();
        assert!(!stale.is_empty().unwrap(), "it is evidence while there is space");
        damage.into_iter().for_each(|damage| damage(&disk));
        disk.set_budget(Some(disk.used()));
        started.store.give_room();
        started.store.make_room();
        assert_eq!(stale.is_empty().unwrap(), damage.is_none());
    }
}

/// A running member whose log starts at its first entry, with the entries that it has applied.
fn young_member(disk: &MemDisk) -> (Started<MemDisk>, Entries) {
    let mut started = start_with_reserve(disk);
    let entries = history(10);
    persist(&mut started, &entries.starting_at(Index(2)));
    started.store.apply(&entries, &mut Vec::new()).expect("the disk works");
    started.store.checkpoint().expect("the disk works");
    (started, entries)
}

fn stale_stores(disk: &MemDisk) -> usize {
    disk.files().keys().filter(|path| path.contains("stale-")).count()
}

#[test]
fn a_store_is_used_again_after_a_failed_read() {
    let disk = formed();
    let (mut started, entries) = young_member(&disk);
    let expected = started.store.applied();
    for _ in 0..3 {
        disk.fail_after(Op::Read, STORE_FILE, 2);
        assert_eq!(started.store.reopen().unwrap().last.index, Index(0));
        let replayed = started.store.apply(&entries, &mut Vec::new());
        assert_matches!(replayed, Err(StoreFault::Unreadable { .. }));
        assert_eq!(started.store.reopen().unwrap(), expected);
    }
    assert_eq!(stale_stores(&disk), 0);
    assert!(!disk.files().contains_key(DISTRUST_FILE));
}

#[test]
fn a_store_that_stays_unreadable_is_rebuilt_from_the_log() {
    let disk = formed();
    let (mut started, entries) = young_member(&disk);
    let expected = started.store.applied().digest;
    let rebuilt = (0..20).find_map(|_| {
        disk.fail_next(Op::Read, STORE_FILE);
        disk.fail_next(Op::Read, STORE_FILE);
        started.store.reopen().unwrap();
        disk.clear_failures();
        started.store.apply(&entries, &mut Vec::new()).ok()
    });
    assert_eq!(rebuilt.map(|it| it.digest), Some(expected));
    assert_eq!(stale_stores(&disk), 1);
}

#[test]
fn a_start_outlasts_a_disk_that_returns_zeros_for_every_store() {
    let disk = formed();
    let (started, entries) = young_member(&disk);
    let expected = started.store.applied().digest;
    drop(started);
    let disk = disk.kill();
    disk.read_zeros(".redb", 4096);
    let mut started = try_start(&disk).unwrap();
    for _ in 0..12 {
        // A new file fails its verification too.
        if started.store.reopen().is_ok() {
            started.store.apply(&entries, &mut Vec::new()).expect_err("no file reads correctly");
        }
    }
    disk.clear_failures();
    started.store.reopen().unwrap();
    assert_eq!(started.store.apply(&entries, &mut Vec::new()).unwrap().digest, expected);
    assert_eq!(stale_stores(&disk), 1);
}

#[test]
fn neither_a_corrupt_store_nor_an_unreadable_one_is_given_up_for_a_corrupt_log() {
    let corrupt_store: fn(&MemDisk) = |disk| disk.zero(STORE_FILE, 0..4096).unwrap();
    let unreadable_store: fn(&MemDisk) =
        |disk| (0..2).for_each(|_| disk.fail_next(Op::Read, STORE_FILE));
    for store_fault in [corrupt_store, unreadable_store] {
        let disk = formed();
        let (mut started, entries) = young_member(&disk);
        let log = newest(&disk, |path| path.starts_with("log/0"));
        let at = disk.files()[&log].windows(2).rposition(|window| window == b"k7").unwrap();
        disk.flip_bit(&log, at as u64, 0).unwrap();
        // The later attempts would give an unreadable store up.
        let faults = (0..20).map(|_| {
            store_fault(&disk);
            assert_eq!(started.store.reopen().unwrap().last.index, Index(0));
            disk.clear_failures();
            started.store.apply(&entries, &mut Vec::new()).expect_err("it has no successor")
        });
        assert_matches!(Vec::from_iter(faults).last(), Some(StoreFault::Log(_)));
        assert_eq!(stale_stores(&disk), 0);
    }
}

#[test]
fn a_checkpoint_that_a_crash_has_cut_short_is_no_corruption_for_the_scrub() {
    for writes in 0..12 {
        let disk = formed();
        let (mut started, _) = young_member(&disk);
        // These checkpoints leave free blocks, whose checksums are in the summary.
        let entries = history(40);
        persist(&mut started, &entries.starting_at(Index(11)));
        for count in [20, 30] {
            started.store.apply(&entries.take(count), &mut Vec::new()).unwrap();
            started.store.checkpoint().unwrap();
        }
        started.store.apply(&entries, &mut Vec::new()).unwrap();
        disk.fail_after(Op::Write, STORE_FILE, writes);
        let is_complete = started.store.checkpoint().is_ok();
        drop(started);
        let started = start_with_reserve(&disk.kill());
        let mut offset = Some(0);
        while let Some(at) = offset {
            let next = started.store.view().scrub(at);
            offset = next.unwrap_or_else(|why| panic!("{writes} writes, {is_complete}: {why}"));
        }
    }
}

#[test]
fn a_store_that_has_diverged_is_never_used_again() {
    let disk = member();
    contradicted(&disk, "the others differ").unwrap();
    corrupt_entry(&disk);
    let mut started = try_start(&disk).unwrap();
    assert_matches!(started.plan, Plan::Keep { .. }, "{:?}", started.plan);
    for _ in 0..3 {
        assert_eq!(started.store.reopen().unwrap().last.index, Index(0));
    }
}

#[test]
fn the_snapshots_of_a_diverged_store_go_once_the_log_can_replace_them() {
    let disk = formed();
    let (mut started, _) = young_member(&disk);
    let (meta, chunks) = snapshot(&mut started.store);
    let mut file = started.log.snapshots().create(&meta).unwrap();
    chunks.iter().for_each(|chunk| file.put_chunk(file.offset(), chunk).unwrap());
    started.log.snapshots().publish(file).unwrap();
    drop(started);
    let disk = disk.kill();
    contradicted(&disk, "the others differ").unwrap();
    assert_matches!(try_start(&disk).unwrap().plan, Plan::SetAside { .. });
    let restarted = try_start(&disk.crash(&mut LoseAll)).unwrap();
    assert_eq!(restarted.log.recovered().snapshot, None);
}

#[test]
fn an_operators_own_copies_of_a_store_are_never_removed() {
    let disk = member();
    let copies = ["store/meta-old.redb", "store/stale-1.redb.gz", "store/stale-copy.redb"];
    for path in copies {
        disk.open(path, Mode::CreateNew).unwrap().write_at(0, b"a copy").unwrap();
    }
    let RedundantFiles { store, .. } = redundant(&disk);
    assert!(store.iter().any(|path| path == STORE_FILE));
    assert!(!store.iter().any(|path| copies.contains(&path.as_str())), "{store:?}");
    let mut started = start_with_reserve(&disk);
    disk.set_budget(Some(disk.used()));
    started.store.give_room();
    started.store.make_room();
    assert!(copies.iter().all(|path| disk.files()[*path] == b"a copy"));
}

#[test]
fn the_footprint_of_an_image_is_close_to_its_restored_store() {
    for (count, sizes) in
        [(9000, [256, 256]), (900, [1500, 1500]), (900, [2100, 2100]), (900, [4200, 7])]
    {
        let mut source = fresh();
        for key in 0..count {
            apply_one(&mut source, None, &put(&format!("{key:05}"), &"v".repeat(sizes[key % 2])));
        }
        let mut footprint = Footprint::default();
        source.pin().unwrap().1.measure(&mut footprint).unwrap();
        let (meta, chunks) = snapshot(&mut source);
        let disk = MemDisk::new();
        let mut target = open(&disk);
        let restored = restore(&mut target, &meta, &chunks);
        target.adopt(restored).unwrap();
        let image = chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        let store = disk.open(STORE_FILE, Mode::Read).unwrap().allocated().unwrap();
        assert!(footprint.image_bytes().abs_diff(image) < image / 100, "{sizes:?}");
        assert!(footprint.store_bytes().abs_diff(store) < store / 10, "{footprint:?}, {store}");
    }
}
