//! Queries that only a confirmed leader may answer. For each step of the protocol, one case gives a
//! wrong answer, or none, if that step is missing.

use crate::common::confirm_cases::{is_unknown, isolate, query, write};
use crate::world::{MS, SECOND, World, advance, config};
use bytes::Bytes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::{CONFIRM_QUESTION_MAX, Confirmation, Message, Outcome};
use holdfast_consensus::types::{Index, MemberId, Term, Ticket};
use std::assert_matches;

fn cluster(size: u64) -> World {
    let mut world = World::new(23, size, config(MemberId(1)));
    world.run_until(2 * SECOND);
    assert!(world.leader().is_some(), "a leader is elected");
    world
}

fn other_than(node: usize) -> usize {
    (node + 1) % 3
}

fn confirmation_of(world: &World, ticket: Ticket) -> Option<Confirmation> {
    match world.outcomes.get(&ticket) {
        Some(Outcome::Confirmed(confirmation)) => Some(confirmation.clone()),
        _ => None,
    }
}

/// Asserts that the query got the expected answer.
fn assert_confirmed(world: &World, ticket: Ticket, is_present: bool) -> Confirmation {
    let confirmation = confirmation_of(world, ticket)
        .unwrap_or_else(|| panic!("{:?}", world.outcomes.get(&ticket)));
    assert_eq!(confirmation.answer.as_ref(), [u8::from(is_present)], "{confirmation:?}");
    confirmation
}

fn member(node: usize) -> MemberId {
    MemberId(node as u64 + 1)
}

#[test]
fn every_node_gets_confirmed_leaders_answer() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 7);
    let term = world.status(leader).hard.term;
    for node in 0..3 {
        let [present, absent] = [7, 8].map(|value| world.call(node, query(value)));
        advance(&mut world, 500 * MS);
        for (ticket, is_present) in [(present, true), (absent, false)] {
            let confirmation = assert_confirmed(&world, ticket, is_present);
            assert_eq!((confirmation.leader, confirmation.term), (member(leader), term));
            assert!(world.status(node).applied.last.index >= confirmation.index);
        }
    }
}

#[test]
fn single_member_confirms_locally() {
    let mut world = cluster(1);
    write(&mut world, 0, 7);
    let ticket = world.call(0, query(7));
    advance(&mut world, 100 * MS);
    assert_confirmed(&world, ticket, true);
}

#[test]
fn queries_share_rounds_and_write_nothing() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 7);
    advance(&mut world, 10 * SECOND);
    let last = world.status(leader).last;
    let messages = world.stats.messages;
    let tickets: Vec<_> = (0..200).map(|_| world.call(leader, query(7))).collect();
    advance(&mut world, 50 * MS);
    for ticket in tickets {
        assert_confirmed(&world, ticket, true);
    }
    assert_eq!(world.status(leader).last, last, "no entry is written");
    let sent = world.stats.messages - messages;
    assert!(sent < 60, "two hundred questions took {sent} messages");
}

#[test]
fn unanswerable_query_is_unknown() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    for node in [leader, other_than(leader)] {
        let ticket = world.call(node, Call::Confirm { question: Bytes::from_static(b"what?") });
        advance(&mut world, 500 * MS);
        let outcome = world.outcomes.get(&ticket);
        assert_eq!(outcome, Some(&Outcome::NotCommitted(Refusal::NoAnswer)));
    }
}

#[test]
fn oversized_query_is_rejected_locally() {
    let mut world = cluster(3);
    let question = Bytes::from(vec![0; CONFIRM_QUESTION_MAX + 1]);
    world.call(0, Call::Confirm { question });
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::TooLarge)));
}

/// Crashes the cluster right after a write and before any checkpoint. Restarts two members whose
/// stores temporarily fail to apply. Returns the new leader and its follower.
fn restart_with_slow_replay(world: &mut World) -> (usize, usize) {
    let leader = world.leader().expect("a leader");
    world.submit(leader, Some(7), 5 * SECOND);
    advance(world, 100 * MS);
    assert_eq!(world.acked, [7], "acknowledged before any checkpoint");
    for node in 0..3 {
        world.crash(node);
    }
    for node in [leader, other_than(leader)] {
        world.members[node].machine.fail_writes(5);
        world.start(node);
    }
    advance(world, SECOND);
    let new = world.leader().expect("a leader again");
    let follower = if new == leader { other_than(leader) } else { leader };
    (new, follower)
}

#[test]
fn new_leader_applies_read_index_before_answering() {
    for is_local in [false, true] {
        let mut world = cluster(3);
        let (leader, follower) = restart_with_slow_replay(&mut world);
        let list = |world: &World| world.members[leader].process.as_ref().map(|p| p.view.list());
        assert_eq!(list(&world), Some(Vec::new()), "the new leader is still replaying");
        let requester = if is_local { leader } else { follower };
        let mut tickets = Vec::new();
        for _ in 0..120 {
            tickets.push(world.call(requester, query(7)));
            advance(&mut world, 100 * MS);
            for ticket in &tickets {
                assert!(confirmation_of(&world, *ticket).is_none_or(|s| s.answer.as_ref() == [1]));
            }
        }
        let early = tickets.first().expect("some were asked");
        assert!(is_unknown(&world, *early), "{:?}", world.outcomes.get(early));
        let late = tickets.iter().rev().nth(20).expect("enough were asked");
        assert_confirmed(&world, *late, true);
    }
}

#[test]
fn requester_applies_answer_index_before_completing() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    write(&mut world, leader, 6);
    world.members[follower].machine.fail_writes(4);
    write(&mut world, leader, 7);
    let early = world.call(follower, query(7));
    advance(&mut world, 20 * MS);
    assert_eq!(world.outcomes.get(&early), None, "the answer's index is not applied yet");
    advance(&mut world, SECOND);
    let mut last = early;
    for _ in 0..10 {
        last = world.call(follower, query(7));
        advance(&mut world, SECOND);
        if let Some(confirmation) = confirmation_of(&world, last) {
            assert!(world.status(follower).applied.last.index >= confirmation.index);
        }
    }
    assert_confirmed(&world, last, true);
}

#[test]
fn minority_leader_answers_no_query() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 7);
    isolate(&mut world, leader);
    let ticket = world.call(leader, query(8));
    advance(&mut world, 2 * SECOND);
    assert!(is_unknown(&world, ticket), "{:?}", world.outcomes.get(&ticket));
    let again = world.call(leader, query(8));
    advance(&mut world, 2 * SECOND);
    assert_eq!(world.outcomes[&again], Outcome::NotCommitted(Refusal::Deadline));
    world.heal();
    advance(&mut world, 5 * SECOND);
    let healed = world.call(leader, query(7));
    advance(&mut world, SECOND);
    assert_confirmed(&world, healed, true);
}

#[test]
fn leader_deposed_before_read_does_not_answer() {
    let mut world = cluster(3);
    let old = world.leader().expect("a leader");
    write(&mut world, old, 6);
    // The leader confirms its leadership, but its store fails until a new leader is elected.
    world.members[old].machine.fail_writes(u32::MAX);
    world.submit(old, Some(7), 5 * SECOND);
    advance(&mut world, 50 * MS);
    let ticket = world.call_within(old, query(8), 4 * SECOND);
    advance(&mut world, 50 * MS);
    isolate(&mut world, old);
    advance(&mut world, 700 * MS);
    assert_ne!(world.leader(), Some(old), "another leader is elected");
    world.members[old].machine.fail_writes(0);
    advance(&mut world, 5 * SECOND);
    assert!(is_unknown(&world, ticket), "{:?}", world.outcomes.get(&ticket));
    assert!(world.stats.get("confirm-lost-leadership") > 0, "{:?}", world.stats);
}

/// Sends a query through a follower and intercepts the leader's reply.
fn intercept_reply(world: &mut World) -> (Ticket, usize, usize, Ticket, Confirmation) {
    let leader = world.leader().expect("a leader");
    write(world, leader, 7);
    world.intercept = Some(|message| matches!(message, Message::ConfirmReply { .. }));
    let ticket = world.call(other_than(leader), query(7));
    advance(world, 50 * MS);
    let (from, to, reply) = world.intercepted.pop().expect("the leader answered");
    let Message::ConfirmReply { ticket: attempt, result: Ok(confirmation) } = reply else {
        panic!("a confirmation, not {reply:?}");
    };
    (ticket, from, to, attempt, confirmation)
}

#[test]
fn replies_slower_than_retransmission_complete_reads_and_queries() {
    let mut world = cluster(3);
    let follower = other_than(world.leader().expect("a leader"));
    world.intercept =
        Some(|it| matches!(it, Message::ConfirmReply { .. } | Message::ReadIndexReply { .. }));
    let [read, confirm] = [Call::Barrier, query(7)].map(|call| world.call(follower, call));
    advance(&mut world, 50 * MS);
    let slow = std::mem::take(&mut world.intercepted);
    advance(&mut world, 500 * MS);
    assert!(world.intercepted.len() >= 2, "the requests were sent again");
    slow.into_iter().for_each(|(from, to, reply)| world.deliver(from, to, reply));
    advance(&mut world, 10 * MS);
    assert_matches!(world.outcomes.get(&read), Some(Outcome::Ready { .. }), "the read is served");
    assert_confirmed(&world, confirm, false);
}

#[test]
fn reply_to_old_attempt_is_dropped() {
    let mut world = cluster(3);
    let (ticket, from, to, attempt, confirmation) = intercept_reply(&mut world);
    // A rejection makes the follower retry with a new ticket before the first reply arrives.
    let result = Err(Refusal::NotLeader { hint: None });
    world.deliver(from, to, Message::ConfirmReply { ticket: attempt, result });
    advance(&mut world, 300 * MS);
    let late = Message::ConfirmReply { ticket: attempt, result: Ok(confirmation) };
    world.deliver(from, to, late);
    assert_eq!(world.outcomes.get(&ticket), None, "the old attempt is over");
    assert!(world.stats.get("confirm-reply") > 0, "{:?}", world.stats);
    world.intercept = None;
    advance(&mut world, 500 * MS);
    assert_confirmed(&world, ticket, true);
}

#[test]
fn reply_with_old_term_or_wrong_sender_is_dropped() {
    let mut world = cluster(3);
    let (ticket, from, to, attempt, confirmation) = intercept_reply(&mut world);
    let forged = Confirmation { leader: MemberId(99), ..confirmation.clone() };
    world.deliver(from, to, Message::ConfirmReply { ticket: attempt, result: Ok(forged) });
    let third = 3 - from - to;
    let own = Confirmation { leader: member(third), ..confirmation.clone() };
    world.deliver(third, to, Message::ConfirmReply { ticket: attempt, result: Ok(own) });
    assert_eq!(world.stats.get("confirm-reply"), 2, "{:?}", world.stats);
    let old = Confirmation { term: Term(confirmation.term.0 - 1), ..confirmation };
    world.deliver(from, to, Message::ConfirmReply { ticket: attempt, result: Ok(old) });
    assert_eq!(world.stats.get("confirm-reply-of-an-older-term"), 1, "{:?}", world.stats);
    assert_eq!(world.outcomes.get(&ticket), None);
    world.intercept = None;
    advance(&mut world, 500 * MS);
    assert_confirmed(&world, ticket, true);
}

#[test]
fn follower_rejects_peer_query() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let (follower, requester) = (other_than(leader), other_than(other_than(leader)));
    world.intercept = Some(|message| matches!(message, Message::ConfirmReply { .. }));
    let question = Bytes::copy_from_slice(&7_u64.to_le_bytes());
    let (ticket, within) = (Ticket(1), SECOND);
    world.deliver(requester, follower, Message::Confirm { ticket, within, question });
    let rejected = Refusal::NotLeader { hint: Some(member(leader)) };
    let reply = Message::ConfirmReply { ticket, result: Err(rejected) };
    assert_eq!(world.intercepted, [(follower, requester, reply)]);
}

#[test]
fn queries_take_and_release_memory_budget() {
    let small =
        holdfast_consensus::replica::ReplicaConfig { waiting_bytes: 20_000, ..config(MemberId(1)) };
    let mut world = World::new(3, 3, small);
    world.run_until(2 * SECOND);
    let leader = world.leader().expect("a leader");
    isolate(&mut world, leader);
    let tickets: Vec<_> = (0..20).map(|_| world.call(leader, query(7))).collect();
    let busy = Outcome::NotCommitted(Refusal::Busy);
    let rejected = tickets.iter().filter(|t| world.outcomes.get(t) == Some(&busy)).count();
    assert!((14..=18).contains(&rejected), "{rejected} of 20 were refused");
    world.cuts.clear();
    advance(&mut world, 5 * SECOND);
    let ticket = world.call(leader, query(7));
    advance(&mut world, SECOND);
    let confirmation = assert_confirmed(&world, ticket, false);
    assert!(confirmation.index > Index(0));
}
