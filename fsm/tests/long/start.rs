//! Startup with large stores.

use crate::common::start::{formed, history, persist, start_with_reserve, try_start};
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotStore, StateMachine};
use holdfast_fsm::Plan;
use std::assert_matches;

/// Neither the inspection nor the digest at open covers a store of this size.
#[test]
fn large_store_with_a_flipped_value_is_set_aside() {
    let disk = formed();
    let mut started = try_start(&disk).expect("starts");
    let all = history(5000);
    persist(&mut started, &all.starting_at(Index(2)));
    feed(&mut started.store, &all.take(4700), 500);
    for key in 0..300 {
        apply_one(&mut started.store, None, &put(&format!("{key}"), &"w".repeat(60_000)));
    }
    started.store.checkpoint().expect("checkpoints");
    let file = &disk.files()["store/meta.redb"];
    for (block, _) in (0..).zip(file.chunks(4096)).filter(|it| it.1 == [b'w'; 4096]) {
        disk.flip_bit("store/meta.redb", block * 4096, 0).expect("it exists");
    }
    let plan = try_start(&disk.kill()).expect("starts").plan;
    assert_matches!(plan, Plan::SetAside { .. });
}

#[test]
fn store_gives_its_space_only_to_a_valid_snapshot() {
    for is_valid in [false, true] {
        let (disk, mut leader) = (formed(), fresh());
        let mut started = start_with_reserve(&disk);
        for (store, keys) in [(&mut started.store, 200), (&mut leader, 201)] {
            for key in 0..keys {
                apply_one(store, None, &put(&format!("{key}"), &"w".repeat(30_000)));
            }
            store.checkpoint().expect("checkpoints");
        }
        let ((meta, mut chunks), files) = (snapshot(&mut leader), started.log.snapshots());
        chunks.pop_if(|_| !is_valid);
        let mut file = files.create(&meta).expect("creates");
        chunks.iter().for_each(|it| file.put_chunk(file.offset(), it).expect("writes"));
        let meta = files.publish(file).expect("its CRCs are valid");
        disk.set_budget(Some(disk.used()));
        assert!(started.store.restore(&meta).is_err());
        let kept = started.store.reopen().expect("reopens").last.index;
        assert_eq!(kept, Index(if is_valid { 0 } else { 200 }));
    }
}
