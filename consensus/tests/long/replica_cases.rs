//! Long runs of the replica driver: full disks, lost state and snapshots under load.

use crate::common::replica_cases::{cluster, lose_state};
use crate::world::{MS, SECOND, World, advance, write};
use holdfast_consensus::job::Call;
use holdfast_consensus::memory::MemoryCommand;
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::types::{Index, MemberId};

#[test]
fn full_disk_rejects_writes_and_loses_nothing() {
    let mut world = cluster(3);
    for member in &mut world.members {
        member.log.set_full(true);
    }
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 60);
    assert!(world.stats.get("not-committed") + world.stats.get("unknown") > 0, "{:?}", world.stats);
    // A full disk never stops a member or counts as a log fault, however long it lasts.
    for _ in 0..60 {
        write(&mut world, leader, 3);
        advance(&mut world, 10 * SECOND);
    }
    assert!(world.members.iter().all(|m| m.stopped.is_none()), "a full disk stops no member");
    assert_eq!(world.stats.get("log-reopened"), 0, "{:?}", world.stats);
    for node in 0..3 {
        assert!(world.status(node).no_space.is_some(), "n{node} reports the full disk");
    }
    world.heal();
    advance(&mut world, 20 * SECOND);
    for node in 0..3 {
        assert_eq!(world.status(node).no_space, None, "the alarm of n{node} clears automatically");
    }
    write(&mut world, 0, 10);
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn lost_state_is_copied_from_a_peer() {
    for (size, lost) in [(2, 1), (3, 1), (3, 2)] {
        for writes in (200..260).step_by(7) {
            let mut world = cluster(size);
            let leader = world.leader().expect("a leader");
            write(&mut world, leader, writes);
            advance(&mut world, 5 * SECOND);
            // Only the old leader has this entry. Of two members, neither can be elected then.
            world.cuts.extend((0..3).map(|node| (leader, node)));
            world.submit(leader, Some(7), 20 * MS);
            advance(&mut world, 50 * MS);
            for node in leader..leader + lost {
                let node = node % world.members.len();
                lose_state(&mut world, node);
                world.start(node);
            }
            world.cuts.clear();
            advance(&mut world, 20 * SECOND);
            world.check_converged();
            assert!(world.status(leader).applied.last.index > Index(200));
        }
    }
}

#[test]
fn members_stagger_snapshots_under_load() {
    let config = ReplicaConfig { snapshot_entries: 100, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 3, config);
    world.run_until(2 * SECOND);
    let mut taken = [const { std::collections::BTreeSet::new() }; 3];
    for _ in 0..600 {
        world.burst(0, |world| {
            for n in 0..20 {
                let command = MemoryCommand::Add { name: format!("{n:>2000}"), amount: 1 }.encode();
                world.call(0, Call::Propose { command });
            }
        });
        advance(&mut world, 20 * MS);
        (0..3).for_each(|node| _ = taken[node].insert(world.status(node).snapshot));
    }
    let [first, second, third] = taken.map(|indexes| indexes.len());
    assert!(first < second && second < third, "{first}, {second} and {third} snapshots");
}
