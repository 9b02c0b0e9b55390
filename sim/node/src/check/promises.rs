//! Checks that no node forgets a read lease that a leader may still rely on.

use super::ensure;
use crate::world::machine::DATA_DIR;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_log::promise;
use std::rc::Rc;

/// The duration on a node's disk may fall only after the leases of the longer duration have expired.
pub(crate) async fn audit(world: Rc<World>) {
    let mut seen = vec![(0, 0); world.machines.len()];
    while !world.ledger.borrow().is_closed {
        for (machine, seen) in world.machines.iter().zip(&mut seen) {
            let disk = machine.disk();
            if machine.node().is_none() || machine.is_excused(world.now()) {
                continue;
            }
            let Ok(dir) = disk.within(DATA_DIR) else { continue };
            let now = (machine.generation.get(), promise::longest(&dir));
            let (generation, longest) = std::mem::replace(seen, now);
            if generation == now.0 && now.1 < longest {
                let verdict = have_expired(&world, longest);
                world.check(
                    "read-leases",
                    verdict.map_err(|why| format!("{}: {why}", machine.name)),
                );
            }
        }
        sleep(200 * MILLISECOND).await;
    }
}

fn have_expired(world: &World, longest: Micros) -> Result<(), String> {
    let log = &world.ledger.borrow().metadata;
    let mut rules = log.records("members", log.end_at(world.now().saturating_sub(longest)));
    ensure!(
        !rules.any(|it| it["lease_reads_ms"] == longest / MILLISECOND),
        "its disk no longer records leases of {longest} microseconds, which may still be in force"
    );
    Ok(())
}
