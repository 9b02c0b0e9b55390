//! Derives the operator's next step from the state of the cluster.
//!
//! Invariant: the least drastic step comes first. Nothing is replaced, recovered or abandoned while starting a node may
//! still help. Only the operator knows that a disk is lost, so a step names the drastic alternative for that case.

mod text;

use crate::alarms::{Alarm, AlarmKind};
use crate::records::MemberGoal;
use crate::repair::{Finding, Plan, Verdict};
use holdfast_consensus::{MemberId, Membership};
use std::collections::{BTreeMap, BTreeSet};

/// The state of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// All its replicas are healthy.
    Healthy,
    /// It runs, but has this problem.
    Unhealthy(String),
    /// It runs, but must not vote.
    Fenced,
    /// No process with its id responds.
    Down,
}

/// What a node knows about its cluster.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The configuration of the metadata group. It is empty on a node that waits to join.
    pub membership: Membership,
    /// The state of each member.
    pub conditions: BTreeMap<MemberId, Condition>,
    /// Whether the metadata group has a leader.
    pub has_leader: bool,
    /// The connected nodes that have no state and are not members.
    pub waiting: BTreeMap<MemberId, String>,
    /// The membership changes that the leader is finishing.
    pub goals: Vec<MemberGoal>,
    /// The alarms of all nodes.
    pub alarms: Vec<Alarm>,
    /// What the partitions need.
    pub plan: Plan,
}

/// One step. Its text has the commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// The cluster needs nothing.
    Nothing,
    /// Ask another node, because this one is not a member.
    AskMember,
    /// Wait, for this reason.
    Wait(String),
    /// Start these members. The cluster has a quorum without them.
    Start(Vec<String>),
    /// Start these members, without which there is no quorum.
    StartForQuorum(Vec<String>),
    /// Start the node that this goal adds.
    StartNewcomer(MemberGoal),
    /// Continue with one member, because these have lost their state.
    Recover(Vec<String>),
    /// Set the state of this fenced member aside.
    SetAside(String),
    /// Replace a member with the node that has its name.
    Replace(String),
    /// Remove this learner, which a replacement has left behind.
    Forget(MemberId),
    /// Promote this learner, which has the records of a partition.
    Promote(String),
    /// Add this empty node.
    Join(String),
    /// Do what this alarm says.
    Resolve(Alarm),
    /// Adopt the newest copies of the partitions.
    Repair,
    /// Revive this topic.
    Revive(String),
    /// Choose among conflicting copies.
    Choose {
        /// The partition, such as `orders/0`.
        partition: String,
        /// The node with the best copy.
        node: String,
    },
    /// Return to a longer copy that was given up, or else archive it.
    Reconsider {
        /// The partition.
        partition: String,
        /// The node with the longer copy.
        node: String,
    },
    /// Bring back the disks of these owners, or else accept the loss of their records.
    FindDisks(Vec<String>),
    /// Move quarantined directories out of a node's data directory.
    Archive {
        /// The node.
        node: String,
        /// The names of the directories.
        directories: Vec<String>,
    },
}

/// Returns the next step.
#[must_use]
pub fn next_step(facts: &Facts) -> NextStep {
    if facts.membership.names.is_empty() {
        return NextStep::AskMember;
    }
    (facts.alarm_up_to(AlarmKind::Rival))
        .or_else(|| facts.for_quorum())
        .or_else(|| facts.alarm_up_to(AlarmKind::DiskFull))
        .or_else(|| facts.for_members())
        .or_else(|| facts.alarm_up_to(AlarmKind::MissingLink))
        .or_else(|| facts.for_unhealthy_member())
        .or_else(|| facts.for_learner_with_records())
        .or_else(|| for_partitions(&facts.plan))
        .or_else(|| facts.alarm_up_to(AlarmKind::Other))
        .unwrap_or(NextStep::Nothing)
}

impl Facts {
    fn alarm_up_to(&self, kind: AlarmKind) -> Option<NextStep> {
        let alarm = self.alarms.iter().min().filter(|alarm| alarm.kind <= kind)?;
        Some(match alarm.kind.is_about_partitions() {
            true => NextStep::Wait("the nodes are checking their partitions".to_owned()),
            false => NextStep::Resolve(alarm.clone()),
        })
    }

    fn is(&self, id: MemberId, condition: &Condition) -> bool {
        self.conditions.get(&id).unwrap_or(&Condition::Down) == condition
    }

    fn names(&self, matches: impl Fn(MemberId) -> bool) -> Vec<String> {
        let members = self.membership.names.iter().filter(|(id, _)| matches(**id));
        Vec::from_iter(BTreeSet::from_iter(members.map(|(_, name)| name.clone())))
    }

    /// True if the member is down, and another process runs under its name.
    fn has_successor(&self, id: MemberId) -> bool {
        let running = self.names(|other| !self.is(other, &Condition::Down));
        let name = self.membership.name_of(id);
        self.is(id, &Condition::Down)
            && self.waiting.values().chain(&running).any(|other| *other == name)
    }

    fn is_stopped(&self, id: MemberId) -> bool {
        self.is(id, &Condition::Down) && !self.has_successor(id)
    }

    fn is_being_removed(&self, id: MemberId) -> bool {
        self.goals.iter().any(|goal| goal.removes == Some(id))
    }

    fn has_quorum_without(&self, is_absent: impl Fn(MemberId) -> bool) -> bool {
        let has_majority = |voters: &Vec<MemberId>| {
            voters.is_empty()
                || 2 * voters.iter().filter(|id| !is_absent(**id)).count() > voters.len()
        };
        has_majority(&self.membership.voters) && has_majority(&self.membership.outgoing)
    }

    fn for_quorum(&self) -> Option<NextStep> {
        let is_lost = |id| self.has_successor(id) || self.is(id, &Condition::Fenced);
        if self.has_quorum_without(|id| is_lost(id) || self.is_stopped(id)) {
            let stopped = self.names(|id| self.is_stopped(id) && !self.is_being_removed(id));
            return (!stopped.is_empty()).then_some(NextStep::Start(stopped));
        }
        let stopped = self.names(|id| self.is_stopped(id) && self.membership.is_voter(id));
        Some(match stopped.is_empty() {
            true => NextStep::Recover(self.names(is_lost)),
            false => NextStep::StartForQuorum(stopped),
        })
    }

    fn for_members(&self) -> Option<NextStep> {
        if !self.has_leader {
            let why = "no leader is elected yet; if that lasts, check the connections between the members";
            return Some(NextStep::Wait(why.to_owned()));
        }
        if let Some(name) = self.names(|id| self.is(id, &Condition::Fenced)).pop() {
            return Some(NextStep::SetAside(name));
        }
        let voters = self.names(|id| self.membership.is_voter(id));
        let is_left_behind = |id: &&MemberId| {
            self.has_successor(**id) && voters.contains(&self.membership.name_of(**id))
        };
        if let Some(learner) = self.membership.learners.iter().find(is_left_behind) {
            return Some(NextStep::Forget(*learner));
        }
        if let Some(name) =
            self.names(|id| self.has_successor(id) && !self.is_being_removed(id)).pop()
        {
            return Some(NextStep::Replace(name));
        }
        let lacks_newcomer = |goal: &&MemberGoal| {
            let mut known = self.waiting.iter().chain(&self.membership.names);
            goal.request().newcomer().is_some()
                && !known.any(|(id, name)| goal.is_newcomer(*id, name))
        };
        if let Some(goal) = self.goals.iter().find(lacks_newcomer) {
            return Some(NextStep::StartNewcomer(goal.clone()));
        }
        if let Some(goal) = self.goals.first() {
            return Some(NextStep::Wait(format!(
                "the leader is finishing `{goal}`, which shows the progress"
            )));
        }
        let members = self.names(|_| true);
        self.waiting
            .values()
            .filter(|name| !members.contains(name))
            .min()
            .cloned()
            .map(NextStep::Join)
    }

    /// Only a voter can own a partition.
    fn for_learner_with_records(&self) -> Option<NextStep> {
        let stranded = self
            .alarms
            .iter()
            .filter(|alarm| alarm.kind == AlarmKind::Stranded)
            .map(|alarm| alarm.node.as_str());
        let revived = self
            .plan
            .revivals
            .values()
            .flat_map(|revival| revival.holders.values())
            .map(String::as_str);
        let needed = BTreeSet::from_iter(
            self.plan.findings.iter().filter_map(Finding::best).chain(stranded).chain(revived),
        );
        let learners = self.names(|id| !self.membership.is_voter(id));
        learners
            .into_iter()
            .find(|name| needed.contains(name.as_str()) || self.plan.heirs.contains(name))
            .map(NextStep::Promote)
    }

    fn for_unhealthy_member(&self) -> Option<NextStep> {
        self.conditions.iter().find_map(|(id, condition)| {
            let Condition::Unhealthy(why) = condition else { return None };
            let name = self.membership.name_of(*id);
            Some(NextStep::Wait(format!(
                "{name} is unhealthy ({why}); if that lasts, read its log"
            )))
        })
    }
}

/// The part of [`next_step`] that follows from the plan of a repair.
#[must_use]
pub fn for_partitions(plan: &Plan) -> Option<NextStep> {
    let with = |verdict| plan.findings.iter().filter(move |finding| finding.verdict() == verdict);
    if let Some((name, why)) = plan.silent.first_key_value() {
        return Some(NextStep::Wait(format!("{name} has not listed its partitions ({why})")));
    }
    if with(Verdict::Adopt).next().is_some() {
        return Some(NextStep::Repair);
    }
    if let Some(topic) = plan.unsettled.first() {
        return Some(NextStep::Wait(format!(
            "the owners are preparing the directories of {topic}"
        )));
    }
    let owners =
        BTreeSet::from_iter(with(Verdict::Lost).map(|finding| finding.row.owner.node.clone()));
    if !owners.is_empty() {
        return Some(NextStep::FindDisks(Vec::from_iter(owners)));
    }
    // These two are final, so they wait until no further disk can return.
    if let Some(topic) = plan.revivals.keys().next() {
        return Some(NextStep::Revive(topic.clone()));
    }
    if let Some(finding) = with(Verdict::Conflict).next() {
        let node = finding.best().unwrap_or(&finding.row.owner.node).to_owned();
        return Some(NextStep::Choose { partition: finding.row.stamp.name.clone(), node });
    }
    let (node, directories) = plan.quarantined.first_key_value()?;
    Some(NextStep::Archive {
        node: node.clone(),
        directories: directories.iter().cloned().collect(),
    })
}
