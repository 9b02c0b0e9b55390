//! Replicas on the real log keep it within a multiple of their state, and release it when the disk fills.

use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::job::{Call, Done, Job, ReplicaEffect, ReplicaInput};
use holdfast_consensus::memory::{MemoryCommand, MemoryMachine, MemoryMachineDisk};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::{Replica, ReplicaConfig, ReplicaStatus, SnapshotPolicy};
use holdfast_consensus::{ClusterId, MemberId, Membership, Micros, Ticket};
use holdfast_log::{DataDir, Disk, HomeOptions, Log, LogOptions, MemDisk};
use std::collections::VecDeque;

const SEGMENT: u64 = 64 << 10;
const MINIMUM: u64 = 2 * SEGMENT;
/// The documented size of the log for a small state.
const BOUND: u64 = 2 * MINIMUM + 5 * SEGMENT;
const SECOND: Micros = 1_000_000;

type Input = ReplicaInput<Log<MemDisk>, MemoryMachine>;

struct Process {
    replica: Replica<Log<MemDisk>, MemoryMachine>,
    log: Log<MemDisk>,
    machine: MemoryMachine,
}

struct Node {
    disk: MemDisk,
    store: MemoryMachineDisk,
    process: Option<Process>,
    snapshots: u64,
    installs: u64,
}

/// Nodes whose jobs and messages take no time.
struct Cluster {
    nodes: Vec<Node>,
    snapshot_entries: u64,
    policy: SnapshotPolicy,
    now: Micros,
    inbox: VecDeque<(usize, Input)>,
    outcome: Option<Outcome>,
}

fn policy(min_log_bytes: u64) -> SnapshotPolicy {
    let mut policy = SnapshotPolicy::default();
    policy.min_log_bytes = min_log_bytes;
    policy
}

fn id(node: usize) -> MemberId {
    MemberId(node as u64 + 1)
}

impl Cluster {
    fn new(size: usize, snapshot_entries: u64, policy: SnapshotPolicy) -> Self {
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

    fn start(&mut self, n: usize) {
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

    fn stop(&mut self, node: usize) {
        self.nodes[node].process = None;
        self.nodes[node].store.crash();
    }

    fn step(&mut self, n: usize, input: Input) {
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

    fn run_for(&mut self, time: Micros) {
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

    fn status(&self, node: usize) -> Option<ReplicaStatus> {
        Some(self.nodes[node].process.as_ref()?.replica.status(self.now))
    }

    fn leader(&self) -> usize {
        let leads = |node: &usize| self.status(*node).is_some_and(|s| s.role == RoleKind::Leader);
        (0..self.nodes.len()).find(leads).expect("there is a leader")
    }

    /// Writes the counter `key`, whose name has `bytes` bytes. Returns true if the write commits.
    fn write(&mut self, key: u64, bytes: usize) -> bool {
        let command = MemoryCommand::Add { name: format!("{key:>bytes$}"), amount: 1 }.encode();
        let (call, deadline) = (Call::Propose { command }, self.now + SECOND);
        self.step(self.leader(), ReplicaInput::Call { ticket: Ticket(self.now), call, deadline });
        self.run_for(20_000);
        matches!(self.outcome.take(), Some(Outcome::Committed { .. }))
    }

    fn log_bytes(&self, node: usize) -> u64 {
        let disk = &self.nodes[node].disk;
        let segments =
            disk.list("log").expect("the disk works").into_iter().filter(|name| name != "newest");
        segments.count() as u64 * SEGMENT
    }

    /// Rewrites one large value, and returns the largest size that any log reached.
    fn rewrite(&mut self, times: u64) -> u64 {
        let mut peak = 0;
        for n in 0..times {
            assert!(self.write(0, 10_000), "write {n} is rejected");
            peak = (0..self.nodes.len()).map(|node| self.log_bytes(node)).fold(peak, u64::max);
        }
        peak
    }
}

#[test]
fn log_stays_bounded_with_a_follower_down() {
    let mut cluster = Cluster::new(3, 8192, policy(MINIMUM));
    let usual = cluster.rewrite(100);
    assert!(usual <= BOUND);
    assert!(cluster.nodes.iter().all(|node| node.snapshots > 2 && node.installs == 0));
    let down = (cluster.leader() + 1) % 3;
    cluster.stop(down);
    let peak = cluster.rewrite(100);
    assert!(peak > usual && peak <= BOUND + 2 * MINIMUM, "the leader waits at first: {peak}");
    cluster.run_for(6 * SECOND);
    cluster.rewrite(20);
    assert!(cluster.rewrite(100) <= BOUND);
    cluster.start(down);
    cluster.run_for(10 * SECOND);
    let applied = |node| cluster.status(node).unwrap().applied.last;
    assert_eq!((applied(down), cluster.nodes[down].installs), (applied(cluster.leader()), 1));
}

#[test]
fn the_padding_of_small_entries_counts() {
    let mut cluster = Cluster::new(1, 8192, policy(MINIMUM));
    assert!((0..400).all(|_| cluster.write(0, 1)));
    assert!(cluster.log_bytes(0) <= BOUND);
}

#[test]
fn restart_counts_existing_log_bytes() {
    let mut cluster = Cluster::new(1, 8192, policy(u64::MAX));
    assert!(cluster.rewrite(100) > 2 * BOUND);
    cluster.stop(0);
    cluster.policy = policy(MINIMUM);
    cluster.start(0);
    cluster.run_for(2 * SECOND);
    assert!(cluster.log_bytes(0) <= BOUND);
}

#[test]
fn snapshot_interval_grows_with_state_unless_fixed() {
    let snapshots = [(false, u64::MAX), (true, u64::MAX), (false, 50)].map(|(is_fixed, max)| {
        let mut policy = policy(MINIMUM);
        (policy.fixed_snapshot_entries, policy.max_log_entries) = (is_fixed, max);
        let mut cluster = Cluster::new(1, 10, policy);
        assert!((0..50).all(|key| cluster.write(key, 20_000)));
        let before = cluster.nodes[0].snapshots;
        // The state has 1 MB, and these entries take 1.2 MB.
        assert!((0..300).all(|_| cluster.write(0, 1)));
        assert!(cluster.log_bytes(0) <= 2_000_000 + 5 * SEGMENT);
        cluster.nodes[0].snapshots - before
    });
    assert!(matches!(snapshots, [1..=3, 29..=31, 5..=7]), "{snapshots:?}");
}

#[test]
fn fixed_kept_entries_stay_until_the_disk_fills() {
    let mut policy = policy(MINIMUM);
    policy.fixed_kept_entries = true;
    let mut cluster = Cluster::new(1, 8192, policy);
    cluster.rewrite(100);
    assert_eq!(cluster.status(0).unwrap().first.0, 1);
    let disk = &cluster.nodes[0].disk;
    disk.set_budget(Some(disk.used() + 4 * SEGMENT));
    cluster.rewrite(100);
    assert!(cluster.status(0).unwrap().first.0 > 100);
}

#[test]
fn small_disk_rejects_no_write() {
    let mut cluster = Cluster::new(3, 8192, policy(16 * SEGMENT));
    cluster.nodes.iter().for_each(|node| node.disk.set_budget(Some(7 * SEGMENT)));
    cluster.rewrite(200);
}

#[test]
fn a_disk_that_has_filled_with_log_becomes_writable_again() {
    let mut cluster = Cluster::new(1, 8192, policy(u64::MAX));
    let disk = &cluster.nodes[0].disk;
    disk.set_budget(Some(disk.used() + 10 * SEGMENT + SEGMENT / 2));
    assert!(!(0..200).all(|_| cluster.write(0, 10_000)));
    cluster.stop(0);
    cluster.policy = policy(32 * SEGMENT);
    cluster.start(0);
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.status(0).unwrap().no_space, None);
    cluster.rewrite(100);
}
