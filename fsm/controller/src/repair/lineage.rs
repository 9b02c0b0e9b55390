//! Decides which other clusters may supply copies.
//!
//! A cluster id shows only that two clusters are relatives. One that was seeded from the same backup has the same topics
//! and numbers, but its own records. Invariant: a copy counts only if this cluster or one of its ancestors has made it.
//!
//! The ancestors are the cluster of the backup, that cluster's ancestors, and any cluster that has taken over their disks
//! before this restore. The last kind is an earlier restore, which has put its own id into the directories.

use super::Census;
use crate::records::PartitionGoals;
use holdfast_fsm::{ReadError, View};
use std::collections::BTreeSet;

/// What the metadata knows about the origin of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The id of the cluster.
    pub cluster: String,
    /// The current state epoch. It is zero unless the cluster was restored or recovered.
    pub epoch: u64,
    /// True once the [check after the restore](crate::move_gate) has passed.
    pub is_checked: bool,
    /// The stored [`PartitionGoals::lineage`].
    pub recorded: BTreeSet<String>,
}

impl Origin {
    pub(super) fn read(view: &View) -> Result<Self, ReadError> {
        let state = view.held()?;
        let goals = PartitionGoals::read(view)?;
        Ok(Self {
            cluster: state.cluster.to_string(),
            epoch: state.state_epoch,
            is_checked: goals.checked_epoch == state.state_epoch,
            recorded: goals.lineage,
        })
    }

    /// The ids of this cluster and its ancestors. It is empty if the cluster was never restored or recovered.
    pub(super) fn lineage(&self, census: &Census) -> BTreeSet<String> {
        if self.epoch == 0 {
            return BTreeSet::new();
        }
        let sources = census.holdings.values().filter_map(|holdings| holdings.source.clone());
        let mut lineage = BTreeSet::from_iter(self.recorded.iter().cloned().chain(sources));
        if lineage.is_empty() {
            lineage = owners_of_most_disks(census);
        }
        // A disk that joins after the check comes from a cluster that has run beside this one.
        if !self.is_checked {
            add_earlier_restores(&mut lineage, census);
        }
        lineage.insert(self.cluster.clone());
        lineage
    }
}

/// Adds the clusters that have owned a disk after an ancestor. One that owned it before has only given up a machine.
fn add_earlier_restores(ancestors: &mut BTreeSet<String>, census: &Census) {
    let disks = census.holdings.values().map(|holdings| &holdings.earlier_clusters);
    while let Some(heir) = disks.clone().find_map(|owners| first_heir(owners, ancestors)) {
        ancestors.insert(heir.clone());
    }
}

/// The first of these owners that follows an ancestor, and is not known to be one.
fn first_heir<'a>(owners: &'a [String], ancestors: &BTreeSet<String>) -> Option<&'a String> {
    owners.iter().skip_while(|it| !ancestors.contains(*it)).find(|it| !ancestors.contains(*it))
}

/// Release 0.1.6 recorded the source only on the restored member, which may have been replaced since.
fn owners_of_most_disks(census: &Census) -> BTreeSet<String> {
    let members = census.holdings.len() + census.silent.len();
    let owners = census.holdings.values().flat_map(|holdings| &holdings.earlier_clusters);
    let has_most = |owner: &&String| 2 * owners.clone().filter(|it| it == owner).count() > members;
    owners.clone().filter(has_most).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::Holdings;
    use holdfast_fsm::records::{Owner, VolumeId};

    #[test]
    fn only_the_owners_that_follow_an_ancestor_are_ancestors() {
        let disks = [vec!["first", "second"], vec!["staging", "production", "first"]];
        let mut census = Census::default();
        for (number, owners) in (1..).zip(disks) {
            let holdings = Holdings {
                source: Some("production".to_owned()),
                earlier_clusters: owners.into_iter().map(str::to_owned).collect(),
                ..Holdings::default()
            };
            let owner = Owner { node: format!("n{number}"), volume: VolumeId(number) };
            census.holdings.insert(owner, holdings);
        }
        let origin = Origin { cluster: "third".to_owned(), epoch: 1, ..Origin::default() };
        let lineage = Vec::from_iter(origin.lineage(&census));
        assert_eq!(lineage, ["first", "production", "second", "third"]);
    }
}
