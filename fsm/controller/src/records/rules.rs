//! The cluster rules: what an operator allows the cluster to do automatically.

use super::{Codec, checked, stored};
use crate::Context;
use holdfast_consensus::Micros;
use holdfast_consensus::replica::PROMISE_MAX;
use holdfast_fsm::mvcc::Retention;
use holdfast_fsm::{ReadError, View};
use serde::{Deserialize, Serialize};

/// The shortest silence after which a member may be replaced automatically, in seconds. A reboot or
/// attaching a volume can take this long.
pub const SILENCE_MIN: u64 = 60;
/// The default age limit of the revision history. Kubernetes needs up to ten minutes.
pub const HISTORY_MS: u64 = 15 * 60_000;
/// The default size limit of the revision history.
pub const HISTORY_BYTES: u64 = 256 << 20;
/// A compaction does not end an open watcher that lags by less than this.
const WATCHER_GRACE: Micros = 10_000_000;

/// What happens to an empty node whose name is not a member's.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum Joining {
    /// Wait for `holdfast cluster join`
    #[default]
    Ask,
    /// Add it as a learner
    Learner,
    /// Add it, and promote it and all other learners to voters once they have caught up
    Voter,
}

/// The cluster rules. Rules added by a later build are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rules {
    /// Whether empty nodes join automatically.
    pub join: Joining,
    /// The seconds of silence after which an empty node replaces the member with the same name.
    pub replace_after_s: Option<u64>,
    /// The duration of the leader's read lease, in milliseconds.
    pub lease_reads_ms: Option<u64>,
    /// The names of the members that should lead whenever one of them can.
    pub prefer_leaders: Vec<String>,
    /// The minimum time for which a tombstone is kept.
    pub keep_tombstones_ms: Kept,
    /// Whether the store rejects an assignment to a removed member. It is on by default.
    pub check_owners: bool,
    /// Whether every child topic avoids the nodes of its parent. A topic that was created together
    /// with its link does so in any case.
    pub separate_children: bool,
    /// Whether a new voter starts a rebalance.
    pub rebalance_on_join: bool,
    /// Whether a node is ready only after its first sweep of the partition directories.
    pub ready_after_sweep: bool,
    /// How long a replaced revision stays readable. `None` is [`HISTORY_MS`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_history_ms: Option<u64>,
    /// The maximum size of the revision history. `None` is [`HISTORY_BYTES`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_history_bytes: Option<u64>,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            join: Joining::default(),
            replace_after_s: None,
            lease_reads_ms: None,
            prefer_leaders: Vec::new(),
            keep_tombstones_ms: Kept::default(),
            check_owners: true,
            separate_children: false,
            rebalance_on_join: false,
            ready_after_sweep: false,
            keep_history_ms: None,
            keep_history_bytes: None,
        }
    }
}

/// A retention time in milliseconds. `None` means forever.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept(pub Option<u64>);

impl Default for Kept {
    /// One week, because a broker that uses HTTP may be down for longer than a weekend.
    fn default() -> Self {
        Self(Some(7 * 86_400_000))
    }
}

impl Codec for Rules {}

impl Rules {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/members";

    /// Decodes the rules. Invalid rules allow nothing, not even the removal of tombstones.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Self {
        Self::decode(bytes)
            .unwrap_or_else(|_| Self { keep_tombstones_ms: Kept(None), ..Self::default() })
    }

    /// Reads the rules from the local replica.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View) -> Result<Self, ReadError> {
        Ok(stored(view, Self::KEY)?.as_deref().map(Self::parse).unwrap_or_default())
    }

    /// Like [`Rules::read`], and warns if the record is invalid.
    pub(crate) fn load(cx: &mut Context<'_>) -> Result<Self, ReadError> {
        let bytes = checked::<Self>(cx, Self::KEY, "holdfast cluster rules")?;
        Ok(bytes.as_deref().map(Self::parse).unwrap_or_default())
    }

    /// Returns the lease that each member grants the leader, or zero if leases are off.
    #[must_use]
    pub fn lease(&self) -> Micros {
        self.lease_reads_ms.unwrap_or(0).saturating_mul(1000).min(PROMISE_MAX)
    }

    /// Returns how much revision history to keep.
    #[must_use]
    pub fn retention(&self) -> Retention {
        let age = self.keep_history_ms.unwrap_or(HISTORY_MS).saturating_mul(1000);
        let bytes = self.keep_history_bytes.unwrap_or(HISTORY_BYTES);
        Retention { age, bytes, grace: WATCHER_GRACE.min(age) }
    }

    /// Like [`Rules::retention`], but within the disk budgets of the voters.
    #[must_use]
    pub fn retention_in(&self, view: &View) -> Retention {
        let (keep, usage) = (self.retention(), view.disk_usage());
        Retention { bytes: usage.map_or(keep.bytes, |it| it.history_limit.min(keep.bytes)), ..keep }
    }

    /// Returns the silence after which a member is replaced, or `None` if that is not allowed.
    #[must_use]
    pub fn replace_after(&self) -> Option<Micros> {
        self.replace_after_s.map(|seconds| seconds.max(SILENCE_MIN).saturating_mul(1_000_000))
    }
}
