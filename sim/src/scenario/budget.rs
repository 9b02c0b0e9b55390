//! The guard's liveness. A guard that never permits a deletion is also a bug.
//!
//! In a healthy cluster, an orphan is removed within 60 s of startup. An accepted record of a
//! deleted topic is discarded within three dispatcher passes. A cursor starts within 2 s of its
//! attachment. These limits also apply after a leader change, on a single node, in an idle cluster,
//! and with one member permanently down. Without a quorum nothing is removed, and cleanup resumes
//! within 10 s of its return. The limits are enforced only with the guard on.

use super::driver::{MILLI, SECOND, ScenarioDriver};
use crate::broker::layout;
use crate::broker::ledger::Place;
use crate::broker::{Mode, io};
use crate::check::{Verdict, Violation};
use crate::world::World;
use holdfast_consensus::Micros;
use holdfast_log::Disk;
use holdfast_partitions::plane::DATA_DIR;

/// The name of this property.
const PROPERTY: &str = "guard-liveness";

const R: usize = 0;
const L: usize = 1;
const M: usize = 2;

/// From the start of a node until its orphans are gone.
const ORPHAN: Micros = 60 * SECOND;
/// From an attachment until its cursor runs.
const ANCHOR: Micros = 2 * SECOND;
/// From the return of a quorum until cleanup resumes.
const RESUME: Micros = 10 * SECOND;

/// Three dispatcher passes, plus the time for a response.
fn discard() -> Micros {
    let pass = io::TASKS.iter().find(|(task, _)| *task == io::Task::Dispatch);
    pass.map_or(0, |(_, pause)| 3 * pause) + 100 * MILLI
}

fn first(topic: &str, incarnation: u64) -> Place {
    Place { topic: topic.to_owned(), incarnation, partition: 0 }
}

fn has_directory(world: &World, node: usize, place: &Place) -> bool {
    layout::is_there(&world.disk(node), place).unwrap_or(true)
}

/// Waits for a condition. With the guard on, exceeding the limit is a violation.
fn within(
    driver: &mut ScenarioDriver,
    what: &str,
    limit: Micros,
    done: impl FnMut(&World) -> bool,
) -> Verdict {
    let began = driver.world.now();
    let is_done = driver.world.run_until_true(done, began + limit)?;
    let took = (driver.world.now() - began) / MILLI;
    if is_done {
        driver.tell(format!("{what}: after {took} ms, limit {} ms", limit / MILLI));
        return Ok(());
    }
    match driver.mode {
        Mode::On => Err(Violation::new(PROPERTY, format!("{what}: not within {took} ms"))),
        _ => {
            driver.tell(format!("{what}: not within {took} ms"));
            Ok(())
        }
    }
}

/// Deletes a topic while its owner R is down. R must remove the directory after it restarts.
fn orphan(driver: &mut ScenarioDriver, through: usize, topic: &str) -> Verdict {
    let incarnation = driver.create(through, topic, &[R])?;
    let place = first(topic, incarnation);
    let made = place.clone();
    driver
        .until("the directory exists", 2 * SECOND, move |world| has_directory(world, R, &made))?;
    driver.power_cut(R);
    driver.delete(through, topic)?;
    driver.world.run_for(2 * SECOND)?;
    driver.world.start(R)?;
    within(driver, "an orphan is removed", ORPHAN, move |world| !has_directory(world, R, &place))
}

/// A child is attached, and its cursor runs.
fn anchor(driver: &mut ScenarioDriver, through: usize, child: &str, parent: &str) -> Verdict {
    let attachment = driver.attach(through, child, parent, SECOND)?;
    let child = child.to_owned();
    within(driver, "a cursor is anchored", ANCHOR, move |world| {
        world.has_cursor(R, &child, attachment)
    })
}

/// A record is accepted for an owner that cannot be reached, and its topic is deleted.
fn discarded(driver: &mut ScenarioDriver, through: usize) -> Verdict {
    driver.world.cut(R, L);
    driver.world.cut(L, R);
    driver.create(through, "short-lived", &[L])?;
    driver.until_current(R)?;
    driver.produce_all(R, "short-lived", 5)?;
    driver.delete(through, "short-lived")?;
    driver.until_current(R)?;
    let gone =
        within(driver, "accepted records of a deleted topic are discarded", discard(), |world| {
            world.accepted_records(R) == 0
        });
    driver.world.mend(R, L);
    driver.world.mend(L, R);
    gone
}

/// Three nodes.
pub(super) fn budget(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(M)?;
    driver.create(M, "orders", &[R])?;
    driver.create(M, "retry", &[R])?;
    anchor(driver, M, "retry", "orders")?;
    discarded(driver, M)?;
    orphan(driver, M, "old")?;
    driver.tell("n2 is now the leader");
    driver.until_current(R)?;
    driver.lead(L)?;
    orphan(driver, L, "older")?;
    driver.detach(L, "retry")?;
    anchor(driver, L, "retry", "orders")?;
    driver.tell("n3 is down permanently");
    driver.power_cut(M);
    let incarnation = driver.create(L, "oldest", &[R])?;
    let place = first("oldest", incarnation);
    let made = place.clone();
    driver.until("the copy exists", 2 * SECOND, move |world| has_directory(world, R, &made))?;
    driver.delete(L, "oldest")?;
    within(driver, "a copy is removed", ORPHAN, move |world| !has_directory(world, R, &place))?;
    without_quorum(driver)?;
    driver.world.start(M)?;
    driver.finish(3 * SECOND)
}

/// Checks that cleanup stops without a quorum and resumes with one. The third node is already down.
fn without_quorum(driver: &mut ScenarioDriver) -> Verdict {
    let incarnation = driver.create(L, "last", &[R])?;
    let place = first("last", incarnation);
    let made = place.clone();
    driver
        .until("the directory exists", 2 * SECOND, move |world| has_directory(world, R, &made))?;
    driver.world.start(M)?;
    driver.power_cut(R);
    driver.delete(L, "last")?;
    driver.world.run_for(SECOND)?;
    driver.power_cut(L);
    driver.power_cut(M);
    driver.world.start(R)?;
    driver.tell("n1 is alone");
    let alone = place.clone();
    let limit = driver.world.now() + 15 * SECOND;
    let was_removed =
        driver.world.run_until_true(|world| !has_directory(world, R, &alone), limit)?;
    if was_removed && driver.mode == Mode::On {
        let what = "the directory was removed without a quorum to confirm the deletion";
        return Err(Violation::new(PROPERTY, what));
    }
    driver.tell("n2 restarts");
    driver.world.start(L)?;
    within(driver, "the orphan is removed once there is a quorum", RESUME, move |world| {
        !has_directory(world, R, &place)
    })
}

/// The same limits on a single node.
pub(super) fn budget_alone(driver: &mut ScenarioDriver) -> Verdict {
    driver.replace_nodes(&["n1"]);
    driver.open()?;
    driver.create(R, "orders", &[R])?;
    driver.create(R, "retry", &[R])?;
    anchor(driver, R, "retry", "orders")?;
    let incarnation = driver.create(R, "old", &[R])?;
    let place = first("old", incarnation);
    let made = place.clone();
    driver
        .until("the directory exists", 2 * SECOND, move |world| has_directory(world, R, &made))?;
    driver.delete(R, "old")?;
    driver.power_cut(R);
    driver.world.start(R)?;
    within(driver, "an orphan is removed", ORPHAN, move |world| !has_directory(world, R, &place))?;
    driver.produce_all(R, "orders", 5)?;
    driver.finish(5 * SECOND)
}

/// The old owner of a moved partition trashes its copy and then empties its trash. The leader must
/// confirm both steps.
pub(super) fn budget_moved(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let place = first("orders", driver.create_orders(L, R, 20)?);
    driver.move_partition(L, &place, Some(R), M)?;
    within(driver, "a moved copy is removed", ORPHAN, |world| !has_directory(world, R, &place))?;
    within(driver, "the trash is emptied", ORPHAN, |world| {
        world.disk(R).list(&format!("{DATA_DIR}/trash")).is_ok_and(|names| names.is_empty())
    })?;
    driver.finish(SECOND)
}
