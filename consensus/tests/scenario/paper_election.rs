//! Elections: Raft 5.2, 5.4.1; dissertation 4.2.3, 9.6, 3.10.

use super::rig::*;
use holdfast_consensus::event::{Event, RoleKind, StepDown};
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{EARLY, Message};
use holdfast_consensus::types::*;

#[test]
fn election_timeout_starts_pre_vote_without_new_term() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let out = rig.expire();
    assert_eq!(rig.core.role(), RoleKind::PreCandidate);
    assert_eq!(rig.core.hard(), in_term(4));
    assert_eq!(persist(&out), None);
    assert_eq!(sent_to(&out, B), [vote_request(5, true, (4, 1), false)]);
    assert_eq!(sent_to(&out, C), [vote_request(5, true, (4, 1), false)]);
}

/// A vote is sent only after it is durable (Figure 2).
#[test]
fn vote_is_durable_before_it_is_sent() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let out = rig.deliver(B, vote_request(5, false, (4, 1), false));
    let hard = HardState { term: Term(5), voted_for: Some(B) };
    assert_eq!(persist(&out).and_then(|p| p.hard), Some(hard));
    assert_eq!(sent(&out), []);
    let out = rig.sync();
    assert_eq!(sent(&out), [(B, vote(5, false, 5, true))]);
    assert!(events(&out).contains(&Event::VoteGranted { to: B, term: Term(5) }));
}

/// A member votes at most once per term, even if the leader fails (5.2).
#[test]
fn member_votes_once_per_term() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.deliver(B, vote_request(5, false, (4, 1), false));
    rig.sync();
    rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
    assert_eq!(rig.core.hard().voted_for, Some(B));
    rig.now += 10_000_000;
    let out = rig.deliver(C, vote_request(5, false, (9, 9), true));
    assert_eq!(sent_to(&out, C)[0], vote(5, false, 5, false));
    assert_eq!(rig.core.hard().voted_for, Some(B));
}

/// Votes from older terms do not count, and duplicates count once.
#[test]
fn old_and_repeated_votes_do_not_elect() {
    let mut rig = Rig::follower(5, 4, &[(4, 1)]);
    rig.expire();
    for peer in [B, C] {
        rig.deliver(peer, vote(5, true, 5, true));
    }
    rig.sync();
    for _ in 0..3 {
        rig.deliver(B, vote(5, false, 5, true));
    }
    assert_eq!(rig.core.role(), RoleKind::Candidate);
    rig.expire();
    for peer in [B, C] {
        rig.deliver(peer, vote(6, true, 6, true));
    }
    rig.sync();
    assert_eq!(rig.core.hard().term, Term(6));
    rig.deliver(C, vote(5, false, 5, true));
    rig.deliver(D, vote(5, false, 5, true));
    assert_eq!(rig.core.role(), RoleKind::Candidate);
    rig.deliver(C, vote(6, false, 6, true));
    rig.deliver(D, vote(6, false, 6, true));
    assert_eq!(rig.core.role(), RoleKind::Leader);
}

/// Logs are compared by last term, and then by last index (5.4.1).
#[test]
fn vote_requires_up_to_date_log() {
    let cases = [((3, 9), false), ((4, 2), false), ((4, 3), true), ((4, 9), true), ((5, 1), true)];
    for (last, granted) in cases {
        for pre in [true, false] {
            let mut rig = Rig::follower(3, 4, &[(4, 1), (4, 2), (4, 3)]);
            rig.deliver(B, vote_request(6, pre, last, false));
            let mut out = rig.sync();
            if pre {
                out = rig.deliver(B, vote_request(6, pre, last, false));
            }
            let yes = sent_to(&out, B).contains(&vote(6, pre, 6, true));
            assert_eq!(yes, granted, "last {last:?}, pre-vote {pre}");
        }
    }
}

/// Otherwise members with higher terms and members with newer logs could block each other forever.
#[test]
fn rejected_pre_vote_propagates_higher_term() {
    let mut rig = Rig::follower(5, 8, &[(3, 1)]);
    let out = rig.deliver(B, vote_request(6, true, (5, 2), false));
    assert_eq!(sent_to(&out, B), [vote(8, true, 6, false)]);

    let mut requester = Rig::follower(5, 5, &[(4, 1), (5, 2)]);
    requester.expire();
    let out = requester.deliver(C, vote(8, true, 6, false));
    assert_eq!((requester.core.role(), requester.core.hard()), (RoleKind::Follower, in_term(8)));
    assert_eq!(persist(&out).and_then(|p| p.hard), Some(in_term(8)));
    let out = requester.expire();
    assert_eq!(sent_to(&out, C), [vote_request(9, true, (5, 2), false)]);
}

/// A member that grants pre-votes still campaigns at its own timeout.
#[test]
fn granting_pre_vote_keeps_election_timer() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let deadline = rig.core.next_deadline();
    rig.now += 100_000;
    let out = rig.deliver(B, vote_request(5, true, (4, 1), false));
    assert_eq!(sent_to(&out, B), [vote(5, true, 5, true)]);
    assert_eq!(rig.core.next_deadline(), deadline);
    assert_eq!(rig.core.hard(), in_term(4));
}

/// CheckQuorum: stepping down lets the followers elect another leader (dissertation 6.2).
#[test]
fn leader_without_quorum_steps_down() {
    let mut rig = Rig::leader(5, 5, &[(4, 1)]);
    for _ in 0..20 {
        rig.after(20_000);
        let round = 1_000;
        rig.deliver(B, ack(5, round, (4, 1)));
    }
    assert_eq!(rig.core.role(), RoleKind::Follower);
    assert_eq!(rig.core.hard().term, Term(5));
    assert_eq!(rig.core.leader(), None);
}

/// Responses from learners do not keep a leader in office.
#[test]
fn check_quorum_counts_voters_only() {
    let mut membership = voters(3);
    membership.learners = vec![D, E];
    let log = recovered(in_term(4), &membership, &[(4, 1)]);
    let mut rig = Rig::with(CoreConfig::new(ME), log);
    rig.elect(3, 5);
    rig.sync();
    let mut out = Vec::new();
    for _ in 0..20 {
        out.extend(rig.after(20_000));
        let round = appends(&out, D).last().map_or(1, |a| a.0);
        out.extend(rig.deliver(D, ack(5, round, (5, 2))));
        out.extend(rig.deliver(E, ack(5, round, (5, 2))));
    }
    assert_eq!(rig.core.role(), RoleKind::Follower);
    let why = StepDown::LostQuorum;
    assert!(events(&out).contains(&Event::SteppedDown { term: Term(5), why }));
    assert_eq!(rig.core.commit(), Index(0), "and they commit nothing");
}

/// A member in contact with a leader grants no vote, except for a leadership transfer (dissertation
/// 4.2.3).
#[test]
fn vote_request_does_not_disrupt_live_leader() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
    for pre in [true, false] {
        let out = rig.deliver(C, vote_request(9, pre, (8, 8), false));
        assert_eq!(sent_to(&out, C), [vote(5, pre, 9, false)]);
        assert_eq!(rig.core.hard(), in_term(5));
    }
    let mut other = Rig::follower(3, 5, &[(4, 1)]);
    other.deliver(B, append(5, 1, (4, 1), 0, &[]));
    other.now += 150_000;
    let out = other.deliver(C, vote_request(9, true, (8, 8), false));
    assert_eq!(sent_to(&out, C), [vote(9, true, 9, true)], "stickiness has expired");

    rig.deliver(C, vote_request(9, false, (8, 8), true));
    assert_eq!(sent_to(&rig.sync(), C), [vote(9, false, 9, true)]);

    let mut leader = Rig::leader(3, 5, &[(4, 1)]);
    leader.deliver(C, vote_request(9, false, (8, 8), false));
    assert_eq!(leader.core.role(), RoleKind::Leader);
}

/// Any member grants votes by log and term, but a learner does not campaign.
#[test]
fn learner_votes_but_never_campaigns() {
    let mut membership = voters(3);
    membership.voters.retain(|m| *m != ME);
    membership.learners = vec![ME];
    let log = recovered(in_term(4), &membership, &[(4, 1)]);
    let mut rig = Rig::with(CoreConfig::new(ME), log);
    rig.after(10_000_000);
    assert_eq!((rig.core.role(), rig.core.next_deadline()), (RoleKind::Follower, None));
    rig.deliver(B, vote_request(5, false, (4, 1), false));
    assert_eq!(sent(&rig.sync()), [(B, vote(5, false, 5, true))]);

    let mut empty = Rig::with(CoreConfig::new(ME), Recovered::default());
    empty.after(10_000_000);
    assert_eq!((empty.core.role(), empty.core.next_deadline()), (RoleKind::Follower, None));
}

#[test]
fn sole_voter_elects_itself_after_sync() {
    let mut rig = Rig::follower(1, 4, &[(4, 1)]);
    rig.step(Input::Wake);
    assert_eq!(rig.core.role(), RoleKind::Candidate);
    rig.sync();
    assert_eq!(rig.core.role(), RoleKind::Leader);
    assert_eq!(rig.core.commit(), Index(0));
    assert_eq!(commits(&rig.sync()), [2]);
}

#[test]
fn missing_quorum_reports_are_rate_limited() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let mut reports = Vec::new();
    for _ in 0..60 {
        rig.deliver(B, vote(4, true, 5, false));
        reports.extend(events(&rig.expire()).into_iter().filter_map(|event| match event {
            Event::WaitingForQuorum { missing, .. } => Some((rig.now, missing)),
            _ => None,
        }));
    }
    assert!(reports.len() >= 2, "{reports:?}");
    assert!(reports.windows(2).all(|w| w[1].0 - w[0].0 >= 1_000_000), "{reports:?}");
    assert!(reports.iter().all(|(_, missing)| *missing == [C]), "{reports:?}");
}

#[test]
fn leader_reset_starts_pre_vote_once_per_timeout() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
    rig.step(Input::PeerReset { peer: C });
    assert!(rig.core.next_deadline() >= Some(rig.now + 150_000), "C does not lead");
    rig.step(Input::PeerReset { peer: B });
    assert_eq!(rig.core.role(), RoleKind::PreCandidate, "its turn comes first");
    // The reset also ends leader stickiness, so other members' pre-votes are granted.
    let out = rig.deliver(C, vote_request(6, true, (4, 1), false));
    assert_eq!(sent_to(&out, C), [vote(6, true, 6, true)]);
    // The leader is alive after all, so another reset within the timeout is ignored.
    rig.deliver(B, append(5, 2, (4, 1), 0, &[]));
    rig.step(Input::PeerReset { peer: B });
    assert!(rig.core.next_deadline() >= Some(rig.now + 150_000));
}

#[test]
fn timeout_now_requires_caught_up_target() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (4, 1)));
    let out = rig.step(Input::Transfer { to: B });
    assert_eq!(sent_to(&out, B), [], "B does not hold the last entry yet");
    let out = rig.propose(1..2);
    assert!(out.iter().any(|e| matches!(e, Effect::Refused { .. })), "{out:?}");
    let out = rig.deliver(B, ack(5, 1, (5, 2)));
    let messages = sent_to(&out, B);
    let Some(Message::TimeoutNow { term, last, within }) = messages.last().cloned() else {
        panic!("{messages:?}");
    };
    assert_eq!((term, last), (Term(5), LogId::new(5, 2)));

    let timeout_now =
        |last: LogId, term: u64| Message::TimeoutNow { term: Term(term), last, within };
    let mut target = Rig::follower(3, 5, &[(4, 1), (5, 2)]);
    target.deliver(B, append(5, 1, (5, 2), 0, &[]));
    target.deliver(B, timeout_now(last, 4));
    target.deliver(B, timeout_now(LogId::new(5, 3), 5));
    target.deliver(C, timeout_now(last, 5));
    assert_eq!(target.core.role(), RoleKind::Follower, "stale, incomplete, or not the leader");
}

#[test]
fn transfer_target_overrides_stickiness() {
    let mut rig = Rig::follower(3, 5, &[(4, 1), (5, 2)]);
    rig.deliver(B, append(5, 1, (5, 2), 0, &[]));
    let last = LogId::new(5, 2);
    let out = rig.deliver(B, Message::TimeoutNow { term: Term(5), last, within: 100_000 });
    assert_eq!((rig.core.role(), rig.core.hard().term), (RoleKind::Candidate, Term(6)));
    assert_eq!(sent_to(&out, C), [vote_request(EARLY.0, false, (5, 2), true)]);
}

fn second_of_three(ids: &[(u64, u64)]) -> Rig {
    Rig::with(CoreConfig::new(B), recovered(in_term(5), &voters(3), ids))
}

/// Simultaneous campaigns would split the vote and cost an election timeout.
#[test]
fn survivors_stagger_campaigns() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(C, append(5, 1, (4, 1), 0, &[]));
    rig.step(Input::PeerReset { peer: C });
    assert_eq!(rig.core.role(), RoleKind::PreCandidate, "A has the lowest id");

    let mut second = second_of_three(&[(4, 1)]);
    second.deliver(C, append(5, 1, (4, 1), 0, &[]));
    second.step(Input::PeerReset { peer: C });
    assert_eq!(second.core.role(), RoleKind::Follower);
    assert_eq!(second.core.next_deadline(), Some(second.now + 15_000), "A may be dead too");
}

/// A pre-vote request with a shorter log shows that the first survivor cannot win.
#[test]
fn survivor_with_longer_log_campaigns_early() {
    let mut rig = second_of_three(&[(4, 1), (5, 2)]);
    rig.deliver(C, append(5, 1, (5, 2), 0, &[]));
    rig.step(Input::PeerReset { peer: C });
    let out = rig.deliver(ME, vote_request(6, true, (4, 1), false));
    assert_eq!(sent_to(&out, ME), [vote(5, true, 6, false), vote_request(6, true, (5, 2), false)]);
}

#[test]
fn deferred_pre_vote_is_granted_after_leader_reset() {
    let mut rig = second_of_three(&[(4, 1)]);
    rig.deliver(C, append(5, 1, (4, 1), 0, &[]));
    let out = rig.deliver(ME, vote_request(6, true, (4, 1), false));
    assert_eq!(sent_to(&out, ME), [vote(5, true, 6, false)]);
    let out = rig.step(Input::PeerReset { peer: C });
    assert_eq!(sent_to(&out, ME), [vote(6, true, 6, true)]);

    let mut rig = second_of_three(&[(4, 1)]);
    rig.deliver(C, append(5, 1, (4, 1), 0, &[]));
    rig.deliver(ME, vote_request(6, true, (4, 1), false));
    rig.now += 1;
    rig.deliver(C, append(5, 2, (4, 1), 0, &[]));
    let out = rig.step(Input::PeerReset { peer: C });
    assert_eq!(sent_to(&out, ME), [], "A may have heard the leader since, too");
}

/// A voter that rejected a pre-vote may notice the leader's failure a moment later. Resending the
/// request saves an election timeout.
#[test]
fn pre_candidate_resends_ungranted_requests() {
    let mut rig = Rig::follower(5, 4, &[(4, 1)]);
    rig.expire();
    rig.deliver(B, vote(5, true, 5, true));
    rig.deliver(C, vote(4, true, 5, false));
    let requested_at = rig.now;
    let out = rig.expire();
    assert_eq!(rig.now, requested_at + 50_000, "with the next heartbeat");
    assert_eq!(sent_to(&out, B), [], "it has granted");
    assert_eq!(sent_to(&out, C), [vote_request(5, true, (4, 1), false)]);
    assert_eq!(rig.core.hard(), in_term(4), "which changes no term");
    rig.deliver(C, vote(5, true, 5, true));
    assert_eq!(rig.core.role(), RoleKind::Candidate);
}

/// A member that requests pre-votes has lost its leader, so it would now grant one. A pre-candidate
/// resends its request to that member only if its own log is longer.
#[test]
fn pre_candidate_resends_to_rival_with_shorter_log() {
    let mut longer = Rig::follower(3, 4, &[(4, 1), (4, 2)]);
    longer.expire();
    longer.deliver(C, vote(4, true, 5, false));
    let out = longer.deliver(C, vote_request(5, true, (4, 1), false));
    assert_eq!(sent_to(&out, C), [vote(4, true, 5, false), vote_request(5, true, (4, 2), false)]);
    let mut shorter = Rig::follower(3, 4, &[(4, 1)]);
    shorter.expire();
    let out = shorter.deliver(B, vote_request(5, true, (4, 2), false));
    assert_eq!(sent_to(&out, B), [vote(5, true, 5, true)]);
}

/// After granting a vote, a member ignores late pre-votes. A new term would depose the candidate
/// that it just voted for.
#[test]
fn granting_vote_ends_pre_candidacy() {
    let mut rig = Rig::follower(5, 6, &[(4, 1)]);
    rig.expire();
    rig.deliver(C, vote(7, true, 7, true));
    rig.deliver(B, vote_request(6, false, (4, 1), false));
    assert_eq!(sent(&rig.sync()), [(B, vote(6, false, 6, true))]);
    assert_eq!(rig.core.role(), RoleKind::Follower);
    rig.deliver(D, vote(7, true, 7, true));
    assert_eq!(rig.core.hard(), HardState { term: Term(6), voted_for: Some(B) });
}

/// The transfer's timeout is checked only before the term is raised. The new term deposes the
/// leader anyway, so aborting later would leave the cluster leaderless for an election timeout.
#[test]
fn transfer_campaign_continues_after_timeout() {
    let last = LogId::new(5, 2);
    for (within, slow) in [(100_000, 99_999), (5_000, 10_000)] {
        let mut rig = Rig::follower(3, 5, &[(4, 1), (5, 2)]);
        rig.deliver(B, append(5, 1, (5, 2), 0, &[]));
        rig.deliver(B, Message::TimeoutNow { term: Term(5), last, within });
        rig.now += slow;
        rig.sync();
        rig.deliver(C, vote(6, false, 6, true));
        assert_eq!(rig.core.role(), RoleKind::Leader, "{slow}");
    }
    let mut late = Rig::follower(3, 5, &[(4, 1), (5, 2)]);
    late.deliver(B, append(5, 1, (5, 2), 0, &[]));
    late.deliver(B, Message::TimeoutNow { term: Term(5), last, within: 0 });
    assert_eq!((late.core.role(), late.core.hard()), (RoleKind::Follower, in_term(5)));
}
