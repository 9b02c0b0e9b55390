//! Who leads next: the choices of a leadership transfer and of fast failover, as tables.

use super::rig::*;
use holdfast_consensus::core::Applying;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::Message;
use holdfast_consensus::types::*;

const MS: Micros = 1000;

/// Acknowledges the log of term 2 up to an index.
fn reply(rig: &mut Rig, from: MemberId, round: u64, index: u64, low: bool) -> Vec<Effect> {
    let result = Ok(LogId::new(2, index));
    rig.deliver(from, Message::AppendReply { term: Term(2), round, result, promise: 0, low })
}

/// A leader of term 2 whose followers have both of its entries.
fn leader() -> Rig {
    let mut rig = Rig::leader(3, 2, &[(1, 1)]);
    for peer in [B, C] {
        reply(&mut rig, peer, 1, 2, false);
    }
    rig
}

fn offers(out: &[Effect]) -> Vec<(MemberId, Micros)> {
    let offer = |(to, message)| match message {
        Message::TimeoutNow { within, .. } => Some((to, within)),
        _ => None,
    };
    sent(out).into_iter().filter_map(offer).collect()
}

fn accepts_writes(rig: &mut Rig) -> bool {
    rig.propose(1..2).iter().any(|effect| matches!(effect, Effect::Accepted { .. }))
}

#[test]
fn the_successor_has_space_and_then_the_longest_log() {
    for (of_b, of_c, expected) in [
        ((3, false), (2, false), B),
        ((2, false), (3, false), C),
        ((3, true), (2, false), C),
        ((2, false), (3, true), B),
        ((3, true), (2, true), B),
    ] {
        let mut rig = leader();
        rig.propose(1..2);
        reply(&mut rig, B, 2, of_b.0, of_b.1);
        reply(&mut rig, C, 2, of_c.0, of_c.1);
        assert_eq!(rig.core.successor(), Some(expected), "{of_b:?} {of_c:?}");
        rig.step(Input::PeerReset { peer: expected });
        assert_eq!(rig.core.successor(), Some(if expected == B { C } else { B }));
    }
}

#[test]
fn an_offer_is_repeated_each_heartbeat_until_the_transfer_expires() {
    let mut rig = leader();
    assert_eq!(offers(&rig.step(Input::Transfer { to: B })), [(B, 300 * MS)]);
    assert_eq!(offers(&rig.after(50 * MS - 1)), []);
    assert_eq!(offers(&rig.after(1)), [(B, 250 * MS)]);
    assert_eq!(offers(&reply(&mut rig, B, 2, 2, false)), [], "a reply does not end the transfer");
    rig.after(250 * MS - 1);
    assert!(!accepts_writes(&mut rig));
    rig.after(1);
    assert!(accepts_writes(&mut rig));
}

#[test]
fn only_another_voter_is_a_target_and_it_blocks_writes_only_if_it_keeps_up() {
    for (to, is_down, is_offered) in
        [(B, false, true), (B, true, false), (ME, false, false), (D, false, false)]
    {
        let mut rig = leader();
        if is_down {
            rig.step(Input::PeerReset { peer: to });
        }
        assert_eq!(offers(&rig.step(Input::Transfer { to })).len(), usize::from(is_offered));
        assert_eq!(accepts_writes(&mut rig), !is_offered, "{to} {is_down}");
    }
}

#[test]
fn a_transfer_to_a_voter_that_is_down_begins_once_that_voter_responds() {
    let mut rig = leader();
    rig.step(Input::PeerReset { peer: B });
    assert_eq!(offers(&rig.step(Input::Transfer { to: B })), []);
    assert_eq!(offers(&rig.after(50 * MS)), []);
    assert_eq!(offers(&reply(&mut rig, B, 3, 2, false)), [(B, 250 * MS)]);
    assert!(!accepts_writes(&mut rig));
}

#[test]
fn an_unfit_leader_offers_its_place_to_each_voter_that_may_do_better_in_turn() {
    let cases: [(_, _, _, &[MemberId]); 5] = [
        (Applying::Slow, false, false, &[]),
        (Applying::Stalled, false, false, &[C, B, C]),
        (Applying::Stalled, false, true, &[B, C, B]),
        (Applying::Working, true, false, &[C, B, C]),
        (Applying::Working, true, true, &[B, B, B]),
    ];
    for (applying, low, is_c_low, expected) in cases {
        let mut rig = leader();
        reply(&mut rig, C, 2, 2, is_c_low);
        rig.core.report_applying(applying);
        let mut found = offers(&rig.step(Input::Headroom { low }));
        // An offer lasts for one election timeout, and the next one follows after another.
        for step in 1..=8 {
            let out = rig.after(150 * MS);
            found.extend(offers(&out).into_iter().filter(|_| step % 4 == 0));
            assert!(step % 4 < 2 || offers(&out).is_empty(), "step {step}");
            reply(&mut rig, B, 2, 2, false);
            reply(&mut rig, C, 2, 2, is_c_low);
        }
        assert_eq!(found, Vec::from_iter(expected.iter().map(|to| (*to, Micros::MAX))));
    }
}

#[test]
fn a_transfer_for_a_stall_ends_once_the_stall_has_and_the_target_has_declined() {
    for (applying, later_rounds, has_ended) in
        [(Applying::Working, 1, true), (Applying::Working, 0, false), (Applying::Stalled, 1, false)]
    {
        let mut rig = leader();
        let last_round = appends(&rig.after(50 * MS), C)[0].0;
        rig.core.report_applying(Applying::Stalled);
        assert_eq!(offers(&rig.after(0)), [(C, Micros::MAX)]);
        rig.core.report_applying(applying);
        let repeated = offers(&rig.after(50 * MS));
        assert_eq!(repeated.is_empty(), applying == Applying::Working);
        reply(&mut rig, C, last_round + later_rounds, 2, false);
        rig.after(0);
        assert_eq!(accepts_writes(&mut rig), has_ended, "{applying:?} {later_rounds}");
    }
}

/// Member D of five voters, which has just heard from its leader B. Its log ends at 1.2.
fn follower() -> Rig {
    let stored = recovered(in_term(1), &voters(5), &[(1, 1), (1, 2)]);
    let mut rig = Rig::with(CoreConfig::new(D), stored);
    heartbeat(&mut rig);
    rig
}

fn heartbeat(rig: &mut Rig) {
    rig.deliver(B, append(1, 1, (1, 2), 2, &[]));
}

fn pre_vote(rig: &mut Rig, from: MemberId, last: u64) -> Vec<Effect> {
    rig.deliver(from, vote_request(2, true, (1, last), false))
}

fn reset(rig: &mut Rig, peer: MemberId) -> Vec<Effect> {
    rig.step(Input::PeerReset { peer })
}

#[test]
fn a_follower_campaigns_in_its_slot_once_it_knows_that_its_leader_is_down() {
    type Step = fn(&mut Rig);
    let down: Step = |rig| _ = reset(rig, B);
    let older: Step = |rig| _ = pre_vote(rig, C, 1);
    let equal: Step = |rig| _ = pre_vote(rig, C, 2);
    let stranger: Step = |rig| _ = pre_vote(rig, MemberId(9), 2);
    // The steps, and the milliseconds until the campaign if that precedes the election timeout.
    let cases: [(&[Step], _); 11] = [
        (&[|rig| _ = reset(rig, C)], None),
        (&[down], Some(30)),
        (&[down, older], Some(15)),
        (&[older, down], Some(15)),
        (&[older, |rig| rig.now += 1, heartbeat, down], Some(30)),
        (&[down, equal], None),
        (&[equal, down], None),
        (&[down, stranger], Some(30)),
        (&[down, |rig| _ = pre_vote(rig, MemberId(9), 1)], Some(30)),
        (&[down, |rig| rig.now += 300 * MS - 1, heartbeat, down], None),
        (&[down, |rig| rig.now += 300 * MS, heartbeat, down], Some(30)),
    ];
    for (number, (steps, expected)) in cases.into_iter().enumerate() {
        let mut rig = follower();
        steps.iter().for_each(|step| step(&mut rig));
        let wait = rig.core.election_timer().unwrap() - rig.now;
        assert_eq!((wait < 150 * MS).then_some(wait / MS), expected, "case {number}");
    }
}

#[test]
fn of_two_early_candidates_the_one_with_the_newer_log_or_the_lower_id_continues() {
    for (rival, last, role, asks_again) in [
        (C, 2, RoleKind::Follower, false),
        (E, 2, RoleKind::PreCandidate, false),
        (E, 3, RoleKind::Follower, false),
        (C, 1, RoleKind::PreCandidate, true),
        (MemberId(9), 1, RoleKind::PreCandidate, false),
    ] {
        let mut rig = follower();
        reset(&mut rig, B);
        rig.expire();
        let replies = sent_to(&pre_vote(&mut rig, rival, last), rival);
        assert_eq!((rig.core.role(), replies.len() == 2), (role, asks_again), "{rival} {last}");
    }
}
