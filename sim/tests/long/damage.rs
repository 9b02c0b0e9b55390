//! Repair of an entry that the peers have compacted.

use crate::common::damage::{SECOND, corrupt_entries, write};
use holdfast_consensus::job::Lane;
use holdfast_sim::profile::Setup;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;

/// The longest log has a corrupt entry that the only other running member has compacted. Neither
/// can lead.
#[test]
fn compacted_entry_is_repaired_by_snapshot_without_a_leader() {
    for (seed, applied) in [(1, true), (2, false), (3, true), (4, false)] {
        let setup = Setup { segment_bytes: 32 << 10, snapshot_entries: 20, ..Setup::quiet(3) };
        let mut script = World::scripted(seed, &["anna", "bert", "cleo"], setup, Trace::default());
        script.start_all();
        script.run_until_serving().expect("a healthy cluster serves");
        let leader = script.leader().expect("serving");
        let (corrupted, donor) = ((leader + 1) % 3, (leader + 2) % 3);
        script.stall_lane(corrupted, if applied { Lane::Build } else { Lane::Apply });
        (0..60).for_each(|n| write(&mut script, leader, n));
        script.run_for(2 * SECOND).expect("every property holds");
        assert!(script.entries(donor).expect("a log").iter().all(|entry| entry.id.index.0 > 7));
        script.crash(donor, true);
        write(&mut script, leader, 60);
        script.crash(leader, true);
        script.crash(corrupted, true);
        script.free_lane(corrupted, if applied { Lane::Build } else { Lane::Apply });
        corrupt_entries(&mut script, corrupted, &[7]);
        for node in [corrupted, donor] {
            script.start(node).expect("starts");
        }
        let leads = |world: &World| world.leader() == Some(corrupted);
        assert_eq!(script.run_until_true(leads, script.now() + 5 * SECOND), Ok(true), "{seed}");
        write(&mut script, donor, 61);
        script.start(leader).expect("starts");
        script.settle().expect("every acknowledged write is there");
    }
}
