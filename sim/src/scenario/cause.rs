//! The four losses with other causes of stale metadata than a power failure.

use super::broker_losses::{discarded_records, fresh_leader, orphan_sweep, stale_cursor};
use super::rollback::Rollback::{DiskFull, SnapshotRestore};
use super::{Scenario, confirmations, deposed};

/// A fault that makes a node's metadata stale.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The node's store is lost, and startup restores it from an older snapshot.
    SnapshotRestore,
    /// The node is a leader that is cut off, and has not noticed that it was deposed.
    StaleLeader,
    /// The node's checkpoints do not fit on its disk, and its process exits.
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
                confirmations::minority_self,
                true,
                "a stale leader deletes the directory of a partition that has just moved to it",
            ),
            ("stale-cursor", Cause::SnapshotRestore) => same(|d| stale_cursor(d, SnapshotRestore)),
            ("stale-cursor", Cause::DiskFull) => same(|d| stale_cursor(d, DiskFull)),
            ("stale-cursor", Cause::StaleLeader) => other(
                deposed::stale_cursor,
                true,
                "a stale leader learns of an attachment late, and starts its cursor at the tail",
            ),
            ("discarded-records", Cause::SnapshotRestore) => {
                same(|d| discarded_records(d, SnapshotRestore))
            }
            ("discarded-records", Cause::DiskFull) => same(|d| discarded_records(d, DiskFull)),
            ("discarded-records", Cause::StaleLeader) => other(
                deposed::discarded_records,
                false,
                "a stale leader discards nothing, because it accepts records only for known topics",
            ),
            ("fresh-leader", Cause::SnapshotRestore) => same(|d| fresh_leader(d, SnapshotRestore)),
            ("fresh-leader", Cause::DiskFull) => same(|d| fresh_leader(d, DiskFull)),
            ("fresh-leader", Cause::StaleLeader) => other(
                deposed::fresh_leader,
                false,
                "a reelected stale leader loses nothing, because its metadata has never reverted",
            ),
            _ => None,
        }
    }
}
