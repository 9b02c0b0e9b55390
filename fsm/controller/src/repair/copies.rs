//! A partition directory, as its node reports it.

use holdfast_fsm::records::Stamp;
use holdfast_partitions::plane::{CopyHistory, Stage};
use serde::{Deserialize, Serialize};

/// When a topic or a placement was created. A later one has a greater age.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")]
pub struct Age {
    /// The state epoch.
    pub epoch: u64,
    /// The index of its entry. A restore continues above all earlier indexes, so this alone names a placement.
    pub incarnation: u64,
}

impl From<(u64, u64)> for Age {
    fn from((epoch, incarnation): (u64, u64)) -> Self {
        Self { epoch, incarnation }
    }
}

impl From<Age> for (u64, u64) {
    fn from(age: Age) -> Self {
        (age.epoch, age.incarnation)
    }
}

/// Returns the age of a stamp.
#[must_use]
pub const fn age(stamp: &Stamp) -> Age {
    Age { epoch: stamp.epoch, incarnation: stamp.incarnation }
}

/// A directory of this cluster or of a related one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionCopy {
    /// The node that has it.
    pub node: String,
    /// The name of the topic.
    pub topic: String,
    /// Which topic of that name it belongs to.
    pub topic_age: Age,
    /// The number of the partition.
    pub partition: u32,
    /// The placement that it was created for.
    pub placed: Age,
    /// The volume that it was created on, if an operator has brought it from another one.
    pub made_on: Option<String>,
    /// The id of the cluster that has last used it, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub made_by: Option<String>,
    /// The number of records, if the node can count them. Zero means that it certainly has none.
    pub length: Option<u64>,
    /// A later placement has taken over from it.
    pub has_moved: bool,
    /// It is in the trash, because the guard has found all its bytes in the copy of a later owner.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_covered: bool,
    /// Its topic was deleted, or its move was aborted.
    pub is_discarded: bool,
    /// Unknown for a first placement that never moved, and for a copy from an earlier release.
    pub history: Option<CopyHistory>,
}

impl PartitionCopy {
    /// The number of its placement.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.placed.incarnation
    }

    /// False only if it is certainly empty.
    #[must_use]
    pub fn has_records(&self) -> bool {
        self.length != Some(0)
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        self.history.map(|history| history.stage)
    }

    pub(super) fn was_opened(&self) -> bool {
        matches!(self.stage(), Some(Stage::Opened { .. }))
    }

    /// The placement that it was being copied from, if it was never opened.
    #[must_use]
    pub fn source(&self) -> Option<u64> {
        match self.stage()? {
            Stage::Arriving { source } => Some(source),
            Stage::Opened { .. } => None,
        }
    }

    pub(super) fn successor(&self) -> Option<u64> {
        match self.stage()? {
            Stage::Opened { successor } => successor,
            Stage::Arriving { .. } => None,
        }
    }
}
