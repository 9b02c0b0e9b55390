//! Digest comparison: a replica that differs from a majority stops. Without a majority, none stops.

use crate::common::comparison_cases::cluster;
use crate::world::{SECOND, World, advance, write};
use holdfast_consensus::fault::Problem;
use holdfast_consensus::fault::StopReason;

/// Stops a member, modifies its state and restarts it.
fn alter(world: &mut World, node: usize) {
    world.members[node].altered = true;
    advance(world, SECOND);
    world.crash(node);
    world.members[node].machine.alter("somebody", 1);
    world.start(node);
}

#[test]
fn diverged_replica_stops_and_others_continue() {
    for leads in [false, true] {
        let mut world = cluster(3);
        let leader = world.leader().expect("a leader");
        let node = if leads { leader } else { (leader + 1) % 3 };
        alter(&mut world, node);
        advance(&mut world, 5 * SECOND);
        let why = world.members[node].stopped.clone().expect("it stops");
        let StopReason::NeedsOperator(Problem { message: why, .. }) = why else { panic!("{why}") };
        for other in (0..3).filter(|other| *other != node) {
            assert!(why.contains(&format!("n{} has ", other + 1)), "{why}");
            assert_eq!(world.members[other].stopped, None);
            assert!(world.status(other).not_ready.is_none());
        }
        let replica = world.replica(node).expect("it is there");
        assert!(replica.compared().contradiction.is_some());
        let before = world.acked.len();
        let leader = world.leader().expect("a leader");
        write(&mut world, leader, 3);
        assert_eq!(world.acked.len(), before + 3);
    }
}

#[test]
fn dispute_suspends_compaction_until_majority_agrees() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let [altered, down] = [(leader + 1) % 3, (leader + 2) % 3];
    world.crash(down);
    // Advance past every index for which the crashed member has reported a digest.
    write(&mut world, leader, 5);
    alter(&mut world, altered);
    advance(&mut world, 5 * SECOND);
    let disputed = |world: &World, node: usize| {
        world.replica(node).expect("it runs").compared().dispute.is_some()
    };
    assert!(disputed(&world, leader) && disputed(&world, altered));
    let (snapshot, first) = (world.status(leader).snapshot, world.status(leader).first);
    // Enough for several snapshots.
    write(&mut world, leader, 200);
    assert_eq!(world.members[altered].stopped, None);
    assert_eq!((world.status(leader).snapshot, world.status(leader).first), (snapshot, first));
    world.start(down);
    advance(&mut world, 40 * SECOND);
    assert!(world.members[altered].stopped.is_some(), "the third voter breaks the tie");
    assert!(!disputed(&world, leader));
    write(&mut world, leader, 20);
    assert!(world.status(leader).snapshot > snapshot, "snapshots resume");
}
