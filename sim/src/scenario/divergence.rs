//! Diverged state. A replica whose digest differs from the majority's stops and rebuilds its store.

use super::driver::{SECOND, ScenarioDriver, off_plot};
use super::stress::{put, write};
use crate::check::{Verdict, Violation};
use crate::world::World;

const A: usize = 0;
const B: usize = 1;

/// The time limit for detecting the divergence and rebuilding the store.
const TIMEOUT: u64 = 15 * SECOND;

/// One row of one store is modified. The replica must stop and recover.
pub(super) fn altered(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 20)?;
    driver.world.run_for(SECOND)?;
    driver.power_cut(B);
    driver.world.alter_store(B, A, &put(99))?;
    let digest = |world: &World, node| world.status(node).map(|status| status.applied.digest);
    let right = digest(&driver.world, A);
    driver.world.start(B)?;
    if digest(&driver.world, B) == right {
        return Err(off_plot("both stores are the same"));
    }
    driver.tell_of(B, "starts with a store in which a row was modified externally");
    let limit = driver.world.now() + TIMEOUT;
    let stops = |world: &World| !world.is_running(B);
    if !driver.world.run_until_true(stops, limit)? {
        return Err(Violation::new("unnoticed", "a replica keeps running with diverged state"));
    }
    driver.tell_of(B, "stops, because its digest differs from the majority's");
    write(driver, A, 5)?;
    driver.world.start(B)?;
    let same = |world: &World| digest(world, A).is_some() && digest(world, A) == digest(world, B);
    if !driver.world.run_until_true(same, limit)? {
        return Err(Violation::new("progress", "its store was not rebuilt"));
    }
    driver.tell_of(B, "has rebuilt its store, which now matches the others");
    driver.finish(SECOND)
}
