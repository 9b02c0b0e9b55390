//! Every corrupt entry is repaired if an intact copy exists.

use crate::common::corruption_cases::{cluster, start_all, stop_all};
use crate::world::{SECOND, advance, write};
use holdfast_consensus::types::Index;

/// A seeded sweep over indexes and members: corruption is repaired if each entry has an intact
/// copy.
#[test]
fn every_entry_with_intact_copy_is_repaired() {
    for seed in 0..40 {
        let mut world = cluster(100 + seed, 3, 1_000);
        write(&mut world, 0, 25);
        stop_all(&mut world);
        let last = 24;
        for index in 2..last {
            // At most one member loses each entry.
            let node = usize::try_from(world.rng.between(0, 6)).expect("small");
            if node < 3 {
                assert!(world.members[node].log.damage(Index(index), true));
            }
        }
        world.faults.loss = 100;
        world.faults.repeat = 100;
        start_all(&mut world);
        advance(&mut world, 10 * SECOND);
        world.heal();
        advance(&mut world, 10 * SECOND);
        for node in 0..3 {
            assert_eq!(world.status(node).damaged, None, "seed {seed}");
        }
        world.check_converged();
    }
}
