//! Idempotent requests: a retry gets the original response and is not executed again.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::Body;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::{Answer, Command, KEPT_AT_MOST, Metastore, Once, OnceAnswer, Ticket};
use holdfast_log::MemDisk;

fn ticket(key: u64, request: u64) -> Ticket {
    Ticket { key, request }
}

/// Applies `what` with this ticket, `later` microseconds after the default log time of its index.
fn once(
    machine: &mut Metastore<MemDisk>,
    ticket: Ticket,
    what: &Command,
    later: u64,
) -> OnceAnswer {
    let index = machine.applied().last.index.0 + 1;
    let bytes =
        Once::new(ticket, true, what).expect("valid").encode(u128::from(index)).expect("valid");
    let mut entry = entry(index, Body::Command(bytes));
    entry.time += later;
    let mut replies = Vec::new();
    machine.apply(&run(vec![entry]), &mut replies).expect("the entry applies");
    OnceAnswer::decode(&replies[0].1).expect("applied")
}

fn before(index: u64, answer: &Answer) -> OnceAnswer {
    OnceAnswer::Before { index, answer: answer.encode() }
}

#[test]
fn retried_delete_spares_recreated_topic() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &create("a"));
    let (first, deleted) = (ticket(7, 1), Answer::TopicDeleted { incarnation: 1 });
    let done = once(&mut machine, first, &delete("a", None), 0);
    assert_eq!(done, OnceAnswer::Done(deleted.encode()));
    apply_one(&mut machine, None, &create("a"));
    assert_eq!(once(&mut machine, first, &delete("a", None), 0), before(2, &deleted));

    // The stored response survives a restart and a snapshot.
    machine.checkpoint().unwrap();
    drop(machine);
    let mut machine = open(&disk);
    assert_eq!(once(&mut machine, first, &delete("a", None), 0), before(2, &deleted));
    let (meta, chunks) = snapshot(&mut machine);
    let mut other = fresh();
    let restored = restore(&mut other, &meta, &chunks);
    other.adopt(restored).unwrap();
    assert_eq!(once(&mut other, first, &delete("a", None), 0), before(2, &deleted));
    assert_eq!(other.view().topic("a").unwrap().value.unwrap().stamp.incarnation, 3);
    assert_eq!(other.view().once(first).unwrap().value, Some(before(2, &deleted)));
}

#[test]
fn idempotency_key_is_bound_to_one_request_until_expiry() {
    let mut machine = fresh();
    once(&mut machine, ticket(7, 1), &put("k", "a"), 0);
    let reused = once(&mut machine, ticket(7, 2), &put("k", "b"), KEPT_AT_MOST - 1000);
    assert_eq!(reused, OnceAnswer::OtherRequest { index: 1 });
    let done = once(&mut machine, ticket(7, 2), &put("k", "b"), KEPT_AT_MOST + 1_000_000);
    assert_eq!(done, OnceAnswer::Done(Answer::KvStored.encode()));
    assert_eq!(machine.view().kv_get(b"k").unwrap().value.unwrap().value, "b");
}

#[test]
fn stored_responses_cannot_be_used_as_sessions() {
    let mut machine = fresh();
    once(&mut machine, ticket(0, 1), &put("k", "a"), 0);
    for number in [1 << 63, 3 << 62] {
        let answer = apply_one(&mut machine, session(number, 9), &put("k", "b"));
        assert_eq!(answer, Answer::SessionExpired, "{number}");
        let closed = apply_one(&mut machine, None, &Command::CloseSession { client: number });
        assert_eq!(closed, Answer::NotFound, "{number}");
    }
    assert_eq!(machine.view().kv_get(b"k").unwrap().value.unwrap().value, "a");
}

#[test]
fn malformed_or_disallowed_inner_command_is_rejected() {
    assert!(Once::new(ticket(1, 1), true, &Command::RegisterSession).is_err());
    let mut machine = fresh();
    // Malformed variants: an inner session, a disallowed inner type, and truncation.
    let valid = Once::new(ticket(1, 1), true, &put("k", "v")).unwrap().encode(5).unwrap();
    let at = valid.len() - put("k", "v").encode(None).unwrap().len();
    for (offset, byte) in [(at + 2, 1), (at, 0xe8)] {
        let mut bytes = valid.to_vec();
        bytes[offset] = byte;
        let index = machine.applied().last.index.0 + 1;
        let mut replies = Vec::new();
        machine.apply(&run(vec![entry(index, Body::Command(bytes.into()))]), &mut replies).unwrap();
        let undecodable = OnceAnswer::Done(Answer::Undecodable.encode());
        assert_eq!(OnceAnswer::decode(&replies[0].1).unwrap(), undecodable);
    }
    for cut in 19..valid.len() {
        assert!(Envelope::open(&valid[..cut]).unwrap().decode().is_err(), "cut at {cut}");
    }
    assert_eq!(Envelope::open(&valid).unwrap().kind, kind::ONCE);
}

#[test]
fn idempotent_delete_is_accepted_on_full_disk() {
    let frees = |what: &Command| {
        let bytes = Once::new(ticket(1, 1), true, what).unwrap().encode(5).unwrap();
        <Metastore<MemDisk> as StateMachine>::frees(&bytes)
    };
    assert!(frees(&delete("a", None)));
    assert!(!frees(&create("a")));
}
