use super::{COMPACTED, Replica, all, delete, put};
use crate::common::{bytes, fresh, options, restore, snapshot};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::expire::{Expire, Expired};
use holdfast_fsm::mvcc::MvccCommand::{Compact, Enable, Grant, Revoke, Trim};
use holdfast_fsm::mvcc::{
    CHANGED_BYTES_MAX, CHANGED_KEYS_MAX, DEPTH_MAX, Delete, KEY_MAX, KeyRange, MvccCommand,
    OPS_MAX, Op, Put, REQUEST_BYTES_MAX, Range, ReadLimits, Rejection, Select, TRIM_CHANGES_MAX,
    Txn,
};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;

fn txn(success: Vec<Op>) -> MvccCommand {
    MvccCommand::Txn(Txn { success, ..Txn::default() })
}

#[test]
fn largest_change_fits_into_snapshot() {
    let (mut replica, key) = (Replica::new(), "k".repeat(KEY_MAX));
    let value = |byte, extra| vec![byte; REQUEST_BYTES_MAX - KEY_MAX + extra];
    let first = replica.commit(&put(&key, value(1, 0), 0));
    replica.commit(&put(&key, value(2, 0), 0));
    replica.rejects(&put(&key, value(3, 1), 0), Rejection::RequestTooLarge);
    replica.rejects(&put(&format!("{key}k"), "", 0), Rejection::KeyTooLong);
    let ((meta, chunks), mut store) = (snapshot(&mut replica.store), fresh());
    let restored = restore(&mut store, &meta, &chunks);
    store.adopt(restored).unwrap();
    assert!(Replica { store, now: 0 }.read(Some(first)).unwrap()[0].value == value(1, 0));
}

#[test]
fn nesting_is_limited_before_it_can_overflow_the_stack() {
    let nested = |levels| (1..levels).fold(Txn::default(), |inner, _| Txn::of(Op::Txn(inner)));
    let mut replica = Replica::new();
    replica.commit(&MvccCommand::Txn(nested(DEPTH_MAX)));
    assert_eq!(nested(DEPTH_MAX + 1).validate(), Err(Rejection::TooManyOps));
    replica.rejects(&MvccCommand::Txn(nested(DEPTH_MAX + 1)), Rejection::Undecodable);
}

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
    assert!(matches!(rejected, Err(StoreFault::Full { .. })), "the overlay is full: {rejected:?}");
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

#[test]
fn unreturned_values_count_towards_read_limit() {
    let mut replica = Replica::new();
    for key in ["a", "b", "c"] {
        replica.commit(&put(key, vec![0; 1 << 20], 0));
    }
    replica.commit(&put("z", "", 0));
    let last = Op::Range(Range { descending: true, limit: Some(1), ..Range::of(all()) });
    replica.rejects(
        &txn(vec![last; OPS_MAX]),
        Rejection::TooManyReads { max: ReadLimits::WRITING.rows },
    );
}

#[test]
fn full_leader_accepts_revoke_but_not_multi_key_delete() {
    let replica = Replica::new();
    let frees = |command: MvccCommand| {
        Metastore::<MemDisk>::frees_in(&replica.store.view(), &command.encode(0).unwrap())
    };
    assert_eq!([delete(all()), Grant { lease: 1, ttl: 2 }, put("a", "", 0)].map(frees), [false; 3]);
    let revoke = Revoke { lease: 1, unchanged_since: None };
    assert_eq!([revoke, MvccCommand::Expire(1)].map(frees), [true; 2]);
    let (one, renew) = (delete(KeyRange::single("a")), MvccCommand::Renew(vec![1]));
    assert_eq!([one, renew, Compact(1), Trim(COMPACTED)].map(frees), [true; 4]);
    let single = |key| Op::Delete(Delete { keys: KeyRange::single(key), return_previous: false });
    let nested = |key| Op::Txn(Txn::of(single(key)));
    assert!(!frees(txn(vec![single("a"), single("b")])));
    assert!(!frees(txn(vec![single("a"), nested("b")])));
    assert!(frees(txn(vec![nested("a")])), "this is how a long key is deleted");
}

#[test]
fn full_leader_with_history_accepts_expiry_but_not_multi_key_delete() {
    let commands = |count| {
        let keys = || ["a", "b"].into_iter().take(count).map(bytes);
        let then = keys().map(|key| Operation::Delete { key }).collect();
        let expired = keys().map(|key| Expired { key, modified: 1 }).collect();
        let transaction = Transaction { then, ..Transaction::default() };
        [transaction.encode(None, 0).unwrap(), Expire { keys: expired }.encode(0).unwrap()]
    };
    let frees = |store: &Metastore<MemDisk>, count| {
        commands(count).map(|command| Metastore::<MemDisk>::frees_in(&store.view(), &command))
    };
    assert_eq!(frees(&fresh(), 2), [true; 2]);
    assert_eq!(frees(&Replica::new().store, 1), [true; 2]);
    assert_eq!(frees(&Replica::new().store, 2), [false, true]);
}
