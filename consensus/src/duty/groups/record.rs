//! The record that group 0 keeps for an additional group: which nodes have joined it, and its first configuration.

use crate::{MemberId, Membership};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A group that was founded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founded {
    /// Recovery epoch of its directories: random, so that nothing of an earlier group of that number is taken for it.
    pub epoch: u64,
    /// The first voters: member ids by node name.
    pub voters: BTreeMap<String, u64>,
}

impl Founded {
    /// The first configuration, which every member that it names writes as its first entry.
    #[must_use]
    pub fn membership(&self) -> Membership {
        Membership::of_voters(self.voters.iter().map(|(name, id)| (MemberId(*id), name.clone())))
    }
}

/// A node that takes part.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Here {
    /// Its member id in group 0. A node that was replaced there has another one, and what the first one said is void.
    pub node: u64,
    /// Its member id in the group, durable in its directory.
    pub member: u64,
}

/// A node that is to leave, and has no vote in the group until then.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaving {
    /// Its member id in group 0.
    pub node: u64,
    /// In milliseconds since 1970.
    pub until_ms: u64,
}

/// The record of one group. The host stores it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The cluster: a backup may bring the key into another one, where none of this is true.
    pub cluster: String,
    /// Set once, when the last voter joins.
    pub founded: Option<Founded>,
    /// By node name.
    pub here: BTreeMap<String, Here>,
    /// The latest announcement of a removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaving: Option<Leaving>,
}

impl Record {
    /// The same with this node in it, and founded if it was the last one that was missing.
    ///
    /// Invariant: a group does not bootstrap with a voter whose removal is announced. That node stops as soon as it is
    /// removed, and the group might never have a quorum.
    #[must_use]
    pub fn joined(
        &self,
        (name, me): (&str, Here),
        nodes: &Membership,
        epoch: u64,
        now_ms: u64,
    ) -> Self {
        let mut next = self.clone();
        next.here.insert(name.to_owned(), me);
        let founded = next.founded.take();
        let founded = founded.or_else(|| {
            // While members change, who votes next is not settled.
            let is_leaving = self.leaves_at(now_ms).is_some_and(|node| nodes.is_voter(node));
            let settled = nodes.outgoing.is_empty() && !nodes.voters.is_empty() && !is_leaving;
            let voters = nodes
                .voters
                .iter()
                .map(|node| Some((nodes.name_of(*node), next.member_on(*node, nodes)?.0)));
            let voters = voters.collect::<Option<_>>().filter(|_| settled)?;
            Some(Founded { epoch, voters })
        });
        next.founded = founded;
        next
    }

    /// The record with what this member knows for certain. Group 0 may have been restored to a time before the group
    /// was bootstrapped, which must not lead to a second bootstrap.
    #[must_use]
    pub fn restored(&self, (name, me): (&str, Here), members: &Membership, epoch: u64) -> Self {
        let mut next = self.clone();
        next.here.insert(name.to_owned(), me);
        if next.founded.is_none() && !members.voters.is_empty() {
            let voters = members.voters.iter().map(|m| (members.name_of(*m), m.0)).collect();
            next.founded = Some(Founded { epoch, voters });
        }
        next
    }

    /// The member on a node, if that takes part.
    #[must_use]
    pub fn member_on(&self, node: MemberId, nodes: &Membership) -> Option<MemberId> {
        let here = self.here.get(&nodes.name_of(node)).filter(|here| here.node == node.0);
        here.map(|here| MemberId(here.member))
    }

    /// The node that is leaving at this time.
    #[must_use]
    pub fn leaves_at(&self, ms: u64) -> Option<MemberId> {
        self.leaving.filter(|leaving| ms < leaving.until_ms).map(|leaving| MemberId(leaving.node))
    }

    /// Names of the voters that do not take part yet.
    #[must_use]
    pub fn missing(&self, nodes: &Membership) -> Vec<String> {
        let voters = nodes.voters.iter();
        let missing = voters.filter(|node| self.member_on(**node, nodes).is_none());
        missing.map(|node| nodes.name_of(*node)).collect()
    }

    /// The configuration that the group is to have beside these nodes: who votes there votes here, once it
    /// takes part. A node that does not yet keeps the place of its name, if it has one.
    #[must_use]
    pub fn wanted(&self, nodes: &Membership, now: &Membership) -> Membership {
        let bears = |name: &String| {
            // Half-way through a replacement, the member of the new node bears it as well.
            let taken = |member: &MemberId| {
                let new = self.here.get(name).filter(|here| here.member == member.0);
                new.is_some_and(|here| nodes.names.contains_key(&MemberId(here.node)))
            };
            let named = now.names.iter().find(|(member, n)| *n == name && !taken(member));
            named.map(|(member, _)| *member)
        };
        let member = |node: &MemberId| {
            let name = nodes.name_of(*node);
            Some((self.member_on(*node, nodes).or_else(|| bears(&name))?, name))
        };
        let voters: Vec<_> = nodes.voters.iter().filter_map(member).collect();
        let learners: Vec<_> = nodes.learners.iter().filter_map(member).collect();
        let ids = |members: &[(MemberId, String)]| {
            let mut ids: Vec<_> = members.iter().map(|(member, _)| *member).collect();
            ids.sort_unstable();
            ids
        };
        let (voting, learning) = (ids(&voters), ids(&learners));
        let names = voters.into_iter().chain(learners).collect();
        Membership { voters: voting, learners: learning, names, ..Membership::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(voters: &[(u64, &str)]) -> Membership {
        Membership::of_voters(voters.iter().map(|(id, name)| (MemberId(*id), (*name).to_owned())))
    }

    fn here(node: u64, member: u64) -> Here {
        Here { node, member }
    }

    #[test]
    fn a_group_is_founded_by_the_last_voter_and_never_again() {
        let three = nodes(&[(1, "n1"), (2, "n2"), (3, "n3")]);
        let first = Record::default().joined(("n1", here(1, 11)), &three, 7, 0);
        // Somebody else bore the name of n2 before.
        let first = first.joined(("n2", here(9, 99)), &three, 7, 0);
        let first = first.joined(("n3", here(3, 13)), &three, 7, 0);
        assert_eq!((&first.founded, first.missing(&three)), (&None, vec!["n2".to_owned()]));
        let founded = first.joined(("n2", here(2, 12)), &three, 8, 0);
        let voters = founded.founded.as_ref().map(Founded::membership);
        assert_eq!(voters, Some(nodes(&[(11, "n1"), (12, "n2"), (13, "n3")])));
        // Whoever comes later, or comes back with an empty directory, founds nothing.
        let later = founded.joined(("n1", here(1, 21)), &three, 9, 0);
        assert_eq!(later.founded, founded.founded);
    }

    #[test]
    fn nobody_founds_while_the_nodes_change() {
        let mut joint = nodes(&[(1, "n1")]);
        joint.outgoing = vec![MemberId(2)];
        assert_eq!(Record::default().joined(("n1", here(1, 11)), &joint, 7, 0).founded, None);
        let none = Membership::default();
        assert_eq!(Record::default().joined(("n1", here(1, 11)), &none, 7, 0).founded, None);
    }

    #[test]
    fn the_members_follow_the_nodes() {
        let now = nodes(&[(11, "n1"), (12, "n2"), (13, "n3")]);
        let mut record = Record::default();
        record.here.insert("n1".into(), here(1, 11));
        record.here.insert("n2".into(), here(2, 12));
        record.here.insert("n3".into(), here(3, 13));
        let three = nodes(&[(1, "n1"), (2, "n2"), (3, "n3")]);
        assert_eq!(record.wanted(&three, &now), now);
        // n3 was replaced and does not take part yet; n4 joined and does.
        record.here.insert("n4".into(), here(4, 14));
        let four = nodes(&[(1, "n1"), (2, "n2"), (4, "n4"), (5, "n3")]);
        let wanted = record.wanted(&four, &now);
        assert_eq!(wanted, nodes(&[(11, "n1"), (12, "n2"), (13, "n3"), (14, "n4")]));
        record.here.insert("n3".into(), here(5, 15));
        assert!(record.wanted(&four, &now).voters.contains(&MemberId(15)));
        let two = nodes(&[(1, "n1"), (2, "n2")]);
        assert_eq!(record.wanted(&two, &now), nodes(&[(11, "n1"), (12, "n2")]));
    }

    #[test]
    fn a_member_restores_a_founding_that_group_0_has_forgotten() {
        let members = Membership::of_voters([(MemberId(11), "n1".to_owned())]);
        let me = ("n1", Here { node: 1, member: 11 });
        let restored_once = Record::default().restored(me, &members, 5);
        let founded = restored_once.founded.as_ref().expect("it was founded");
        assert_eq!((founded.epoch, founded.membership()), (5, members.clone()));
        assert_eq!(restored_once.restored(me, &members, 6), restored_once);
        // A member that was not taken in yet knows no configuration.
        assert_eq!(Record::default().restored(me, &Membership::default(), 5).founded, None);
    }

    #[test]
    fn a_group_does_not_bootstrap_with_a_voter_that_is_leaving() {
        let nodes = |ids: &[u64]| {
            Membership::of_voters(ids.iter().map(|id| (MemberId(*id), format!("n{id}"))))
        };
        let record = Record::default().joined(("n2", here(2, 12)), &nodes(&[1, 2]), 7, 0);
        let record = Record { leaving: Some(Leaving { node: 2, until_ms: 100 }), ..record };
        let voters = |ids, now_ms| {
            record
                .joined(("n1", here(1, 11)), &nodes(ids), 7, now_ms)
                .founded
                .map(|it| it.voters.len())
        };
        assert_eq!(voters(&[1, 2], 99), None);
        assert_eq!(voters(&[1], 99), Some(1), "the removal is complete");
        assert_eq!(voters(&[1, 2], 100), Some(2), "the removal was given up");
    }
}
