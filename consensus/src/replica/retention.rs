//! The size of the log in bytes: when it requires a snapshot, and how much of it stays afterwards
//! (Raft dissertation 5.1.2).
//!
//! The **limit** is the size of the state, or [`SnapshotPolicy::min_log_bytes`] if that is larger. A
//! snapshot is due once it would release that much log, so snapshots write no more than the log
//! does. That much of the newest log stays for lagging followers. A disk budget can lower the limit.
//! With snapshots on demand, a checkpoint takes the place of the snapshot.
//! Sizes are those of whole segments, because padding can far exceed small entries.
//!
//! | trigger | a standing snapshot is due when |
//! |---|---|
//! | entry count | `snapshot_entries` entries have been applied since the last snapshot. If that setting is absent, the count is 8,192, and the entries must also be as large as the state or fill their share of memory. |
//! | log size | The log since the last snapshot has reached the log limit. |
//! | low disk space | Less than twice the log limit is free, and a snapshot would release enough log to be worth writing. |
//! | smaller state | The state has shrunk well below the last snapshot, and the store is idle or short of space. |
//! | corruption | The last snapshot is unreadable. |
//!
//! After a snapshot, a cooldown postpones the next one, unless the log grows too large meanwhile.
//! The members use different cooldowns, so that a quorum is rarely busy with snapshots at the same
//! time.
//!
//! With snapshots on demand, the log may take the space that the disk budget sets aside for a
//! second snapshot while a follower catches up. A follower whose link is faster than the log grows
//! therefore catches up at any fill up to the quota. If the log passes a snapshot all the same, the
//! leader aborts its transfer and writes a new one.

use super::{Replica, ReplicaConfig};
use crate::traits::{LogReader, LogSpace, LogStore, StateMachine};
use crate::types::{Index, MemberId, Micros};

/// The leader retains this many times the limit for a follower that is catching up.
const CATCH_UP_FACTOR: u64 = 3;
/// A follower that has not responded for this long is not catching up.
const FOLLOWER_SILENT: Micros = 5_000_000;
/// A disk is filling once less than this many times the limit is available.
const HEADROOM_FACTOR: u64 = 2;
/// On a filling disk, a snapshot must still release this fraction of its own size.
const EARLY_SHARE: u64 = 4;
/// A log below this fraction of the minimum is too small to be the reason for a full disk.
const NEGLIGIBLE_SHARE: u64 = 32;

/// How the size of the log combines with the entry counts of [`ReplicaConfig`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotPolicy {
    /// The log may grow by this many bytes between snapshots even if the state is smaller.
    pub min_log_bytes: u64,
    /// Take a snapshot after `snapshot_entries` entries even if they are smaller than the state.
    pub fixed_snapshot_entries: bool,
    /// Retain `kept_entries` entries whatever their size, unless the disk is filling up.
    pub fixed_kept_entries: bool,
    /// A state that is larger than its log waits for at most this many entries, which bounds the log's index.
    pub max_log_entries: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self {
            min_log_bytes: 32 << 20,
            fixed_snapshot_entries: false,
            fixed_kept_entries: false,
            max_log_entries: u64::MAX,
        }
    }
}

impl SnapshotPolicy {
    /// The policy for these entry counts, where a count is fixed if it differs from its default.
    /// The default of `kept_entries` is `snapshot_entries`.
    #[must_use]
    pub fn for_counts(snapshot_entries: u64, kept_entries: u64) -> Self {
        let default = ReplicaConfig::new(MemberId(0)).snapshot_entries;
        Self {
            fixed_snapshot_entries: snapshot_entries != default,
            fixed_kept_entries: kept_entries != snapshot_entries,
            ..Self::default()
        }
    }
}

/// How urgently the log should release disk space.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Pressure {
    None,
    Filling,
    Full,
}

/// The use of the state machine's reserved space for a snapshot that does not fit otherwise.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Loan {
    None,
    /// The next snapshot starts by releasing the reserve.
    Wanted,
    /// The reserve is released. No spare segment or new reserve may take that space.
    Active,
}

pub(super) struct Retention {
    policy: SnapshotPolicy,
    /// As of the last log job. The size of each segment includes all older segments.
    space: Option<LogSpace>,
    /// The value of [`StateMachine::growth`] that corresponds to the newest snapshot.
    pub(super) snapshot_growth: i64,
    /// Snapshots that failed for lack of space since the last one was published.
    failures: u32,
    pub(super) loan: Loan,
}

impl Retention {
    pub(super) fn new(config: &ReplicaConfig, reader: &impl LogReader) -> Self {
        let policy = SnapshotPolicy::for_counts(config.snapshot_entries, config.kept_entries);
        let mut retention =
            Self { policy, space: None, snapshot_growth: 0, failures: 0, loan: Loan::None };
        retention.measure(reader);
        retention
    }

    /// Reads the log's size. No log job may be running, so that the result is deterministic.
    pub(super) fn measure(&mut self, reader: &impl LogReader) {
        self.space = reader.space();
        let mut total = 0u64;
        for (_, bytes) in self.space.iter_mut().flat_map(|space| &mut space.segments) {
            total = total.saturating_add(*bytes);
            *bytes = total;
        }
    }

    /// Records that a snapshot was published.
    pub(super) fn published(&mut self, growth: i64) {
        (self.snapshot_growth, self.failures) = (growth, 0);
        if self.loan == Loan::Wanted {
            self.loan = Loan::None;
        }
    }

    /// Discards any growth so far, because it is replayed or already in the snapshot. A size that is too small only
    /// makes a snapshot due early, but one that is too large would loosen the log's limit.
    pub(super) const fn discard_growth(&mut self, growth: i64) {
        if growth.wrapping_sub(self.snapshot_growth) > 0 {
            self.snapshot_growth = growth;
        }
    }

    fn segments(&self) -> &[(Index, u64)] {
        self.space.as_ref().map_or(&[], |space| &space.segments)
    }

    /// The bytes that a compaction through `index` would release.
    fn bytes_through(&self, index: Index) -> u64 {
        let segments = self.segments();
        let count = segments.partition_point(|(last, _)| *last <= index);
        segments[..count].last().map_or(0, |(_, total)| *total)
    }

    /// The highest compaction bound that retains at least `bytes` before `snapshot`.
    fn bound_retaining(&self, bytes: u64, snapshot: Index) -> Index {
        let excess = self.bytes_through(snapshot).saturating_sub(bytes);
        let segments = self.segments();
        let count = segments.partition_point(|(_, total)| *total <= excess);
        segments[..count].last().map_or(Index(0), |(last, _)| snapshot.min(*last))
    }

    fn negligible_bytes(&self) -> u64 {
        (self.policy.min_log_bytes / NEGLIGIBLE_SHARE).max(1)
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Replaces the default policy, which is [`SnapshotPolicy::for_counts`] of the configuration.
    pub const fn set_snapshot_policy(&mut self, policy: SnapshotPolicy) {
        self.retention.policy = policy;
    }

    /// The size that a snapshot would have now: that of the newest one, plus the growth since then. Growth before the
    /// last start is not known, so a restart can make a snapshot due early.
    fn state_bytes(&self) -> u64 {
        if let Some(plan) = self.apply.plan.filter(|plan| plan.snapshots_on_demand) {
            return plan.state_bytes;
        }
        let growth = M::growth(&self.view).wrapping_sub(self.retention.snapshot_growth);
        self.newest_snapshot.as_ref().map_or(0, |meta| meta.bytes.saturating_add_signed(growth))
    }

    fn log_limit(&self) -> u64 {
        self.limit_for(self.state_bytes())
    }

    fn limit_for(&self, state_bytes: u64) -> u64 {
        self.unbudgeted_limit_for(state_bytes).min(self.log_share())
    }

    fn unbudgeted_limit_for(&self, state_bytes: u64) -> u64 {
        let target = self.apply.plan.map_or(u64::MAX, |plan| plan.log_target);
        state_bytes.min(target).max(self.retention.policy.min_log_bytes)
    }

    /// The most log that the disk budget allows for a follower that is catching up.
    fn catch_up_share(&self) -> u64 {
        let loan = self.apply.plan.map_or(0, |plan| plan.log_loan);
        self.log_share().saturating_add(loan.saturating_sub(self.uncovered_bytes()))
    }

    /// The log that the leader retains for such a follower, given a multiple of the limit.
    fn catch_up_bytes(&self, factor: u64) -> u64 {
        let limit = self.unbudgeted_limit_for(self.state_bytes());
        limit.saturating_mul(factor).min(self.catch_up_share())
    }

    fn log_share(&self) -> u64 {
        self.apply.plan.map_or(u64::MAX, |plan| plan.log_share.max(1))
    }

    /// True if the log can continue only in its own segments. With a plan, the space for the
    /// snapshot that releases them is reserved.
    pub(super) fn must_reuse_segments(&self) -> bool {
        // The log itself reports this only in its last segment, which may not outlast a snapshot.
        let available = self.retention.space.as_ref().and_then(|space| space.available);
        let segment = self.retention.segments().first().map_or(0, |(_, bytes)| *bytes);
        let is_full = self.log.low_disk || available.is_some_and(|bytes| bytes < segment);
        is_full && self.apply.plan.is_some()
    }

    /// The bytes that only a new snapshot or checkpoint can release.
    fn uncovered_bytes(&self) -> u64 {
        let applied = self.retention.bytes_through(self.apply.applied.last.index);
        applied.saturating_sub(self.retention.bytes_through(self.covered_index()))
    }

    fn pressure(&self) -> Pressure {
        let retention = &self.retention;
        let available = retention.space.as_ref().and_then(|space| space.available);
        let is_filling = |bytes| bytes < self.log_limit().saturating_mul(HEADROOM_FACTOR);
        if self.must_reuse_segments() {
            Pressure::Full
        } else if retention.bytes_through(self.apply.applied.last.index)
            < retention.negligible_bytes()
        {
            Pressure::None
        } else if self.is_low_on_disk() {
            Pressure::Full
        } else if retention.failures > 0 || available.is_some_and(is_filling) {
            Pressure::Filling
        } else {
            Pressure::None
        }
    }

    /// True if the log is so large that a snapshot or a checkpoint is due, however few entries it holds.
    pub(super) fn log_needs_release(&self) -> bool {
        let (since, state) = (self.uncovered_bytes(), self.state_bytes());
        let early = match self.pressure() {
            Pressure::None => u64::MAX,
            Pressure::Full if self.must_reuse_segments() => 0,
            _ => (state / EARLY_SHARE).max(self.retention.negligible_bytes()),
        };
        since > 0 && since >= early.min(self.limit_for(self.staggered(state)))
    }

    pub(super) fn log_index_is_full(&self) -> bool {
        let uncovered = self.apply.applied.last.index.0.saturating_sub(self.covered_index().0);
        uncovered >= self.retention.policy.max_log_entries
    }

    /// True if the entry count alone does not justify a snapshot, because it would write more than
    /// the log has since the last one.
    pub(super) fn state_outweighs_log(&self) -> bool {
        !self.retention.policy.fixed_snapshot_entries
            && self.retention.space.is_some()
            && !self.log_index_is_full()
            && self.state_bytes() > self.uncovered_bytes().max(self.build.applied_weight)
    }

    /// Returns the index through which the log exceeds its size limit, at most `snapshot`.
    pub(super) fn excess_through(&self, snapshot: Index) -> Index {
        let (limit, since) = (self.log_limit(), self.uncovered_bytes());
        let (usual, catching_up) = match self.pressure() {
            Pressure::None if self.retention.policy.fixed_kept_entries => {
                (u64::MAX, self.catch_up_share())
            }
            Pressure::None => (
                limit.saturating_sub(since).max(self.limit_for(0)),
                self.catch_up_bytes(CATCH_UP_FACTOR),
            ),
            // Watches read the log too, so the newest segment stays while writes continue.
            Pressure::Filling => (self.retention.negligible_bytes(), self.catch_up_bytes(1)),
            Pressure::Full => (0, 0),
        };
        // Segments are retained whole, so at least one stays.
        let share = self.log_share().saturating_sub(since).max(1);
        let wanted = self.retention.bound_retaining(usual.min(share), snapshot);
        if wanted == Index(0) {
            return wanted;
        }
        let spared = self.slowest_follower().map_or(wanted, |index| index.min(wanted));
        spared.max(self.retention.bound_retaining(catching_up, snapshot))
    }

    /// The lowest index after which any member may continue from this log, within the log's limits. That includes one
    /// that is away.
    pub(super) fn needed_by_members(&self) -> Index {
        let oldest = self.core.last().index.0.saturating_sub(self.retention.policy.max_log_entries);
        let within = |index: Index, bytes| {
            index
                .max(self.retention.bound_retaining(bytes, self.covered_index()))
                .max(Index(oldest))
        };
        let by_any = within(self.replicated.through, self.log_limit());
        let bytes = self.catch_up_bytes(CATCH_UP_FACTOR);
        self.slowest_follower().map_or(by_any, |index| within(index, bytes).min(by_any))
    }

    /// The lowest index after which a responsive follower will continue from this log.
    fn slowest_follower(&self) -> Option<Index> {
        let peers = self.core.peers(self.now).into_iter();
        peers
            .filter(|peer| peer.silent.is_some_and(|silent| silent < FOLLOWER_SILENT))
            .map(|peer| self.continues_after(&peer))
            .filter(|index| index.next() >= self.core.first())
            .min()
    }

    /// A snapshot did not fit on the disk. Returns true if it should be retried at once in the state
    /// machine's reserve.
    pub(super) fn request_loan(&mut self) -> bool {
        let since = self.uncovered_bytes();
        if since < self.retention.negligible_bytes() || self.retention.loan == Loan::Active {
            return false;
        }
        self.retention.failures = self.retention.failures.saturating_add(1);
        let request = LoanRequest {
            state_bytes: self.state_bytes(),
            log_bytes: since,
            replaced_bytes: self.newest_snapshot.as_ref().map_or(0, |meta| meta.bytes),
            is_log_full: self.must_reuse_segments(),
            failures: self.retention.failures,
        };
        let is_granted = request.is_granted();
        if is_granted {
            self.retention.loan = Loan::Wanted;
        }
        is_granted
    }
}

/// A snapshot that has not fitted, and asks for the state machine's reserve.
struct LoanRequest {
    state_bytes: u64,
    /// The log that the snapshot would release.
    log_bytes: u64,
    /// The snapshot that it would replace.
    replaced_bytes: u64,
    is_log_full: bool,
    failures: u32,
}

impl LoanRequest {
    /// The snapshot must release at least as much as it takes. Loans become rarer while they fail, because another
    /// process could take the space during each one.
    fn is_granted(&self) -> bool {
        // A full log has no other way to continue, so the replaced snapshot counts too.
        let replaced = if self.is_log_full { self.replaced_bytes } else { 0 };
        self.log_bytes.saturating_add(replaced) >= self.state_bytes
            && self.failures.is_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loan_must_release_what_it_takes() {
        for (log_bytes, is_log_full, failures, expected) in [
            (1000, false, 1, true),
            (999, false, 1, false),
            (100, true, 1, true),
            (99, true, 1, false),
            (1000, false, 2, true),
            (1000, false, 3, false),
            (100, true, 3, false),
            (100, true, 4, true),
        ] {
            let request = LoanRequest {
                state_bytes: 1000,
                log_bytes,
                replaced_bytes: 900,
                is_log_full,
                failures,
            };
            assert_eq!(request.is_granted(), expected, "{log_bytes} {is_log_full} {failures}");
        }
    }
}
