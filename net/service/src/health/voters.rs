//! The voters of a group, and whether a quorum can count on each.

use super::Replica;
use holdfast_consensus::MemberId;
use holdfast_consensus::replica::ReplicaStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The roles of a replica that takes part in its group.
pub(crate) const RAFT_ROLES: [&str; 4] = ["leader", "follower", "candidate", "pre-candidate"];

/// The voters of a group, as one replica knows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Configuration {
    voters: Vec<ConfiguredVoter>,
    /// The old voters of a joint configuration. Absent otherwise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    outgoing_voters: Vec<ConfiguredVoter>,
}

/// A voter in a configuration.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
struct ConfiguredVoter {
    /// The name of its node.
    node: String,
    /// Its member id in this group.
    member: String,
    /// True if this replica leads, and the voter has not recently made its entries durable.
    lags: bool,
}

impl Configuration {
    /// `None` until the replica has a configuration.
    pub(crate) fn of(replica: &ReplicaStatus, keeping_up: &[MemberId]) -> Option<Self> {
        let members = Some(&replica.membership).filter(|it| !it.voters.is_empty())?;
        let leads = replica.leader == Some(replica.member);
        let describe = |id: &MemberId| ConfiguredVoter {
            node: members.name_of(*id),
            member: id.to_string(),
            lags: leads && !keeping_up.contains(id),
        };
        Some(Self {
            voters: members.voters.iter().map(describe).collect(),
            outgoing_voters: members.outgoing.iter().map(describe).collect(),
        })
    }
}

/// Whether a quorum can count on a voter.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VoterState {
    /// It runs, and no leader reports that it lags.
    Up,
    /// It runs, but has not recently made the leader's entries durable.
    Lagging,
    /// It is unreachable, stopped or fenced.
    Down,
}

/// A voter of a group.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Voter {
    /// The name of its node.
    pub node: String,
    pub state: VoterState,
}

/// The sets that each need a majority.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Voters {
    /// The voters. Empty if no replica reports them.
    #[serde(default)]
    pub voters: Vec<Voter>,
    /// The old voters of a joint configuration. Absent otherwise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outgoing_voters: Vec<Voter>,
}

impl Voters {
    /// Combines the replicas that each node reports. The configuration is the leader's, or else that of the most
    /// advanced replica. Voters are matched by id, because two share a name during a replacement.
    pub(super) fn of(reported: &BTreeMap<&str, &Replica>, leader: Option<&str>) -> Self {
        let known = reported.iter().filter_map(|(node, replica)| {
            let rank = (Some(*node) == leader, replica.commit, replica.last);
            Some((rank, replica.configuration.as_ref()?))
        });
        let Some((_, configuration)) = known.max_by_key(|(rank, _)| *rank) else {
            return Self::default();
        };
        let assess = |voter: &ConfiguredVoter| {
            let runs = reported.values().any(|it| {
                it.member == voter.member && !it.fenced && RAFT_ROLES.contains(&it.role.as_str())
            });
            let state = match (runs, voter.lags) {
                (false, _) => VoterState::Down,
                (true, true) => VoterState::Lagging,
                (true, false) => VoterState::Up,
            };
            Voter { node: voter.node.clone(), state }
        };
        Self {
            voters: configuration.voters.iter().map(assess).collect(),
            outgoing_voters: configuration.outgoing_voters.iter().map(assess).collect(),
        }
    }

    /// The members of both sets. One that is in both appears twice.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Voter> + Clone {
        self.voters.iter().chain(&self.outgoing_voters)
    }
}

#[cfg(test)]
mod tests {
    use super::VoterState::{Down, Lagging, Up};
    use super::*;

    /// A running replica whose id is its name, and which knows the voters n1 to n3.
    fn replica(name: &str, lagging: &str) -> Replica {
        let voter = |name: &str| ConfiguredVoter {
            node: name.to_owned(),
            member: name.to_owned(),
            lags: name == lagging,
        };
        let voters = ["n1", "n2", "n3"].map(voter).to_vec();
        let configuration = Some(Configuration { voters, outgoing_voters: Vec::new() });
        Replica {
            member: name.into(),
            role: "follower".into(),
            configuration,
            ..Replica::default()
        }
    }

    fn states(n1: &Replica, n3: &Replica) -> Vec<VoterState> {
        let n2 = Replica { commit: 9, ..replica("n2", "") };
        let reported = BTreeMap::from([("n1", n1), ("n2", &n2), ("n3", n3)]);
        Voters::of(&reported, Some("n1")).voters.iter().map(|voter| voter.state).collect()
    }

    #[test]
    fn the_leader_says_who_lags_unless_it_runs_an_earlier_release() {
        let earlier = |name| Replica { configuration: None, ..replica(name, "") };
        assert_eq!(states(&replica("n1", "n3"), &earlier("n3")), [Up, Up, Lagging]);
        assert_eq!(states(&earlier("n1"), &earlier("n3")), [Up, Up, Up]);
    }

    #[test]
    fn a_fenced_stopping_or_replaced_voter_is_down() {
        let fenced = Replica { fenced: true, ..replica("n3", "") };
        let stopping = Replica { role: "stopping".into(), ..replica("n3", "") };
        for n3 in [fenced, stopping, replica("another id", "")] {
            assert_eq!(states(&replica("n1", ""), &n3), [Up, Up, Down], "{n3:?}");
        }
    }
}
