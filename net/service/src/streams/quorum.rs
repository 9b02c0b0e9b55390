//! Finds out whether the streams group has lost its quorum, before `abandon` discards it.
//!
//! Invariant: a group is abandoned only if every connected node, and a majority of the cluster's voters, report for
//! two election timeouts that it is unavailable. The local member alone proves nothing: it may be the broken one.

use futures_util::future::join_all;
use holdfast_consensus::{MemberId, Membership};
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_node::node::Node;
use hyper::Method;
use serde_json::Value;
use std::time::Duration;

const LOCAL_STATUS: &str = "/v1/status?scope=local";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_EVERY: Duration = Duration::from_millis(50);

/// What one node reports about the group.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Report {
    Healthy,
    Unavailable,
    /// The node is connected as a peer, but gave no status of the group.
    Missing,
    /// The node is neither connected nor reachable.
    Down,
}

impl Report {
    /// A replica that lags or lacks disk space is unhealthy, but if it knows a leader, its group has a quorum.
    const fn of(is_healthy: bool, knows_leader: bool) -> Self {
        if is_healthy || knows_leader { Self::Healthy } else { Self::Unavailable }
    }

    fn of_status(replica: &Value) -> Option<Self> {
        Some(Self::of(replica["healthy"].as_bool()?, replica["leader"].is_string()))
    }
}

/// The result of a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The group works on the node with this name.
    Healthy(String),
    /// These nodes gave no report, and the group may be working on them.
    Unknown(Vec<String>),
    /// The group has no quorum.
    Lost,
}

fn decide(nodes: &Membership, reports: &[(MemberId, Report)]) -> Verdict {
    let with = |wanted: Report| reports.iter().filter(move |it| it.1 == wanted).map(|it| it.0);
    if let Some(node) = with(Report::Healthy).next() {
        return Verdict::Healthy(nodes.name_of(node));
    }
    let confirming = with(Report::Unavailable).filter(|node| nodes.voters.contains(node)).count();
    if 2 * confirming > nodes.voters.len() && with(Report::Missing).next().is_none() {
        return Verdict::Lost;
    }
    let silent = with(Report::Missing).chain(with(Report::Down));
    Verdict::Unknown(silent.map(|node| nodes.name_of(node)).collect())
}

/// How long a group must be unavailable: longer than an election takes.
pub(super) fn window(node: &Node) -> Duration {
    Duration::from_millis(2 * node.config().timing.election_max_ms)
}

/// Polls all nodes until one round does not confirm the loss, or all rounds of a [`window`] have.
pub(super) async fn poll(node: &Node, nodes: &Membership, group: u64) -> Verdict {
    let until = clock::instant() + window(node);
    loop {
        let is_last = clock::instant() >= until;
        let asked =
            nodes.names.keys().map(|id| async move { (*id, report(node, *id, group).await) });
        let verdict = decide(nodes, &join_all(asked).await);
        if verdict != Verdict::Lost || is_last {
            return verdict;
        }
        env::sleep(POLL_EVERY).await;
    }
}

async fn report(node: &Node, member: MemberId, group: u64) -> Report {
    if member == node.member() {
        let statuses = node.groups().statuses();
        let own = statuses.iter().find(|it| it.group == group);
        return own.map_or(Report::Unavailable, |it| {
            Report::of(it.not_ready().is_none(), it.leader().is_some())
        });
    }
    let Some(peer) = node.peers().known_peers().remove(&member) else { return Report::Down };
    let silent = if peer.connections > 0 { Report::Missing } else { Report::Down };
    let proof = node.sign_request(&Method::GET, LOCAL_STATUS).await;
    let asked =
        node.http.once_as(proof, &peer.hello.http, Method::GET, LOCAL_STATUS, RESPONSE_TIMEOUT);
    let Ok(Ok(answer)) = env::timeout(RESPONSE_TIMEOUT, asked).await else { return silent };
    let status = answer.json();
    if status["member"] != member.to_string() {
        return silent;
    }
    // A fenced node takes part in no group.
    if status["held"].is_string() {
        return Report::Unavailable;
    }
    let mut groups = status["groups"].as_array().into_iter().flatten();
    groups.find(|it| it["group"] == group).and_then(Report::of_status).unwrap_or(silent)
}

#[cfg(test)]
mod tests {
    use super::Report::{Down, Healthy, Missing, Unavailable};
    use super::*;
    use serde_json::json;
    use std::assert_matches;

    #[test]
    fn an_unhealthy_replica_that_knows_a_leader_does_not_confirm_a_loss() {
        let full = json!({ "healthy": false, "leader": "n2", "reason": "the disk is full" });
        assert_eq!(Report::of_status(&full), Some(Healthy));
        let leaderless = json!({ "healthy": false, "leader": null });
        assert_eq!(Report::of_status(&leaderless), Some(Unavailable));
    }

    #[test]
    fn a_group_is_lost_only_if_a_majority_and_every_connected_node_confirm_it() {
        let nodes = Membership::of_voters((1..=3).map(|id| (MemberId(id), format!("n{id}"))));
        let verdict = |reports: [Report; 3]| {
            decide(&nodes, &(1..).map(MemberId).zip(reports).collect::<Vec<_>>())
        };
        assert_eq!(verdict([Unavailable, Unavailable, Down]), Verdict::Lost);
        assert_eq!(verdict([Unavailable, Unavailable, Healthy]), Verdict::Healthy("n3".into()));
        assert_eq!(
            verdict([Unavailable, Unavailable, Missing]),
            Verdict::Unknown(vec!["n3".into()])
        );
        assert_matches!(verdict([Unavailable, Down, Down]), Verdict::Unknown(_));
    }
}
