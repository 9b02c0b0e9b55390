//! `/v1/status`: the status of this node, and the status that the other members report.

use super::ApiError;
use crate::auth::members::vouch;
use crate::client;
use crate::health::{self, GroupHealth, Replica, Reports};
use crate::node::{Node, Phase};
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use holdfast_consensus::MemberId;
use holdfast_consensus::replica::{DamageStatus, PeerStatus, ReplicaStatus};
use hyper::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The request that a member sends to each other member.
const LOCAL: &str = "/v1/status?scope=local";
/// How long another member may take to respond.
pub(super) const PEER_WITHIN: Duration = Duration::from_millis(800);

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Scope {
    /// Every member.
    #[default]
    Cluster,
    /// Only the responding node.
    Local,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StatusQuery {
    #[serde(default)]
    scope: Scope,
}

/// The status that a member reports, or what is known about it if it is unreachable.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// Node name.
    pub name: String,
    /// Member id.
    pub member: String,
    /// Role, or `unreachable`, or `waiting` before there is a cluster.
    pub role: String,
    /// Process id; null if unreachable.
    pub pid: Option<u32>,
    /// Base URL of its API.
    pub http: String,
    /// Last applied index; read together with `digest`.
    pub applied: Option<u64>,
    /// Commit index.
    pub commit: Option<u64>,
    /// Last index of the log.
    pub last: Option<u64>,
    /// Index of the newest snapshot; 0 if there is none.
    pub snapshot_index: Option<u64>,
    /// State digest at `applied`, in hex.
    pub digest: Option<String>,
    /// True if its replica of the metadata group is ready, has disk space and has no alarm.
    pub healthy: bool,
    /// Why it is not healthy.
    pub reason: Option<String>,
    /// Corrupt log entries that are being fetched from other members; null if there are none.
    #[serde(default)]
    pub damaged: Option<DamageView>,
    /// Why it is fenced; null if it is not. A fenced member neither votes nor acknowledges entries.
    #[serde(default)]
    pub held: Option<String>,
    /// Why it is out of disk space; null if it is not. Such a member avoids leadership. While a majority
    /// of voters is full, the leader accepts only writes that free space. The condition clears
    /// automatically when space is available.
    #[serde(default)]
    pub disk_full: Option<String>,
    /// Its partition directories: in use, in the trash, and retained with the reason.
    /// Null if unreachable.
    #[serde(default)]
    pub data: Value,
}

/// A range of corrupt log entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DamageView {
    /// The lowest index.
    pub first: u64,
    /// The highest index.
    pub last: u64,
    /// How many there are.
    pub count: usize,
}

/// A peer as its leader sees it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PeerView {
    /// Its name.
    pub name: String,
    /// Highest index known durable there.
    pub match_index: u64,
    /// Milliseconds since its last response; null if it has never responded to this leader.
    pub silent_ms: Option<u64>,
    /// `probe`, `replicate` or `snapshot`.
    pub state: String,
}

/// The status of one node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LocalStatus {
    /// The leader's name, where known.
    pub leader: Option<String>,
    /// Its term.
    pub term: u64,
    /// The cluster id in hex; null while there is none.
    pub cluster: Option<String>,
    /// Build version.
    pub build: String,
    /// The replication progress of the other members; empty unless this node is the leader.
    #[serde(default)]
    pub peers: Vec<PeerView>,
    /// The node itself.
    #[serde(flatten)]
    pub member: MemberStatus,
}

/// The cluster as one node sees it now.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The leader's name, if any member knows one and it responds.
    pub leader: Option<String>,
    /// The highest term that any member reports.
    pub term: u64,
    /// The cluster id in hex; null while there is none.
    pub cluster: Option<String>,
    /// Every member.
    pub members: Vec<MemberStatus>,
}

/// The response with `scope=local`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct LocalReport {
    #[serde(flatten)]
    status: LocalStatus,
    /// This node's replicas of the Raft groups other than the metadata group. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Replica>,
}

/// The response for the whole cluster.
#[derive(Serialize, JsonSchema)]
pub(super) struct ClusterReport {
    #[serde(flatten)]
    status: ClusterStatus,
    /// The responding node's replicas of the Raft groups other than the metadata group. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Replica>,
    /// The health of every Raft group across all members, starting with the metadata group.
    raft_groups: Vec<GroupHealth>,
}

pub(super) async fn status(
    State(node): State<Arc<Node>>,
    query: Result<Query<StatusQuery>, QueryRejection>,
) -> Result<Json<Value>, ApiError> {
    let Query(query) = query?;
    let groups = health::local::replicas(&node).await;
    let value = match query.scope {
        Scope::Local => serde_json::to_value(LocalReport { status: local(&node), groups }),
        Scope::Cluster => serde_json::to_value(cluster(&node, groups).await),
    };
    let mut value = value.map_err(|e| ApiError::internal(e.to_string()))?;
    match value.get_mut("members") {
        Some(members) => node.add_builds(members),
        None => value["newest_type"] = node.peers().me().newest_type.into(),
    }
    value["entry_types"] = node.types_json();
    Ok(Json(value))
}

fn local(node: &Node) -> LocalStatus {
    let published = node.published();
    let me = node.peers().me();
    let disk_full = published.disk_full();
    let report = node.report();
    let reason = published.not_ready().or_else(|| disk_full.clone()).or_else(|| node.dispute());
    let reason = reason.or_else(|| report.alarm());
    let replica = published.replica.as_ref();
    let role = match (&published.phase, replica) {
        (Phase::Stopped(_), _) => "stopped",
        (Phase::Stopping, _) => "stopping",
        (Phase::Running, Some(replica)) => replica.role.as_str(),
        (Phase::Waiting(_), _) => "waiting",
        (Phase::Starting | Phase::Running, _) => "starting",
    };
    let index = |get: fn(&ReplicaStatus) -> u64| replica.map(get);
    let peers = replica.map(|r| r.peers.iter().map(|p| peer_view(r, p)).collect());
    let named = (me.cluster.0 != 0).then(|| me.cluster.to_string());
    LocalStatus {
        leader: replica.and_then(|r| r.leader.map(|id| r.membership.name_of(id))),
        term: replica.map_or(me.term.0, |r| r.hard.term.0),
        cluster: named,
        build: me.build,
        peers: peers.unwrap_or_default(),
        member: MemberStatus {
            name: me.name,
            member: me.member.to_string(),
            role: role.to_owned(),
            pid: Some(std::process::id()),
            http: me.http,
            applied: index(|r| r.applied.last.index.0),
            commit: index(|r| r.commit.0),
            last: index(|r| r.last.index.0),
            snapshot_index: index(|r| r.snapshot.0),
            digest: replica.map(|r| format!("{:032x}", r.applied.digest)),
            healthy: reason.is_none(),
            reason,
            damaged: replica.and_then(|r| r.damaged.as_ref()).map(damage_view),
            held: replica.and_then(|r| r.held.clone()),
            disk_full,
            data: report.json(),
        },
    }
}

fn damage_view(damage: &DamageStatus) -> DamageView {
    DamageView { first: damage.first.0, last: damage.last.0, count: damage.count }
}

fn peer_view(replica: &ReplicaStatus, peer: &PeerStatus) -> PeerView {
    PeerView {
        name: replica.membership.name_of(peer.member),
        match_index: peer.match_index.0,
        silent_ms: peer.silent.map(|micros| micros / 1000),
        state: peer.state.to_owned(),
    }
}

/// Where the others are: the configuration in force, or `initial_members` before there is one.
fn others(node: &Node) -> Vec<(String, Option<MemberId>, Option<String>)> {
    let seen = node.peers().seen();
    let published = node.published();
    let mut names: BTreeMap<String, Option<MemberId>> =
        node.config().members.iter().map(|m| (m.name.clone(), None)).collect();
    if let Some(replica) = published.replica.as_ref().filter(|r| !r.membership.names.is_empty()) {
        names = replica.membership.names.iter().map(|(id, n)| (n.clone(), Some(*id))).collect();
    }
    names.remove(&node.config().name);
    let configured = |name: &str| {
        node.config().members.iter().find(|m| m.name == name).and_then(|m| m.http.clone())
    };
    names
        .into_iter()
        .map(|(name, id)| {
            let hello = seen.get(&name).map(|s| &s.hello);
            // What an authenticated peer says of itself replaces the configured hint.
            let http = hello.map(|h| h.http.clone()).filter(|h| !h.is_empty());
            let http = http.or_else(|| configured(&name));
            (name, id.or_else(|| hello.map(|h| h.member)), http)
        })
        .collect()
}

async fn cluster(node: &Arc<Node>, groups: Vec<Replica>) -> ClusterReport {
    let (mine, word) = (local(node), vouch(node, &Method::GET, LOCAL).await);
    let asked: Vec<_> = others(node)
        .into_iter()
        .map(|(name, id, http)| {
            tokio::spawn(ask(name, id, http, mine.cluster.clone(), word.clone()))
        })
        .collect();
    let mut members = vec![mine.member.clone()];
    let mut views = vec![(mine.term, mine.leader.clone())];
    let mut reports = Reports::from([(mine.member.name.clone(), groups.clone())]);
    for task in asked {
        match task.await {
            Ok((member, report)) => {
                if let Some(LocalReport { status, groups }) = report {
                    views.push((status.term, status.leader));
                    reports.insert(member.name.clone(), groups);
                }
                members.push(member);
            }
            Err(e) => tracing::error!("a status request failed: {e}"),
        }
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let term = views.iter().map(|(term, _)| *term).max().unwrap_or(0);
    // Only the newest term's leader counts, and only if it answers.
    let leader = views
        .into_iter()
        .filter(|(t, _)| *t == term)
        .find_map(|(_, leader)| leader)
        .filter(|name| members.iter().any(|m| m.name == *name && m.pid.is_some()));
    let status = ClusterStatus { leader, term, cluster: mine.cluster, members };
    ClusterReport { raft_groups: health::assess(&status, &reports), status, groups }
}

async fn ask(
    name: String,
    id: Option<MemberId>,
    http: Option<String>,
    cluster: Option<String>,
    word: Option<String>,
) -> (MemberStatus, Option<LocalReport>) {
    let endpoint = http.clone().unwrap_or_default();
    let failure = match http {
        None => "its HTTP address is not known yet".to_owned(),
        Some(endpoint) => match fetch(&endpoint, word).await {
            Ok(report) => match misplaced(&name, cluster.as_deref(), &report.status) {
                None => return (report.status.member.clone(), Some(report)),
                Some(why) => format!("{endpoint} {why}"),
            },
            Err(why) => why,
        },
    };
    let id = id.map(|id| id.to_string()).unwrap_or_default();
    (unreachable(name, id, endpoint, failure), None)
}

/// The status of a member that does not respond.
fn unreachable(name: String, member: String, http: String, reason: String) -> MemberStatus {
    MemberStatus {
        name,
        member,
        role: "unreachable".to_owned(),
        pid: None,
        http,
        applied: None,
        commit: None,
        last: None,
        snapshot_index: None,
        digest: None,
        healthy: false,
        reason: Some(reason),
        damaged: None,
        held: None,
        disk_full: None,
        data: Value::Null,
    }
}

/// Why the node at a member's address is not that member, if so. An empty node with the right name is
/// accepted, because it reports its own problem.
fn misplaced(name: &str, cluster: Option<&str>, found: &LocalStatus) -> Option<String> {
    let theirs = found.cluster.as_deref();
    if found.member.name != name {
        return Some(format!("is answered by a node that calls itself {}", found.member.name));
    }
    let foreign = theirs.zip(cluster).is_some_and(|(theirs, ours)| theirs != ours);
    foreign.then(|| format!("is answered by a node of cluster {}", theirs.unwrap_or_default()))
}

async fn fetch(endpoint: &str, word: Option<String>) -> Result<LocalReport, String> {
    let asked = client::once_as(word, endpoint, Method::GET, LOCAL, PEER_WITHIN);
    let answer = asked.await.map_err(|e| e.to_string())?;
    if answer.status == StatusCode::UNAUTHORIZED {
        let why = "does not know this node for a member; all members need the same peer_token_file";
        return Err(format!("{endpoint} {why}"));
    }
    serde_json::from_slice(&answer.body)
        .map_err(|e| format!("{endpoint} returned an invalid status: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(name: &str, cluster: Option<&str>) -> LocalStatus {
        LocalStatus {
            leader: None,
            term: 1,
            cluster: cluster.map(str::to_owned),
            build: String::new(),
            peers: Vec::new(),
            member: unreachable(name.to_owned(), String::new(), String::new(), String::new()),
        }
    }

    #[test]
    fn what_answers_at_a_members_address_must_be_that_member() {
        let why = |name, cluster| misplaced("n2", Some("c1"), &found(name, cluster));
        assert_eq!(why("n2", Some("c1")), None);
        assert_eq!(why("n2", None), None, "an emptied one says itself what is wrong");
        assert!(why("n3", Some("c1")).is_some_and(|text| text.contains("calls itself n3")));
        assert!(why("n2", Some("c9")).is_some_and(|text| text.contains("of cluster c9")));
        // Before there is a cluster, nobody is foreign.
        assert_eq!(misplaced("n2", None, &found("n2", Some("c1"))), None);
    }
}
