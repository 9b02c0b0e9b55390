//! Runs the membership decisions of the metadata group and an additional group together, without a
//! cluster. The model is a map from names to roles, and Raft is one rule: a change commits if the
//! running members are a majority of its voters.

use super::{Confirmed, Departure};
use crate::peer::samples;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::change::next_step;
use holdfast_consensus::duty::groups::{Here, Leaving, Reconciliation, Record};
use holdfast_consensus::duty::membership::{
    Attempt, KnownPeer, Leader, MembershipRequest, Plan, Progress, Removal,
};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::replica::{PeerStatus, ReplicaStatus};
use holdfast_consensus::traits::Applied;
use holdfast_consensus::{ClusterId, HardState, Index, LogId, MemberId, Membership, Micros};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index as Choice, select};
use std::collections::BTreeMap;

const CASES: u32 = 2_000;
/// A node's id in the additional group exceeds that in the metadata group by this much.
const GROUP_OFFSET: u64 = 100;
/// Enough attempts for any request, after the longest lag.
const ATTEMPTS: u32 = 24;
/// Long after every request was made, and after the last message of every stopped node.
const NOW: Micros = 60_000_000;

/// Whether each member votes, by its name.
type Roles = BTreeMap<String, bool>;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Kind {
    Join,
    JoinAsLearner,
    Promote,
    Leave,
    LeaveLost,
    Replace,
    ReplaceUnderItsName,
}

#[derive(Clone, Debug)]
struct Operation {
    kind: Kind,
    target: Choice,
    /// The target of a request for a lost member is stopped first, if both groups can spare it.
    is_lost: bool,
    /// Another node that stops.
    bystander: Option<Choice>,
    /// The number of attempts during which the additional group does not follow.
    lag: u32,
}

fn operation() -> impl Strategy<Value = Operation> {
    use Kind::{Join, JoinAsLearner, Leave, LeaveLost, Promote, Replace, ReplaceUnderItsName};
    let kind =
        select(&[Join, JoinAsLearner, Promote, Leave, LeaveLost, Replace, ReplaceUnderItsName][..]);
    let bystander = prop::option::weighted(0.2, any::<Choice>());
    (kind, any::<Choice>(), prop::bool::weighted(0.9), bystander, 0..6_u32).prop_map(
        |(kind, target, is_lost, bystander, lag)| Operation {
            kind,
            target,
            is_lost,
            bystander,
            lag,
        },
    )
}

fn roles(members: &Membership) -> Roles {
    members.names.iter().map(|(id, name)| (name.clone(), members.is_voter(*id))).collect()
}

#[derive(Debug)]
struct Cluster {
    nodes: Membership,
    group: Membership,
    record: Record,
    reconciliation: Reconciliation,
    /// The names of the running nodes, whether or not they are members.
    running: BTreeMap<MemberId, String>,
    last_id: u64,
}

impl Cluster {
    fn of_voters(count: u64) -> Self {
        let voters = |offset| {
            Membership::of_voters((1..=count).map(|id| (MemberId(offset + id), format!("n{id}"))))
        };
        let mut cluster = Self {
            nodes: voters(0),
            group: voters(GROUP_OFFSET),
            record: Record::default(),
            reconciliation: Reconciliation::default(),
            running: voters(0).names,
            last_id: count,
        };
        cluster.follow();
        cluster
    }

    fn runs(&self, member: MemberId) -> bool {
        self.running.contains_key(&MemberId(member.0 % GROUP_OFFSET))
    }

    fn has_quorum(&self, members: &Membership) -> bool {
        2 * members.voters.iter().filter(|voter| self.runs(**voter)).count() > members.voters.len()
    }

    fn is_available(&self) -> bool {
        self.has_quorum(&self.nodes) && self.has_quorum(&self.group)
    }

    fn stop_if_spare(&mut self, node: MemberId) {
        let name = self.running.remove(&node);
        if !self.is_available() {
            self.running.extend(name.map(|name| (node, name)));
        }
    }

    /// Starts an empty node, and returns its name.
    fn start(&mut self, name: Option<String>) -> String {
        self.last_id += 1;
        let name = name.unwrap_or_else(|| format!("n{}", self.last_id));
        self.running.insert(MemberId(self.last_id), name.clone());
        name
    }

    /// Lets the additional group take one step. Returns false if it takes none.
    fn follow(&mut self) -> bool {
        for (node, name) in
            self.running.iter().filter(|(node, _)| self.nodes.names.contains_key(node))
        {
            self.record
                .here
                .insert(name.clone(), Here { node: node.0, member: GROUP_OFFSET + node.0 });
        }
        let wanted =
            self.reconciliation.step((NOW, 0), &self.record, self.nodes.clone(), Some(&self.group));
        let next = wanted.map(|wanted| next_step(&self.group, &wanted));
        let Some(next) = next.filter(|next| self.has_quorum(next)) else { return false };
        self.group = next;
        true
    }

    /// Asks the additional group whether it tolerates a removal, and announces that removal if not.
    fn clears(&mut self, removal: &Removal, is_lost: bool) -> bool {
        let confirmed = Confirmed {
            group: 1,
            record: self.record.clone(),
            nodes: self.nodes.clone(),
            members: self.group.clone(),
            runs_everywhere: true,
        };
        let departure =
            Departure { voter: removal.member, next: &removal.to, is_lost, has_turn: true };
        if !removal.from.is_voter(removal.member)
            || departure.is_safe(&confirmed, self.record.leaves_at(0))
        {
            return true;
        }
        self.record.leaving = Some(Leaving { node: removal.member.0, until_ms: u64::MAX });
        false
    }

    /// Repeats a request, checks each of its steps, and returns whether it was fulfilled.
    fn pursue(&mut self, request: MembershipRequest, lag: u32) -> bool {
        let is_lost = request.removes_lost_member();
        let mut attempt =
            Attempt { request, progress: Progress::default(), used_type: 0, cleared: None };
        for number in 0..ATTEMPTS {
            if number >= lag && attempt.cleared.is_none() {
                self.follow();
            }
            let plan = self.plan(&attempt);
            attempt.cleared = None;
            match plan {
                Some(Plan::Fulfilled(_)) => return true,
                Some(Plan::Clear(removal)) => {
                    attempt.cleared = self.clears(&removal, is_lost).then_some(*removal)
                }
                Some(Plan::Start { to, removes, .. }) if self.has_quorum(&to) => {
                    attempt.progress.started(removes);
                    self.commit(*to, is_lost);
                }
                Some(Plan::Start { .. }) | None => return false,
            }
        }
        false
    }

    fn commit(&mut self, next: Membership, is_lost: bool) {
        let previous = std::mem::replace(&mut self.nodes, next);
        for voter in &self.nodes.voters {
            assert!(previous.names.contains_key(voter), "{voter} votes without catching up");
        }
        for removed in previous.names.keys().filter(|node| !self.nodes.names.contains_key(node)) {
            let was_running = self.running.remove(removed).is_some();
            assert!(!(is_lost && was_running), "{removed} runs, but is removed as lost");
        }
        assert!(self.is_available(), "a group has lost its quorum: {self:#?}");
    }

    /// Returns the request for an operation, and applies it to the model.
    fn request(&mut self, kind: Kind, name: String, model: &mut Roles) -> MembershipRequest {
        match kind {
            Kind::Join | Kind::JoinAsLearner => {
                let name = self.start(None);
                let votes = kind == Kind::Join;
                model.insert(name.clone(), votes);
                MembershipRequest::Join { name, votes }
            }
            Kind::Promote => {
                model.insert(name.clone(), true);
                MembershipRequest::Promote { name }
            }
            Kind::Leave | Kind::LeaveLost => {
                model.remove(&name);
                MembershipRequest::Leave { name, lost: kind == Kind::LeaveLost }
            }
            Kind::Replace | Kind::ReplaceUnderItsName => {
                let by = self.start((kind == Kind::ReplaceUnderItsName).then(|| name.clone()));
                let votes = model.remove(&name).expect("the target is a member");
                model.insert(by.clone(), votes);
                MembershipRequest::Replace { name, by }
            }
        }
    }

    /// The decision of the first running voter as the leader, or `None` if it rejects the request.
    fn plan(&self, attempt: &Attempt) -> Option<Plan> {
        let member =
            *self.nodes.voters.iter().find(|voter| self.runs(**voter)).expect("a quorum runs");
        let followers =
            self.nodes.names.keys().filter(|node| **node != member).map(|node| PeerStatus {
                member: *node,
                match_index: Index(0),
                silent: Some(if self.runs(*node) { 0 } else { NOW }),
                state: "replicate",
            });
        let leader = Leader {
            status: &leader_status(member, self.nodes.clone(), followers.collect()),
            configured_at: Index(0),
            cluster: ClusterId(1),
            peers: self
                .running
                .iter()
                .map(|(node, name)| (*node, connected(*node, name)))
                .collect(),
            led_for: NOW,
            election_max_ms: 300,
        };
        leader.plan(NOW, attempt).ok()
    }
}

fn leader_status(
    member: MemberId,
    membership: Membership,
    peers: Vec<PeerStatus>,
) -> ReplicaStatus {
    ReplicaStatus {
        member,
        role: RoleKind::Leader,
        hard: HardState::default(),
        leader: Some(member),
        commit: Index(0),
        last: LogId::default(),
        durable: LogId::default(),
        proved: LogId::default(),
        first: Index(1),
        applied: Applied::default(),
        snapshot: Index(0),
        membership,
        peers,
        contact: None,
        not_ready: None,
        no_space: None,
        damaged: None,
        fenced: None,
    }
}

/// A peer that was empty when it sent its hello.
fn connected(member: MemberId, name: &str) -> KnownPeer {
    let hello = samples::hello(name, member.0, 0);
    KnownPeer { hello, capabilities: Capabilities::THIS_BUILD, settled: Index(0), connections: 1 }
}

fn check(voters: u64, operations: Vec<Operation>) {
    let mut cluster = Cluster::of_voters(voters);
    let mut model = roles(&cluster.nodes);
    for Operation { kind, target, is_lost, bystander, lag } in operations {
        let before = cluster.nodes.clone();
        let members = before.members();
        let target = *target.get(&members);
        let request = cluster.request(kind, cluster.nodes.name_of(target), &mut model);
        if let Some(bystander) = bystander {
            cluster.stop_if_spare(*bystander.get(&members));
        }
        let is_healthy = members.iter().all(|member| cluster.runs(*member));
        if is_lost && request.removes_lost_member() {
            cluster.stop_if_spare(target);
        }
        let is_false_alarm = request.removes_lost_member() && cluster.runs(target);
        let is_valid = !is_false_alarm && model.values().any(|votes| *votes);
        if !cluster.pursue(request, lag) {
            assert!(!(is_valid && is_healthy), "{kind:?} of {target} is stuck: {cluster:#?}");
            assert!(is_valid || cluster.nodes == before, "a rejected request changed the members");
            return;
        }
        assert!(is_valid, "{kind:?} of {target} should be rejected");
        assert_eq!(roles(&cluster.nodes), model);
        assert_eq!(cluster.nodes.names.len(), model.len(), "two members share a name");
    }
    assert!((0..ATTEMPTS).any(|_| !cluster.follow()), "the group keeps changing");
    if cluster.nodes.names.keys().all(|node| cluster.runs(*node)) {
        assert_eq!(roles(&cluster.group), model);
        assert!(cluster.group.names.keys().all(|member| cluster.runs(*member)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(CASES))]

    #[test]
    fn requests_reach_their_goal_and_keep_every_quorum(
        voters in 1..=5_u64,
        operations in vec(operation(), 1..6),
    ) {
        check(voters, operations);
    }
}
