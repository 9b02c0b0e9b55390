//! The operator's decisions, and what they allow a repair to do.
//!
//! Invariant: a partition continues from less than the best known copy only if the operator has named it.

use super::{Finding, PartitionCopy, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// The decisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choices {
    /// The silent members whose copies are left out.
    pub without: BTreeSet<String>,
    /// Where a partition continues, by the partition's name. `n2` means the best copy on that node, and `n2@57` that
    /// of one placement.
    pub nodes: BTreeMap<String, String>,
    /// The topics to revive.
    pub topics: BTreeSet<String>,
    /// A partition whose newest copy is lost may continue from the best that remains, or else empty. If any
    /// partitions are named, this applies only to them.
    pub accepts_loss: bool,
}

/// Where a partition continues.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// From this copy.
    Copy(&'a PartitionCopy),
    /// On this node, without records.
    EmptyOn(&'a str),
    /// On any node, without records.
    Empty,
}

impl Choices {
    /// The copy that the operator has named for a partition, among copies that have the best first.
    #[must_use]
    pub fn named<'a>(
        &self,
        partition: &str,
        copies: &'a [PartitionCopy],
    ) -> Option<&'a PartitionCopy> {
        let choice = self.nodes.get(partition)?;
        copies.iter().find(|copy| {
            *choice == copy.node || *choice == format!("{}@{}", copy.node, copy.number())
        })
    }

    /// Returns `None` if the partition must wait for a decision.
    #[must_use]
    pub fn source<'a>(&'a self, finding: &'a Finding) -> Option<Source<'a>> {
        let name = &finding.row.stamp.name;
        let copies = &finding.judgement.copies;
        if let Some(choice) = self.nodes.get(name) {
            let copy = self.named(name, copies);
            let is_empty = !copy.is_some_and(PartitionCopy::has_records);
            let is_served = copy.is_some() && copy == finding.served.as_ref();
            return match copy {
                _ if is_empty && !is_served && !self.accepts_loss => None,
                Some(copy) => Some(Source::Copy(copy)),
                None => (!choice.contains('@')).then_some(Source::EmptyOn(choice)),
            };
        }
        let best = copies.first();
        match finding.judgement.verdict {
            Verdict::Adopt => best.map(Source::Copy),
            Verdict::Lost if self.accepts_loss && self.nodes.is_empty() => Some(
                finding.best_copy().or(finding.served.as_ref()).map_or(Source::Empty, Source::Copy),
            ),
            Verdict::Lost | Verdict::Conflict => None,
        }
    }
}
