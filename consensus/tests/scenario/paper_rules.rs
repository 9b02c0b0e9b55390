//! Rules of figure 2 that hold for every role: terms, votes and the election clock.

use super::rig::*;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::io::{CoreConfig, Effect};
use holdfast_consensus::message::Conflict;
use holdfast_consensus::types::*;

#[test]
fn a_vote_request_of_an_older_term_is_answered_with_ours() {
    let mut rig = Rig::follower(3, 6, &[(4, 1)]);
    let out = rig.deliver(B, ask(5, false, (9, 9), false));
    assert_eq!(sent(&out), [(B, vote(6, false, 5, false))]);
    assert_eq!((persist(&out), rig.core.hard()), (None, in_term(6)));
}

/// The answer may have been lost, and a second one gives nothing away.
#[test]
fn a_candidate_that_asks_again_gets_the_same_vote() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.deliver(B, ask(5, false, (4, 1), false));
    assert_eq!(sent(&rig.sync()), [(B, vote(5, false, 5, true))]);
    let out = rig.deliver(B, ask(5, false, (4, 1), false));
    assert_eq!((persist(&out), sent(&out)), (None, vec![(B, vote(5, false, 5, true))]));
}

#[test]
fn a_vote_counts_after_a_restart_too() {
    let hard = HardState { term: Term(5), voted_for: Some(B) };
    let mut rig = Rig::with(CoreConfig::new(ME), recovered(hard, &voters(3), &[(4, 1)]));
    let out = rig.deliver(C, ask(5, false, (4, 1), false));
    assert_eq!(sent(&out), [(C, vote(5, false, 5, false))]);
    assert_eq!(rig.core.hard(), hard);
}

#[test]
fn whoever_hears_of_a_newer_term_follows_in_it() {
    let last = LogId::new(5, 2);
    let conflict = Conflict { prev: last, last: Index(1), term: None, first_of_term: Index(2) };
    let mut leader = Rig::leader(3, 5, &[(4, 1)]);
    leader.deliver(B, reject(9, 1, conflict));
    assert_eq!((leader.core.role(), leader.core.hard()), (RoleKind::Follower, in_term(9)));

    let mut candidate = candidate();
    candidate.deliver(B, vote(9, false, 5, false));
    assert_eq!((candidate.core.role(), candidate.core.hard()), (RoleKind::Follower, in_term(9)));

    let mut follower = Rig::follower(3, 5, &[(4, 1)]);
    follower.deliver(B, append(9, 1, (4, 1), 0, &[]));
    assert_eq!((follower.core.leader(), follower.core.hard()), (Some(B), in_term(9)));
}

/// Has asked for votes in term 5.
fn candidate() -> Rig {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.expire();
    rig.deliver(B, vote(5, true, 5, true));
    rig.sync();
    assert_eq!((rig.core.role(), rig.core.hard().term), (RoleKind::Candidate, Term(5)));
    rig
}

/// Somebody else has won the term: the own vote stays where it is.
#[test]
fn a_candidate_follows_the_leader_of_its_term() {
    let mut rig = candidate();
    rig.deliver(C, append(5, 1, (4, 1), 0, &[]));
    assert_eq!((rig.core.role(), rig.core.leader()), (RoleKind::Follower, Some(C)));
    assert_eq!(rig.core.hard(), HardState { term: Term(5), voted_for: Some(ME) });
}

/// A refused vote does not, or a member that cannot win would hold off those that can.
#[test]
fn a_leader_and_a_granted_vote_start_the_election_clock_anew() {
    let later = |message| {
        let mut rig = Rig::follower(3, 4, &[(4, 1)]);
        let before = rig.core.next_deadline().expect("it waits for a leader");
        rig.now += 149_999;
        rig.deliver(B, message);
        rig.sync();
        (before, rig.core.next_deadline().expect("it still does"), rig.now + 150_000)
    };
    for message in [append(4, 1, (4, 1), 0, &[]), ask(5, false, (4, 1), false)] {
        let (_, after, soonest) = later(message);
        assert!(after >= soonest, "{after} is before {soonest}");
    }
    let (before, after, _) = later(ask(5, false, (3, 1), false));
    assert_eq!(after, before);
}

/// Two members that name each other would send a client to and fro (dissertation 6.2).
#[test]
fn a_follower_forgets_its_leader_when_it_campaigns_or_the_term_changes() {
    let named = |rig: &mut Rig| {
        rig.propose(1..2).into_iter().find_map(|effect| match effect {
            Effect::Refused { why: Refusal::NotLeader { hint }, .. } => Some(hint),
            _ => None,
        })
    };
    for campaigns in [true, false] {
        let mut rig = Rig::follower(3, 5, &[(4, 1)]);
        rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
        assert_eq!(named(&mut rig), Some(Some(B)));
        let (role, term) = if campaigns {
            rig.expire();
            (RoleKind::PreCandidate, Term(5))
        } else {
            rig.deliver(C, ask(6, false, (4, 1), true));
            (RoleKind::Follower, Term(6))
        };
        assert_eq!(named(&mut rig), Some(None));
        assert_eq!((rig.core.role(), rig.core.hard().term), (role, term));
    }
}
