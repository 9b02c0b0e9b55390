use crate::common::replica::{COMPACTED, Replica, all, delete, put, txn};
use crate::common::{bytes, fresh, restore, snapshot};
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::Metastore;
use holdfast_fsm::expire::{Expire, Expired};
use holdfast_fsm::mvcc::MvccCommand::{Compact, Grant, Revoke, Trim};
use holdfast_fsm::mvcc::{
    DEPTH_MAX, Delete, KEY_MAX, KeyRange, MvccCommand, OPS_MAX, Op, REQUEST_BYTES_MAX, Range,
    ReadLimits, Rejection, Txn,
};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_log::MemDisk;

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
