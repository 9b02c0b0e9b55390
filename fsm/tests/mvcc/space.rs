//! The quota, and the disk space of a store.

use crate::common::mvcc_space::Store;
use crate::common::replica::{Replica, all, delete, put};
use crate::common::streams::append;
use crate::common::{self, entry, run};
use holdfast_consensus::Body;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::MvccCommand::{Compact, Grant, Renew};
use holdfast_fsm::mvcc::{MvccCommand, Retention};
use holdfast_log::MemDisk;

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
fn small_writes_outlast_events_and_large_values() {
    let mut replica = Replica::on(&MemDisk::new(), 4 << 20);
    let mut keys = 0..;
    let mut fill = |replica: &mut Replica, length| {
        let mut puts = keys.by_ref().map(|key| put(&format!("{key}"), vec![1; length], 0));
        while let Some(command) = puts.next().filter(|command| replica.admits(command)) {
            replica.commit(&command);
        }
        replica.usage()
    };
    let usage = fill(&mut replica, 1500);
    assert!((usage.quota..usage.quota + 2000).contains(&usage.live), "{usage:?}");
    assert!(!replica.admits_encoded(&append(None, &["e"]).encode(None, 0).unwrap()));
    assert!(!replica.admits(&put("huge", vec![1; 100_000], 0)));
    assert!(replica.admits(&Grant { lease: 1, ttl: 2 }));
    replica.store.checkpoint().unwrap();
    assert!(replica.admits(&put("1", vec![2; 1500], 0)));
    let usage = fill(&mut replica, 100);
    assert!(usage.live > usage.quota + usage.quota / 33, "{usage:?}");
    assert!(usage.live < usage.small_write_limit + 200, "{usage:?}");
}

#[test]
fn a_run_of_trims_is_applied_in_parts_and_asks_for_a_checkpoint() {
    let mut replica = Replica::new();
    for _ in 0..40 {
        replica.commit(&put("key", vec![1; 200_000], 0));
    }
    let last = replica.store.checkpoint().expect("there is space").last.index.0;
    assert!(!Store::wants_checkpoint(&replica.store.view()));

    let trim = MvccCommand::Trim(Retention { age: 0, bytes: 0, grace: 0 });
    let trim_at = |index| entry(index, Body::Command(trim.encode(0).expect("it encodes")));
    let trims = run((last + 1..=last + 6).map(trim_at).collect());
    let applied = replica.store.apply(&trims, &mut Vec::new()).expect("they apply");
    assert_eq!(applied.last.index.0, last + 2, "each trim reads 4 MiB");
    assert!(Store::wants_checkpoint(&replica.store.view()));
}
