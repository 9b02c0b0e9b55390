//! Transactions and key TTLs.
#![forbid(unsafe_code)]

use crate::common::timed::{apply_at, put_with_ttl, value};
use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Index, Micros};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire, ExpireAnswer, Expired};
use holdfast_fsm::transaction::{
    Compare, IdempotencyTicket, Operation, Outcome, Transaction, TransactionAnswer, TransactionRule,
};
use holdfast_fsm::{Metastore, OnceAnswer, Ticket};
use holdfast_log::MemDisk;
use std::assert_matches;

fn get(key: &str) -> Operation {
    Operation::Get { key: bytes(key) }
}

fn remove(key: &str) -> Operation {
    Operation::Delete { key: bytes(key) }
}

fn then(operations: Vec<Operation>) -> Transaction {
    Transaction { then: operations, ..Transaction::default() }
}

fn done(reply: &Bytes) -> TransactionAnswer {
    match OnceAnswer::decode(reply).expect("a response") {
        OnceAnswer::Done(answer) => TransactionAnswer::decode(&answer).expect("a response"),
        other => panic!("{other:?}"),
    }
}

/// Executes a transaction at this log time.
fn transact(
    machine: &mut Metastore<MemDisk>,
    time: Micros,
    transaction: &Transaction,
) -> TransactionAnswer {
    done(&apply_at(machine, time, transaction.encode(None, 1).expect("valid")))
}

fn expire(machine: &mut Metastore<MemDisk>, time: Micros, keys: &[(&str, u64)]) -> ExpireAnswer {
    let keys = keys.iter().map(|(key, modified)| Expired { key: bytes(key), modified: *modified });
    let command = Expire { keys: keys.collect() }.encode(1).expect("valid");
    ExpireAnswer::decode(&apply_at(machine, time, command)).expect("a response")
}

fn expires_at(machine: &Metastore<MemDisk>, key: &str) -> Option<Micros> {
    machine.view().kv_with_ttl(key.as_bytes()).expect("read").value.expect("it exists").over_at
}

#[test]
fn transaction_runs_one_branch_atomically() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &put("a", "1"));
    apply_one(&mut machine, None, &create("t"));
    let every = vec![
        Compare::Value { key: bytes("a"), value: bytes("1") },
        Compare::Modified { key: bytes("a"), index: 1 },
        Compare::Exists { key: bytes("a") },
        Compare::Absent { key: bytes("b") },
        Compare::Topic { name: "t".into(), incarnation: 2 },
    ];
    let swap = Transaction {
        compare: every.clone(),
        then: vec![put_with_ttl("b", "2", None), get("b"), remove("a"), remove("none"), get("a")],
        otherwise: vec![get("a")],
    };
    let read = |modified, text: &str| Outcome::Value { modified, value: bytes(text) };
    let outcomes =
        vec![Outcome::Stored, read(3, "2"), Outcome::Deleted, Outcome::Missing, Outcome::Missing];
    let answer = transact(&mut machine, 3000, &swap);
    assert_eq!(answer, TransactionAnswer::Done { held: true, outcomes });
    assert_eq!((value(&machine, "a"), value(&machine, "b")), (None, Some(bytes("2"))));
    // The store records which parts changed a key.
    let effects = machine.view().effects(Index(1), Index(3)).unwrap();
    assert_eq!(effects.len(), 1);
    let (at, effects) = &effects[0];
    let changed: Vec<_> = (0..5).map(|part| effects.changed(part)).collect();
    assert_eq!((*at, effects.held()), (Index(3), true));
    assert_eq!(changed, [true, false, true, false, false]);
    // In the new state, each of these comparisons fails on its own.
    for compare in [0, 1, 2, 3]
        .map(|at| every[at].clone())
        .into_iter()
        .chain([Compare::Topic { name: "t".into(), incarnation: 1 }])
    {
        let transaction = Transaction { compare: vec![compare], ..swap.clone() };
        let missed = TransactionAnswer::Done { held: false, outcomes: vec![Outcome::Missing] };
        assert_eq!(transact(&mut machine, 4000, &transaction), missed, "{transaction:?}");
    }
    assert_eq!(machine.view().idle(Index(3), Index(8)).unwrap().unwrap().len(), 5);
}

#[test]
fn transaction_beyond_a_limit_changes_nothing() {
    let mut machine = fresh();
    let large = "x".repeat(64 << 10);
    let fill = (0..16).map(|n| put_with_ttl(&format!("{n}"), &large[..65_000], None)).collect();
    transact(&mut machine, 1000, &then(fill));
    let mut all: Vec<_> = (0..16).map(|n| get(&format!("{n}"))).collect();
    all.insert(0, put_with_ttl("new", "1", None));
    let within = transact(&mut machine, 2000, &then(all.clone()));
    assert_matches!(within, TransactionAnswer::Done { held: true, .. });
    all.insert(0, put_with_ttl("newer", "1", None));
    all.push(get("0"));
    let rejected = transact(&mut machine, 3000, &then(all));
    assert_eq!(rejected, TransactionAnswer::Invalid(TransactionRule::Reads));
    let rejected = transact(&mut machine, 4000, &then(vec![put_with_ttl("newer", "1", Some(0))]));
    assert_eq!(rejected, TransactionAnswer::Invalid(TransactionRule::Ttl));
    let rejected = transact(&mut machine, 5000, &then(vec![remove("_holdfast/ttl/of/a")]));
    assert_eq!(rejected, TransactionAnswer::Invalid(TransactionRule::Reserved));
    assert_eq!(value(&machine, "newer"), None);
    // Malformed variants: truncated, and inside a session.
    let complete = then(vec![get("a")]).encode(None, 1).unwrap();
    let mut in_session = complete.to_vec();
    in_session[2] |= 1;
    in_session.splice(3..3, [0; 16]);
    for malformed in [complete.slice(..complete.len() - 1), in_session.into()] {
        let envelope = Envelope::open(&malformed).unwrap();
        assert_eq!(envelope.kind, kind::TRANSACTION);
        assert!(envelope.decode().is_err());
    }
    let cut = apply_at(&mut machine, 6000, complete.slice(..complete.len() - 1));
    assert_eq!(done(&cut), TransactionAnswer::Undecodable);
}

#[test]
fn retried_transaction_gets_first_response_without_large_values() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &put("large", &"x".repeat(300)));
    apply_one(&mut machine, None, &put("small", "s"));
    let transaction = Transaction {
        compare: vec![Compare::Absent { key: bytes("new") }],
        then: vec![put_with_ttl("new", "1", None), get("large"), get("small")],
        otherwise: vec![],
    };
    let with_ticket = |request, keeps_misses| {
        let ticket = Ticket { key: 7, request };
        transaction.encode(Some(IdempotencyTicket { ticket, keeps_misses }), 1).unwrap()
    };
    let first = apply_at(&mut machine, 3000, with_ticket(1, true));
    let small = Outcome::Value { modified: 2, value: bytes("s") };
    let complete = Outcome::Value { modified: 1, value: bytes(&"x".repeat(300)) };
    let outcomes = vec![Outcome::Stored, complete, small.clone()];
    assert_eq!(done(&first), TransactionAnswer::Done { held: true, outcomes });
    let again = apply_at(&mut machine, 4000, with_ticket(1, true));
    let short = Outcome::Large { modified: 1, bytes: 300 };
    let outcomes = vec![Outcome::Stored, short, small];
    let answer = TransactionAnswer::Done { held: true, outcomes }.encode();
    assert_eq!(OnceAnswer::decode(&again).unwrap(), OnceAnswer::Before { index: 3, answer });
    assert_eq!(machine.view().idle(Index(4), Index(4)).unwrap(), Some(vec![Index(4)]));
    let other = apply_at(&mut machine, 5000, with_ticket(2, true));
    assert_eq!(OnceAnswer::decode(&other).unwrap(), OnceAnswer::OtherRequest { index: 3 });
}

#[test]
fn key_expires_only_when_due_and_unmodified() {
    let mut machine = fresh();
    let lease = |value| then(vec![put_with_ttl("k", value, Some(10))]);
    transact(&mut machine, 1000, &lease("a"));
    assert_eq!(expires_at(&machine, "k"), Some(11_000));
    let expiring = machine.view().kv_expiring(9).unwrap().value;
    assert_eq!(expiring.keys, [(11_000, Expired { key: bytes("k"), modified: 1 })]);
    assert_eq!(expire(&mut machine, 10_999, &[("k", 1)]), ExpireAnswer::Deleted(0));
    // A renewal extends the TTL and keeps the `modified` index.
    let renew = then(vec![Operation::Renew { key: bytes("k"), ttl_ms: 10 }]);
    let answer = transact(&mut machine, 10_999, &renew);
    assert_eq!(answer, TransactionAnswer::Done { held: true, outcomes: vec![Outcome::Renewed] });
    assert_eq!(machine.view().idle(Index(3), Index(3)).unwrap(), Some(vec![Index(3)]));
    assert_eq!(expire(&mut machine, 11_000, &[("k", 1)]), ExpireAnswer::Deleted(0));
    // After a rewrite, an expiry of the old version has no effect.
    transact(&mut machine, 12_000, &lease("b"));
    assert_eq!(expire(&mut machine, 30_000, &[("k", 1)]), ExpireAnswer::Deleted(0));
    assert_eq!(expire(&mut machine, 30_000, &[("none", 1), ("k", 5)]), ExpireAnswer::Deleted(1));
    assert_eq!(value(&machine, "k"), None);
    let effects = machine.view().effects(Index(7), Index(7)).unwrap();
    assert!(!effects[0].1.changed(0) && effects[0].1.changed(1));
    assert_eq!(machine.counts().total(), 0, "nothing is left of it");
    let many = vec![Expired { key: bytes("k"), modified: 1 }; EXPIRED_MAX + 1];
    let reply = apply_at(&mut machine, 30_000, Expire { keys: many }.encode(1).unwrap());
    assert_eq!(ExpireAnswer::decode(&reply).unwrap(), ExpireAnswer::Undecodable);
}

#[test]
fn any_write_without_ttl_clears_ttl() {
    let swap = holdfast_fsm::Command::KvCas {
        key: bytes("k"),
        expected: Some(bytes("a")),
        value: bytes("b"),
    };
    let ticket = Ticket { key: 1, request: 1 };
    let once = holdfast_fsm::Once::new(ticket, true, &put("k", "b")).unwrap().encode(1).unwrap();
    for write in [
        put("k", "b").encode(None).unwrap(),
        swap.encode(None).unwrap(),
        once,
        then(vec![put_with_ttl("k", "b", None)]).encode(None, 1).unwrap(),
    ] {
        let mut machine = fresh();
        transact(&mut machine, 1000, &then(vec![put_with_ttl("k", "a", Some(10))]));
        apply_at(&mut machine, 2000, write);
        assert_eq!(expires_at(&machine, "k"), None);
        assert_eq!(expire(&mut machine, 90_000, &[("k", 1), ("k", 2)]), ExpireAnswer::Deleted(0));
        assert_eq!(value(&machine, "k"), Some(bytes("b")));
        assert!(machine.view().kv_expiring(9).unwrap().value.keys.is_empty());
    }
}

#[test]
fn ttl_rows_are_hidden_from_reads() {
    let mut machine = fresh();
    let keys = ["_holdfast/a", "a", "_holdfast/z", "z"].map(|key| put_with_ttl(key, "1", Some(10)));
    transact(&mut machine, 1000, &then(keys.to_vec()));
    assert_eq!(machine.counts().total(), 12);
    let view = machine.view();
    let listed = |after: Option<&str>, limit| {
        let found = view.kv_scan(b"", after.map(str::as_bytes), limit).unwrap().value;
        found.into_iter().map(|(key, _)| String::from_utf8_lossy(&key).into_owned())
    };
    let all: Vec<_> = listed(None, 100).collect();
    assert_eq!(all, ["_holdfast/a", "_holdfast/z", "a", "z"]);
    let paged: Vec<_> = (0..4)
        .map(|at: usize| listed(at.checked_sub(1).map(|at| &*all[at]), 1).next().unwrap())
        .collect();
    assert_eq!(paged, all);
    assert!(view.kv_scan(b"_holdfast/ttl/", None, 9).unwrap().value.is_empty());
    assert_eq!(view.kv_get(b"_holdfast/ttl/of/a").unwrap().value, None);
}

#[test]
fn deletes_and_renewals_are_accepted_on_full_disk() {
    let frees = |bytes: Bytes| <Metastore<MemDisk> as StateMachine>::frees(&bytes);
    assert!(frees(then(vec![remove("a")]).encode(None, 1).unwrap()));
    assert!(!frees(then(vec![put_with_ttl("a", "", None)]).encode(None, 1).unwrap()));
    assert!(frees(Expire::default().encode(1).unwrap()));
    let renewal = Operation::Renew { key: bytes("a"), ttl_ms: 1000 };
    assert!(frees(then(vec![renewal]).encode(None, 1).unwrap()), "a full disk ends no lease");
}

#[test]
fn response_bytes_per_batch_are_bounded() {
    let mut machine = fresh();
    let value = "x".repeat(64 << 10);
    apply_one(&mut machine, None, &put("k", &value));
    let reads = then(vec![get("k"); 16]).encode(None, 1).expect("valid");
    let entries: Vec<_> = (2..12).map(|at| entry(at, Body::Command(reads.clone()))).collect();
    let all = run(entries);
    let (mut replies, mut rounds) = (Vec::new(), 0);
    while machine.applied().last.index < Index(11) {
        let before = replies.len();
        machine.apply(&all, &mut replies).expect("they apply");
        assert!(replies[before..].iter().map(|(_, reply)| reply.len()).sum::<usize>() < 6 << 20);
        rounds += 1;
    }
    assert_eq!((replies.len(), rounds), (10, 3), "each once");
}
