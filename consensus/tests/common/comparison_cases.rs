//! Clusters that compare their digests.

use crate::world::{SECOND, World, config, write};
use holdfast_consensus::types::MemberId;

pub(crate) fn cluster(size: u64) -> World {
    let mut world = World::new(31, size, config(MemberId(1)));
    world.run_until(2 * SECOND);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 20);
    world
}
