//! Liveness checks, in two phases.
//!
//! Half of the runs that have faults and at least three nodes first heal only a random majority.
//! The other nodes stay broken: down, paused, partitioned in one or both directions, or out of disk
//! space. The majority must serve clients and converge without them (Raft 5.1, 9.1). During a
//! membership change, it is a majority of every configuration that may be in force.
//!
//! Every run then heals all nodes, and all of them must serve clients and converge.

use super::Subject;
use super::trace_events::relief;
use super::{Phase, WorldOf};
use crate::check::ground_truth::GroundTruth;
use crate::check::progress::SILENT_TIMEOUTS;
use crate::check::stuck::{self, Blame, Fact};
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Stream};
use crate::trace::What;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::{Index, MemberId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The number of operations that the majority must finish before it has to converge.
const MAJORITY_OPERATIONS: u64 = 12;

/// How a node outside the healed majority is broken.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Broken {
    /// Without power.
    Down,
    /// Cut off from the majority.
    CutOff,
    /// Sends to the majority, but receives nothing from it.
    CannotReceive,
    /// Receives from the majority, but cannot send to it.
    CannotSend,
    /// Its process is paused.
    Paused,
    /// Its disk is full.
    Full,
}

impl Broken {
    /// The name used in traces.
    const fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::CutOff => "cut-off",
            Self::CannotReceive => "deaf",
            Self::CannotSend => "mute",
            Self::Paused => "paused",
            Self::Full => "disk-full",
        }
    }
}

/// The state of the phase in which only a majority is healed.
#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    /// The fault of each node. Empty outside this phase.
    broken: Vec<Option<Broken>>,
    /// The number of finished operations when the phase started.
    finished_at: u64,
    /// The commit index at the time when the majority had finished enough operations.
    goal: Option<Index>,
}

impl Liveness {
    pub(super) fn broken(&self, node: usize) -> Option<Broken> {
        self.broken.get(node).copied().flatten()
    }
}

/// Returns the range of a log's indexes, limited to the commit index.
fn committed_range(ground: &GroundTruth, committed: Index) -> Option<RangeInclusive<u64>> {
    let last = ground.last().index.min(committed);
    (last > ground.base()).then(|| ground.base().next().0..=last.0)
}

impl<S: Subject> WorldOf<S> {
    /// Ends the faults, either on all nodes or first on a majority.
    pub(super) fn begin_liveness(&mut self) -> Verdict {
        let all = self.nodes.len();
        self.choices.enter_at(Stream::Majority, Actor::World, 0);
        let chance = if self.setup.faults.is_empty() || self.shares_machines() { 0 } else { 500 };
        let majority_first = self.choices.chance("first", chance);
        self.choices.leave();
        // Bootstrap needs every listed member, so a majority is not enough before the first commit.
        let bootstrapped = self.committed() > Index(0);
        if !majority_first || all < 3 || !bootstrapped {
            self.heal();
            return Ok(());
        }
        let mut ranks: Vec<(u64, usize)> = Vec::with_capacity(all);
        for node in 0..all {
            self.choices.enter_at(Stream::Majority, Actor::Node(node), 0);
            ranks.push((self.choices.between("rank", 0, 1000), node));
            self.choices.leave();
        }
        ranks.sort_unstable();
        let mut fail: Vec<usize> = Vec::new();
        for (_, node) in ranks {
            if self.has_quorum_without(|other| other == node || fail.contains(&other)) {
                fail.push(node);
            }
        }
        let majority: Vec<usize> = (0..all).filter(|node| !fail.contains(node)).collect();
        self.heal();
        self.phase = Phase::MajorityHealed;
        self.liveness.broken = vec![None; all];
        self.liveness.finished_at = self.clients.finished();
        for node in fail {
            self.break_node(node, &majority)?;
        }
        self.progress.moved(self.now);
        Ok(())
    }

    fn break_node(&mut self, node: usize, majority: &[usize]) -> Verdict {
        let kinds = [
            Broken::Down,
            Broken::CutOff,
            Broken::CannotReceive,
            Broken::CannotSend,
            Broken::Paused,
            Broken::Full,
        ];
        self.choices.enter_at(Stream::Majority, Actor::Node(node), 1);
        let kind = kinds[self.choices.pick("broken", kinds.len())];
        self.choices.leave();
        self.note(Some(node), || What::fault(kind.name(), "permanently broken"));
        self.liveness.broken[node] = Some(kind);
        match kind {
            Broken::Down => {
                self.nodes[node].kept_down = true;
                if self.nodes[node].is_running() {
                    self.crash(node, true);
                }
            }
            Broken::Paused => self.pause(node),
            Broken::Full => {
                let disk = &self.nodes[node].disk;
                disk.set_budget(Some(disk.used()));
            }
            Broken::CutOff | Broken::CannotReceive | Broken::CannotSend => {
                for peer in majority {
                    if kind != Broken::CannotSend {
                        self.network.cut(*peer, node);
                    }
                    if kind != Broken::CannotReceive {
                        self.network.cut(node, *peer);
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks that the healed majority makes progress, and ends the phase once it has converged.
    pub(super) fn poll_majority(&mut self) -> Verdict {
        if self.liveness.goal.is_none() {
            self.excuse_idle_time();
        }
        if !self.require_progress(SILENT_TIMEOUTS)? {
            return Ok(());
        }
        let wanted = self.liveness.finished_at + MAJORITY_OPERATIONS;
        if self.liveness.goal.is_none()
            && (self.clients.finished() >= wanted || self.clients.none_will_start())
        {
            self.liveness.goal = Some(self.committed());
        }
        if self.liveness.goal.is_some_and(|goal| self.majority_converged(goal)) {
            self.end_majority_phase();
        }
        Ok(())
    }

    /// True if all nodes of the majority follow the same leader and have applied `goal`.
    fn majority_converged(&self, goal: Index) -> bool {
        let mut leaders: Vec<MemberId> = Vec::new();
        for (at, node) in self.nodes.iter().enumerate() {
            if self.liveness.broken(at).is_some() || node.is_out_of_service() || !self.is_member(at)
            {
                continue;
            }
            let Some(process) = node.process() else { return false };
            let core = process.replica.core();
            let applied = S::applied(process).map_or(Index(0), |(last, _)| last.index);
            let Some(leader) = core.leader() else { return false };
            if core.commit() < goal || applied < goal {
                return false;
            }
            leaders.push(leader);
        }
        leaders.windows(2).all(|pair| pair[0] == pair[1])
    }

    /// Heals the remaining nodes, which starts the second phase.
    fn end_majority_phase(&mut self) {
        self.liveness.broken.clear();
        self.heal_links();
        for node in &mut self.nodes {
            node.kept_down = false;
        }
        self.heal();
    }

    /// Returns the node that a client calls. Skips nodes that are fenced, cannot start or are
    /// outside the healed majority. After the faults end, also skips non-members.
    pub(super) fn serving_node(&self, picked: usize) -> usize {
        let all = self.nodes.len();
        let healthy = (0..all).map(|n| (picked + n) % all);
        let serves = |n: &usize| {
            let broken = self.liveness.broken(*n).is_some() || self.nodes[*n].is_out_of_service();
            !broken
                && self.lasting.may_call(*n)
                && self.may_call_in_partitions(*n)
                && (self.phase == Phase::Active || self.is_member(*n))
        };
        healthy.into_iter().find(serves).unwrap_or(picked)
    }

    /// Checks for progress. Returns `false` if the remaining faults explain a stall. That ends
    /// either the majority phase or the run, without a violation.
    pub(super) fn require_progress(&mut self, timeouts: u64) -> Result<bool, Violation> {
        let verdict = self.progress.check(self.now, self.setup.election_max(), timeouts, || {
            let blame = match self.blame() {
                Blame::Faults(why) | Blame::Code(why) => why,
            };
            format!("{blame}; {}", self.describe_state())
        });
        let Err(violation) = verdict else { return Ok(true) };
        let is_broken = |node| self.liveness.broken(node).is_some();
        match self.blame() {
            // An in-flight membership change has made the quorum depend on broken nodes, which no
            // client calls.
            Blame::Code(_)
                if self.phase == Phase::MajorityHealed && !self.has_quorum_without(is_broken) =>
            {
                self.end_majority_phase();
                self.progress.moved(self.now);
                Ok(false)
            }
            Blame::Code(_) => Err(violation),
            Blame::Faults(why) => {
                self.note(None, || why);
                self.summary.excused += 1;
                self.phase = Phase::Done;
                Ok(false)
            }
        }
    }

    /// Decides whether faults or a bug explain a stall. Members that lost their disk still count as
    /// voters.
    fn blame(&self) -> Blame {
        let mut facts = self.facts();
        let mut at: BTreeMap<MemberId, usize> =
            self.nodes.iter().enumerate().map(|(n, node)| (node.member, n)).collect();
        for member in self.lost.keys() {
            at.insert(*member, facts.len());
            let name = format!("{}, which lost its disk,", self.nodes[self.members[member]].name);
            facts.push(Fact { name, ..Fact::default() });
        }
        let place = |half: &Vec<MemberId>| half.iter().filter_map(|m| at.get(m).copied()).collect();
        let possible = self.suite.configurations.possible(self.suite.committed.last());
        let halves = possible.flat_map(|m| [&m.voters, &m.outgoing]);
        let mut halves: Vec<Vec<usize>> =
            halves.filter(|half| !half.is_empty()).map(place).collect();
        if halves.is_empty() {
            halves.push((0..self.nodes.len()).filter(|n| self.nodes[*n].founds).collect());
        }
        stuck::blame(&facts, &halves)
    }

    /// Ground truth about every node.
    fn facts(&self) -> Vec<Fact> {
        let committed = self.suite.committed.last();
        let both = |a: usize, b: usize| !self.network.is_cut(a, b) && !self.network.is_cut(b, a);
        let fact = |(at, node): (usize, &crate::node::NodeOf<S>)| Fact {
            name: node.name.clone(),
            // A process that is down without being kept down is about to start.
            runs: !node.kept_down && !node.paused,
            fenced: node.is_out_of_service(),
            has_space: self.liveness.broken(at) != Some(Broken::Full),
            holds: node.ground.holds(committed),
            keeps: committed_range(&node.ground, committed.index),
            damaged: node.ground.corrupt().iter().map(|index| index.0).collect(),
            anchors: node.ground.anchors().iter().map(|(hole, above)| (hole.0, above.0)).collect(),
            reaches: (0..self.nodes.len()).map(|b| at == b || both(at, b)).collect(),
        };
        self.nodes.iter().enumerate().map(fact).collect()
    }

    /// Frees space on a disk, unless the majority phase keeps it full.
    pub(super) fn free_space(&mut self, node: usize) {
        if self.liveness.broken(node) != Some(Broken::Full) {
            self.nodes[node].disk.set_budget(None);
            self.note(Some(node), || relief("disk-full", "disk space is freed"));
        }
    }

    /// Handles a replica that stopped itself. Among the random faults, only corruption excuses
    /// this: a replica must wait indefinitely for disk space, and must reopen a failed log.
    pub(super) fn stopped(&mut self, node: usize, why: &StopReason) -> Verdict {
        let n = &self.nodes[node];
        if n.damaged {
            // The replica has lost too much to continue. Recovery decides what happens at the next
            // startup.
            self.note(Some(node), || format!("stops because of corruption: {why}"));
            self.crash(node, false);
            return Ok(());
        }
        let violation = Violation::new("stopped", format!("{} stops: {why}", n.name));
        S::on_stop(self, node, why).unwrap_or(Err(violation))
    }
}
