//! Clusters for the tests of the replica driver.

use crate::world::{SECOND, World, config};
use holdfast_consensus::memory::MemoryMachineDisk;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::types::{ClusterId, Index, MemberId};

pub(crate) fn cluster(size: u64) -> World {
    let mut world = World::new(11, size, config(MemberId(1)));
    world.run_until(2 * SECOND);
    assert!(world.leader().is_some(), "a leader is elected");
    world
}

/// Stops a member, and leaves it only its compacted log.
pub(crate) fn lose_state(world: &mut World, node: usize) {
    world.crash(node);
    let member = &mut world.members[node];
    member.machine = MemoryMachineDisk::new(ClusterId(7), 1);
    assert!(member.log.open().recovered().base.index > Index(0), "the log was compacted");
    while member.log.snapshots().corrupt() {}
}
