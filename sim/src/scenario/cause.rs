//! The four losses with other causes of stale metadata than a power failure.

use super::broker_losses::{L, discarded_records, fresh_leader, orphan_sweep, stale_cursor};
use super::rollback::Rollback::{DiskFull, SnapshotRestore};
use super::{Scenario, deposed};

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
}

#[cfg(test)]
mod tests {
    use super::super::{Choices, Mode, ScenarioDriver, Verdict, broker_losses::M, named};
    use super::*;

    /// Returns the number of records lost in each mode, with the seed of the book's table.
    fn lost(has_fault: bool, program: impl Fn(&mut ScenarioDriver) -> Verdict) -> [usize; 4] {
        Mode::ALL.map(|mode| {
            let mut driver = ScenarioDriver::new(mode, Choices::new(0), false);
            driver.has_fault = has_fault;
            let violation = program(&mut driver).err();
            let report = driver.end(violation);
            assert_eq!(report.violation, None, "{mode:?}: {:#?}", report.story);
            assert!(report.due > 0, "no record was expected");
            report.lost.len()
        })
    }

    #[test]
    fn each_cell_loses_records_only_with_its_fault() {
        for (name, restarted, deposed) in [
            ("orphan-sweep", [20, 0, 0, 0], [20, 20, 0, 0]),
            ("stale-cursor", [60, 0, 0, 0], [0; 4]),
            ("discarded-records", [20, 0, 0, 0], [0; 4]),
            ("fresh-leader", [60, 60, 0, 0], [0; 4]),
        ] {
            for cause in Cause::ALL {
                let cell = named(name).and_then(|s| s.caused_by(cause)).expect("a loss");
                let expected = if cause == Cause::StaleLeader { deposed } else { restarted };
                assert_eq!(lost(false, cell.program), [0; 4], "{name} without {cause:?}");
                assert_eq!(lost(true, cell.program), expected, "{name} with {cause:?}");
                assert_eq!(cell.loss, expected[0] > 0, "{name} with {cause:?}");
            }
        }
        assert!(named("recreated").is_some_and(|s| s.caused_by(Cause::DiskFull).is_none()));
    }

    #[test]
    fn isolated_follower_in_place_of_the_stale_leader_loses_nothing() {
        use deposed::{discarded_records, fresh_leader, orphan_sweep, stale_cursor};
        for program in [orphan_sweep, stale_cursor, discarded_records, fresh_leader] {
            assert_eq!(lost(true, |driver| program(driver, M)), [0; 4]);
        }
    }
}
