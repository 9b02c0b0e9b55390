//! Several keys changed at once, and keys that live for a time.
#![forbid(unsafe_code)]

use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Index, Micros};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire, ExpireAnswer, Expired};
use holdfast_fsm::transaction::{
    Compare, Operation, Outcome, Repeated, Transaction, TransactionAnswer, TransactionRule,
};
use holdfast_fsm::{Metastore, OnceAnswer, Ticket};
use holdfast_log::MemDisk;

pub(crate) fn put_for(key: &str, value: &str, ttl_ms: Option<u64>) -> Operation {
    Operation::Put { key: bytes(key), value: bytes(value), ttl_ms }
}

fn get(key: &str) -> Operation {
    Operation::Get { key: bytes(key) }
}

fn remove(key: &str) -> Operation {
    Operation::Delete { key: bytes(key) }
}

fn then(operations: Vec<Operation>) -> Transaction {
    Transaction { then: operations, ..Transaction::default() }
}

/// Applies an encoded command at this log time, and returns its reply.
pub(crate) fn apply_at(machine: &mut Metastore<MemDisk>, time: Micros, command: Bytes) -> Bytes {
    let index = machine.applied().last.index.0 + 1;
    let mut entry = entry(index, Body::Command(command));
    entry.time = time;
    let mut replies = Vec::new();
    machine.apply(&run(vec![entry]), &mut replies).expect("the entry applies");
    replies.remove(0).1
}

fn done(reply: &Bytes) -> TransactionAnswer {
    match OnceAnswer::decode(reply).expect("an answer") {
        OnceAnswer::Done(answer) => TransactionAnswer::decode(&answer).expect("an answer"),
        other => panic!("{other:?}"),
    }
}

/// Carries a transaction out at this log time.
fn transact(
    machine: &mut Metastore<MemDisk>,
    time: Micros,
    transaction: &Transaction,
) -> TransactionAnswer {
    done(&apply_at(machine, time, transaction.encode(None, 1).expect("good")))
}

fn expire(machine: &mut Metastore<MemDisk>, time: Micros, keys: &[(&str, u64)]) -> ExpireAnswer {
    let keys = keys.iter().map(|(key, modified)| Expired { key: bytes(key), modified: *modified });
    let command = Expire { keys: keys.collect() }.encode(1).expect("good");
    ExpireAnswer::decode(&apply_at(machine, time, command)).expect("an answer")
}

fn value(machine: &Metastore<MemDisk>, key: &str) -> Option<Bytes> {
    machine.view().kv_get(key.as_bytes()).expect("read").value.map(|held| held.value)
}

fn over_at(machine: &Metastore<MemDisk>, key: &str) -> Option<Micros> {
    machine.view().kv_living(key.as_bytes()).expect("read").value.expect("it lives").over_at
}

#[test]
fn all_of_a_branch_is_done_or_none_of_it() {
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
        then: vec![put_for("b", "2", None), get("b"), remove("a"), remove("none"), get("a")],
        otherwise: vec![get("a")],
    };
    let read = |modified, text: &str| Outcome::Value { modified, value: bytes(text) };
    let outcomes =
        vec![Outcome::Stored, read(3, "2"), Outcome::Deleted, Outcome::Missing, Outcome::Missing];
    let answer = transact(&mut machine, 3000, &swap);
    assert_eq!(answer, TransactionAnswer::Done { held: true, outcomes });
    assert_eq!((value(&machine, "a"), value(&machine, "b")), (None, Some(bytes("2"))));
    // What changed is known of each part, also after a restart.
    let effects = machine.view().effects(Index(1), Index(3)).unwrap();
    assert_eq!(effects.len(), 1);
    let (at, effects) = &effects[0];
    let changed: Vec<_> = (0..5).map(|part| effects.changed(part)).collect();
    assert_eq!((*at, effects.held()), (Index(3), true));
    assert_eq!(changed, [true, false, true, false, false]);
    // Each of the comparisons alone keeps the branch from being taken, now that the state is another one.
    for compare in [0, 1, 2, 3]
        .map(|at| every[at].clone())
        .into_iter()
        .chain([Compare::Topic { name: "t".into(), incarnation: 1 }])
    {
        let what = Transaction { compare: vec![compare], ..swap.clone() };
        let missed = TransactionAnswer::Done { held: false, outcomes: vec![Outcome::Missing] };
        assert_eq!(transact(&mut machine, 4000, &what), missed, "{what:?}");
    }
    assert_eq!(machine.view().idle(Index(3), Index(8)).unwrap().unwrap().len(), 5);
}

#[test]
fn a_transaction_beyond_a_limit_changes_nothing() {
    let mut machine = fresh();
    let large = "x".repeat(64 << 10);
    let fill = (0..16).map(|n| put_for(&format!("{n}"), &large[..65_000], None)).collect();
    transact(&mut machine, 1000, &then(fill));
    let mut all: Vec<_> = (0..16).map(|n| get(&format!("{n}"))).collect();
    all.insert(0, put_for("new", "1", None));
    let held = transact(&mut machine, 2000, &then(all.clone()));
    assert!(matches!(held, TransactionAnswer::Done { held: true, .. }), "{held:?}");
    all.insert(0, put_for("newer", "1", None));
    all.push(get("0"));
    let refused = transact(&mut machine, 3000, &then(all));
    assert_eq!(refused, TransactionAnswer::Invalid(TransactionRule::Reads));
    let refused = transact(&mut machine, 4000, &then(vec![put_for("newer", "1", Some(0))]));
    assert_eq!(refused, TransactionAnswer::Invalid(TransactionRule::Ttl));
    let refused = transact(&mut machine, 5000, &then(vec![remove("_holdfast/ttl/of/a")]));
    assert_eq!(refused, TransactionAnswer::Invalid(TransactionRule::Reserved));
    assert_eq!(value(&machine, "newer"), None);
    // As nobody writes it: cut short, and within a session.
    let whole = then(vec![get("a")]).encode(None, 1).unwrap();
    let mut in_session = whole.to_vec();
    in_session[2] |= 1;
    in_session.splice(3..3, [0; 16]);
    for strange in [whole.slice(..whole.len() - 1), in_session.into()] {
        let envelope = Envelope::open(&strange).unwrap();
        assert_eq!(envelope.kind, kind::TRANSACTION);
        assert!(Transaction::open(&envelope).is_err());
    }
    let cut = apply_at(&mut machine, 6000, whole.slice(..whole.len() - 1));
    assert_eq!(done(&cut), TransactionAnswer::Undecodable);
}

#[test]
fn a_repeated_transaction_is_answered_as_the_first_time_without_large_values() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &put("large", &"x".repeat(300)));
    apply_one(&mut machine, None, &put("small", "s"));
    let what = Transaction {
        compare: vec![Compare::Absent { key: bytes("new") }],
        then: vec![put_for("new", "1", None), get("large"), get("small")],
        otherwise: vec![],
    };
    let repeated = |request, keeps_misses| {
        let ticket = Ticket { key: 7, request };
        what.encode(Some(Repeated { ticket, keeps_misses }), 1).unwrap()
    };
    let first = apply_at(&mut machine, 3000, repeated(1, true));
    let small = Outcome::Value { modified: 2, value: bytes("s") };
    let whole = Outcome::Value { modified: 1, value: bytes(&"x".repeat(300)) };
    let outcomes = vec![Outcome::Stored, whole, small.clone()];
    assert_eq!(done(&first), TransactionAnswer::Done { held: true, outcomes });
    let again = apply_at(&mut machine, 4000, repeated(1, true));
    let short = Outcome::Large { modified: 1, bytes: 300 };
    let outcomes = vec![Outcome::Stored, short, small];
    let answer = TransactionAnswer::Done { held: true, outcomes }.encode();
    assert_eq!(OnceAnswer::decode(&again).unwrap(), OnceAnswer::Before { index: 3, answer });
    assert_eq!(machine.view().idle(Index(4), Index(4)).unwrap(), Some(vec![Index(4)]));
    let other = apply_at(&mut machine, 5000, repeated(2, true));
    assert_eq!(OnceAnswer::decode(&other).unwrap(), OnceAnswer::OtherRequest { index: 3 });
}

#[test]
fn a_key_goes_no_sooner_than_its_time_and_only_as_the_one_that_was_meant() {
    let mut machine = fresh();
    let lease = |value| then(vec![put_for("k", value, Some(10))]);
    transact(&mut machine, 1000, &lease("a"));
    assert_eq!(over_at(&machine, "k"), Some(11_000));
    let going = machine.view().kv_going(9).unwrap().value;
    assert_eq!(going.keys, [(11_000, Expired { key: bytes("k"), modified: 1 })]);
    assert_eq!(expire(&mut machine, 10_999, &[("k", 1)]), ExpireAnswer::Deleted(0));
    // Renewed: the value stays the one of the first entry, and lives on.
    let renew = then(vec![Operation::Renew { key: bytes("k"), ttl_ms: 10 }]);
    let answer = transact(&mut machine, 10_999, &renew);
    assert_eq!(answer, TransactionAnswer::Done { held: true, outcomes: vec![Outcome::Renewed] });
    assert_eq!(machine.view().idle(Index(3), Index(3)).unwrap(), Some(vec![Index(3)]));
    assert_eq!(expire(&mut machine, 11_000, &[("k", 1)]), ExpireAnswer::Deleted(0));
    // Written anew: what was named is another one.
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
fn a_write_without_a_time_to_live_makes_a_key_stay_whoever_writes_it() {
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
        then(vec![put_for("k", "b", None)]).encode(None, 1).unwrap(),
    ] {
        let mut machine = fresh();
        transact(&mut machine, 1000, &then(vec![put_for("k", "a", Some(10))]));
        apply_at(&mut machine, 2000, write);
        assert_eq!(over_at(&machine, "k"), None);
        assert_eq!(expire(&mut machine, 90_000, &[("k", 1), ("k", 2)]), ExpireAnswer::Deleted(0));
        assert_eq!(value(&machine, "k"), Some(bytes("b")));
        assert!(machine.view().kv_going(9).unwrap().value.keys.is_empty());
    }
}

#[test]
fn rows_that_keep_the_times_are_nobodys_keys() {
    let mut machine = fresh();
    let keys = ["_holdfast/a", "a", "_holdfast/z", "z"].map(|key| put_for(key, "1", Some(10)));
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
fn what_only_deletes_frees_space() {
    let frees = |bytes: Bytes| <Metastore<MemDisk> as StateMachine>::frees(&bytes);
    assert!(frees(then(vec![remove("a")]).encode(None, 1).unwrap()));
    assert!(!frees(then(vec![put_for("a", "", None)]).encode(None, 1).unwrap()));
    assert!(frees(Expire::default().encode(1).unwrap()));
    let renewal = Operation::Renew { key: bytes("a"), ttl_ms: 1000 };
    assert!(frees(then(vec![renewal]).encode(None, 1).unwrap()), "a full disk ends no lease");
}

#[test]
fn answers_of_one_batch_are_bounded_and_the_rest_comes_with_the_next() {
    let mut machine = fresh();
    let value = "x".repeat(64 << 10);
    apply_one(&mut machine, None, &put("k", &value));
    let reads = then(vec![get("k"); 16]).encode(None, 1).expect("good");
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
