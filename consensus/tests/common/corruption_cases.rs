//! Clusters whose logs a test corrupts.

use crate::world::{SECOND, World, config};
use holdfast_consensus::types::MemberId;

pub(crate) fn cluster(seed: u64, size: u64, kept: u64) -> World {
    let mut config = config(MemberId(1));
    config.kept_entries = kept;
    let mut world = World::new(seed, size, config);
    world.run_until(2 * SECOND);
    assert!(world.leader().is_some(), "a leader is elected");
    world
}

pub(crate) fn stop_all(world: &mut World) {
    for node in 0..world.members.len() {
        world.crash(node);
    }
}

pub(crate) fn start_all(world: &mut World) {
    for node in 0..world.members.len() {
        world.start(node);
    }
}
