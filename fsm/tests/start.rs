//! Startup on complete data directories, with identity, log, snapshots and store.
#![forbid(unsafe_code)]

use crate::common::start::{MEMBER, formed, history, home, persist, start_with_reserve, try_start};
use crate::common::*;
use holdfast_consensus::traits::{
    LogStore, SnapshotSink, SnapshotSource, SnapshotStore, StateMachine,
};
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::startup::decision::Refused;
use holdfast_fsm::{Plan, StartError, start};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{LoseAll, RandomLoss};
use std::assert_matches;
use std::collections::BTreeMap;

/// A member that has logged `logged` entries, and applied and checkpointed `applied` of them.
fn member_disk(logged: u64, applied: u64) -> MemDisk {
    let disk = formed();
    let mut started = try_start(&disk).expect("starts");
    let all = history(logged);
    persist(&mut started, &all.starting_at(Index(2)));
    let applied = usize::try_from(applied).expect("small");
    started.store.apply(&all.take(applied), &mut Vec::new()).expect("applies");
    started.store.checkpoint().expect("checkpoints");
    disk.crash(&mut RandomLoss::new(logged))
}

#[test]
fn directory_without_cluster_does_not_start() {
    let disk = MemDisk::new();
    let rejected = start(home(&disk), disk.clone(), options()).err();
    assert_eq!(rejected, Some(StartError::NotFormed));
    assert!(!disk.files().contains_key("store/meta.redb"));
}

#[test]
fn bootstrapped_member_replays_first_configuration() {
    let disk = formed();
    let started = try_start(&disk).expect("starts");
    assert_eq!(started.plan, Plan::Replay { from: Index(1) });
    assert_eq!(started.log.recovered().last.index, Index(1));
    assert_eq!(started.identity.member, MEMBER);
}

#[test]
fn replay_resumes_at_checkpoint_after_crash() {
    let disk = member_disk(40, 30);
    let mut started = try_start(&disk).expect("starts");
    assert_eq!(started.plan, Plan::Replay { from: Index(31) });
    assert_eq!(started.log.recovered().last.index, Index(40));
    let all = history(40);
    started.store.apply(&all, &mut Vec::new()).expect("applies");
    assert_eq!(started.store.applied().skipped, 30);
    assert_eq!(started.store.counts().of(holdfast_fsm::records::TableId::Kv), 39);
}

#[test]
fn rolled_back_log_is_rejected_unmodified() {
    let old = member_disk(10, 5).files();
    let new = member_disk(40, 30).files();
    // Combine the log of an older backup with the current store.
    let mixed: BTreeMap<_, _> = new
        .iter()
        .filter(|(path, _)| !path.starts_with("log/"))
        .chain(old.iter().filter(|(path, _)| path.starts_with("log/")))
        .map(|(path, bytes)| (path.clone(), bytes.clone()))
        .collect();
    let disk = MemDisk::from_files(mixed);
    let home = home(&disk);
    let before = disk.files();
    let trace = disk.trace_hash();
    let rejected = start(home, disk.clone(), options()).err();
    let Some(StartError::Refused(Refused::StoreAhead { store, log })) = rejected else {
        panic!("{rejected:?}")
    };
    assert_eq!((store, log), (LogId::new(1, 30), LogId::new(1, 10)));
    assert_eq!((disk.files(), disk.trace_hash()), (before, trace), "every byte is as it was");
}

#[test]
fn lost_store_is_rebuilt_from_log() {
    let disk = member_disk(20, 15);
    let files = disk.files().into_iter().filter(|(path, _)| !path.starts_with("store"));
    let started = try_start(&MemDisk::from_files(files.collect())).expect("starts");
    assert_eq!(started.plan, Plan::Replay { from: Index(1) });
}

#[test]
fn lost_store_with_compacted_log_is_restored_from_snapshot() {
    let disk = member_disk(300, 250);
    let mut started = try_start(&disk).expect("starts");
    let (meta, mut image) = started.store.pin().expect("pins");
    let snapshots = started.log.snapshots();
    let mut writer = snapshots.create(&meta).expect("creates");
    while let Some(chunk) = image.next_chunk().expect("streams") {
        writer.put_chunk(writer.offset(), &chunk).expect("writes");
    }
    let meta = snapshots.publish(writer).expect("publishes");
    let first = started.log.compact(Index(250)).expect("compacts");
    assert!(first > Index(1), "the log begins later now: {first}");
    drop((started, image));
    let files = disk.crash(&mut LoseAll).files();
    let files = files.into_iter().filter(|(path, _)| !path.starts_with("store"));
    let disk = MemDisk::from_files(files.collect());
    let mut started = try_start(&disk).expect("starts");
    assert_eq!(started.plan, Plan::Install { snapshot: meta.last });
    let mut reader = started.log.snapshots().open(&meta, 0).expect("opens");
    let mut sink = started.store.restore(&meta).expect("begins");
    while let Some(chunk) = reader.next_chunk().expect("reads") {
        sink.put_chunk(sink.offset(), &chunk).expect("takes");
    }
    let applied = started.store.adopt(sink).expect("adopts");
    assert_eq!((applied.last, applied.digest), (meta.last, meta.digest));
}

#[test]
fn corrupt_store_is_set_aside_and_rebuilt() {
    let mut files = member_disk(20, 15).files();
    let store = files.get_mut("store/meta.redb").expect("a store");
    store.truncate(100);
    let corrupt = store.clone();
    let disk = MemDisk::from_files(files);
    let mut started = try_start(&disk).expect("starts");
    assert_matches!(started.plan, Plan::SetAside { .. }, "{:?}", started.plan);
    assert_eq!(disk.files()["store/stale-1.redb"], corrupt, "set aside, not removed");
    started.store.apply(&history(20), &mut Vec::new()).expect("rebuilds");
    assert_eq!(started.store.applied().last.index, Index(20));
}

/// Corrupts both headers of the newest segment. Its records are intact, but their position is
/// unknown.
fn corrupt_segment_headers(disk: &MemDisk) {
    let newest = disk.files().into_keys().rfind(|path| path.starts_with("log/0"));
    let newest = newest.expect("a segment");
    for offset in [48, 4096 + 48] {
        disk.flip_bit(&newest, offset, 3).expect("there");
    }
}

#[test]
fn fenced_member_opens_store_read_only() {
    let disk = member_disk(400, 30);
    corrupt_segment_headers(&disk);
    let before = disk.files();
    let started = try_start(&disk).expect("a fenced member starts");
    assert_matches!(started.plan, Plan::Look { .. }, "{:?}", started.plan);
    assert!(started.log.recovered().fenced.is_some());
    let applied = started.store.applied();
    assert_eq!((applied.last.index, applied.durable.index), (Index(30), Index(30)));
    let row = started.store.view().kv_get(b"k7").expect("readable").value;
    assert_eq!(row.map(|row| row.value.to_vec()), Some(b"v".to_vec()));
    drop(started);
    assert_eq!(disk.files(), before, "not a byte has changed");
}

#[test]
fn fenced_member_starts_without_usable_store() {
    for garbage in [None, Some(vec![7; 4096])] {
        let disk = member_disk(400, 30);
        corrupt_segment_headers(&disk);
        let mut files = disk.files();
        files.retain(|path, _| !path.starts_with("store/"));
        files.extend(garbage.map(|bytes| ("store/meta.redb".to_owned(), bytes)));
        let disk = MemDisk::from_files(files.clone());
        let started = try_start(&disk).expect("a fenced member starts");
        assert_matches!(started.plan, Plan::Look { .. }, "{:?}", started.plan);
        assert_eq!(started.store.applied().last, LogId::default());
        drop(started);
        assert_eq!(disk.files(), files, "not a byte has changed");
    }
}

#[test]
fn stale_store_is_emptied_only_for_space() {
    for (applied, is_full, left) in [(19, true, 0), (20, false, 100), (20, true, 0)] {
        let mut files = member_disk(20, 15).files();
        files.get_mut("store/meta.redb").expect("a store").truncate(100);
        let disk = MemDisk::from_files(files);
        let mut started = start_with_reserve(&disk);
        feed(&mut started.store, &history(applied), 20);
        disk.set_budget(is_full.then(|| disk.used()));
        (0..2).for_each(|_| started.store.make_room());
        assert_eq!(started.store.low(), is_full);
        assert_eq!(disk.files()["store/stale-1.redb"].len(), left);
    }
}
