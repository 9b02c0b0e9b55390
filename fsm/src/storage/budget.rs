//! Divides a node's disk among the data of its clients and everything that follows from it.
//!
//! Invariant: a state at its largest size leaves room for its pages, two snapshots, a log and a checkpoint. A compaction
//! or an export borrows the space of one snapshot.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Each log has an active segment, two spares and two more that are sealed or kept for reuse. Its share is rounded up.
const FIXED_SEGMENTS: u64 = 6;
/// Stands for a disk without a known size.
const UNLIMITED: u64 = 1 << 50;

/// The disk space that all groups of a node share.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct DiskBudget {
    setting: Option<u64>,
    pub(super) segment_bytes: u64,
    groups: Mutex<BTreeMap<u64, Sizes>>,
    /// The size of the temporary files of exports.
    pub(super) exports: AtomicU64,
}

/// The sizes of one group, or their sum, in bytes.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct Sizes {
    /// The state without its revision history.
    pub(super) live: u64,
    pub(super) state: u64,
    /// An estimate of the pages that hold the state.
    pub(super) pages: u64,
    /// The store's file, which also has free pages.
    pub(super) file: u64,
    /// All files but the fixed segments.
    pub(super) used: u64,
}

/// A node's data and its limits, in bytes.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct DiskUsage {
    pub budget: u64,
    /// The data of all groups, without revision history.
    pub live: u64,
    /// Growth is rejected once `live` reaches this.
    pub quota: u64,
    /// The most revision history that the disk allows.
    pub history_limit: u64,
    /// The state of this group, with revision history.
    pub state: u64,
    /// The disk space of this group's store file.
    pub file: u64,
}

/// One group's part of the budget, in bytes.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct Shares {
    pub(super) usage: DiskUsage,
    /// The budget without the fixed segments.
    pub(super) flexible: u64,
    pub(super) log: u64,
    /// The store's file with its ballast.
    pub(super) store: u64,
    /// What is left of a budget that the operator has set.
    pub(super) unused: u64,
    /// The state is so large that the density of its pages decides the quota.
    pub(super) needs_density: bool,
}

/// The space to hold for one snapshot of a state, which may still grow a little on a full disk.
pub(super) const fn snapshot_bytes(state: u64) -> u64 {
    state + state / 32
}

pub(super) fn scaled(bytes: u64, by: u64, per: u64) -> u64 {
    u64::try_from(u128::from(bytes) * u128::from(by) / u128::from(per.max(1))).unwrap_or(u64::MAX)
}

impl Shares {
    fn of((budget, is_set): (u64, bool), fixed: u64, groups: u64, own: Sizes, all: Sizes) -> Self {
        let flexible = budget.saturating_sub(fixed).max(budget / 8);
        let unused = if is_set { flexible.saturating_sub(all.used) } else { UNLIMITED };
        // No file system enforces a setting, so an eighth stays unassigned for the bursts that exceed a share.
        let flexible = if is_set { flexible / 8 * 7 } else { flexible };
        // The log and the checkpoints each keep this much beside the largest state.
        let working = flexible / 24;
        // In sixteenths of the state, two snapshots take 33. Pages take 32 if they are half empty.
        let fitting = |bytes: u64, sixteenths: u64| bytes / sixteenths * 16;
        // A budget that the operator has set gives a fixed quota.
        let needs_density = !is_set && all.state > flexible / 8;
        let pages = if needs_density { (16 * all.pages).div_ceil(all.state) } else { 32 };
        let largest = fitting(flexible - 2 * working, 33 + pages)
            .min(fitting((flexible - working).saturating_sub(all.file), 33))
            .max(fitting(flexible - 2 * working, 33 + 32));
        let quota = largest - largest / 32;
        // History leaves a third unused, so that an export fits without borrowing.
        let history_limit = (largest / 3 * 2).saturating_sub(all.live).max(largest - quota);
        let stores = flexible - working - 2 * snapshot_bytes(largest);
        let Sizes { state, file, .. } = own;
        Self {
            usage: DiskUsage { budget, live: all.live, quota, history_limit, state, file },
            flexible,
            // Until the state is that large, the log may use a quarter of the space of its snapshots.
            log: (working * 3 / 4 + largest.saturating_sub(all.state) / 2) / groups,
            store: own.pages + stores.saturating_sub(all.pages) / groups,
            unused,
            needs_density,
        }
    }
}

impl DiskBudget {
    /// The budget is the size of the volume, or `setting` if that is smaller.
    #[must_use]
    pub fn new(setting: Option<u64>, segment_bytes: u64) -> Self {
        Self { setting, segment_bytes, ..Self::default() }
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<u64, Sizes>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the sizes of a group, and returns its shares.
    pub(super) fn divide(&self, group: u64, own: Sizes, volume: Option<u64>) -> Shares {
        let mut groups = self.groups();
        groups.insert(group, own);
        let sum = |size: fn(&Sizes) -> u64| groups.values().map(size).sum::<u64>();
        let all = Sizes {
            live: sum(|it| it.live),
            state: sum(|it| it.state),
            pages: sum(|it| it.pages),
            file: sum(|it| it.file),
            used: sum(|it| it.used) + self.exports.load(Ordering::Relaxed),
        };
        let budget = self.setting.into_iter().chain(volume).fold(UNLIMITED, u64::min);
        let count = groups.len() as u64;
        let fixed = count * FIXED_SEGMENTS * self.segment_bytes;
        Shares::of((budget, self.setting.is_some()), fixed, count, own, all)
    }

    pub(super) fn leave(&self, group: u64) {
        self.groups().remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(budget: u64, live: u64, percent: u64) -> Shares {
        let pages = live * percent / 100;
        let sizes = Sizes { live, state: live, pages, file: pages, used: 0 };
        DiskBudget::new(None, 16 << 20).divide(0, sizes, Some(budget))
    }

    #[test]
    fn shares_fit_into_any_budget_up_to_the_quota() {
        for (budget, percent) in (27..42).flat_map(|it| [110, 135, 200].map(|by| (1 << it, by))) {
            for live in (0..budget).step_by(usize::try_from(budget / 999).unwrap()) {
                let Shares { usage, log, store, .. } = shares(budget, live, percent);
                let total = (96 << 20) + log + store + 2 * snapshot_bytes(live);
                assert!(live > usage.quota || total <= budget, "{total} of {budget} at {live}");
                assert!(usage.quota >= shares(budget, 0, percent).usage.quota);
            }
        }
    }

    #[test]
    fn dense_pages_raise_the_quota() {
        let quota = |percent| shares(1 << 30, 200 << 20, percent).usage.quota >> 20;
        assert_eq!([200, 135, 110].map(quota), [202, 239, 258]);
    }

    #[test]
    fn groups_share_one_quota() {
        let budget = DiskBudget::new(Some(1 << 30), 0);
        let live =
            |group, live| budget.divide(group, Sizes { live, ..Sizes::default() }, None).usage.live;
        assert_eq!([live(0, 5), live(1000, 7), live(0, 1)], [5, 12, 8]);
        budget.leave(1000);
        assert_eq!(live(0, 1), 1);
    }
}
