//! Read indexes: dissertation 6.4.

use super::rig::*;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::Message;
use holdfast_consensus::types::*;

fn read(rig: &mut Rig, ticket: u64) -> Vec<Effect> {
    let deadline = rig.now + 100_000;
    rig.step(Input::ReadIndex { ticket: Ticket(ticket), deadline })
}

fn served(out: &[Effect]) -> Vec<(u64, u64)> {
    let select = |effect: &Effect| match effect {
        Effect::ReadAt { ticket, index } => Some((ticket.0, index.0)),
        _ => None,
    };
    out.iter().filter_map(select).collect()
}

/// A leader that has committed its first entry, at index 2, and the last round it used.
fn ready(count: u64) -> (Rig, u64) {
    let mut rig = Rig::leader(count, 5, &[(4, 1)]);
    for peer in 2..=count {
        rig.deliver(MemberId(peer), ack(5, peer - 1, (5, 2)));
    }
    assert!(rig.core.committed_own_term());
    (rig, count - 1)
}

/// Learners may follow a leader that the voters have replaced.
#[test]
fn learners_confirm_no_read() {
    let mut membership = voters(3);
    membership.learners = vec![D, E];
    let mut rig = Rig::with(CoreConfig::new(ME), recovered(in_term(4), &membership, &[(4, 1)]));
    rig.elect(3, 5);
    rig.sync();
    rig.deliver(B, ack(5, 1, (5, 2)));
    assert!(rig.core.committed_own_term());
    let out = read(&mut rig, 1);
    let reply = |peer| ack(5, appends(&out, peer).last().expect("a round").0, (5, 2));
    for learner in [D, E] {
        assert_eq!(served(&rig.deliver(learner, reply(learner))), []);
    }
    assert_eq!(served(&rig.deliver(C, reply(C))), [(1, 2)]);
}

/// A new leader's commit index may lag; reads wait for its first own entry.
#[test]
fn read_waits_for_commit_in_leaders_term() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let out = read(&mut rig, 1);
    let round = appends(&out, B).last().expect("a round").0;
    assert_eq!(served(&rig.deliver(B, ack(5, round, (4, 1)))), []);
    let out = rig.deliver(B, ack(5, round, (5, 2)));
    assert_eq!((commits(&out), served(&out)), (vec![2], vec![(1, 2)]));
}

/// A quorum must acknowledge a round that was sent after the read arrived.
#[test]
fn read_needs_round_sent_after_it() {
    let (mut rig, last) = ready(5);
    let out = read(&mut rig, 1);
    let round = |peer| appends(&out, peer).last().expect("a round").0;
    assert!(round(B) > last);
    for peer in [B, C, D, E] {
        assert_eq!(served(&rig.deliver(peer, ack(5, last, (5, 2)))), [], "an older round");
    }
    assert_eq!(served(&rig.deliver(B, ack(5, round(B), (5, 2)))), [], "two of five");
    assert_eq!(served(&rig.deliver(C, ack(5, round(C), (5, 2)))), [(1, 2)]);
}

/// Late replies to a finished round confirm no later read.
#[test]
fn old_round_does_not_confirm_repeated_read() {
    let (mut rig, _) = ready(3);
    let out = read(&mut rig, 1);
    let old = appends(&out, B).last().expect("a round").0;
    assert_eq!(served(&rig.deliver(B, ack(5, old, (5, 2)))), [(1, 2)]);
    let out = read(&mut rig, 1);
    for peer in [B, C] {
        assert_eq!(served(&rig.deliver(peer, ack(5, old, (5, 2)))), []);
    }
    let new = appends(&out, C).last().expect("a new round").0;
    assert_eq!(served(&rig.deliver(C, ack(5, new, (5, 2)))), [(1, 2)]);
}

#[test]
fn reply_from_other_term_confirms_no_read() {
    let (mut rig, _) = ready(3);
    let out = read(&mut rig, 1);
    let round = appends(&out, B).last().expect("a round").0;
    assert_eq!(served(&rig.deliver(B, ack(4, round, (4, 1)))), []);
    assert_eq!(served(&rig.deliver(B, ack(5, round + 50, (5, 2)))), [], "a round never sent");
}

#[test]
fn reads_share_a_round_once_four_are_in_flight() {
    let (mut rig, _) = ready(3);
    let first = appends(&read(&mut rig, 1), B).last().expect("a round").0;
    for ticket in 2..5 {
        assert_eq!(sent(&read(&mut rig, ticket)).len(), 2);
    }
    for ticket in 5..100 {
        assert_eq!(sent(&read(&mut rig, ticket)), []);
    }
    let out = rig.deliver(B, ack(5, first, (5, 2)));
    assert_eq!(served(&out), [(1, 2)]);
    let second = appends(&out, B).last().expect("one more round for all the others").0;
    assert_eq!(appends(&out, C).len(), 1);
    assert_eq!(served(&rig.deliver(B, ack(5, second, (5, 2)))).len(), 98);
}

#[test]
fn read_index_is_commit_index_at_arrival() {
    let (mut rig, _) = ready(3);
    let out = read(&mut rig, 1);
    rig.propose(1..2);
    rig.sync();
    let round = appends(&out, B).last().expect("a round").0;
    assert_eq!(served(&rig.deliver(B, ack(5, round, (5, 3)))), [(1, 2)]);
    assert_eq!(rig.core.commit(), Index(3));
}

#[test]
fn sole_voter_serves_reads_without_round() {
    let mut rig = Rig::follower(1, 4, &[(4, 1)]);
    rig.step(Input::Wake);
    rig.sync();
    assert_eq!(served(&read(&mut rig, 1)), [], "its first entry is not durable");
    assert_eq!(served(&rig.sync()), [(1, 2)]);
    rig.propose(1..2);
    assert_eq!(served(&read(&mut rig, 2)), [(2, 2)]);
}

#[test]
fn reads_end_with_their_deadline_or_with_leadership() {
    let (mut rig, _) = ready(3);
    read(&mut rig, 1);
    let out = rig.after(100_000);
    let rejected = |ticket, why| Effect::Refused { ticket: Ticket(ticket), why };
    assert!(out.contains(&rejected(1, Refusal::Deadline)), "{out:?}");
    read(&mut rig, 2);
    let out = rig.deliver(B, append(9, 1, (5, 2), 2, &[]));
    assert!(out.contains(&rejected(2, Refusal::NotLeader { hint: Some(B) })), "{out:?}");
    let out = read(&mut rig, 3);
    assert!(out.contains(&rejected(3, Refusal::NotLeader { hint: Some(B) })), "{out:?}");
}

#[test]
fn waiting_reads_are_bounded() {
    let config = holdfast_consensus::io::CoreConfig {
        reads: 2,
        ..holdfast_consensus::io::CoreConfig::new(ME)
    };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    read(&mut rig, 1);
    read(&mut rig, 2);
    let out = read(&mut rig, 3);
    assert!(out.contains(&Effect::Refused { ticket: Ticket(3), why: Refusal::Busy }), "{out:?}");
}

#[test]
fn rejection_of_old_term_append_confirms_no_read() {
    for round in 1..12 {
        // A follower in term 5 rejects a late append of term 3, and its reply is delayed.
        let (prev, entries) = (LogId::default(), entries(&[]));
        let late = Message::Append {
            term: Term(3),
            round,
            prev,
            commit: Index(0),
            commit_own_term: false,
            entries,
        };
        let reply = sent_to(&Rig::follower(3, 5, &[(4, 1)]).deliver(B, late), B)
            .pop()
            .expect("a rejection");
        // The leader of term 3 leads term 5 too, and its rounds have restarted.
        let mut leader = Rig::leader(3, 5, &[(4, 1)]);
        leader.deliver(B, ack(5, 1, (5, 2)));
        let heartbeat = appends(&leader.expire(), B).last().expect("a heartbeat").0;
        leader.deliver(B, ack(5, heartbeat, (5, 2)));
        read(&mut leader, 1);
        assert_eq!(served(&leader.deliver(B, reply)), [], "round {round}");
    }
}

#[test]
fn read_does_not_wait_for_heartbeats_in_flight() {
    let (mut rig, _) = ready(3);
    for _ in 0..5 {
        assert_eq!(appends(&rig.expire(), B).len(), 1);
    }
    assert_eq!(appends(&read(&mut rig, 1), B).len(), 1);
}

#[test]
fn heartbeat_confirms_reads_whose_rounds_were_lost() {
    let (mut rig, _) = ready(3);
    for ticket in 0..10 {
        read(&mut rig, ticket);
    }
    let heartbeat = appends(&rig.expire(), B)[0].0;
    assert_eq!(served(&rig.deliver(B, ack(5, heartbeat, (5, 2)))).len(), 10);
}

fn read_at(rig: &mut Rig, reader: MemberId, ticket: u64) -> Vec<Effect> {
    rig.core = rig.core.clone().serving_peer_reads();
    rig.deliver(reader, Message::ReadIndex { ticket: Ticket(ticket), within: 100_000 })
}

#[test]
fn peers_ticket_does_not_complete_a_read_of_the_driver() {
    let (mut rig, _) = ready(3);
    read(&mut rig, 7);
    let out = rig.deliver(B, Message::ReadIndex { ticket: Ticket(7), within: 100_000 });
    assert_eq!(served(&out), []);
}

#[test]
fn followers_request_confirms_only_its_own_read() {
    let (mut rig, _) = ready(3);
    read(&mut rig, 1);
    let out = read_at(&mut rig, B, 2);
    assert_eq!((served(&out), sent(&out)), (vec![(2, 2)], vec![]));
}

#[test]
fn followers_request_counts_once_among_five() {
    let (mut rig, _) = ready(5);
    let out = read_at(&mut rig, B, 1);
    let reply = |peer| ack(5, appends(&out, peer)[0].0, (5, 2));
    assert_eq!(served(&out), []);
    assert_eq!(served(&read_at(&mut rig, C, 2)), [], "it may have been sent before the first read");
    assert_eq!(served(&rig.deliver(B, reply(B))), []);
    assert_eq!(served(&rig.deliver(D, reply(D))), [(1, 2)]);
}

#[test]
fn followers_request_waits_for_commit_in_leaders_term() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    assert_eq!(served(&read_at(&mut rig, B, 1)), []);
    assert_eq!(served(&rig.deliver(C, ack(5, 2, (5, 2)))), [(1, 2)]);
}

#[test]
fn request_suffices_only_from_a_voter_of_both_configurations() {
    let mut membership = voters(5);
    membership.voters = vec![ME, B, C];
    membership.learners = vec![D, E];
    let mut rig = Rig::with(CoreConfig::new(ME), recovered(in_term(4), &membership, &[(4, 1)]));
    rig.elect(3, 5);
    rig.sync();
    for peer in 2..=5 {
        rig.deliver(MemberId(peer), ack(5, peer - 1, (5, 2)));
    }
    membership.voters = vec![ME, B, D];
    membership.learners = vec![E];
    membership.names.remove(&C);
    rig.core.change(rig.now, &membership, &mut Vec::new()).expect("the joint phase begins");
    for reader in [C, D, E, MemberId(9)] {
        assert_eq!(served(&read_at(&mut rig, reader, reader.0)), [], "{reader}");
    }
    assert_eq!(served(&read_at(&mut rig, B, 1)), [(1, 2)]);
}
