//! Scenarios in which the cluster changes between a broker's decision and its action.
//!
//! With the guard on, the permit is delayed too. Either it stays valid, because a deleted
//! incarnation never returns, or it becomes void when its store is replaced.

use super::broker_losses::freeze_checkpoint;
use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use super::variants::orders;
use crate::broker::ledger::{PROPERTY, Place};
use crate::broker::{Mode, layout};
use crate::check::{Verdict, Violation};

const R: usize = 0;
const L: usize = 1;
const M: usize = 2;

/// Deletes a topic and waits until R decides to remove its copy. R acts only after `delay`.
fn decided(driver: &mut ScenarioDriver, delay: u64) -> Verdict {
    driver.open_led_by(L)?;
    let first = driver.create_orders(L, R, 3)?;
    driver.world.delay_acts(R, delay);
    driver.delete(L, "orders")?;
    let seconds = delay / SECOND;
    driver
        .tell(format!("orders ({first}) is deleted; n1 needs {seconds} s to carry out a decision"));
    driver.until("n1 has decided", 3 * SECOND, |world| world.hesitates(R))
}

/// Recreates `orders` on R, which accepts 20 records.
fn recreate_orders(driver: &mut ScenarioDriver) -> Verdict {
    let second = driver.create_orders(L, R, 20)?;
    driver.tell(format!("orders is recreated ({second}), and 20 records are acknowledged"));
    Ok(())
}

/// The process is paused for a minute between the decision and the action.
pub(super) fn paused_permit(driver: &mut ScenarioDriver) -> Verdict {
    decided(driver, SECOND)?;
    recreate_orders(driver)?;
    driver.world.pause(R);
    driver.tell_of(R, "is paused for a minute");
    driver.world.run_for(60 * SECOND)?;
    driver.world.resume(R);
    driver.tell_of(R, "resumes");
    driver.until_current(R)?;
    driver.world.run_for(2 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A sweep checks all copies once, and removes the last one much later.
pub(super) fn long_sweep(driver: &mut ScenarioDriver) -> Verdict {
    const OLD: [&str; 4] = ["first", "second", "third", "fourth"];
    driver.open_led_by(L)?;
    for name in OLD {
        driver.create(L, name, &[R])?;
    }
    driver.create(L, "orders", &[R])?;
    driver.until_current(R)?;
    for name in OLD.iter().chain(&["orders"]) {
        driver.produce_all(R, name, 3)?;
    }
    driver.world.delay_acts(R, 2 * SECOND);
    for name in OLD {
        driver.delete(L, name)?;
    }
    driver.delete(L, "orders")?;
    driver.until_current(R)?;
    driver.world.run_for(1_100 * MILLI)?;
    driver.tell("five topics are deleted; n1 has checked once, and needs 2 s per directory");
    recreate_orders(driver)?;
    driver.world.run_for(11 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// The topic is recreated through another node during the sweep, which bypasses any local lock.
/// That node forwards records to R, which opens the directory as their owner.
pub(super) fn created_elsewhere(driver: &mut ScenarioDriver) -> Verdict {
    decided(driver, 3 * SECOND)?;
    let second = driver.create(M, "orders", &[R])?;
    driver.until_current(M)?;
    driver.produce_all(M, "orders", 20)?;
    driver
        .tell(format!("orders is recreated ({second}) through n3, which acknowledges 20 records"));
    driver.until("n1 has them", 2 * SECOND, |world| world.accepted_records(M) == 0)?;
    driver.tell("n3 has forwarded the records to their owner n1, and drops its own copy");
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// Generation of the store of R.
fn generation(driver: &ScenarioDriver) -> Result<u64, Violation> {
    let held = driver.world.view(R).and_then(|view| view.held().ok());
    held.map(|held| held.generation).ok_or_else(|| off_plot("the store of n1 cannot be read"))
}

/// A snapshot replaces the store between the decision and the action.
pub(super) fn installed_between(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_snapshots(6, 0);
    decided(driver, 6 * SECOND)?;
    let before = generation(driver)?;
    driver.world.isolate(R);
    let second = driver.create(L, "orders", &[R])?;
    for n in 0..8 {
        driver.create(L, &format!("other-{n}"), &[M])?;
    }
    driver.tell(format!(
        "while n1 is unreachable, orders is recreated ({second}) and the log is compacted"
    ));
    driver.world.run_for(300 * MILLI)?;
    driver.world.rejoin(R);
    driver.until_current(R)?;
    if generation(driver)? == before {
        return Err(off_plot("n1 has installed no snapshot"));
    }
    driver.produce_all(R, "orders", 20)?;
    driver.tell("n1 has installed a snapshot, and acknowledges 20 records");
    driver.world.run_for(6 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// Starts a move and copies the partition to `to`. In that node's metadata, another node owns the
/// partition and has reported the same number of records, from an earlier move.
pub(super) fn copied_to(
    driver: &mut ScenarioDriver,
    to: usize,
    owner: usize,
) -> Result<PendingMove, Violation> {
    let place = orders(driver.create(L, "orders", &[L])?);
    driver.until_current(L)?;
    driver.produce_all(L, "orders", 20)?;
    driver.move_partition(L, &place, Some(L), owner)?;
    until_copy_removed(driver, L, &place)?;
    // Between two sweeps, which come every second.
    driver.world.run_for(100 * MILLI)?;
    let moving = driver.begin_move(L, &place, to)?;
    driver.until_current(to)?;
    let length = driver.world.copy_partition(&place, owner, to)?;
    Ok(PendingMove { place, moving, length, owner })
}

/// Waits until a node has removed its copy of a partition.
fn until_copy_removed(driver: &mut ScenarioDriver, node: usize, place: &Place) -> Verdict {
    let place = place.clone();
    driver.until("a node removes its copy", 10 * SECOND, move |world| {
        layout::is_there(&world.disk(node), &place).is_ok_and(|there| !there)
    })
}

/// A move in progress.
pub(super) struct PendingMove {
    place: Place,
    moving: u64,
    length: u64,
    owner: usize,
}

impl PendingMove {
    /// Completes the move, with all of the old owner's records.
    pub(super) fn complete(&self, driver: &mut ScenarioDriver, through: usize) -> Verdict {
        driver.complete_move(through, &self.place, self.moving, self.length, false)
    }

    /// Leaves only the copy of the new owner, which the old owner cannot reach. Without the guard, the old owner removes
    /// its copy. With it, the copy must stay, so a disk loses it instead.
    pub(super) fn leave_one_copy(&self, driver: &mut ScenarioDriver) -> Verdict {
        if driver.mode != Mode::On {
            return until_copy_removed(driver, self.owner, &self.place);
        }
        // Several comparisons time out meanwhile.
        driver.world.run_for(10 * SECOND)?;
        let disk = driver.world.disk(self.owner);
        if !layout::is_there(&disk, &self.place).map_err(|why| off_plot(why.to_string()))? {
            let why = "the old owner has removed its copy without a response from the new one";
            return Err(Violation::new(PROPERTY, why));
        }
        driver.tell_of(self.owner, "keeps its old copy, until its disk loses it");
        layout::remove_place(&disk, &self.place).map_err(|why| off_plot(why.to_string()))
    }
}

/// A node is suspended for a minute. Its last heartbeat seems recent unless its clock counts the
/// suspended time.
pub(super) fn suspended(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let moving = copied_to(driver, R, M)?;
    driver.world.pause(R);
    driver.tell("n1 has copied the partition for a nearly complete move from n3, and is suspended");
    moving.complete(driver, L)?;
    moving.leave_one_copy(driver)?;
    driver.tell("the move is complete: n1 owns the partition, and n3 no longer has a copy");
    driver.world.run_for(60 * SECOND)?;
    driver.tell_of(R, "resumes after a minute with stale metadata, and sweeps first");
    driver.world.resume(R);
    driver.world.sweep_now(R)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A node removes a copy and crashes. Its state reverts to a time when it still owned the
/// partition.
pub(super) fn verdict_then_older(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let incarnation = driver.create_orders(L, R, 20)?;
    let place = orders(incarnation);
    freeze_checkpoint(driver)?;
    driver.move_partition(L, &place, Some(R), M)?;
    until_copy_removed(driver, R, &place)?;
    driver.tell("n3 owns the partition with its 20 records, and n1 has removed its copy");
    driver.power_cut(R);
    super::broker_losses::advance_cluster(driver)?;
    driver.start_unheard(R, M)?;
    driver.produce_all(R, "orders", 10)?;
    driver.tell(
        "n1 restarts with stale metadata, believes that it is the owner, and accepts 10 records",
    );
    driver.world.run_for(2 * SECOND)?;
    driver.hear(R);
    driver.until_current(R)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A partition moves away during a write. The writer keeps the log open and acknowledges its
/// records, even if the file has been moved.
pub(super) fn open_handle(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let incarnation = driver.create_orders(L, R, 20)?;
    let place = orders(incarnation);
    driver.world.run_for(SECOND)?;
    driver.world.begin_write(R, &place)?;
    driver.tell("n1 has 20 records and starts to write 10 more");
    driver.move_partition(L, &place, Some(R), M)?;
    driver.tell("n3 has copied the 20 records, and owns the partition");
    driver.world.run_for(2_500 * MILLI)?;
    driver.world.end_write(R, 10)?;
    driver.tell("n1's write completes, and its 10 records are acknowledged");
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A peer's purge notification arrives after the topic's name has been reused.
pub(super) fn late_purge(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let first = driver.create_orders(L, R, 3)?;
    driver.delete(L, "orders")?;
    driver.world.tell_purge(L, R, "orders", 2 * SECOND);
    driver.tell(format!("orders ({first}) is deleted; n2 notifies n1, but the message is delayed"));
    recreate_orders(driver)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}
