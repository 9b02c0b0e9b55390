//! Faults that revert a node's metadata to an earlier state, while its partition data stays.

use super::broker_losses::{L, R, freeze_checkpoint};
use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use crate::broker::Mode;
use crate::check::Verdict;
use crate::trace::{What, figure};
use crate::world::World;
use crate::world::script::{DiskImage, Part};
use holdfast_consensus::traits::Applied;
use holdfast_fsm::Command;

/// The free space of a nearly full disk: enough for records, but not for the store to grow.
const FREE_BYTES: u64 = 32 << 10;
/// The number and size of values that together exceed the store's free pages and its reserve.
const VALUES: (usize, usize) = (48, 60_000);

/// The way in which R's metadata is reverted.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Rollback {
    /// Power fails before the next checkpoint and before the commit index is durable.
    PowerFailure,
    /// The store has a current checkpoint but is lost, so startup restores an older snapshot.
    SnapshotRestore,
    /// Checkpoints do not fit on the disk.
    DiskFull,
}

fn applied(driver: &ScenarioDriver) -> Option<Applied> {
    driver.world.status(R).map(|status| status.applied)
}

/// Returns the index that R has applied.
pub(super) fn applied_index(driver: &ScenarioDriver) -> u64 {
    applied(driver).map_or(0, |applied| applied.last.index.0)
}

impl Rollback {
    /// Starts the cluster.
    pub(super) fn open(self, driver: &mut ScenarioDriver) -> Verdict {
        if self != Self::PowerFailure && driver.mode == Mode::Leader {
            // In this mode, reordered responses can remove a new cursor, which any restart turns into a loss.
            driver.world.order_notes();
        }
        if self == Self::DiskFull {
            driver.world.reserve_store_space();
            // The log has room for the whole run.
            driver.world.set_segments(4 << 20);
            driver.world.set_checkpoints(u64::MAX, 100 * MILLI);
        }
        driver.open()
    }

    /// Makes the current metadata the state that R will revert to. Makes L the leader.
    pub(super) fn prepare(self, driver: &mut ScenarioDriver) -> Verdict {
        match self {
            Self::PowerFailure => freeze_checkpoint(driver),
            Self::SnapshotRestore => take_snapshot(driver),
            Self::DiskFull => block_checkpoints(driver),
        }
    }

    /// Ends the setup with the fault, which stops R. With `cuts_power`, R also forgets which
    /// entries are committed, as it always does in a power failure.
    pub(super) fn strike(self, driver: &mut ScenarioDriver, cuts_power: bool) -> Verdict {
        driver.world.note(None, || What::life(figure::SETUP_DONE, "the setup is complete"));
        if self == Self::PowerFailure {
            driver.power_cut(R);
            return Ok(());
        }
        // Leave time for a checkpoint, so that stopping alone reverts nothing. The commit index
        // takes a second to become durable.
        driver.world.run_for(if cuts_power { 300 * MILLI } else { 2 * SECOND })?;
        let is_durable = applied(driver).is_some_and(|applied| applied.durable == applied.last);
        let is_full = self == Self::DiskFull && driver.has_fault;
        if is_durable == is_full {
            return Err(off_plot("the checkpoint of n1 is not the one that the fault needs"));
        }
        match (cuts_power, is_full) {
            (true, _) => driver.power_cut(R),
            (false, true) => exit_on_full_disk(driver)?,
            (false, false) => driver.world.crash(R, false),
        }
        if is_full {
            driver.world.disk(R).set_budget(None);
            driver.tell("an operator frees space on n1");
        } else if driver.has_fault {
            driver.world.restore(R, &DiskImage::default(), Part::Store);
            driver.tell_of(R, "stops with a current checkpoint, but its store's file is lost");
        }
        Ok(())
    }

    /// Starts R with reverted metadata.
    pub(super) fn restart(self, driver: &mut ScenarioDriver) -> Verdict {
        driver.world.start(R)?;
        if self == Self::SnapshotRestore && driver.has_fault {
            let is_restored = |world: &World| {
                world.status(R).is_some_and(|n1| n1.applied.last.index == n1.snapshot)
            };
            // Before that the store is empty, and an unguarded sweep would remove every copy.
            if driver.mode == Mode::On {
                driver.until("n1 restores its snapshot", SECOND, is_restored)?;
            } else if !driver.world.run_without_broker(R, is_restored, SECOND)? {
                return Err(off_plot("n1 does not restore its snapshot"));
            }
            driver.tell_of(R, "restores its store from the snapshot");
        }
        Ok(())
    }
}

/// Makes R take a snapshot of the current state, and no later one.
fn take_snapshot(driver: &mut ScenarioDriver) -> Verdict {
    for entries in [1, u64::MAX] {
        driver.world.set_snapshots(entries, 0);
        driver.world.crash(R, false);
        driver.world.start(R)?;
        driver.world.run_until_serving()?;
        driver.lead(L)?;
        driver.until_current(R)?;
        driver.world.run_for(SECOND)?;
    }
    let snapshot = driver.world.status(R).map_or(0, |status| status.snapshot.0);
    driver.tell_of(R, format!("has a snapshot of index {snapshot}"));
    Ok(())
}

/// Fills R's disk almost completely, and writes values until its store has used up its reserve.
fn block_checkpoints(driver: &mut ScenarioDriver) -> Verdict {
    driver.lead(L)?;
    driver.until_current(R)?;
    driver.world.run_for(SECOND)?;
    if !driver.has_fault {
        return Ok(());
    }
    let disk = driver.world.disk(R);
    let is_durable = |world: &World| {
        world.status(R).is_some_and(|n1| n1.applied.durable.index >= world.committed_index())
    };
    let mut is_blocked = false;
    for n in 0..VALUES.0 {
        let budget = disk.used() + FREE_BYTES;
        disk.set_budget(Some(budget));
        if !is_blocked {
            let (key, value) = (format!("large-{n}").into(), "v".repeat(VALUES.1).into());
            driver.commit(L, &Command::KvPut { key, value })?;
        }
        is_blocked = !driver.world.run_until_true(is_durable, driver.world.now() + 2 * SECOND)?;
        // The store takes any space that its next page fits into, so it must wait at a large one.
        if is_blocked && disk.used() + FREE_BYTES <= budget {
            break;
        }
    }
    driver.until("n1 reports that its disk is full", 5 * SECOND, |world| {
        world.status(R).is_some_and(|status| status.no_space.is_some())
    })?;
    driver.tell_of(R, "has no disk space for its next checkpoint");
    Ok(())
}

/// Uses up the rest of R's disk, so that its broker fails to write a record and exits.
fn exit_on_full_disk(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.keep_down(R);
    let disk = driver.world.disk(R);
    disk.set_budget(Some(disk.used()));
    if driver.produce(R, "orders", 1)? > 0 || driver.world.is_running(R) {
        return Err(off_plot("n1 survives a write to its full disk"));
    }
    driver.tell_of(R, "has no space for the next record and exits");
    driver.world.run_for(100 * MILLI)
}
