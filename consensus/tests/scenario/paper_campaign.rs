//! When a campaign starts, and when it requests votes.

use super::rig::*;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{EARLY, Message};
use holdfast_consensus::types::*;

/// Wins the pre-vote for term 5.
fn campaign(rig: &mut Rig) -> Vec<Effect> {
    rig.expire();
    let out = rig.deliver(B, vote(5, true, 5, true));
    assert_eq!(rig.core.role(), RoleKind::Candidate);
    out
}

fn early(last: (u64, u64)) -> Message {
    vote_request(EARLY.0, false, last, false)
}

#[test]
fn candidate_asks_at_once_but_leads_only_with_a_durable_vote() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let out = campaign(&mut rig);
    let hard = HardState { term: Term(5), voted_for: Some(ME) };
    assert_eq!(persist(&out).and_then(|write| write.hard), Some(hard));
    assert_eq!(sent(&out), [(B, early((4, 1))), (C, early((4, 1)))]);
    for voter in [B, C] {
        assert_eq!(sent(&rig.deliver(voter, vote(5, false, 5, true))), []);
    }
    // However long the write takes, the term is not raised again.
    assert_eq!(rig.core.next_deadline(), None);
    rig.after(60_000_000);
    assert_eq!((rig.core.role(), rig.core.hard()), (RoleKind::Candidate, hard));
    rig.sync();
    assert_eq!(rig.core.role(), RoleKind::Leader);
}

/// A crash could remove the entries for which the vote was granted.
#[test]
fn early_request_waits_for_a_durable_log() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let entries = persist(&rig.deliver(C, append(4, 1, (4, 1), 1, &[(4, 2)]))).expect("a write");
    assert_eq!(sent(&campaign(&mut rig)), []);
    assert_eq!(sent_to(&rig.sync_through(entries.seq), B), [early((4, 2))]);
    assert_eq!(sent(&rig.sync()), [], "every voter has been asked");
    assert!(rig.core.next_deadline().is_some());
}

/// After a crash, the leader of term 4 could replace the entries for which the vote was granted.
#[test]
fn log_of_an_older_term_waits_for_the_durable_vote() {
    let mut rig = Rig::follower(3, 4, &[(3, 1)]);
    assert_eq!(sent(&campaign(&mut rig)), []);
    assert_eq!(sent_to(&rig.sync(), B), [vote_request(5, false, (3, 1), false)]);
}

#[test]
fn early_request_is_for_the_term_after_its_last_entry() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    assert_eq!(sent(&rig.deliver(B, early((4, 1)))), []);
    assert_eq!(sent(&rig.sync()), [(B, vote(5, false, 5, true))]);
    assert_eq!(sent(&rig.deliver(C, early((4, 1)))), [(C, vote(5, false, 5, false))]);
}

/// Member C of five, which follows E, and its election timeout.
fn third_of_five() -> (Rig, Option<Micros>) {
    let mut rig = Rig::with(CoreConfig::new(C), recovered(in_term(4), &voters(5), &[(4, 1)]));
    rig.deliver(E, append(4, 1, (4, 1), 1, &[]));
    let timeout = rig.core.next_deadline();
    (rig, timeout)
}

#[test]
fn granting_a_pre_vote_gives_up_the_turn_but_keeps_the_timeout() {
    let (mut rig, timeout) = third_of_five();
    rig.step(Input::PeerReset { peer: E });
    assert!(rig.core.next_deadline() < timeout);
    rig.deliver(D, vote_request(5, true, (4, 1), false));
    assert_eq!(rig.core.next_deadline(), timeout);
}

#[test]
fn pre_votes_before_the_reset_are_granted_after_it() {
    let (mut rig, timeout) = third_of_five();
    for rival in [B, D] {
        rig.deliver(rival, vote_request(5, true, (4, 1), false));
    }
    let grants = [B, D].map(|rival| (rival, vote(5, true, 5, true)));
    assert_eq!(sent(&rig.step(Input::PeerReset { peer: E })), grants);
    assert_eq!(rig.core.next_deadline(), timeout);
}

#[test]
fn crossing_pre_votes_leave_the_newer_log_or_the_lower_id() {
    for (rival, last, yields) in
        [(B, (4, 1), true), (D, (4, 1), false), (D, (4, 2), true), (B, (3, 1), false)]
    {
        let (mut rig, timeout) = third_of_five();
        rig.step(Input::PeerReset { peer: E });
        rig.expire();
        rig.deliver(rival, vote_request(5, true, last, false));
        assert_eq!(rig.core.role() == RoleKind::Follower, yields, "{rival} with {last:?}");
        assert_eq!(rig.core.next_deadline() == timeout, yields);
    }
}

/// Otherwise a rival that can send but not receive would end every campaign.
#[test]
fn pre_vote_after_an_election_timeout_never_yields() {
    let (mut rig, _) = third_of_five();
    rig.expire();
    rig.deliver(B, vote_request(5, true, (4, 2), false));
    assert_eq!(rig.core.role(), RoleKind::PreCandidate);
}

#[test]
fn rejected_pre_vote_is_repeated_before_the_election_timeout() {
    let request = [vote_request(5, true, (4, 1), false)];
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.expire();
    rig.deliver(B, vote(4, true, 5, false));
    assert_eq!(sent_to(&rig.after(CoreConfig::new(B).heartbeat), B), request);
    // The voter's own request shows that it has lost the leader too.
    let out = rig.deliver(B, vote_request(5, true, (3, 1), false));
    assert!(sent_to(&out, B).ends_with(&request));
}

#[test]
fn voter_does_not_time_out_while_its_vote_is_syncing() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(B, vote_request(6, false, (4, 1), false));
    assert_eq!(sent(&rig.after(10_000_000)), []);
    assert_eq!(sent(&rig.sync()), [(B, vote(6, false, 6, true))]);
    let left = rig.core.next_deadline().expect("the timer runs again") - rig.now;
    assert!((150_000..300_000).contains(&left), "{left}");
    rig.after(100_000);
    let deadline = rig.core.next_deadline();
    rig.deliver(B, vote_request(6, false, (4, 1), false));
    assert_eq!(rig.core.next_deadline(), deadline, "a repeated request does not hold the voter");
}

#[test]
fn candidate_with_long_timeouts_repeats_its_request() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    for term in 6..10 {
        while rig.core.role() != RoleKind::PreCandidate {
            rig.expire();
        }
        rig.deliver(B, vote(term, true, term, true));
        rig.sync();
    }
    assert_eq!(rig.core.election_timeout(), 2_400_000);
    rig.deliver(C, vote(9, false, 9, false));
    let asked_at = rig.now;
    assert_eq!(sent(&rig.expire()), [(B, vote_request(9, false, (4, 1), false))]);
    assert_eq!(rig.now - asked_at, 300_000);
}

#[test]
fn candidate_allows_for_voters_with_a_disk_like_its_own() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    campaign(&mut rig);
    rig.now += 2_000_000;
    rig.sync();
    rig.after(2_000_000);
    rig.deliver(B, vote(5, false, 5, true));
    assert_eq!(rig.core.role(), RoleKind::Leader);
}

#[test]
fn check_quorum_follows_the_timeouts_as_they_shrink() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.expire();
    rig.deliver(B, vote(6, true, 6, true));
    rig.sync();
    rig.elect(3, 7);
    rig.sync();
    rig.after(200_000);
    assert_eq!(rig.core.election_timeout(), 600_000);
    rig.deliver(B, ack(7, 1, (7, 2)));
    let answered_at = rig.now;
    while rig.core.role() == RoleKind::Leader {
        rig.expire();
        assert!(rig.core.next_deadline() > Some(rig.now));
    }
    assert_eq!(rig.now - answered_at, 300_000);
}

/// A pre-candidate whose first pre-vote has timed out, as after a lost connection.
fn in_a_repeated_pre_vote() -> Rig {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    let connected_at = rig.now + 1_000_000;
    while rig.now < connected_at {
        rig.expire();
    }
    rig
}

#[test]
fn pre_candidate_gives_way_once_to_a_better_one() {
    let mut rig = in_a_repeated_pre_vote();
    let better = vote_request(6, true, (5, 2), false);
    rig.deliver(B, better.clone());
    rig.deliver(B, vote(6, true, 6, true));
    let won_at = rig.now;
    while rig.core.role() == RoleKind::PreCandidate {
        rig.deliver(B, better.clone());
        rig.expire();
    }
    assert_eq!(rig.core.role(), RoleKind::Candidate);
    assert_eq!(rig.now - won_at, 150_000);
}

#[test]
fn pre_candidate_gives_way_for_a_whole_round_trip() {
    let mut rig = in_a_repeated_pre_vote();
    rig.deliver(B, vote_request(6, true, (5, 2), false));
    for _ in 0..60 {
        rig.deliver(B, vote(6, true, 6, true));
        rig.after(50_000);
    }
    let mut out = rig.deliver(B, vote_request(6, false, (5, 2), false));
    out.extend(rig.sync());
    assert_eq!(sent_to(&out, B), [vote(6, false, 6, true)]);
}

#[test]
fn candidate_waits_for_the_round_trip_of_its_pre_vote_quorum_only() {
    for (late_voter, still_campaigns) in [(B, true), (C, false)] {
        let mut rig = in_a_repeated_pre_vote();
        rig.deliver(B, vote(6, true, 6, true));
        rig.sync();
        for _ in 0..60 {
            rig.after(50_000);
            rig.deliver(late_voter, vote(6, true, 6, true));
        }
        assert_eq!(rig.core.role() == RoleKind::Candidate, still_campaigns);
    }
}
