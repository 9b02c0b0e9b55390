//! Digest comparison over long runs, under load and at rest.

use crate::common::comparison_cases::cluster;
use crate::world::{MS, SECOND, World, advance};
use holdfast_consensus::types::Index;

fn agreed(world: &World, node: usize) -> Index {
    world.replica(node).expect("it runs").compared().agreed
}

#[test]
fn idle_cluster_stops_comparing_after_agreement() {
    let mut world = cluster(3);
    advance(&mut world, 10 * SECOND);
    let last = world.status(0).applied.last.index;
    for node in 0..3 {
        assert_eq!(agreed(&world, node), last, "n{}", node + 1);
        let compared = world.replica(node).expect("it runs").compared();
        assert_eq!((&compared.dispute, compared.odd.len()), (&None, 0));
    }
    world.intercept =
        Some(|message| holdfast_consensus::comparison::DigestReport::of(message).is_some());
    advance(&mut world, 600 * SECOND);
    assert!(world.intercepted.is_empty(), "{:?}", world.intercepted);
}

#[test]
fn divergence_under_load_is_detected() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let node = (leader + 1) % 3;
    world.members[node].altered = true;
    world.members[node].machine.alter("somebody", 1);
    for value in 0..2_000 {
        world.submit(leader, Some(5_000_000 + value), 5 * SECOND);
        advance(&mut world, 2 * MS);
    }
    advance(&mut world, 3 * SECOND);
    assert!(world.members[node].stopped.is_some());
    assert_eq!(world.members[leader].stopped, None);
}
