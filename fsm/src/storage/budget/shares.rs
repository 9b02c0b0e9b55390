//! The division of one node's budget. Everything here is arithmetic on sizes in bytes.
//!
//! | share | size | reason |
//! |---|---|---|
//! | fixed segments | [`FIXED_SEGMENTS`] for each group | a log preallocates them |
//! | bursts | an eighth of the rest, if the operator has set the budget | no file system enforces a setting |
//! | log | a 24th of what remains, the *usable* space | entries arrive while a snapshot is written |
//! | checkpoints | another 24th | redb reuses a replaced page only after the next checkpoint |
//! | state | the rest | each byte takes its pages in the store, and a place in two snapshots |
//!
//! Invariant: the shares fit into the budget at any density of pages. A compaction, an export, a rebuild or a state that
//! is set aside borrows the space of one snapshot. With snapshots on demand, so does the log for a follower that catches up.
//!
//! Each log has six fixed segments. With a budget below 768 MiB, the default segment shrinks until
//! six take at most an eighth. The log's share is larger while the state is small, and overrides
//! `kept_entries`. Each snapshot gets an extra 1/32 for growth. Of 10 GiB, the fixed segments take
//! 96 MiB, the log and the checkpoints 423 MiB each, and the state 9,299 MiB.
//!
//! Until a node has measured the store's pages, it assumes that they are half empty. A byte of
//! state then takes two bytes in the store and one in each snapshot.

/// Each log has an active segment, two spares and two more that are sealed or kept for reuse. Its share is rounded up.
pub(super) const FIXED_SEGMENTS: u64 = 6;
/// This fraction of the budget is divided even if the fixed segments would take all of it.
const FLEXIBLE_MIN_DIVISOR: u64 = 8;
const BURSTS_DIVISOR: u64 = 8;
/// The log and the checkpoints each get this fraction of the usable space.
const WORKING_DIVISOR: u64 = 24;
/// A snapshot is due when the log has this fraction of the usable space. That leaves a quarter of the log's share for
/// the entries that arrive meanwhile.
const LOG_TARGET_DIVISOR: u64 = 32;
/// The log may also take this fraction of what the state can still grow by. That is a quarter of the space which the two
/// snapshots do not need yet.
const LOG_LOAN_DIVISOR: u64 = 2;
/// A snapshot gets this fraction more than the state, which may still grow a little on a full disk.
const SNAPSHOT_SLACK_DIVISOR: u64 = 32;
/// Sparse pages lower the quota once the state takes this fraction of the usable space. That is well below any quota.
const SPARSE_FROM_DIVISOR: u64 = 32;
/// Dense pages raise it only from this fraction on, because the first rows say little about the later ones.
const DENSE_FROM_DIVISOR: u64 = 8;

/// A *cost* is the disk space that this many bytes of state take.
const COST_UNIT: u64 = 256;
const SNAPSHOTS_COST: u64 = 2 * snapshot_bytes(COST_UNIT);
/// Pages count as half empty until they have been measured.
pub(crate) const HALF_EMPTY_FACTOR: u64 = 2;
const ASSUMED_PAGES_COST: u64 = HALF_EMPTY_FACTOR * COST_UNIT;
/// The measured cost of pages is rounded up to a multiple of this, so that the quota does not follow small changes.
const PAGES_COST_STEP: u64 = 16;

/// The sizes of one group, or their sum.
#[derive(Copy, Clone, Debug, Default)]
pub(in crate::storage) struct Sizes {
    /// The state without its revision history.
    pub(in crate::storage) live: u64,
    pub(in crate::storage) state: u64,
    /// An estimate of the pages that hold the state.
    pub(in crate::storage) pages: u64,
    /// The store's file, which also has free pages.
    pub(in crate::storage) file: u64,
    /// All files but the fixed segments.
    pub(in crate::storage) used: u64,
    /// The group cannot hold its reserve.
    pub(in crate::storage) is_low: bool,
}

impl Sizes {
    pub(super) const fn plus(self, other: &Self) -> Self {
        Self {
            live: self.live + other.live,
            state: self.state + other.state,
            pages: self.pages + other.pages,
            file: self.file + other.file,
            used: self.used + other.used,
            is_low: self.is_low || other.is_low,
        }
    }
}

/// The space to hold for one snapshot of a state.
pub(in crate::storage) const fn snapshot_bytes(state: u64) -> u64 {
    state + state / SNAPSHOT_SLACK_DIVISOR
}

pub(crate) fn scaled(bytes: u64, by: u64, per: u64) -> u64 {
    u64::try_from(u128::from(bytes) * u128::from(by) / u128::from(per.max(1))).unwrap_or(u64::MAX)
}

/// The share of the state and its snapshots.
const fn state_share(usable: u64) -> u64 {
    usable - 2 * (usable / WORKING_DIVISOR)
}

/// The size of the largest state that fits, with its revision history.
pub(super) fn largest_state(usable: u64, cost: u64) -> u64 {
    scaled(state_share(usable), COST_UNIT, cost)
}

/// The size from which the pages of a state are worth measuring.
pub(super) const fn measured_from(usable: u64) -> u64 {
    usable / SPARSE_FROM_DIVISOR
}

/// What the division depends on besides the budget.
#[derive(Copy, Clone, Debug)]
pub(super) struct Layout {
    pub(super) groups: u64,
    pub(super) segment_bytes: u64,
    /// The operator has set the budget.
    pub(super) is_set: bool,
    /// The sum of all groups.
    pub(super) all: Sizes,
}

impl Layout {
    /// The budget without the fixed segments.
    pub(super) fn flexible(&self, budget: u64) -> u64 {
        let fixed = self.groups * FIXED_SEGMENTS * self.segment_bytes;
        budget.saturating_sub(fixed).max(budget / FLEXIBLE_MIN_DIVISOR)
    }

    pub(super) fn usable(&self, budget: u64) -> u64 {
        let flexible = self.flexible(budget);
        flexible - if self.is_set { flexible / BURSTS_DIVISOR } else { 0 }
    }

    /// The cost of this node's state, in its pages and in two snapshots.
    pub(super) fn cost(&self, usable: u64) -> u64 {
        let Sizes { state, pages, file, .. } = self.all;
        if state <= measured_from(usable) {
            return SNAPSHOTS_COST + ASSUMED_PAGES_COST;
        }
        let pages_cost = (COST_UNIT * pages).div_ceil(state).next_multiple_of(PAGES_COST_STEP);
        let cautious = SNAPSHOTS_COST + pages_cost.max(ASSUMED_PAGES_COST);
        // An operator who sets a budget expects a quota that does not rise.
        if self.is_set || state <= usable / DENSE_FROM_DIVISOR {
            return cautious;
        }
        // Dense pages help only as far as the file is small too, because its free pages cannot hold a snapshot.
        let for_snapshots = (usable - usable / WORKING_DIVISOR).saturating_sub(file);
        let beside_file = scaled(state_share(usable), SNAPSHOTS_COST, for_snapshots);
        (SNAPSHOTS_COST + pages_cost).max(beside_file).min(cautious)
    }

    /// The size at which the log of one group needs a snapshot.
    pub(super) fn log_share(&self, usable: u64) -> u64 {
        let growth = largest_state(usable, self.cost(usable)).saturating_sub(self.all.state);
        (usable / LOG_TARGET_DIVISOR + growth / LOG_LOAN_DIVISOR) / self.groups
    }

    /// The space for the store of a group with these pages, and for its ballast. It includes the checkpoints' share.
    pub(super) fn store_share(&self, usable: u64, pages: u64) -> u64 {
        // A file that has grown raises the cost, so the state can already be larger than that cost allows.
        let state = largest_state(usable, self.cost(usable)).max(self.all.state);
        let snapshots = 2 * snapshot_bytes(state);
        let stores = (usable - usable / WORKING_DIVISOR).saturating_sub(snapshots);
        pages + stores.saturating_sub(self.all.pages) / self.groups
    }
}
