//! A deposed leader answers no query.

use crate::common::confirm_cases::{is_unknown, isolate, query, write};
use crate::world::{MS, SECOND, World, advance, config};
use bytes::Bytes;
use holdfast_consensus::message::Message;
use holdfast_consensus::types::{MemberId, Ticket};
use std::assert_matches;

/// Isolates the leader until a new leader has acknowledged a write. Returns `None` unless the old
/// leader still believes that it leads by then.
fn two_leaders(seed: u64) -> Option<(World, usize, usize)> {
    let mut world = World::new(seed, 3, config(MemberId(1)));
    world.run_until(2 * SECOND);
    let old = world.leader().expect("a leader");
    write(&mut world, old, 6);
    isolate(&mut world, old);
    while world.leader() == Some(old) {
        advance(&mut world, MS);
        let role = world.status(old).role;
        if role != holdfast_consensus::event::RoleKind::Leader {
            return None;
        }
    }
    let new = world.leader().expect("another leader");
    world.submit(new, Some(8), SECOND);
    advance(&mut world, 15 * MS);
    let still = world.status(old).role == holdfast_consensus::event::RoleKind::Leader;
    (still && world.acked == [6, 8]).then_some((world, old, new))
}

#[test]
fn stale_leader_answers_no_query() {
    let mut covered = 0;
    for seed in 0..60 {
        let Some((mut world, old, new)) = two_leaders(seed) else { continue };
        covered += 1;
        world.intercept = Some(|message| matches!(message, Message::ConfirmReply { .. }));
        let question_of_peer = Bytes::copy_from_slice(&8_u64.to_le_bytes());
        let (ticket, within) = (Ticket(1), SECOND);
        let request = Message::Confirm { ticket, within, question: question_of_peer };
        world.deliver(new, old, request);
        let own = world.call(old, query(8));
        advance(&mut world, 2 * SECOND);
        let answers = world.intercepted.iter().filter(|(from, ..)| *from == old);
        for (_, _, reply) in answers {
            assert_matches!(reply, Message::ConfirmReply { result: Err(_), .. });
        }
        assert!(is_unknown(&world, own), "seed {seed}: {:?}", world.outcomes.get(&own));
    }
    assert!(covered >= 3, "only {covered} of 60 seeds have two leaders at a time");
}
