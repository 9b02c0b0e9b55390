//! The partition reconciler's latest results, for status and metrics.

use holdfast_fsm::records::Stamp;
use holdfast_partitions::guard::Keep;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of retained copies that are listed individually.
pub(crate) const LISTED: usize = 100;

/// A copy that is retained although it is not live.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Kept {
    /// Name of its directory.
    pub place: String,
    /// A stable reason code.
    pub reason: &'static str,
    /// An explanation for the operator.
    pub why: String,
    /// True if the cluster can never permit its removal, so an operator must decide.
    pub quarantined: bool,
}

impl Kept {
    pub fn new(place: &str, keep: &Keep) -> Self {
        Self {
            place: place.to_owned(),
            reason: keep.code(),
            why: keep.to_string(),
            quarantined: keep.is_quarantine(),
        }
    }
}

/// The state of this node's partition directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The volume id in hex. It is empty until the partition storage is open.
    pub volume: String,
    /// True once new copies can be created, because the startup sweep has finished or was skipped.
    pub gate_open: bool,
    /// Why copies cannot be created or scanned, if they cannot. It affects the node's health.
    pub(crate) trouble: Option<String>,
    /// Copies that are assigned to this node but not created yet.
    pub missing: u64,
    /// The placements that this node owns, but whose directories have disappeared.
    pub(crate) lost: Arc<BTreeSet<Stamp>>,
    /// Copies that are in use.
    pub live: usize,
    /// Copies that went to the trash since the start.
    pub(crate) trashed: u64,
    /// Entries of the trash.
    pub in_trash: usize,
    /// Copies that are retained for another reason.
    pub kept: Vec<Kept>,
}

/// The partitions of a node that need an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionAlarms {
    /// The partitions whose directories have disappeared, such as `orders/0`.
    pub missing: Vec<String>,
    /// The names of the quarantined directories.
    pub quarantined: Vec<String>,
}

impl super::Node {
    #[doc(hidden)]
    pub fn partition_alarms(&self) -> PartitionAlarms {
        let report = self.report();
        let quarantined = report.kept.iter().filter(|it| it.quarantined);
        PartitionAlarms {
            missing: report.lost.iter().map(|it| it.name.clone()).collect(),
            quarantined: quarantined.map(|it| it.place.clone()).collect(),
        }
    }
}

/// What an operator can do about the missing directory of a partition, such as `orders/0`.
pub fn missing_advice(partition: &str) -> String {
    format!(
        "the directory of {partition} is missing, so it accepts no records. Put it back into data/topics, or run \
         `holdfast partition repair`, which looks for a copy on the other nodes"
    )
}

impl Report {
    /// True if this node owns the placement, but its directory has disappeared.
    pub fn has_lost(&self, placed: &Stamp) -> bool {
        self.lost.contains(placed)
    }

    /// Returns the number of retained copies that need an operator.
    pub fn quarantined(&self) -> usize {
        self.kept.iter().filter(|kept| kept.quarantined).count()
    }

    /// Returns the partition storage alarm, if there is one. It clears automatically.
    pub fn alarm(&self) -> Option<String> {
        let why = self.trouble.as_ref()?;
        Some(format!("{why}; the node retries automatically and continues without them until then"))
    }

    /// For `status`: the first [`LISTED`] kept copies one by one, and counts.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({
            "volume": self.volume,
            "gate_open": self.gate_open,
            "trouble": self.trouble,
            "missing": self.missing,
            "live": self.live,
            "trashed": self.trashed,
            "in_trash": self.in_trash,
            "kept": self.kept.len(),
            "quarantined": self.quarantined(),
            "kept_list": self.kept.iter().take(LISTED).collect::<Vec<_>>(),
        })
    }
}
