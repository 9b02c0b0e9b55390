//! The verdict on a whole cluster. `holdfast health` and the status page both show it.
//!
//! Invariant: the level is critical whenever the reports show that writes fail, even if every group has a leader.

use super::voters::{Voter, VoterState};
use super::{GroupHealth, Health};
use crate::report::{ClusterStatus, MemberStatus};
use holdfast_controller::alarms::{Alarm, AlarmKind};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeSet;

/// The role of a node that does not take part in its cluster yet.
pub(crate) const WAITING: &str = "waiting";

/// How urgently a cluster needs an operator.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Urgency {
    /// Every replica is healthy, and there is no alarm.
    Ok,
    /// Something needs attention, but nothing shows that writes fail.
    Warning,
    /// Some or all writes fail, or a rival cluster runs.
    Critical,
}

/// The worst problem of a cluster.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Verdict {
    pub urgency: Urgency,
    /// One sentence for people.
    pub summary: String,
}

impl Verdict {
    /// Judges the parts of one response of `/v1/status`.
    pub fn of(cluster: &ClusterStatus, groups: &[GroupHealth], alarms: &[Alarm]) -> Self {
        let evidence = Evidence { cluster, groups, alarms };
        let warning = |summary| Self { urgency: Urgency::Warning, summary };
        // An empty node knows no leader, which says nothing about the cluster that it will join.
        if cluster.cluster.is_none() && cluster.members.iter().any(|it| it.role == WAITING) {
            return warning("This node is empty, and waits to be added to a cluster".to_owned());
        }
        if let Some(summary) = evidence.failure() {
            return Self { urgency: Urgency::Critical, summary };
        }
        let summary = match cluster.members.len() {
            1 => "The only member is healthy".to_owned(),
            count => format!("All {count} members are healthy"),
        };
        evidence.problem().map_or(Self { urgency: Urgency::Ok, summary }, warning)
    }
}

/// The commit index of the metadata group. It is unknown without a leader that a majority follows, because the members
/// that do not respond may have committed more.
pub(crate) fn confirmed_commit(cluster: &ClusterStatus, groups: &[GroupHealth]) -> Option<u64> {
    let metadata = groups.first().filter(|group| !group.voters.voters.is_empty())?;
    let leader = leader_of(cluster).filter(|member| member.role == "leader")?;
    leader.commit.filter(|_| has_quorum(metadata, keeps_up))
}

/// During a replacement, a member that is down has the same name.
fn leader_of(cluster: &ClusterStatus) -> Option<&MemberStatus> {
    let name = cluster.leader.as_ref()?;
    cluster.members.iter().find(|member| member.name == *name && member.pid.is_some())
}

fn keeps_up(voter: &Voter) -> bool {
    voter.state == VoterState::Up
}

fn has_quorum(group: &GroupHealth, counts: impl Fn(&Voter) -> bool) -> bool {
    let has_majority = |voters: &[Voter]| {
        voters.is_empty() || 2 * voters.iter().filter(|voter| counts(voter)).count() > voters.len()
    };
    has_majority(&group.voters.voters) && has_majority(&group.voters.outgoing_voters)
}

/// `None` if there are no names.
fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    (!names.is_empty()).then(|| names.join(", "))
}

struct Evidence<'a> {
    cluster: &'a ClusterStatus,
    groups: &'a [GroupHealth],
    alarms: &'a [Alarm],
}

impl Evidence<'_> {
    fn nodes_with(&self, kind: AlarmKind) -> impl Iterator<Item = &str> {
        self.alarms.iter().filter(move |alarm| alarm.kind == kind).map(|alarm| alarm.node.as_str())
    }

    fn has_alarm(&self, node: &str, kind: AlarmKind) -> bool {
        self.nodes_with(kind).any(|it| it == node)
    }

    fn groups_where(&self, matches: impl Fn(&GroupHealth) -> bool) -> Option<String> {
        let titles = self.groups.iter().filter(|group| matches(group)).map(GroupHealth::title);
        Some(Vec::from_iter(titles).join(", ")).filter(|titles| !titles.is_empty())
    }

    /// Why writes fail. The cause that affects the most writes comes first.
    fn failure(&self) -> Option<String> {
        if let Some(groups) = self.groups_where(|group| group.health == Health::Unavailable) {
            return Some(format!("Writes fail: there is no leader in {groups}"));
        }
        if let Some(nodes) = self.full_disks_that_block() {
            return Some(format!("Writes are rejected: the disk is full on {nodes}"));
        }
        if let Some(groups) = self.groups_where(|group| !has_quorum(group, keeps_up)) {
            return Some(format!("Writes stall: no majority keeps up in {groups}"));
        }
        if self.is_disputed() {
            return Some("Writes are rejected: the replicas have diverged".to_owned());
        }
        if self.nodes_with(AlarmKind::Rival).next().is_some() {
            return Some("A rival cluster runs, so writes may go to the wrong one".to_owned());
        }
        if self.nodes_with(AlarmKind::Quota).next().is_some() {
            return Some("Writes that add data are rejected: the quota is reached".to_owned());
        }
        if let Some(nodes) = self.owners_without_directories() {
            return Some(format!("Some partitions of {nodes} accept no records"));
        }
        let has_healthy_member = self.cluster.members.iter().any(|member| member.healthy);
        (!has_healthy_member).then(|| "No member is healthy".to_owned())
    }

    /// The nodes with a full disk, if they include a leader or leave a group without a quorum.
    fn full_disks_that_block(&self) -> Option<String> {
        let is_full = |node: &str| self.has_alarm(node, AlarmKind::DiskFull);
        let has_space = |voter: &Voter| voter.state != VoterState::Down && !is_full(&voter.node);
        let is_blocked = |group: &GroupHealth| {
            group.leader.as_deref().is_some_and(is_full) || !has_quorum(group, has_space)
        };
        listed(self.nodes_with(AlarmKind::DiskFull)).filter(|_| self.groups.iter().any(is_blocked))
    }

    /// The alarm `corrupt` means a dispute unless the member has corrupt entries.
    fn is_disputed(&self) -> bool {
        leader_of(self.cluster)
            .is_some_and(|it| it.damaged.is_none() && self.has_alarm(&it.name, AlarmKind::Corrupt))
    }

    /// A member that is merely down strands its partitions too. That is left out, because its start ends it.
    fn owners_without_directories(&self) -> Option<String> {
        let is_down =
            |node: &str| self.cluster.members.iter().any(|it| it.name == node && it.pid.is_none());
        let stranded = self.nodes_with(AlarmKind::Stranded).filter(|node| !is_down(node));
        listed(self.nodes_with(AlarmKind::Missing).chain(stranded))
    }

    /// What needs attention while writes succeed.
    fn problem(&self) -> Option<String> {
        let unhealthy = self.cluster.members.iter().filter(|member| !member.healthy);
        let unhealthy = BTreeSet::from_iter(unhealthy.map(|member| member.name.as_str()));
        let verb = if unhealthy.len() == 1 { "is" } else { "are" };
        if let Some(names) = listed(unhealthy) {
            return Some(format!("{names} {verb} unhealthy"));
        }
        if let Some(groups) = self.groups_where(|group| group.health == Health::Degraded) {
            return Some(format!("There are unhealthy replicas in {groups}"));
        }
        let nodes = listed(self.alarms.iter().map(|alarm| alarm.node.as_str()))?;
        Some(format!("An alarm on {nodes} needs an operator"))
    }
}

#[cfg(test)]
mod tests {
    use super::Urgency::{Critical, Warning};
    use super::VoterState::{Down, Lagging, Up};
    use super::*;
    use crate::health::{Reports, assess};
    use serde_json::json;

    /// Three voters in these states, which n1 leads.
    fn trio(states: [VoterState; 3]) -> (ClusterStatus, Vec<GroupHealth>) {
        let named = ["n1", "n2", "n3"].into_iter().zip(states);
        let voters = Vec::from_iter(named.map(|(node, state)| Voter { node: node.into(), state }));
        let members = Vec::from_iter(voters.iter().map(|Voter { node, state }| {
            let runs = *state != Down;
            let role = if node == "n1" { "leader" } else { "follower" };
            let pid = runs.then_some(1);
            json!({ "name": node, "member": "", "role": role, "pid": pid, "http": "", "healthy": runs, "commit": 7 })
        }));
        let cluster = json!({ "leader": "n1", "term": 2, "cluster": "c", "members": members });
        let cluster = serde_json::from_value(cluster).expect("a status");
        let mut groups = assess(&cluster, &Reports::new());
        groups[0].voters.voters = voters;
        (cluster, groups)
    }

    fn urgency(states: [VoterState; 3], kind: AlarmKind, nodes: &[&str]) -> Urgency {
        let (cluster, groups) = trio(states);
        let alarm = |node: &&str| Alarm { kind, node: (*node).to_owned(), text: String::new() };
        Verdict::of(&cluster, &groups, &Vec::from_iter(nodes.iter().map(alarm))).urgency
    }

    #[test]
    fn a_full_disk_is_critical_only_if_writes_need_it() {
        let full = |states, nodes| urgency(states, AlarmKind::DiskFull, nodes);
        assert_eq!(full([Up; 3], &["n3"]), Warning);
        assert_eq!(full([Up; 3], &["n1"]), Critical);
        assert_eq!(full([Up; 3], &["n2", "n3"]), Critical);
        assert_eq!(full([Up, Down, Up], &["n3"]), Critical);
    }

    #[test]
    fn a_dispute_is_critical_if_the_leader_is_a_party() {
        assert_eq!(urgency([Up; 3], AlarmKind::Corrupt, &["n1", "n2"]), Critical);
        assert_eq!(urgency([Up; 3], AlarmKind::Corrupt, &["n2"]), Warning);
    }

    #[test]
    fn stranded_partitions_are_critical_unless_a_start_ends_that() {
        assert_eq!(urgency([Up, Up, Down], AlarmKind::Stranded, &["n3"]), Warning);
        assert_eq!(urgency([Up; 3], AlarmKind::Stranded, &["n3"]), Critical);
    }

    #[test]
    fn a_leader_without_a_majority_proves_nothing() {
        for (states, commit, expected) in [
            ([Up, Up, Down], Some(7), Warning),
            ([Up, Lagging, Down], None, Critical),
            ([Up, Down, Down], None, Critical),
        ] {
            let (cluster, groups) = trio(states);
            assert_eq!(confirmed_commit(&cluster, &groups), commit, "{states:?}");
            assert_eq!(Verdict::of(&cluster, &groups, &[]).urgency, expected, "{states:?}");
        }
    }
}
