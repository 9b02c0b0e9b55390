//! A phase of lasting partial partitions, in which some members reach each other only through a
//! third one.
//!
//! It starts from a converged cluster, and has a few rounds. Each round may first make the hub's
//! log stale or divergent, and then imposes a [`Topology`] for many election timeouts. The next
//! round starts from the logs that this one leaves. Old messages may arrive again meanwhile.
//!
//! **Progress:** some operation must succeed within [`SILENT_TIMEOUTS`] while a member has links to a
//! quorum whose logs are no newer than its own. A round does not end before that. Without such a
//! member, Raft cannot elect a leader, and only safety is checked.

use super::message_replay::LatestMessages;
use super::{Phase, Subject, WorldOf};
use crate::check::progress::{PROPERTY, SILENT_TIMEOUTS};
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Stream};
use crate::faults::Fault;
use crate::trace::What;
use holdfast_consensus::Micros;

/// The share of the runs with faults that have this phase, in thousandths.
const SHARE: u64 = 250;
const ROUNDS_MAX: u64 = 4;
/// The range of a topology's duration, in maximum election timeouts.
const TIMEOUTS: (u64, u64) = (4, 12);
/// The probability that a member receives old messages again at a poll, in thousandths.
const REPLAY: u64 = 100;

/// The links that stay up. The members stand in a row, with the *hub* in the middle.
#[derive(Copy, Clone, Debug)]
enum Topology {
    /// Every member reaches only the hub.
    Star,
    /// Every member reaches only its neighbours.
    Chain,
    /// The members on each side reach each other and the hub.
    Bridge,
}

impl Topology {
    /// Each topology with its name and its weight.
    const ALL: [(Self, (&'static str, u64)); 3] =
        [(Self::Star, ("star", 2)), (Self::Chain, ("chain", 1)), (Self::Bridge, ("bridge", 1))];

    const fn fault(self) -> Fault {
        match self {
            Self::Star => Fault::LastingStar,
            Self::Chain => Fault::LastingChain,
            Self::Bridge => Fault::LastingBridge,
        }
    }

    /// True if the members at two positions of the row have a link.
    const fn connects(self, a: usize, b: usize, hub: usize) -> bool {
        match self {
            Self::Star => a == hub || b == hub,
            Self::Chain => a.abs_diff(b) == 1,
            Self::Bridge => a == hub || b == hub || (a < hub) == (b < hub),
        }
    }
}

/// A part of a round.
#[derive(Copy, Clone, Debug)]
enum Stage {
    /// This node is cut off. A follower misses entries, and a leader appends entries that the next
    /// leader does not get.
    Isolated(usize),
    /// The topology around this hub.
    Partitioned(usize),
}

/// The state of the phase.
#[derive(Debug, Default)]
pub(super) struct PartialPartitions {
    has_been_drawn: bool,
    rounds_left: u64,
    /// `None` outside the phase.
    stage: Option<Stage>,
    ends_at: Micros,
    replays: bool,
    /// The clients' quota before the phase.
    quota: u64,
}

impl<S: Subject> WorldOf<S> {
    /// Starts the phase, if this run has one and has not had it yet. Returns true if it has started.
    pub(super) fn begin_partial_partitions(&mut self) -> bool {
        if std::mem::replace(&mut self.partitions.has_been_drawn, true) {
            return false;
        }
        let is_suitable = self.may_have_lasting_faults() && self.members_in_service().len() >= 3;
        self.choices.enter_at(Stream::Partition, Actor::World, 0);
        if self.choices.chance("plays", if is_suitable { SHARE } else { 0 }) {
            self.partitions.rounds_left = self.choices.between("rounds", 1, ROUNDS_MAX + 1);
            self.partitions.replays = self.choices.chance("replays", 500);
        }
        self.choices.leave();
        if self.partitions.rounds_left == 0 {
            return false;
        }
        self.phase = Phase::Partitioned;
        // A tape keeps messages throughout, and must replay the same ones as its seed.
        self.latest_messages = LatestMessages::default();
        self.partitions.quota = self.resume_clients();
        self.begin_stage();
        true
    }

    /// True if old messages may be needed in this phase.
    pub(super) fn replays_in_partitions(&self) -> bool {
        self.phase == Phase::Partitioned && self.partitions.replays
    }

    /// The mean pause of a client during the phase. Together, the clients write a few entries per
    /// election timeout.
    pub(super) fn pause_in_partitions(&self) -> Option<Micros> {
        let pause = self.setup.heartbeat * self.setup.clients as u64;
        (self.phase == Phase::Partitioned).then_some(pause)
    }

    /// During the phase, clients call only the leader and the nodes that have a link to it.
    pub(super) fn may_call_in_partitions(&self, node: usize) -> bool {
        self.phase != Phase::Partitioned
            || self.leader().is_none_or(|leader| !self.network.is_cut(node, leader))
    }

    /// Checks progress, replays old messages, and moves on to the next stage.
    pub(super) fn poll_partial_partitions(&mut self) -> Verdict {
        self.check_progress_in_partition()?;
        for client in 0..self.setup.clients {
            if let Some((ticket, node, _)) = self.clients.pending_call(client)
                && !self.may_call_in_partitions(node)
            {
                self.on_client_timeout(client, ticket);
            }
        }
        self.choices.enter(Stream::Partition, Actor::World, "poll");
        if self.partitions.replays && self.choices.chance("replay", REPLAY) {
            let node = self.choices.pick("node", self.nodes.len());
            self.replay_latest(node);
        }
        self.choices.leave();
        let PartialPartitions { stage, ends_at, .. } = self.partitions;
        let is_partitioned = matches!(stage, Some(Stage::Partitioned(_)));
        let owes_progress = self.progress.waited(self.now) > self.setup.election_max();
        if self.now < ends_at || is_partitioned && owes_progress {
            return Ok(());
        }
        self.heal_links();
        if is_partitioned && self.partitions.rounds_left == 0 {
            self.partitions.stage = None;
            self.release_clients(self.partitions.quota);
            self.heal();
        } else {
            self.begin_stage();
        }
        Ok(())
    }

    fn check_progress_in_partition(&mut self) -> Verdict {
        self.excuse_idle_time();
        let Some(electable) = self.electable_node() else {
            self.progress.moved(self.now);
            return Ok(());
        };
        if self.progress.waited(self.now) <= SILENT_TIMEOUTS * self.setup.election_max() {
            return Ok(());
        }
        let what = format!(
            "no progress for {SILENT_TIMEOUTS} election timeouts of a partial partition, although \
             {} reaches a quorum that can elect it; {}",
            self.nodes[electable].name,
            self.describe_state()
        );
        Err(Violation::new(PROPERTY, what))
    }

    /// Returns a voter that has links to a quorum whose logs are no newer than its own.
    fn electable_node(&self) -> Option<usize> {
        let last = |node: usize| self.nodes[node].ground.last();
        let is_healthy =
            |node: usize| !self.is_down(node) && self.nodes[node].ground.corrupt().is_empty();
        (0..self.nodes.len()).find(|&node| {
            let refuses = |voter: usize| {
                !is_healthy(voter) || self.network.is_cut(node, voter) || last(voter) > last(node)
            };
            is_healthy(node)
                && self.suite.membership().is_voter(self.nodes[node].member)
                && self.has_quorum_without(refuses)
        })
    }

    fn members_in_service(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.is_member(*node) && !self.is_down(*node)).collect()
    }

    fn begin_stage(&mut self) {
        self.choices.enter(Stream::Partition, Actor::World, "stage");
        let stage = match self.partitions.stage {
            Some(Stage::Isolated(node)) if !self.choices.chance("other-hub", 250) => {
                Stage::Partitioned(node)
            }
            Some(Stage::Isolated(_)) => Stage::Partitioned(self.draw_member()),
            Some(Stage::Partitioned(_)) | None => self.draw_round(),
        };
        let timeout = self.setup.election_max();
        let span = match stage {
            Stage::Isolated(node) => {
                self.cut_pairs(|a, b| a == node || b == node);
                self.choices.between("for", timeout / 2, 4 * timeout)
            }
            Stage::Partitioned(hub) => {
                self.impose_topology(hub);
                self.choices.between("for", TIMEOUTS.0 * timeout, TIMEOUTS.1 * timeout)
            }
        };
        self.choices.leave();
        self.partitions.stage = Some(stage);
        self.partitions.ends_at = self.now + span;
        self.progress.moved(self.now);
    }

    /// Returns the first stage of the next round.
    fn draw_round(&mut self) -> Stage {
        self.partitions.rounds_left -= 1;
        let node = self.draw_member();
        match self.choices.among("first", &[("nothing", 1), ("any", 2), ("leader", 2)]) {
            0 => Stage::Partitioned(node),
            1 => Stage::Isolated(node),
            _ => Stage::Isolated(self.leader().unwrap_or(node)),
        }
    }

    fn draw_member(&mut self) -> usize {
        let members = self.members_in_service();
        members.get(self.choices.pick("member", members.len())).copied().unwrap_or(0)
    }

    fn impose_topology(&mut self, hub: usize) {
        let drawn = self.choices.among("topology", &Topology::ALL.map(|(_, option)| option));
        let (topology, (name, _)) = Topology::ALL[drawn];
        let mut others = self.members_in_service();
        others.retain(|node| *node != hub);
        let mut row = Vec::new();
        while !others.is_empty() {
            row.push(others.remove(self.choices.pick("next", others.len())));
        }
        let middle = row.len() / 2;
        row.insert(middle, hub);
        self.faults.count(topology.fault());
        self.count_older_log(hub, &row);
        self.note(Some(hub), || What::fault(name, "is the hub of a partial partition"));
        let position = |node| row.iter().position(|it| *it == node);
        self.cut_pairs(|a, b| {
            position(a).zip(position(b)).is_some_and(|(a, b)| !topology.connects(a, b, middle))
        });
    }

    /// Counts a hub whose log is older than that of another member.
    fn count_older_log(&mut self, hub: usize, members: &[usize]) {
        let last = self.nodes[hub].ground.last();
        let logs = members.iter().map(|node| &self.nodes[*node].ground);
        let newest = logs.max_by_key(|log| log.last()).filter(|log| log.last() > last);
        if let Some(newest) = newest {
            let is_prefix = self.suite.history.chain(last, newest.last()).is_some();
            self.faults.count(if is_prefix { Fault::StaleHub } else { Fault::DivergentHub });
        }
    }

    /// Cuts the links between these pairs of nodes, until the stage ends.
    fn cut_pairs(&mut self, is_cut: impl Fn(usize, usize) -> bool) {
        let all = self.nodes.len();
        let pairs = (0..all).flat_map(|a| (0..all).map(move |b| (a, b)));
        self.cut_links(pairs.filter(|(a, b)| a != b && is_cut(*a, *b)).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topologies_of_five_members_have_their_links() {
        let links = |topology: Topology| {
            let pairs = (0..5).flat_map(|a| (a + 1..5).map(move |b| (a, b)));
            Vec::from_iter(pairs.filter(|(a, b)| topology.connects(*a, *b, 2)))
        };
        assert_eq!(links(Topology::Star), [(0, 2), (1, 2), (2, 3), (2, 4)]);
        assert_eq!(links(Topology::Chain), [(0, 1), (1, 2), (2, 3), (3, 4)]);
        assert_eq!(links(Topology::Bridge), [(0, 1), (0, 2), (1, 2), (2, 3), (2, 4), (3, 4)]);
    }
}
