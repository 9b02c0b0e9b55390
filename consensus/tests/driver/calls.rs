//! The outcome of a call, for each limit, each response and each way in which it can end.

use super::rig::{A, C, ME, Rig, Setup, command};
use crate::world::{MS, SECOND};
use bytes::Bytes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::{CONFIRM_QUESTION_MAX, Message, Outcome};
use holdfast_consensus::replica::Lag;
use holdfast_consensus::{Entries, Index, LogId, MemberId, Term, Ticket};

const NOT_LEADER: Refusal = Refusal::NotLeader { hint: None };

fn write() -> Call {
    Call::Propose { command: command("write") }
}

fn query(len: usize) -> Call {
    Call::Confirm { question: vec![0; len].into() }
}

fn committed(index: u64) -> Outcome {
    Outcome::Committed { at: LogId::new(1, index), result: Bytes::new() }
}

/// The ticket of the newest call that the replica has forwarded.
fn forwarded(rig: &Rig) -> Ticket {
    let ticket = |(_, _, message): &(_, _, Message)| match message {
        Message::Forward { ticket, .. } | Message::ReadIndex { ticket, .. } => Some(*ticket),
        _ => None,
    };
    rig.sent.iter().rev().find_map(ticket).expect("a call was forwarded")
}

fn follow(rig: &mut Rig, leader: MemberId) {
    let heartbeat = Message::Append {
        term: Term(3),
        round: 1,
        prev: LogId::new(1, 1),
        commit: Index(1),
        commit_own_term: false,
        entries: Entries::empty(),
    };
    rig.deliver(leader, heartbeat);
}

#[test]
fn a_call_is_admitted_up_to_each_limit() {
    let sized = |len| Call::Propose { command: vec![0; len].into() };
    // Each call is charged 256 bytes, and a query also its largest answer.
    for (budget, call, expected) in [
        (9000, sized(8192), Ok(8448)),
        (9000, sized(8193), Err(Refusal::TooLarge)),
        (300, sized(44), Ok(300)),
        (300, sized(45), Err(Refusal::Busy)),
        (9000, query(CONFIRM_QUESTION_MAX), Ok(8448)),
        (9000, query(1), Ok(4353)),
    ] {
        let mut rig = Rig::follower(|config| {
            config.core.command_bytes = 8192;
            config.waiting_bytes = budget;
        });
        let ticket = rig.call(call);
        let found = (rig.outcome(ticket), rig.replica.weights().waiting);
        assert_eq!(
            found,
            expected.map_or_else(|why| (Some(Outcome::NotCommitted(why)), 0), |it| (None, it))
        );
        rig.run(10 * SECOND);
        assert_eq!(rig.replica.weights().waiting, 0);
    }
}

#[test]
fn an_unanswered_call_is_repeated_at_its_own_intervals() {
    let inquiries = [0, 50, 100, 150, 250, 400, 600, 900];
    let repetitions = [0, 200, 400, 600, 800];
    for (call, expected) in
        [(write(), &inquiries[..]), (Call::Barrier, &repetitions), (query(8), &repetitions)]
    {
        let mut rig = Rig::follower(|_| ());
        rig.call(call);
        rig.run(999 * MS);
        assert_eq!(rig.times_sent(A, Message::is_call), expected);
    }
}

#[test]
fn a_forwarded_write_ends_by_the_response_of_its_leader_or_by_a_timeout() {
    let unanswered = (10_000, Outcome::Unknown(Refusal::Deadline));
    let rejected = Outcome::NotCommitted;
    // The time of the response, its sender and its content. Then the outcome, and how often the command is sent.
    for (at, from, response, expected, attempts) in [
        (0, A, committed(1), (0, committed(1)), 1),
        (0, A, committed(2), (3000, committed(2)), 1),
        (0, C, committed(1), unanswered.clone(), 1),
        (0, A, Outcome::Unknown(Refusal::Stopping), (0, Outcome::Unknown(Refusal::Stopping)), 1),
        (0, A, rejected(Refusal::Deadline), (0, rejected(Refusal::Deadline)), 1),
        (50, A, rejected(Refusal::Deadline), unanswered.clone(), 2),
        (0, A, rejected(NOT_LEADER), unanswered.clone(), 2),
        (50, A, rejected(NOT_LEADER), unanswered, 1),
    ] {
        let mut rig = Rig::follower(|_| ());
        let ticket = rig.call(write());
        rig.run(at * MS);
        rig.deliver(from, Message::ForwardReply { ticket: forwarded(&rig), outcome: response });
        rig.run(10 * SECOND);
        let commands = rig.times_sent(A, |it| matches!(it, Message::Forward { within: 1.., .. }));
        assert_eq!((&rig.outcomes[&ticket], commands.len()), (&expected, attempts));
    }
}

#[test]
fn a_forwarded_read_accepts_only_the_response_of_its_leader() {
    let unanswered = (10_000, Outcome::NotCommitted(Refusal::Deadline));
    for (from, result, expected) in [
        (A, Ok(Index(1)), (0, Outcome::Ready { applied: Index(1), age: 0 })),
        (C, Ok(Index(1)), unanswered.clone()),
        (A, Ok(Index(2)), unanswered.clone()),
        (A, Err(Refusal::Busy), (0, Outcome::NotCommitted(Refusal::Busy))),
        (A, Err(NOT_LEADER), unanswered),
    ] {
        let mut rig = Rig::follower(|_| ());
        let ticket = rig.call(Call::Barrier);
        rig.deliver(from, Message::ReadIndexReply { ticket: forwarded(&rig), result });
        rig.run(10 * SECOND);
        assert_eq!(rig.outcomes[&ticket], expected);
    }
}

#[test]
fn a_new_leader_gets_the_reads_at_once_and_ends_the_wait_for_a_plain_write() {
    let unique = Call::ProposeUnique { command: command("write") };
    for (call, leader, is_sent_again, expected) in [
        (write(), C, false, (1000, Outcome::Unknown(Refusal::LostLeadership))),
        (write(), A, false, (10_000, Outcome::Unknown(Refusal::Deadline))),
        (unique, C, false, (10_000, Outcome::Unknown(Refusal::Deadline))),
        (Call::Barrier, C, true, (10_000, Outcome::NotCommitted(Refusal::Deadline))),
        (query(8), C, true, (10_000, Outcome::NotCommitted(Refusal::Deadline))),
    ] {
        let mut rig = Rig::follower(|_| ());
        let ticket = rig.call(call);
        rig.begin();
        follow(&mut rig, leader);
        assert_eq!(!rig.times_sent(leader, Message::is_call).is_empty(), is_sent_again);
        rig.run(10 * SECOND);
        assert_eq!(rig.outcomes[&ticket], expected);
    }
}

#[test]
fn a_shutdown_leaves_unknown_only_what_may_take_effect() {
    let unknown = Some(Outcome::Unknown(Refusal::Stopping));
    let rejected = Some(Outcome::NotCommitted(Refusal::Stopping));
    let leaderless: Setup = |rig| {
        rig.deliver(
            C,
            Message::Vote { term: Term(2), pre: false, last: LogId::default(), transfer: true },
        );
    };
    let commits: Setup = |rig| {
        rig.deliver(A, Message::ForwardReply { ticket: forwarded(rig), outcome: committed(2) })
    };
    // The settings before and after the call, and whether it ends in the first step of the shutdown.
    let cases: [(Setup, _, Setup, _, _); 5] = [
        (|_| (), write(), |_| (), false, &unknown),
        (|_| (), write(), commits, false, &Some(committed(2))),
        (|_| (), Call::Barrier, |_| (), false, &rejected),
        (leaderless, write(), |_| (), true, &rejected),
        (|_| (), Call::Barrier, leaderless, true, &rejected),
    ];
    for (before, call, after, ends_early, expected) in cases {
        let mut rig = Rig::follower(|_| ());
        before(&mut rig);
        let ticket = rig.call(call);
        after(&mut rig);
        let mut out = Vec::new();
        rig.replica.refuse_leaderless(&mut out);
        assert_eq!(out.len(), usize::from(ends_early));
        rig.replica.dismiss(&mut out);
        rig.perform(out);
        assert_eq!(rig.outcome(ticket), *expected);
    }
}

/// Whether a call has committed, or `None` if it has no outcome.
fn has_committed(rig: &Rig, ticket: Ticket) -> Option<bool> {
    rig.outcome(ticket).map(|outcome| matches!(outcome, Outcome::Committed { .. }))
}

#[test]
fn at_the_quota_a_command_needs_to_free_space_or_to_be_exempt() {
    // The command "write" has seven bytes, and its call is charged another 256.
    for (quota, text, is_accepted) in [
        (263, "write", true),
        (262, "write", false),
        (0, "free", true),
        (0, "?answered", true),
        (0, "?malformed", false),
    ] {
        let mut rig = Rig::leader(&[A], |_| ());
        rig.reports().quota = Some(quota);
        let ticket = rig.propose(text);
        assert_eq!(has_committed(&rig, ticket), Some(is_accepted), "{quota} {text}");
    }
}

#[test]
fn held_commands_keep_their_order_and_enter_the_log_only_in_their_term() {
    let cases: [(Setup, _, _); 2] = [(|_| (), Some(true), 0), (|rig| follow(rig, C), None, 2)];
    for (meanwhile, expected, forwards) in cases {
        let mut rig = Rig::leader(&[A], |_| ());
        rig.reports().quota = Some(0);
        rig.held = "answer";
        let first = rig.propose("?answered");
        // The bytes of a held command that adds no data are not pending.
        rig.reports().quota = Some(2 * 256 + 7);
        let second = rig.propose("write");
        assert_eq!((rig.status().last.index, rig.outcomes.len()), (Index(2), 0));
        meanwhile(&mut rig);
        rig.release();
        rig.run(50 * MS);
        assert_eq!([first, second].map(|it| has_committed(&rig, it)), [expected; 2]);
        assert_eq!(rig.times_sent(C, |it| matches!(it, Message::Forward { .. })).len(), forwards);
    }
}

#[test]
fn a_transfer_is_rejected_with_its_reason() {
    let mut rig = Rig::leader(&[A, C], |_| ());
    let tickets = [ME, MemberId(9), A, A, C].map(|to| rig.call(Call::Transfer { to }));
    follow(&mut rig, C);
    let late = rig.call(Call::Transfer { to: A });
    let reasons =
        [Refusal::NotVoter, Refusal::LostLeadership, Refusal::LostLeadership, Refusal::Busy];
    assert_eq!(rig.outcome(tickets[0]), Some(Outcome::Ready { applied: Index(2), age: 0 }));
    for (ticket, why) in tickets[1..].iter().zip(reasons) {
        assert_eq!(rig.outcome(*ticket), Some(Outcome::NotCommitted(why)));
    }
    assert_eq!(
        rig.outcome(late),
        Some(Outcome::NotCommitted(Refusal::NotLeader { hint: Some(C) }))
    );
}

#[test]
fn a_replica_that_is_not_ready_says_why() {
    let behind: Setup = |rig| {
        rig.replica.allow_lag(Lag { entries: 1, time: SECOND });
        rig.held = "apply";
        rig.propose("write");
        rig.propose("write");
    };
    let isolated: Setup = |rig| {
        rig.responsive.clear();
        rig.run(2 * SECOND);
    };
    let cases: [(Setup, _); 3] = [
        (|_| (), None),
        (behind, Some("behind leader n2: applied is i2, and must reach i4")),
        (isolated, Some("no leader is known; waiting for n1, n3")),
    ];
    for (setup, expected) in cases {
        let mut rig = Rig::leader(&[A], |_| ());
        setup(&mut rig);
        assert_eq!(rig.status().not_ready.as_deref(), expected);
    }
}
