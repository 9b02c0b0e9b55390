//! Replicas on the real log, for tests of its retention.

use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::job::{Call, Done, Job, ReplicaEffect, ReplicaInput};
use holdfast_consensus::memory::{MemoryCommand, MemoryMachine, MemoryMachineDisk};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::{Replica, ReplicaConfig, ReplicaStatus, SnapshotPolicy};
use holdfast_consensus::{ClusterId, MemberId, Membership, Micros, Ticket};
use holdfast_log::{DataDir, Disk, HomeOptions, Log, LogOptions, MemDisk};
use std::collections::VecDeque;

pub(crate) const SEGMENT: u64 = 64 << 10;
pub(crate) const MINIMUM: u64 = 2 * SEGMENT;
/// The documented size of the log for a small state.
pub(crate) const BOUND: u64 = 2 * MINIMUM + 5 * SEGMENT;
pub(crate) const SECOND: Micros = 1_000_000;

pub(crate) type Input = ReplicaInput<Log<MemDisk>, MemoryMachine>;

pub(crate) struct Process {
    pub(crate) replica: Replica<Log<MemDisk>, MemoryMachine>,
    pub(crate) log: Log<MemDisk>,
    pub(crate) machine: MemoryMachine,
}

pub(crate) struct Node {
    pub(crate) disk: MemDisk,
    pub(crate) store: MemoryMachineDisk,
    pub(crate) process: Option<Process>,
    pub(crate) snapshots: u64,
    pub(crate) installs: u64,
}

/// Nodes whose jobs and messages take no time.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) snapshot_entries: u64,
    pub(crate) policy: SnapshotPolicy,
    pub(crate) now: Micros,
    pub(crate) inbox: VecDeque<(usize, Input)>,
    pub(crate) outcome: Option<Outcome>,
}

pub(crate) fn policy(min_log_bytes: u64) -> SnapshotPolicy {
    let mut policy = SnapshotPolicy::default();
    policy.min_log_bytes = min_log_bytes;
    policy
}

pub(crate) fn id(node: usize) -> MemberId {
    MemberId(node as u64 + 1)
}

impl Cluster {
    pub(crate) fn new(size: usize, snapshot_entries: u64, policy: SnapshotPolicy) -> Self {
        let node = |_| Node {
            disk: MemDisk::new(),
            store: MemoryMachineDisk::new(ClusterId(1), 1),
            process: None,
            snapshots: 0,
            installs: 0,
        };
        let (nodes, inbox) = ((0..size).map(node).collect(), VecDeque::new());
        let mut cluster = Self { nodes, snapshot_entries, policy, now: 0, inbox, outcome: None };
        (0..size).for_each(|node| cluster.start(node));
        cluster.run_for(2 * SECOND);
        cluster
    }

    pub(crate) fn start(&mut self, n: usize) {
        let voters = Membership::of_voters((0..self.nodes.len()).map(|n| (id(n), format!("n{n}"))));
        let log = LogOptions { segment_bytes: SEGMENT };
        let options = HomeOptions { name: format!("n{n}"), fresh_member: id(n), log };
        let mut dir = DataDir::open(self.nodes[n].disk.clone(), &options).expect("the disk works");
        match (dir.is_formed(), n) {
            (true, _) => {}
            (false, 0) => dir.bootstrap(ClusterId(1), 1, voters).expect("the disk works"),
            (false, _) => dir.adopt(ClusterId(1), 1).expect("the disk works"),
        }
        let ((_, _, mut log), mut machine) = (dir.into_parts(), self.nodes[n].store.open());
        let snapshot_entries = self.snapshot_entries;
        let config = ReplicaConfig { snapshot_entries, ..ReplicaConfig::new(id(n)) };
        let mut replica = Replica::open(config, id(n).0, &mut log, &mut machine, self.now)
            .expect("the disk works");
        replica.set_snapshot_policy(self.policy);
        self.nodes[n].process = Some(Process { replica, log, machine });
        self.inbox.push_back((n, ReplicaInput::Wake));
    }

    pub(crate) fn stop(&mut self, node: usize) {
        self.nodes[node].process = None;
        self.nodes[node].store.crash();
    }

    pub(crate) fn step(&mut self, n: usize, input: Input) {
        let node = &mut self.nodes[n];
        let Some(Process { replica, log, machine }) = &mut node.process else { return };
        let mut effects = Vec::new();
        replica.step(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                ReplicaEffect::Run(job) => {
                    let done = match job {
                        Job::Log(job) => Done::Log(job.run(log)),
                        Job::Apply(job) => Done::Apply(job.run(machine)),
                        Job::Side(lane, job) => Done::Side(lane, job.run()),
                    };
                    self.inbox.push_back((n, ReplicaInput::Done(done)));
                }
                ReplicaEffect::Send { to, message, .. } => {
                    let to = usize::try_from(to.0 - 1).expect("a member");
                    self.inbox.push_back((to, ReplicaInput::Message { from: id(n), message }));
                }
                ReplicaEffect::Answer { outcome, .. } => self.outcome = Some(outcome),
                ReplicaEffect::Observe(Event::SnapshotTaken { .. }) => node.snapshots += 1,
                ReplicaEffect::Observe(Event::Installed { .. }) => node.installs += 1,
                ReplicaEffect::Observe(_) => {}
                ReplicaEffect::Stop(reason) => panic!("n{n} stops: {reason}"),
            }
        }
    }

    pub(crate) fn run_for(&mut self, time: Micros) {
        let end = self.now + time;
        loop {
            while let Some((node, input)) = self.inbox.pop_front() {
                self.step(node, input);
            }
            let deadline =
                |(n, node): (_, &Node)| Some((node.process.as_ref()?.replica.next_deadline()?, n));
            let next = self.nodes.iter().enumerate().filter_map(deadline).min();
            let Some((at, node)) = next.filter(|(at, _)| *at <= end) else { break };
            self.now = at.max(self.now + 1);
            self.step(node, ReplicaInput::Wake);
        }
        self.now = self.now.max(end);
    }

    pub(crate) fn status(&self, node: usize) -> Option<ReplicaStatus> {
        Some(self.nodes[node].process.as_ref()?.replica.status(self.now))
    }

    pub(crate) fn leader(&self) -> usize {
        let leads = |node: &usize| self.status(*node).is_some_and(|s| s.role == RoleKind::Leader);
        (0..self.nodes.len()).find(leads).expect("there is a leader")
    }

    /// Writes the counter `key`, whose name has `bytes` bytes. Returns true if the write commits.
    pub(crate) fn write(&mut self, key: u64, bytes: usize) -> bool {
        let command = MemoryCommand::Add { name: format!("{key:>bytes$}"), amount: 1 }.encode();
        let (call, deadline) = (Call::Propose { command }, self.now + SECOND);
        self.step(self.leader(), ReplicaInput::Call { ticket: Ticket(self.now), call, deadline });
        self.run_for(20_000);
        matches!(self.outcome.take(), Some(Outcome::Committed { .. }))
    }

    pub(crate) fn log_bytes(&self, node: usize) -> u64 {
        let disk = &self.nodes[node].disk;
        let segments =
            disk.list("log").expect("the disk works").into_iter().filter(|name| name != "newest");
        segments.count() as u64 * SEGMENT
    }

    /// Rewrites one large value, and returns the largest size that any log reached.
    pub(crate) fn rewrite(&mut self, times: u64) -> u64 {
        let mut peak = 0;
        for n in 0..times {
            assert!(self.write(0, 10_000), "write {n} is rejected");
            peak = (0..self.nodes.len()).map(|node| self.log_bytes(node)).fold(peak, u64::max);
        }
        peak
    }
}
