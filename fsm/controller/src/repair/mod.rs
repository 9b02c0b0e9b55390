//! Compares the metadata with the partition directories of all nodes, and plans a repair.
//!
//! A repair only changes which copy is served. It deletes none: the others stay quarantined, or in the trash.

mod choices;
mod copies;
mod lineage;
mod planner;
mod verdict;

pub use choices::{Choices, Source};
pub use copies::{Age, PartitionCopy, age};
pub use lineage::Origin;
pub use planner::Planner;
pub use verdict::{Judgement, Verdict};

use crate::records::{Decision, PartitionGoals, Revival};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::{ReadError, View};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of rows in one read.
const PAGE: usize = 1000;

/// What one node has on its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdings {
    /// The id of its volume.
    pub volume: String,
    /// Its copies, including those in the trash.
    pub copies: Vec<PartitionCopy>,
    /// The placements that it owns, but cannot serve.
    pub missing: BTreeSet<Age>,
    /// The names of its quarantined directories.
    pub quarantined: BTreeSet<String>,
    /// The id of the cluster whose state was restored or recovered on this node.
    pub source: Option<String>,
    /// The ids of the other related clusters that have owned its volume, oldest first.
    pub earlier_clusters: Vec<String>,
}

/// The reports of the members.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// The members that have responded.
    pub holdings: BTreeMap<Owner, Holdings>,
    /// The other members by name, each with the reason.
    pub silent: BTreeMap<String, String>,
    /// Those of them that run a build which can respond, so that waiting helps.
    pub late: BTreeSet<String>,
    /// Those of them that are connected, with their volumes.
    pub running: BTreeSet<Owner>,
}

/// A partition that needs a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Its placement.
    pub row: Assignment,
    /// The copy that its owner uses.
    pub served: Option<PartitionCopy>,
    /// What it needs, and its copies.
    pub judgement: Judgement,
}

impl Finding {
    /// What it needs.
    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        self.judgement.verdict
    }

    /// The best copy, unless all are empty and none is known to be the last.
    #[must_use]
    pub fn best_copy(&self) -> Option<&PartitionCopy> {
        let first = self.judgement.copies.first();
        first.filter(|copy| copy.has_records() || self.verdict() == Verdict::Adopt)
    }

    /// The node with the best copy.
    #[must_use]
    pub fn best(&self) -> Option<&str> {
        self.best_copy().map(|copy| copy.node.as_str())
    }

    /// The node whose copy is known to be better than what `node` would continue from.
    #[must_use]
    pub fn better_than(&self, node: &str) -> Option<&str> {
        let has_copy = |copy: &PartitionCopy| copy.node == node && copy.has_records();
        let may_be_best =
            self.verdict() == Verdict::Conflict && self.judgement.copies.iter().any(has_copy);
        let best = self.best_copy().filter(|copy| copy.has_records() && !may_be_best);
        best.map(|copy| copy.node.as_str()).filter(|best| *best != node)
    }
}

/// A partition that is newer than the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Newcomer {
    /// What its copies show.
    pub judgement: Judgement,
    /// The copy that it would continue from. `None` if the operator must choose.
    pub chosen: Option<PartitionCopy>,
}

/// Everything that a repair could do.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The members whose copies are unknown, each with the reason.
    pub silent: BTreeMap<String, String>,
    /// Those of them that run a build which can respond, so that waiting helps.
    pub late: BTreeSet<String>,
    /// The partitions that need a repair.
    pub findings: Vec<Finding>,
    /// The topics with records in partitions that the metadata lacks, and those whose revival is not finished.
    pub revivals: BTreeMap<String, Revival>,
    /// The partitions that those topics would get, by topic and number, until their revival has started.
    pub newcomers: BTreeMap<String, BTreeMap<u32, Newcomer>>,
    /// The names that another topic has had in a lost history, each with the nodes that have its records.
    pub namesakes: BTreeMap<String, BTreeSet<String>>,
    /// The topics to revive with a partition that has no owner yet.
    pub unplaced: BTreeSet<String>,
    /// The topics with a partition whose owner has yet to prepare its directory. That needs no operator.
    pub unsettled: BTreeSet<String>,
    /// The members that have the volume of an owner with another name.
    pub heirs: BTreeSet<String>,
    /// The quarantined directories that no placement names, by node.
    pub quarantined: BTreeMap<String, BTreeSet<String>>,
    /// The clusters whose copies were considered, as [`PartitionGoals::lineage`] stores them.
    pub lineage: BTreeSet<String>,
    /// True if a partition needs a repair or a new owner, even if every member that is down returns with its disk.
    pub needs_repair: bool,
}

impl Plan {
    /// True if every node has reported, and no partition needs a repair or waits for its directory.
    #[must_use]
    pub fn is_complete_and_clean(&self) -> bool {
        self.silent.is_empty()
            && self.findings.is_empty()
            && self.revivals.is_empty()
            && self.namesakes.is_empty()
            && self.unsettled.is_empty()
    }

    /// Reads every placement, so it may block for a long time.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View, census: &Census, choices: &Choices) -> Result<Self, ReadError> {
        let decisions = Decision::read_all(view)?;
        let mut planner = Planner::new(census, choices, &decisions, &Origin::read(view)?);
        let mut rows = view.placements(None, PAGE)?.value;
        while let Some(last) = rows.last() {
            let next = view.placements(Some((&last.topic.name, last.partition)), PAGE)?.value;
            std::mem::replace(&mut rows, next).into_iter().for_each(|row| planner.add(row));
        }
        let topic_of = |name: &str| Ok(view.topic(name)?.value.map(|topic| age(&topic.stamp)));
        planner.finish(topic_of, PartitionGoals::read(view)?.revivals)
    }

    /// Plans one partition, from a census that may list only its copies.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn of_partition(view: &View, census: &Census, row: Assignment) -> Result<Self, ReadError> {
        let name = row.stamp.name.clone();
        let decisions = BTreeMap::from([(name.clone(), Decision::read(view, &name)?)]);
        let choices = Choices::default();
        let planner = Planner::new(census, &choices, &decisions, &Origin::read(view)?);
        Ok(planner.judge_without_owner(row))
    }
}
