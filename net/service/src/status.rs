//! The status of this node, and of the whole cluster.

use super::health::links::{self, Link, LinkReport, Unlinked};
use super::health::verdict::{self, Verdict};
use super::health::voters::Configuration;
use super::health::{self, GroupHealth, Replica, Reports};
use super::report::{ClusterStatus, DamageView, LocalStatus, MemberStatus, PeerView};
use super::roster::{self, Seat};
use super::{Context, Need, Service};
use holdfast_consensus::replica::{DamageStatus, PeerStatus, ReplicaStatus};
use holdfast_consensus::rivals::RESTORED_ABOVE;
use holdfast_controller::alarms::{Alarm, AlarmKind};
use holdfast_env as env;
use holdfast_fsm::DiskUsage;
use holdfast_fsm::mvcc::Head;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::client::ClientError;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::node::Phase;
use holdfast_node::node::levels::{Build, EntryTypes};
use hyper::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The request that a member sends to each other member.
const LOCAL: &str = "/v1/status?scope=local";
/// How long another member may take to respond.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_millis(800);

/// What one member reports to another.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LocalReport {
    #[serde(flatten)]
    status: LocalStatus,
    /// This node's replicas of the Raft groups other than the metadata group. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Replica>,
    #[serde(flatten)]
    alarms: AlarmReport,
    /// The voters of the metadata group. Absent while there is no cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    configuration: Option<Configuration>,
    /// The members with which this node cannot exchange messages. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unlinked: Vec<Unlinked>,
}

impl LocalReport {
    fn of(node: &Node, groups: Vec<Replica>) -> Self {
        let published = node.published();
        let replica = published.replica.as_ref();
        Self {
            status: local(node),
            groups,
            alarms: AlarmReport::of(&node.alarms()),
            configuration: replica.and_then(|it| Configuration::of(it, &published.keeping_up)),
            unlinked: Unlinked::of(node),
        }
    }

    /// Its replicas of all groups, by the name of its node.
    fn replicas(&self) -> (String, Vec<Replica>) {
        let metadata = Replica::of_metadata(&self.status, self.configuration.clone());
        let replicas = [metadata].into_iter().chain(self.groups.iter().cloned());
        (self.status.member.name.clone(), replicas.collect())
    }

    fn links(&self) -> LinkReport {
        let MemberStatus { name, member, .. } = &self.status.member;
        LinkReport { name: name.clone(), member: member.clone(), unlinked: self.unlinked.clone() }
    }
}

/// A list of alarms.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AlarmReport {
    /// The conditions that need an operator, each after the name of its node. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    alarms: Vec<String>,
    /// The kind of each of those, such as `quota`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    alarm_kinds: Vec<String>,
}

impl AlarmReport {
    fn of(alarms: &[Alarm]) -> Self {
        Self {
            alarms: alarms.iter().map(Alarm::to_string).collect(),
            alarm_kinds: alarms.iter().map(|alarm| alarm.kind.as_str().to_owned()).collect(),
        }
    }

    /// The alarms with their kinds.
    pub fn list(&self) -> Vec<Alarm> {
        let alarm = |(position, line): (usize, &String)| {
            let (node, text) = line.split_once(": ").unwrap_or(("", line));
            let kind = self
                .alarm_kinds
                .get(position)
                .map_or(AlarmKind::Other, |name| AlarmKind::named(name));
            Alarm { kind, node: node.to_owned(), text: text.to_owned() }
        };
        self.alarms.iter().enumerate().map(alarm).collect()
    }
}

/// The response for the whole cluster.
#[derive(Serialize, JsonSchema)]
pub struct ClusterReport {
    /// The worst problem of the cluster, as `holdfast health` and the status page show it.
    verdict: Verdict,
    /// The leader's name, if any member knows one and it responds.
    pub(super) leader: Option<String>,
    /// The highest term that any member reports.
    term: u64,
    /// The cluster id in hex; null while there is none.
    cluster: Option<String>,
    pub(super) members: Vec<MemberReport>,
    entry_types: EntryTypes,
    /// The responding node's replicas of the Raft groups other than the metadata group. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Replica>,
    /// The health of every Raft group across all members, starting with the metadata group.
    pub(super) raft_groups: Vec<GroupHealth>,
    /// The pairs of responding members that cannot exchange messages now. Absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    missing_links: BTreeSet<Link>,
    #[serde(flatten)]
    pub(super) alarms: AlarmReport,
    /// The responding node's revision history. Absent unless etcd's API is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistoryReport>,
    /// The responding node's data and quota. Absent while it is starting or fenced.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<DiskReport>,
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct HistoryReport {
    /// The revision of the last change.
    pub(super) revision: u64,
    /// The oldest revision that can be read.
    pub(super) floor: u64,
    /// The size of the retained changes.
    pub(super) bytes: u64,
    /// The number of leases.
    pub(super) leases: u64,
}

impl HistoryReport {
    /// `None` if history is off or the store is closed. The member's health reports the latter.
    pub(super) fn of(node: &Node) -> Option<Self> {
        let Head { revision, floor, bytes, leases, .. } = node.view()?.history().ok()?.value?;
        let skips = node.view()?.history_skips().ok()?.value;
        Some(Self {
            revision: skips.revision(revision),
            floor: skips.revision(floor),
            bytes,
            leases,
        })
    }
}

#[derive(Serialize, JsonSchema)]
struct DiskReport {
    /// The disk space that the node may use.
    budget_bytes: u64,
    /// The size of the metadata and the streams, without revision history.
    live_bytes: u64,
    /// The cluster rejects events and large writes once the live data reaches this.
    quota_bytes: u64,
    /// The most revision history that the cluster's disks allow now.
    history_limit_bytes: u64,
    /// The disk space of the states and corrupt stores that this node has set aside.
    set_aside_bytes: u64,
}

impl DiskReport {
    fn of(node: &Node) -> Option<Self> {
        let DiskUsage { budget, live, quota, history_limit, set_aside, .. } =
            node.view()?.disk_usage()?;
        Some(Self {
            budget_bytes: budget,
            live_bytes: live,
            quota_bytes: quota,
            history_limit_bytes: history_limit,
            set_aside_bytes: set_aside,
        })
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct MemberReport {
    #[serde(flatten)]
    pub(super) status: MemberStatus,
    /// The committed entries of the metadata group that it has yet to apply. Null if it does not respond, or if no
    /// leader with a majority confirms what is committed.
    unapplied: Option<u64>,
    #[serde(flatten)]
    build: Build,
}

/// The response with `scope=local`.
#[derive(Serialize, JsonSchema)]
pub struct NodeReport {
    #[serde(flatten)]
    report: LocalReport,
    /// The newest entry type that this node supports.
    newest_type: u16,
    entry_types: EntryTypes,
    /// The responding node's revision history. Absent unless etcd's API is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistoryReport>,
    /// The responding node's data and quota. Absent while it is starting or fenced.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<DiskReport>,
}

/// The whole cluster, or with `scope=local` one node.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Status {
    Cluster(Box<ClusterReport>),
    Local(Box<NodeReport>),
}

impl Service {
    /// The status of this node, or else that of every member. It is available before the node has caught up.
    pub async fn status(&self, cx: &Context, only_local: bool) -> Result<Status, Error> {
        cx.client_or_member(Need::LastKnown)?.must(Access::Read, Subject::Cluster)?;
        let node = &self.node;
        let groups = health::local::replicas(node).await;
        if !only_local {
            return Ok(Status::Cluster(Box::new(cluster(node, groups).await)));
        }
        Ok(Status::Local(Box::new(NodeReport {
            report: LocalReport::of(node, groups),
            newest_type: node.peers().me().newest_type,
            entry_types: node.entry_types(),
            history: HistoryReport::of(node),
            disk: DiskReport::of(node),
        })))
    }
}

/// The entries between two indexes. A restore skips indexes, so the lag of a member without its snapshot is unknown.
fn lag(applied: u64, commit: u64) -> Option<u64> {
    let lacks_snapshot = applied < RESTORED_ABOVE.0 && commit >= RESTORED_ABOVE.0;
    (!lacks_snapshot).then(|| commit.saturating_sub(applied))
}

fn local(node: &Node) -> LocalStatus {
    let published = node.published();
    let me = node.peers().me();
    let disk_full = published.disk_full();
    let report = node.report();
    let reason = published.not_ready().or_else(|| disk_full.clone());
    let reason = reason.or_else(|| report.alarm());
    let replica = published.replica.as_ref();
    let role = match (&published.phase, replica) {
        (Phase::Stopped(_), _) => "stopped",
        (Phase::Stopping, _) => "stopping",
        (Phase::Running, Some(replica)) => replica.role.as_str(),
        (Phase::Waiting(_), _) => verdict::WAITING,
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
            pid: Some(holdfast_env::process::id()),
            http: me.http,
            applied: index(|r| r.applied.last.index.0),
            commit: index(|r| r.commit.0),
            last: index(|r| r.last.index.0),
            snapshot_index: index(|r| r.snapshot.0),
            digest: replica.map(|r| format!("{:032x}", r.applied.digest)),
            healthy: reason.is_none(),
            reason,
            certificate_rejected: false,
            damaged: replica.and_then(|r| r.damaged.as_ref()).map(damage_view),
            held: replica.and_then(|r| r.fenced.clone()),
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

pub(super) async fn cluster(node: &Arc<Node>, groups: Vec<Replica>) -> ClusterReport {
    let mine = LocalReport::of(node, groups.clone());
    let cluster = mine.status.cluster.clone();
    let word = node.sign_request(&Method::GET, LOCAL).await;
    let ask =
        |seat| env::spawn(query_member(Arc::clone(node), seat, cluster.clone(), word.clone()));
    let asked = Vec::from_iter(roster::others(node).into_iter().map(ask));
    let mut members = vec![mine.status.member.clone()];
    let mut responses = vec![mine];
    let mut alarms = node.stranded_alarms().await;
    for task in asked {
        match task.await {
            Ok((member, report)) => {
                members.push(member);
                responses.extend(report);
            }
            Err(e) => tracing::error!("a status request failed: {e}"),
        }
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let link_reports = Vec::from_iter(responses.iter().map(LocalReport::links));
    alarms.extend(responses.iter().flat_map(|report| report.alarms.list()));
    alarms.extend(links::alarms(&link_reports));
    let term = responses.iter().map(|report| report.status.term).max().unwrap_or(0);
    // Only the newest term's leader counts, and only if it responds.
    let leader = responses
        .iter()
        .filter(|report| report.status.term == term)
        .find_map(|report| report.status.leader.clone())
        .filter(|name| members.iter().any(|m| m.name == *name && m.pid.is_some()));
    let status = ClusterStatus { leader, term, cluster, members };
    let reports = Reports::from_iter(responses.iter().map(LocalReport::replicas));
    let (raft_groups, levels) = (health::assess(&status, &reports), node.levels());
    let verdict = Verdict::of(&status, &raft_groups, &alarms);
    let commit = verdict::confirmed_commit(&status, &raft_groups);
    let ClusterStatus { leader, term, cluster, members } = status;
    let describe = |status: MemberStatus| MemberReport {
        unapplied: commit.zip(status.applied).and_then(|(all, applied)| lag(applied, all)),
        build: Build::of(&levels, &status.member),
        status,
    };
    let members = members.into_iter().map(describe).collect();
    ClusterReport {
        verdict,
        leader,
        term,
        cluster,
        members,
        entry_types: node.entry_types(),
        groups,
        raft_groups,
        missing_links: links::missing(&link_reports),
        alarms: AlarmReport::of(&alarms),
        history: HistoryReport::of(node),
        disk: DiskReport::of(node),
    }
}

/// Why a member's report is missing.
enum Unanswered {
    Request(ClientError),
    Response(String),
}

async fn query_member(
    node: Arc<Node>,
    Seat { name, id, http, is_superseded, .. }: Seat,
    cluster: Option<String>,
    word: Option<String>,
) -> (MemberStatus, Option<LocalReport>) {
    let endpoint = http.clone().unwrap_or_default();
    let mut certificate_rejected = false;
    let failure = match http {
        _ if is_superseded => "this member is down, and its replacement is not complete".to_owned(),
        None => "its HTTP address is not known yet".to_owned(),
        Some(endpoint) => match fetch(&node, &endpoint, word).await {
            Ok(report) => match misplaced(&name, cluster.as_deref(), &report.status) {
                // A recovery keeps the cluster id.
                None if node.host().rivals().contains(&name)
                    && id.is_some_and(|id| id.to_string() != report.status.member.member) =>
                {
                    format!("{endpoint} is answered by a node of a rival cluster")
                }
                None => return (report.status.member.clone(), Some(report)),
                Some(why) => format!("{endpoint} {why}"),
            },
            Err(Unanswered::Request(error)) => {
                certificate_rejected = matches!(error, ClientError::CertificateRejected { .. });
                error.to_string()
            }
            Err(Unanswered::Response(why)) => why,
        },
    };
    let id = id.map(|id| id.to_string()).unwrap_or_default();
    (MemberStatus { certificate_rejected, ..unreachable(name, id, endpoint, failure) }, None)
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
        certificate_rejected: false,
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

/// The index that another member has applied. `None` unless that very member responds.
pub(crate) async fn applied_index(node: &Node, seat: &Seat) -> Option<u64> {
    let word = node.sign_request(&Method::GET, LOCAL).await;
    let found = fetch(node, seat.http.as_deref()?, word).await.ok()?.status.member;
    let id = seat.id?.to_string();
    found.applied.filter(|_| found.member == id)
}

async fn fetch(
    node: &Node,
    endpoint: &str,
    word: Option<String>,
) -> Result<LocalReport, Unanswered> {
    let asked = node.http.once_as(word, endpoint, Method::GET, LOCAL, PEER_TIMEOUT);
    let answer = asked.await.map_err(Unanswered::Request)?;
    if answer.status == StatusCode::UNAUTHORIZED {
        let why = "does not know this node for a member; all members need the same peer_token_file";
        return Err(Unanswered::Response(format!("{endpoint} {why}")));
    }
    serde_json::from_slice(&answer.body)
        .map_err(|e| Unanswered::Response(format!("{endpoint} returned an invalid status: {e}")))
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
    fn wrong_node_at_a_members_address_is_detected() {
        let why = |name, cluster| misplaced("n2", Some("c1"), &found(name, cluster));
        assert_eq!(why("n2", Some("c1")), None);
        assert_eq!(why("n2", None), None, "an emptied one says itself what is wrong");
        assert!(why("n3", Some("c1")).is_some_and(|text| text.contains("calls itself n3")));
        assert!(why("n2", Some("c9")).is_some_and(|text| text.contains("of cluster c9")));
        // Without a cluster id, no node counts as foreign.
        assert_eq!(misplaced("n2", None, &found("n2", Some("c1"))), None);
    }
}
