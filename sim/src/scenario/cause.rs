//! The four losses with other causes of stale metadata than a power failure.

use super::broker_losses::{L, M, discarded_records, fresh_leader, orphan_sweep, stale_cursor};
use super::rollback::Rollback::{DiskFull, SnapshotRestore};
use super::{Choices, Mode, Report, Scenario, ScenarioDriver, Verdict, deposed};

/// A fault that makes a node's metadata stale.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The node's store is lost, and startup restores it from an older snapshot.
    SnapshotRestore,
    /// A leader is cut off, and has not noticed that it was deposed.
    StaleLeader,
    /// The node's checkpoints do not fit on its disk, and it restarts.
    DiskFull,
}

impl Cause {
    /// Every cause.
    pub const ALL: [Self; 3] = [Self::SnapshotRestore, Self::StaleLeader, Self::DiskFull];

    /// Returns the cause's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SnapshotRestore => "snapshot-restore",
            Self::StaleLeader => "stale-leader",
            Self::DiskFull => "disk-full",
        }
    }
}

impl Scenario {
    /// Returns this scenario with another cause, or `None` if it is not one of the four losses.
    #[must_use]
    pub fn caused_by(&self, cause: Cause) -> Option<Self> {
        let same = |program| Some(Self { program, ..*self });
        let other = |program, loss, summary| Some(Self { program, loss, summary, ..*self });
        match (self.name, cause) {
            ("orphan-sweep", Cause::SnapshotRestore) => same(|d| orphan_sweep(d, SnapshotRestore)),
            ("orphan-sweep", Cause::DiskFull) => same(|d| orphan_sweep(d, DiskFull)),
            ("orphan-sweep", Cause::StaleLeader) => other(
                |d| deposed::orphan_sweep(d, L),
                true,
                "a stale leader reports an outdated move, and its follower deletes the last copy",
            ),
            ("stale-cursor", Cause::SnapshotRestore) => same(|d| stale_cursor(d, SnapshotRestore)),
            ("stale-cursor", Cause::DiskFull) => same(|d| stale_cursor(d, DiskFull)),
            ("stale-cursor", Cause::StaleLeader) => other(
                |d| deposed::stale_cursor(d, L),
                false,
                "a stale leader loses nothing, because its metadata is as new as its cursor",
            ),
            ("discarded-records", Cause::SnapshotRestore) => {
                same(|d| discarded_records(d, SnapshotRestore))
            }
            ("discarded-records", Cause::DiskFull) => same(|d| discarded_records(d, DiskFull)),
            ("discarded-records", Cause::StaleLeader) => other(
                |d| deposed::discarded_records(d, L),
                false,
                "a stale leader discards nothing, because it accepts records only for known topics",
            ),
            ("fresh-leader", Cause::SnapshotRestore) => same(|d| fresh_leader(d, SnapshotRestore)),
            ("fresh-leader", Cause::DiskFull) => same(|d| fresh_leader(d, DiskFull)),
            ("fresh-leader", Cause::StaleLeader) => other(
                |d| deposed::fresh_leader(d, L),
                false,
                "a reelected stale leader loses nothing, because its metadata has never reverted",
            ),
            _ => None,
        }
    }

    /// Runs the controls of one of the four losses: the same steps without the fault and, for a
    /// stale leader, with a follower isolated in its place. They must lose nothing in any mode.
    #[doc(hidden)]
    #[must_use]
    pub fn controls(&self, cause: Cause, mode: Mode) -> Vec<Report> {
        let follower: Option<fn(&mut ScenarioDriver, usize) -> Verdict> = match (self.name, cause) {
            ("orphan-sweep", Cause::StaleLeader) => Some(deposed::orphan_sweep),
            ("stale-cursor", Cause::StaleLeader) => Some(deposed::stale_cursor),
            ("discarded-records", Cause::StaleLeader) => Some(deposed::discarded_records),
            ("fresh-leader", Cause::StaleLeader) => Some(deposed::fresh_leader),
            _ => None,
        };
        let run = |has_fault, program: &dyn Fn(&mut ScenarioDriver) -> Verdict| {
            let mut driver = ScenarioDriver::new(mode, Choices::new(0), false);
            driver.has_fault = has_fault;
            let violation = program(&mut driver).err();
            driver.end(violation)
        };
        let without_fault = self.caused_by(cause).map(|cell| run(false, &cell.program));
        let isolated = follower.map(|program| run(true, &|driver| program(driver, M)));
        without_fault.into_iter().chain(isolated).collect()
    }
}
