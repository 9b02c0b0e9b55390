//! The record that group 0 keeps for an additional group: which hosts have joined it, and its first configuration.

use crate::clock;
use crate::host_core::HostCore;
use bytes::Bytes;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{ClusterId, MemberId, Membership};
use holdfast_log::home::group_dir;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

/// Why a membership request waits when a read barrier in group 0 fails.
pub(super) const UNCONFIRMED: &str = "the metadata group has not confirmed a read yet";

/// A group that was founded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Founded {
    /// Recovery epoch of its directories: random, so that nothing of an earlier group of that number is taken for it.
    pub(super) epoch: u64,
    /// The first voters: member ids by node name.
    pub(super) voters: BTreeMap<String, u64>,
}

impl Founded {
    /// The first configuration, which every member that it names writes as its first entry.
    pub(super) fn membership(&self) -> Membership {
        Membership::of_voters(self.voters.iter().map(|(name, id)| (MemberId(*id), name.clone())))
    }
}

/// A node that takes part.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Here {
    /// Its member id in group 0. A node that was replaced there has another one, and what the first one said is void.
    pub(super) node: u64,
    /// Its member id in the group, durable in its directory.
    pub(super) member: u64,
}

/// A node that is to leave, and has no vote in the group until then.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leaving {
    /// Its member id in group 0.
    pub(super) node: u64,
    /// In milliseconds since 1970.
    pub(super) until_ms: u64,
}

/// The value of the key, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The cluster: a backup may bring the key into another one, where none of this is true.
    pub(super) cluster: String,
    pub(super) founded: Option<Founded>,
    /// By node name.
    pub(super) here: BTreeMap<String, Here>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) leaving: Option<Leaving>,
}

impl Record {
    /// The same with this node in it, and founded if it was the last one that was missing.
    pub(super) fn joined(&self, (name, me): (&str, Here), nodes: &Membership, epoch: u64) -> Self {
        let mut next = self.clone();
        next.here.insert(name.to_owned(), me);
        let founded = next.founded.take();
        let founded = founded.or_else(|| {
            // While members change, who votes next is not settled.
            let settled = nodes.outgoing.is_empty() && !nodes.voters.is_empty();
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

    /// The member on a node, if that takes part.
    pub(super) fn member_on(&self, node: MemberId, nodes: &Membership) -> Option<MemberId> {
        let here = self.here.get(&nodes.name_of(node)).filter(|here| here.node == node.0);
        here.map(|here| MemberId(here.member))
    }

    /// The node that is leaving at this time.
    pub(super) fn leaves_at(&self, ms: u64) -> Option<MemberId> {
        self.leaving.filter(|leaving| ms < leaving.until_ms).map(|leaving| MemberId(leaving.node))
    }

    /// Names of the voters that do not take part yet.
    pub(super) fn missing(&self, nodes: &Membership) -> Vec<String> {
        let voters = nodes.voters.iter();
        let missing = voters.filter(|node| self.member_on(**node, nodes).is_none());
        missing.map(|node| nodes.name_of(*node)).collect()
    }

    /// The configuration that the group is to have beside these nodes: who votes there votes here, once it
    /// takes part. A node that does not yet keeps the place of its name, if it has one.
    pub(super) fn wanted(&self, nodes: &Membership, now: &Membership) -> Membership {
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

/// The record as this node has applied it, and the bytes that it is replaced by.
pub(super) struct Read {
    pub(super) record: Record,
    held: Option<Bytes>,
}

/// Reads the record of a group; `None` if the store cannot be read now.
pub(super) async fn read(host: &HostCore, group: u64) -> Option<Read> {
    let held = host.read_registry(move |registry| registry.record(group)).await.ok()?;
    Some(Read { record: parse(held.as_deref(), host.peers.me().cluster), held })
}

/// A record that is missing, or was imported from another cluster, is empty.
fn parse(value: Option<&[u8]>, cluster: ClusterId) -> Record {
    let cluster = cluster.to_string();
    let record = value.and_then(|value| serde_json::from_slice::<Record>(value).ok());
    let record = record.filter(|record| record.cluster == cluster);
    record.unwrap_or_else(|| Record { cluster, ..Record::default() })
}

/// True if this value of a group's record says that the group was bootstrapped, and so may hold data.
#[must_use]
pub fn was_bootstrapped(value: Option<&[u8]>, cluster: ClusterId) -> bool {
    parse(value, cluster).founded.is_some()
}

/// False only if the group is known to have no data yet. Call it after a read barrier.
pub async fn is_bootstrapped(host: &HostCore, group: u64) -> bool {
    // After a restore the group has data before it has a record.
    host.settings.data_dir.join(group_dir(group)).join("formed").exists()
        || read(host, group).await.is_none_or(|known| known.record.founded.is_some())
}

/// The record of a group and the members of the cluster, both as of a read barrier.
pub(super) struct Current {
    pub(super) known: Read,
    pub(super) nodes: Membership,
}

/// Whether this host has joined a group that is bootstrapped, or `None` if the record cannot be read. This is a local
/// read.
pub async fn has_joined(host: &HostCore, group: u64) -> Option<bool> {
    let record = read(host, group).await?.record;
    Some(record.founded.is_some() && record.here.contains_key(&host.settings.name))
}

impl HostCore {
    /// Runs a read barrier in group 0.
    pub(crate) async fn catch_up(&self, until: Instant) -> Result<(), String> {
        let within = until.saturating_duration_since(Instant::now());
        match self.primary.background_barrier(within).await {
            Outcome::Ready { .. } => Ok(()),
            _ => Err(UNCONFIRMED.to_owned()),
        }
    }
}

/// Like [`read`], after a read barrier.
pub(super) async fn read_current(host: &HostCore, group: u64, until: Instant) -> Option<Current> {
    host.catch_up(until).await.ok()?;
    // The record comes first. A node leaves after it is announced there, so `nodes` is never the older of the two.
    let known = read(host, group).await?;
    let nodes = host.read_registry(|registry| registry.members()).await.ok()?;
    Some(Current { known, nodes })
}

/// Replaces the record, unless somebody else has replaced it meanwhile.
pub(super) async fn replace(host: &HostCore, group: u64, before: Read, next: &Record) -> bool {
    let (Some(registry), Ok(value)) = (host.registry(), serde_json::to_vec(next)) else {
        return false;
    };
    registry.replace(group, before.held, value).await
}

/// A fresh recovery epoch.
pub(super) fn fresh_epoch() -> io::Result<u64> {
    // Zero means "none".
    clock::random_u64().map(|epoch| epoch.max(1))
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
        let first = Record::default().joined(("n1", here(1, 11)), &three, 7);
        // Somebody else bore the name of n2 before.
        let first = first.joined(("n2", here(9, 99)), &three, 7);
        let first = first.joined(("n3", here(3, 13)), &three, 7);
        assert_eq!((&first.founded, first.missing(&three)), (&None, vec!["n2".to_owned()]));
        let founded = first.joined(("n2", here(2, 12)), &three, 8);
        let voters = founded.founded.as_ref().map(Founded::membership);
        assert_eq!(voters, Some(nodes(&[(11, "n1"), (12, "n2"), (13, "n3")])));
        // Whoever comes later, or comes back with an empty directory, founds nothing.
        let later = founded.joined(("n1", here(1, 21)), &three, 9);
        assert_eq!(later.founded, founded.founded);
    }

    #[test]
    fn nobody_founds_while_the_nodes_change() {
        let mut joint = nodes(&[(1, "n1")]);
        joint.outgoing = vec![MemberId(2)];
        assert_eq!(Record::default().joined(("n1", here(1, 11)), &joint, 7).founded, None);
        let none = Membership::default();
        assert_eq!(Record::default().joined(("n1", here(1, 11)), &none, 7).founded, None);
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
}
