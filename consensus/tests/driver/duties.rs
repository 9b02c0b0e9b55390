//! What the duties of a host decide from the status of a leader.

use super::rig::{A, C, ME, Rig};
use crate::rivals::hello;
use crate::world::{MS, SECOND, members_of};
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::change::ChangeRefusal;
use holdfast_consensus::duty::handover::{Handover, Step};
use holdfast_consensus::duty::membership::*;
use holdfast_consensus::duty::preferred::Preferred;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{ClusterId, Index, MemberId, Ticket};

/// A leader to which the empty node n4 is connected. It counts a member as down after 1.2 seconds.
fn leader(status: &ReplicaStatus) -> Leader<'_> {
    let hello = hello(4, ClusterId(0), &[]);
    let capabilities = Capabilities::THIS_BUILD;
    let empty = KnownPeer { hello, capabilities, settled: Index(0), connections: 1 };
    Leader {
        status,
        configured_at: Index(2),
        cluster: ClusterId(7),
        peers: [(MemberId(4), empty)].into(),
        led_for: 9 * SECOND,
        election_max_ms: 300,
    }
}

#[test]
fn a_request_for_a_change_becomes_one_step_or_names_what_blocks_it() {
    let join = |name: &str| MembershipRequest::Join { name: name.into(), votes: true };
    let leave = |lost| MembershipRequest::Leave { name: "n3".into(), lost };
    let cases: [(fn(&mut ReplicaStatus), _, _, _); 11] = [
        (|_| (), join("n3"), 0, "fulfilled"),
        (|_| (), join("n4"), 0, "start"),
        (|it| it.membership = members_of(&[2], &[]), join("n4"), 0, "start with a warning"),
        (|_| (), join("n5"), 0, "refused for now"),
        (|it| it.leader = Some(A), join("n4"), 0, "refused"),
        (|it| it.commit = Index(1), join("n4"), 0, "waits"),
        (|it| it.membership.outgoing.push(A), join("n4"), 0, "waits"),
        (|_| (), leave(false), 0, "clear, then start"),
        (|it| it.peers[1].silent = Some(1200 * MS + 1), leave(true), 0, "clear, then start"),
        (|it| it.peers[1].silent = Some(1200 * MS), leave(true), 2400 * MS - 1, "waits"),
        (|it| it.peers[1].silent = Some(1200 * MS), leave(true), 2400 * MS, "refused"),
    ];
    for (number, (change, request, now, expected)) in cases.into_iter().enumerate() {
        let mut status = Rig::leader(&[A, C], |_| ()).status();
        change(&mut status);
        let attempt =
            Attempt { request, progress: Progress::default(), used_type: 0, cleared: None };
        let found = match leader(&status).plan(now, &attempt) {
            Ok(Plan::Fulfilled(_)) => "fulfilled",
            Ok(Plan::Start { warning: None, removes: None, .. }) => "start",
            Ok(Plan::Start { .. }) => "start with a warning",
            Ok(Plan::Clear(removal)) => {
                let next =
                    leader(&status).plan(now, &Attempt { cleared: Some(*removal), ..attempt });
                assert!(matches!(next, Ok(Plan::Start { removes: Some(C), .. })), "{next:?}");
                "clear, then start"
            }
            Err(blocker) if !blocker.may_pass() => "refused",
            Err(blocker) if blocker.is_refusal() => "refused for now",
            Err(_) => "waits",
        };
        assert_eq!(found, expected, "case {number}");
    }
}

#[test]
fn a_learner_that_is_behind_is_described_by_its_last_response() {
    let mut status = Rig::leader(&[A], |_| ()).status();
    status.membership = members_of(&[1, 2], &[3]);
    for (silent, state, end) in [
        (None, "probe", "2 entries behind, and has yet to answer"),
        (Some(1200 * MS + 1), "snapshot", "behind, and does not answer"),
        (Some(1200 * MS), "snapshot", "behind, and gets a snapshot"),
        (Some(0), "replicate", "2 entries behind"),
    ] {
        status.peers[1].silent = silent;
        status.peers[1].state = state;
        let why = ChangeRefusal::Behind { member: "n3".into() };
        let text = leader(&status).rejected(why, &members_of(&[1, 2, 3], &[])).to_string();
        assert!(text.ends_with(end), "{text}");
    }
}

#[test]
fn a_handover_tries_each_voter_that_keeps_up_and_waits_for_the_election() {
    let mut status = Rig::leader(&[A, C], |_| ()).status();
    let step = |handover: &mut Handover, status: &ReplicaStatus, keeping_up: &[MemberId]| {
        handover.step((MS, Ticket(1)), status, &Preferred::default(), Some(C), keeping_up)
    };
    let transfer = |to, is_retry| Step::Transfer { to, is_retry };
    // The rejection of the first transfer, its time, the members that keep up, and the next step with its time.
    for (why, at, keeping_up, due, next) in [
        (Refusal::Busy, MS, [ME, A], 6 * MS, transfer(C, true)),
        (Refusal::Busy, 2 * MS, [ME, A], 2 * MS, transfer(A, false)),
        (Refusal::DiskFull, MS, [ME, C], MS, Step::Idle),
    ] {
        let mut handover = Handover::new(MS, 300 * MS);
        assert_eq!(step(&mut handover, &status, &keeping_up), transfer(C, false));
        let outcome = Outcome::NotCommitted(why);
        assert_eq!((handover.completed(at, Ticket(2), &outcome), handover.due_at()), (None, None));
        assert_eq!(handover.completed(at, Ticket(1), &outcome).is_some(), due == at);
        assert_eq!((handover.due_at(), handover.deadline()), (Some(due), 601 * MS));
        assert_eq!(step(&mut handover, &status, &keeping_up), next);
        assert_eq!(handover.is_over(), next == Step::Idle);
    }
    let mut handover = Handover::new(0, 300 * MS);
    step(&mut handover, &status, &[]);
    for (leader, next, due) in [(None, Step::Idle, Some(6 * MS)), (Some(C), Step::HandedOver, None)]
    {
        status.leader = leader;
        assert_eq!((step(&mut handover, &status, &[]), handover.due_at()), (next, due));
    }
}
