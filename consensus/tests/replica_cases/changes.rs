//! Membership changes, from the call to its outcome.

use crate::world::{MS, SECOND, World, advance, config, members_of, write};
use holdfast_consensus::change::ChangeRefusal;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::types::*;
use std::assert_matches;

/// Starts `machines` nodes, of which the first `voters` form the cluster.
fn cluster(voters: u64, machines: u64) -> World {
    let mut world = World::with_spares(11, voters, machines - voters, config(MemberId(1)));
    world.run_until(2 * SECOND);
    assert!(world.leader().is_some(), "a leader is elected");
    world
}

fn voters(world: &World, node: usize) -> Vec<u64> {
    world.status(node).membership.voters.iter().map(|m| m.0).collect()
}

#[test]
fn cluster_grows_to_three_and_shrinks_to_one() {
    let mut world = cluster(1, 3);
    write(&mut world, 0, 100);
    assert!(world.status(0).first > Index(2), "newcomers need a snapshot");
    world.reconfigure(&members_of(&[1, 2, 3], &[]));
    for node in 0..3 {
        write(&mut world, node, 10);
        assert_eq!(voters(&world, node), [1, 2, 3]);
    }
    world.check_converged();
    world.crash(0);
    advance(&mut world, 2 * SECOND);
    write(&mut world, 1, 10);
    assert_eq!(world.acked.len(), 140, "two of three are a quorum: {:?}", world.stats);
    world.start(0);
    advance(&mut world, 2 * SECOND);
    world.reconfigure(&members_of(&[3], &[]));
    world.crash(0);
    world.crash(1);
    write(&mut world, 2, 10);
    assert_eq!(world.acked.len(), 150, "a sole voter is a quorum: {:?}", world.stats);
}

#[test]
fn all_members_are_replaced_while_clients_write() {
    let mut world = cluster(3, 6);
    write(&mut world, 0, 60);
    world.reconfigure(&members_of(&[4, 5, 6], &[]));
    let leader = world.leader().expect("one of the new ones leads");
    assert!(leader > 2);
    for old in 0..3 {
        world.crash(old);
    }
    write(&mut world, 4, 20);
    assert_eq!(world.acked.len(), 80, "{:?}", world.stats);
}

#[test]
fn change_completes_with_final_configuration_entry() {
    let mut world = cluster(3, 3);
    let leader = world.leader().expect("a leader");
    // The joint configuration is appended immediately. The final one needs a quorum first.
    let last = world.status(leader).last.index;
    let remaining: Vec<u64> = (1..=3).filter(|m| *m != (leader as u64 + 1) % 3 + 1).collect();
    let ticket =
        world.change(leader, &members_of(&remaining, &[]), SECOND).expect("the change starts");
    assert!(!world.outcomes.contains_key(&ticket));
    advance(&mut world, 200 * MS);
    let Outcome::Committed { at, .. } = world.outcomes[&ticket] else {
        panic!("{:?}", world.outcomes[&ticket]);
    };
    assert_eq!(at.index, Index(last.0 + 2));
    assert_eq!(voters(&world, leader), remaining);
}

#[test]
fn removed_leader_responds_and_transfers_leadership() {
    let mut world = cluster(3, 3);
    let leader = world.leader().expect("a leader");
    let others: Vec<u64> = (1..=3).filter(|m| *m != leader as u64 + 1).collect();
    let ticket =
        world.change(leader, &members_of(&others, &[]), SECOND).expect("the change starts");
    advance(&mut world, 120 * MS);
    assert_matches!(world.outcomes[&ticket], Outcome::Committed { .. }, "{:?}", world.outcomes);
    let next = world.leader().expect("sooner than by an election timeout");
    assert!(others.contains(&(next as u64 + 1)));
    let removed = world.status(leader);
    assert_eq!(removed.role, RoleKind::Follower);
    let why = removed.not_ready.expect("the member was removed");
    assert!(why.contains("does not name this member"), "{why}");
    let term = world.status(next).hard.term;
    advance(&mut world, 10 * SECOND);
    assert_eq!(world.leader(), Some(next), "the removed member disrupts no leader");
    assert_eq!(world.status(next).hard.term, term);
}

#[test]
fn change_on_isolated_leader_is_unknown() {
    let mut world = cluster(3, 3);
    let leader = world.leader().expect("a leader");
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    for other in &others {
        world.cuts.extend([(*other, leader), (leader, *other)]);
    }
    let mut remaining = members_of(&[leader as u64 + 1, others[0] as u64 + 1], &[]);
    remaining.voters.sort_unstable();
    let ticket =
        world.change(leader, &remaining, 60 * SECOND).expect("the peers responded recently");
    advance(&mut world, 3 * SECOND);
    assert_eq!(world.outcomes[&ticket], Outcome::Unknown(Refusal::LostLeadership));
    assert_eq!(
        world.status(leader).membership.outgoing.len(),
        3,
        "the joint configuration applies"
    );
    write(&mut world, others[0], 5);
    world.cuts.clear();
    advance(&mut world, 3 * SECOND);
    assert_eq!(voters(&world, leader), [1, 2, 3], "truncation reverts the configuration");
    world.check_converged();
}

#[test]
fn invalid_change_is_rejected_immediately() {
    let mut world = cluster(3, 4);
    let leader = world.leader().expect("a leader");
    let follower = (leader + 1) % 3;
    let hint = Some(MemberId(leader as u64 + 1));
    let rejected = world.change(follower, &members_of(&[1, 2], &[]), SECOND);
    assert_eq!(rejected, Err(ChangeRefusal::NotLeader { hint }));
    let Err(ChangeRefusal::TooFar { next }) =
        world.change(leader, &members_of(&[1, 2, 3, 4], &[]), SECOND)
    else {
        panic!("n4 is not a learner yet");
    };
    assert_eq!(*next, members_of(&[1, 2, 3], &[4]));
    assert!(world.pending.is_empty(), "no call is pending");
}
