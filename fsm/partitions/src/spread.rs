//! Assigns owners to new partitions, as a pure function of the current assignments and the live
//! nodes.
//!
//! It is level-triggered and uses only the current state. A pass that is interrupted, repeated or
//! continued by another leader therefore reaches the same result. It only assigns partitions that
//! have no owner. An existing owner is kept even while it is down, because its disk may have the
//! only copy of the records.

use crate::separation::Separation;
use crate::stamp::Owner;
use std::collections::BTreeMap;

/// A topic with partitions that have no owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unowned {
    /// Name of the topic.
    pub topic: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The partitions without an owner, in order.
    pub partitions: Vec<u32>,
}

/// A partition and the owner that it is to get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// Name of the topic.
    pub topic: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The partition.
    pub partition: u32,
    /// The owner.
    pub owner: Owner,
}

/// Assigns up to `limit` partitions of `unowned` to owners in `live`. Each goes to the owner with
/// the fewest so far, counting `owned`, with ties broken by name. Starting from empty, the counts
/// differ by at most one.
///
/// A partition goes to a node with a linked partition only if every owner in `live` has one. Partitions are placed in
/// the order of `unowned`.
#[must_use]
pub fn plan(
    unowned: &[Unowned],
    live: &[Owner],
    owned: &BTreeMap<Owner, u64>,
    limit: usize,
    separation: &Separation,
) -> Vec<Planned> {
    let mut separation = separation.clone();
    let count = |owner: &Owner| owned.get(owner).copied().unwrap_or(0);
    let mut load: Vec<(u64, &Owner)> = live.iter().map(|owner| (count(owner), owner)).collect();
    let wanted = unowned.iter().flat_map(|topic| topic.partitions.iter().map(move |p| (topic, *p)));
    let mut planned = Vec::new();
    for (topic, partition) in wanted.take(limit) {
        let Some(owner) = separation.choose((&topic.topic, partition), &mut load) else { break };
        separation.locate(&topic.topic, partition, &owner.node, None);
        let (name, owner) = (topic.topic.clone(), owner.clone());
        planned.push(Planned { topic: name, incarnation: topic.incarnation, partition, owner });
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::VolumeId;

    fn owner(node: &str) -> Owner {
        Owner { node: node.to_owned(), volume: VolumeId(7) }
    }

    fn unowned(topic: &str, partitions: u32) -> Unowned {
        let partitions = (0..partitions).collect();
        Unowned { topic: topic.to_owned(), incarnation: 3, partitions }
    }

    fn spread(planned: &[Planned]) -> BTreeMap<&str, u64> {
        let mut spread = BTreeMap::new();
        for assignment in planned {
            *spread.entry(assignment.owner.node.as_str()).or_default() += 1;
        }
        spread
    }

    #[test]
    fn partitions_are_spread_evenly_and_the_same_way_each_time() {
        let live = [owner("n1"), owner("n2"), owner("n3")];
        let topics = [unowned("a", 4), unowned("b", 1), unowned("c", 3)];
        let planned = plan(&topics, &live, &BTreeMap::new(), 100, &Separation::default());
        assert_eq!(planned.len(), 8);
        assert_eq!(spread(&planned), [("n1", 3), ("n2", 3), ("n3", 2)].into());
        assert_eq!(plan(&topics, &live, &BTreeMap::new(), 100, &Separation::default()), planned);
    }

    #[test]
    fn loaded_owner_gets_fewer_partitions() {
        let live = [owner("n1"), owner("n2")];
        let owned = [(owner("n1"), 3), (owner("dead"), 9)].into();
        let planned = plan(&[unowned("a", 5)], &live, &owned, 100, &Separation::default());
        assert_eq!(spread(&planned), [("n1", 1), ("n2", 4)].into());
    }

    #[test]
    fn another_disk_of_the_same_node_is_another_owner() {
        let new = Owner { node: "n1".to_owned(), volume: VolumeId(8) };
        let owned = [(owner("n1"), 3)].into();
        let planned = plan(
            &[unowned("a", 2)],
            &[new.clone(), owner("n2")],
            &owned,
            100,
            &Separation::default(),
        );
        assert_eq!(spread(&planned), [("n1", 1), ("n2", 1)].into());
        assert!(planned.iter().any(|p| p.owner == new), "{planned:?}");
    }

    #[test]
    fn plan_is_bounded_and_needs_a_live_owner() {
        let live = [owner("n1")];
        assert_eq!(
            plan(&[unowned("a", 50)], &live, &BTreeMap::new(), 8, &Separation::default()).len(),
            8
        );
        assert_eq!(plan(&[unowned("a", 50)], &[], &BTreeMap::new(), 8, &Separation::default()), []);
    }
}
