//! Anti-affinity between linked topics: a partition of a child should not be on the node that has the
//! parent's partition with the same number.
//!
//! The constraint is symmetric, so a parent also avoids its children. Siblings may share a node.

use crate::stamp::Owner;
use std::collections::{BTreeMap, BTreeSet};

/// The topics to keep apart, and the nodes that have their partitions. The default separates nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Separation {
    /// For each topic, its parent and its children.
    linked: BTreeMap<String, BTreeSet<String>>,
    locations: BTreeMap<String, BTreeMap<u32, Location>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Location {
    /// The owner, or the target of a move.
    node: String,
    /// The owner during a move. It keeps the partition if the move is aborted.
    source: Option<String>,
}

/// The linked partitions that a node has. Less is better, and the default is none.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Conflicts {
    staying: usize,
    leaving: usize,
}

impl Separation {
    /// Keeps these two topics apart.
    pub fn link(&mut self, child: &str, parent: &str) {
        for (topic, other) in [(child, parent), (parent, child)] {
            self.linked.entry(topic.to_owned()).or_default().insert(other.to_owned());
        }
    }

    /// Records the owner of a partition, and the target if it is moving. Topics that have not been
    /// [linked](Self::link) are ignored.
    pub fn locate(&mut self, topic: &str, partition: u32, owner: &str, target: Option<&str>) {
        if self.linked.contains_key(topic) {
            let (node, source) = (target.unwrap_or(owner), target.map(|_| owner.to_owned()));
            let partitions = self.locations.entry(topic.to_owned()).or_default();
            partitions.insert(partition, Location { node: node.to_owned(), source });
        }
    }

    fn avoided(&self, topic: &str, partition: u32) -> impl Iterator<Item = &Location> {
        let linked = self.linked.get(topic).into_iter().flatten();
        linked.filter_map(move |other| self.locations.get(other)?.get(&partition))
    }

    /// Returns the conflicts that this partition would have on `node`.
    pub(crate) fn conflicts(&self, topic: &str, partition: u32, node: &str) -> Conflicts {
        let mut conflicts = Conflicts::default();
        for location in self.avoided(topic, partition) {
            conflicts.staying += usize::from(location.node == node);
            conflicts.leaving += usize::from(location.source.as_deref() == Some(node));
        }
        conflicts
    }

    /// Chooses the owner of a partition from `load`, and adds the partition to its count. It prefers
    /// the fewest conflicts, then the fewest partitions, then the first name after the avoided node.
    /// The last step spreads a child as evenly as its parent.
    pub(crate) fn choose<'a>(
        &self,
        (topic, partition): (&str, u32),
        load: &mut [(u64, &'a Owner)],
    ) -> Option<&'a Owner> {
        let avoided = self.avoided(topic, partition).next();
        let (count, owner) = load.iter_mut().min_by_key(|(count, owner)| {
            let wraps = avoided.is_some_and(|avoided| owner.node <= avoided.node);
            (self.conflicts(topic, partition, &owner.node), *count, wraps, *owner)
        })?;
        *count += 1;
        Some(*owner)
    }
}
