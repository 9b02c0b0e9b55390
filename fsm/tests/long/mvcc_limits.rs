//! The limits of revision history that take large requests to reach.

use crate::common::options;
use crate::common::replica::{COMPACTED, Replica, all, delete, put, txn};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::MvccCommand::{Compact, Enable, Grant, Revoke, Trim};
use holdfast_fsm::mvcc::{
    CHANGED_BYTES_MAX, CHANGED_KEYS_MAX, MvccCommand, OPS_MAX, Op, Put, Range, ReadLimits,
    Rejection, Select, TRIM_CHANGES_MAX, Txn,
};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;
use std::assert_matches;

#[test]
fn keys_per_entry_are_limited() {
    let mut replica = Replica::new();
    replica.commit(&Grant { lease: 1, ttl: 9 });
    for first in (0..CHANGED_KEYS_MAX).step_by(OPS_MAX) {
        let leased = |n| Op::Put(Put { lease: Some(1), ..Put::new(format!("{n:05}"), "") });
        replica.commit(&txn((first..first + OPS_MAX).map(leased).collect()));
    }
    replica.rejects(&put("x", "", 1), Rejection::LeaseFull);
    replica.commit(&put("x", "", 0));
    replica.rejects(&delete(all()), Rejection::TooManyChanges);
    let counts = vec![Op::Range(Range { select: Select::Count, ..Range::of(all()) }); 4];
    replica.rejects(&txn(counts), Rejection::TooManyReads { max: ReadLimits::WRITING.rows });
    replica.commit(&Revoke { lease: 1, unchanged_since: None });
    let last = replica.commit(&delete(all()));
    replica.commit(&Compact(last));
    for _ in 0..=2 * CHANGED_KEYS_MAX / TRIM_CHANGES_MAX {
        replica.commit(&Trim(COMPACTED));
    }
    assert_eq!(replica.head().rows, 3, "the head, and the last change with its marker");
}

#[test]
fn bytes_per_request_are_limited() {
    let (mut replica, value) = (Replica::new(), || vec![0; (1 << 20) - 2]);
    replica.commit(&Grant { lease: 1, ttl: 9 });
    for n in 0..CHANGED_BYTES_MAX >> 20 {
        replica.commit(&put(&format!("{n:02}"), value(), 1));
    }
    replica.commit(&put("00", value(), 1));
    replica.rejects(&put("x", "", 1), Rejection::LeaseFull);
    replica.commit(&put("x", "", 0));
    replica.rejects(&delete(all()), Rejection::TooManyChanges);
    let too_large = |limits: ReadLimits| Rejection::ResponseTooLarge { max: limits.bytes };
    let read = Op::Range(Range::of(all()));
    let write_and_read = txn(vec![Op::Put(Put::new("y", "")), read.clone()]);
    replica.rejects(&write_and_read, too_large(ReadLimits::WRITING));
    let twice = Txn { success: vec![read; 2], ..Txn::default() };
    let result = replica.store.view().query(&twice).unwrap().value;
    assert_eq!(result.err(), Some(too_large(ReadLimits::READ_ONLY)));
}

#[test]
fn range_delete_on_full_disk_leaves_store_open() {
    let disk = MemDisk::new();
    let store = Metastore::open(disk.clone(), StoreOptions { reserve: true, ..options() }).unwrap();
    let (mut replica, mut keys) = (Replica { store, now: 0 }, 0);
    replica.commit(&Enable);
    while !replica.store.low() {
        keys += 1;
        replica.commit(&put(&format!("{keys}"), vec![0; 10_000], 0));
        replica.store.checkpoint().unwrap();
        if keys == 200 {
            disk.set_budget(Some(disk.used()));
        }
    }
    replica.commit(&delete(all()));
    let rejected = replica.apply(delete(all()).encode(0).unwrap());
    assert_matches!(rejected, Err(StoreFault::Full { .. }), "the overlay is full: {rejected:?}");
    assert_eq!(replica.read(None), Ok(Vec::new()));
    disk.set_budget(None);
    replica.store.reopen().unwrap();
    replica.commit(&put("a", "", 0));
    assert_eq!(replica.read(None).unwrap().len(), 1);
}

#[test]
fn value_without_disk_space_does_not_block_later_entries() {
    for size in [20_000, 64 << 10, 300_000, 1 << 20] {
        let disk = MemDisk::new();
        let options = StoreOptions { reserve: true, cache_bytes: 64 << 20, ..options() };
        let store = Metastore::open(disk.clone(), options.clone()).unwrap();
        let mut replica = Replica { store, now: 0 };
        replica.commit(&Enable);
        for lease in 1..=300 {
            replica.commit(&Grant { lease, ttl: 2 });
            replica.commit(&put(&format!("{lease}"), "v", lease));
        }
        replica.store.checkpoint().unwrap();
        disk.set_budget(Some(disk.used()));
        while !replica.store.low() {
            replica.commit(&put("large", vec![0; size], 0));
            replica.store.begin_checkpoint().unwrap();
        }
        // This one was committed before the leader knew that the disk is full.
        replica.commit(&put("large", vec![0; size], 0));
        replica.now = 2_000_000;
        replica.commit(&MvccCommand::Renew(vec![1]));
        for lease in 2..=300 {
            replica.commit(&MvccCommand::Expire(lease));
        }
        replica.store.begin_checkpoint().unwrap();
        assert_eq!(replica.read(None).unwrap().len(), 2, "{size}");
        disk.set_budget(None);
        replica.store.make_room();
        let applied = replica.store.checkpoint().unwrap();
        assert!(!replica.store.low());
        drop(replica);
        let reopened = Metastore::open(disk.kill(), options).unwrap().applied();
        assert_eq!((reopened.last, reopened.digest), (applied.last, applied.digest), "{size}");
    }
}
