//! A deterministic cluster of in-memory replicas on virtual time. Jobs finish after a delay, the
//! network drops and duplicates messages, and processes can crash with jobs in flight.

mod changes;

pub(crate) use changes::members_of;
use holdfast_consensus::Entries;
use holdfast_consensus::event::Event;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::io::Persist;
use holdfast_consensus::job::{Call, Done, Job, Lane, ReplicaEffect, ReplicaInput};
use holdfast_consensus::memory::{
    MemoryCommand, MemoryLog, MemoryLogDisk, MemoryMachine, MemoryMachineDisk, MemoryReply,
    MemoryView,
};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::types::*;
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type Node = Replica<MemoryLog, MemoryMachine>;

pub(crate) const MS: Micros = 1_000;
pub(crate) const SECOND: Micros = 1_000_000;

/// The fault settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// The rates of message loss and duplication, in per mille.
    pub(crate) loss: u64,
    pub(crate) repeat: u64,
    /// The delay that is added to every message.
    pub(crate) latency: Micros,
    /// The delay that is added to every job that receives or restores a snapshot.
    pub(crate) slow_receive: Micros,
    /// The delay that is added to every job of the log.
    pub(crate) slow_log: Micros,
    /// The delay that is added to every job of the state machine.
    pub(crate) slow_apply: Micros,
    /// True if messages and jobs take no time but these delays.
    pub(crate) is_exact: bool,
}

pub(crate) struct Process {
    pub(crate) replica: Node,
    log: MemoryLog,
    machine: MemoryMachine,
    pub(crate) view: MemoryView,
    jobs: BTreeMap<Lane, Job<MemoryLog, MemoryMachine>>,
}

pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) log: MemoryLogDisk,
    pub(crate) machine: MemoryMachineDisk,
    pub(crate) process: Option<Process>,
    start: u64,
    /// True if the test modified this member's state, so that its digest may differ.
    pub(crate) altered: bool,
    /// Why the replica stopped itself, if it did.
    pub(crate) stopped: Option<StopReason>,
}

enum Due {
    Deliver { from: usize, to: usize, message: Message },
    JobEnd { node: usize, start: u64, lane: Lane },
}

/// A client's pending call.
#[derive(Clone, Debug)]
pub(crate) struct PendingCall {
    pub(crate) at: Micros,
    pub(crate) deadline: Micros,
    /// The value to push; `None` for a barrier.
    pub(crate) value: Option<u64>,
    /// The value that a query is about.
    pub(crate) queried: Option<u64>,
    /// The number of values acknowledged to any client before the call.
    acked_before: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) counts: BTreeMap<&'static str, u64>,
    pub(crate) jobs: u64,
    pub(crate) log_jobs: u64,
    pub(crate) messages: u64,
}

impl Stats {
    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(crate) fn get(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }
}

pub(crate) struct World {
    pub(crate) now: Micros,
    pub(crate) rng: SplitMix64,
    pub(crate) faults: Faults,
    pub(crate) members: Vec<Member>,
    /// The one-way links that are down.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    due: BTreeMap<(Micros, u64), Due>,
    /// The inputs collected during [`World::burst`].
    burst_inputs: Option<Vec<ReplicaInput<MemoryLog, MemoryMachine>>>,
    seq: u64,
    pub(crate) config: ReplicaConfig,
    next_ticket: u64,
    pub(crate) pending: BTreeMap<(usize, Ticket), PendingCall>,
    /// Written values by outcome. `acked` is in order of acknowledgement.
    pub(crate) acked: Vec<u64>,
    pub(crate) rejected: BTreeSet<u64>,
    pub(crate) unknown: BTreeSet<u64>,
    /// The most recent outcome, and all outcomes by ticket.
    pub(crate) last_outcome: Option<Outcome>,
    pub(crate) outcomes: BTreeMap<Ticket, Outcome>,
    /// A filter for messages to intercept instead of sending, and the messages intercepted.
    pub(crate) intercept: Option<fn(&Message) -> bool>,
    pub(crate) intercepted: Vec<(usize, usize, Message)>,
    digests: BTreeMap<Index, (LogId, u128)>,
    leaders: BTreeMap<Term, MemberId>,
    pub(crate) stats: Stats,
    /// Events worth printing when something fails.
    pub(crate) trace: Vec<String>,
}

pub(crate) fn config(member: MemberId) -> ReplicaConfig {
    ReplicaConfig {
        snapshot_entries: 40,
        kept_entries: 10,
        checkpoint_bytes: 4_000,
        checkpoint_after: 400 * MS,
        ..ReplicaConfig::new(member)
    }
}

impl World {
    pub(crate) fn new(seed: u64, size: u64, config: ReplicaConfig) -> Self {
        Self::with_spares(seed, size, 0, config)
    }

    /// Like [`World::new`], with additional empty nodes that are not members yet.
    pub(crate) fn with_spares(seed: u64, size: u64, spares: u64, config: ReplicaConfig) -> Self {
        let faults = Faults::default();
        let mut world = Self {
            now: 1,
            rng: SplitMix64::new(seed),
            faults,
            members: (1..=size + spares).map(member).collect(),
            cuts: BTreeSet::new(),
            due: BTreeMap::new(),
            burst_inputs: None,
            seq: 0,
            config,
            next_ticket: 0,
            pending: BTreeMap::new(),
            acked: Vec::new(),
            rejected: BTreeSet::new(),
            unknown: BTreeSet::new(),
            last_outcome: None,
            outcomes: BTreeMap::new(),
            intercept: None,
            intercepted: Vec::new(),
            digests: BTreeMap::new(),
            leaders: BTreeMap::new(),
            stats: Stats::default(),
            trace: Vec::new(),
        };
        world.bootstrap(usize::try_from(size).expect("a small cluster"));
        for node in 0..world.members.len() {
            world.start(node);
        }
        world
    }

    /// Writes the first entry on the bootstrap node, which replicates it to the others.
    fn bootstrap(&mut self, size: usize) {
        let voters = self.members[..size].iter().map(|m| (m.id, format!("n{}", m.id.0)));
        let first = Entry {
            id: LogId::new(1, 1),
            time: 0,
            body: Body::Membership(Membership::of_voters(voters).into()),
        };
        let hard = HardState { term: Term(1), voted_for: None };
        let batch = Persist {
            seq: Seq(1),
            truncate_from: None,
            append: Entries::new(vec![first]).expect("one entry is ordered"),
            hard: Some(hard),
        };
        self.members[0].log.open().persist(&[batch]).expect("an empty disk takes an entry");
    }

    pub(crate) fn start(&mut self, node: usize) {
        let seed = self.rng.next_u64();
        let now = self.now;
        let member = &mut self.members[node];
        if member.process.is_some() {
            return;
        }
        let (mut log, mut machine) = (member.log.open(), member.machine.open());
        let config = ReplicaConfig {
            core: holdfast_consensus::io::CoreConfig {
                member: member.id,
                ..self.config.core.clone()
            },
            ..self.config.clone()
        };
        let replica = Replica::open(config, seed, &mut log, &mut machine, now)
            .unwrap_or_else(|reason| panic!("n{} refuses to start: {reason}", node + 1));
        let view = machine.view();
        member.start += 1;
        member.stopped = None;
        member.process = Some(Process { replica, log, machine, view, jobs: BTreeMap::new() });
        self.note(format!("n{} starts", node + 1));
        self.step(node, ReplicaInput::Wake);
    }

    /// Crashes a process. Each job in flight may or may not reach the disk, and none completes.
    pub(crate) fn crash(&mut self, node: usize) {
        let Some(mut process) = self.members[node].process.take() else { return };
        for job in std::mem::take(&mut process.jobs).into_values() {
            if self.rng.chance(500) {
                drop(run_job(job, &mut process));
            }
        }
        self.members[node].log.crash();
        self.members[node].machine.crash();
        self.stats.count("crash");
        self.note(format!("n{} crashes", node + 1));
        let tickets: Vec<_> = self.pending.keys().filter(|(at, _)| *at == node).copied().collect();
        for key in tickets {
            let pending = self.pending.remove(&key).expect("the key was just listed");
            self.unknown.extend(pending.value);
        }
    }

    pub(crate) fn note(&mut self, line: String) {
        self.trace.push(format!("{:>10} {line}", self.now));
        if self.trace.len() > 4_000 {
            self.trace.drain(..2_000);
        }
    }

    fn jitter(&mut self, least: Micros) -> Micros {
        if self.faults.is_exact { 0 } else { self.rng.between(least, 2 * MS) }
    }

    fn schedule(&mut self, after: Micros, due: Due) {
        self.seq += 1;
        self.due.insert((self.now + after, self.seq), due);
    }

    pub(crate) fn step(&mut self, node: usize, input: ReplicaInput<MemoryLog, MemoryMachine>) {
        if let Some(burst_inputs) = &mut self.burst_inputs {
            return burst_inputs.push(input);
        }
        let mut out = Vec::new();
        let Some(process) = &mut self.members[node].process else { return };
        process.replica.step(self.now, input, &mut out);
        for effect in out {
            self.effect(node, effect);
        }
    }

    /// Delivers all inputs that `actions` produces to a node as one batch.
    pub(crate) fn burst(&mut self, node: usize, actions: impl FnOnce(&mut Self)) {
        self.burst_inputs = Some(Vec::new());
        actions(self);
        let (mut inputs, mut out) = (self.burst_inputs.take().unwrap_or_default(), Vec::new());
        let Some(process) = &mut self.members[node].process else { return };
        process.replica.burst(self.now, &mut inputs, &mut out);
        for effect in out {
            self.effect(node, effect);
        }
    }

    /// Completes a node's pending calls, as on shutdown.
    pub(crate) fn dismiss(&mut self, node: usize) {
        let mut out = Vec::new();
        let Some(process) = &mut self.members[node].process else { return };
        process.replica.dismiss(&mut out);
        for effect in out {
            self.effect(node, effect);
        }
    }

    fn effect(&mut self, node: usize, effect: ReplicaEffect<MemoryLog, MemoryMachine>) {
        match effect {
            ReplicaEffect::Send { to, message, .. } => self.send(node, to, message),
            ReplicaEffect::Run(job) => {
                let lane = job.lane();
                self.stats.jobs += 1;
                self.stats.log_jobs += u64::from(lane == Lane::Log);
                let start = self.members[node].start;
                let delay = match lane {
                    Lane::Receive => self.faults.slow_receive,
                    Lane::Log => self.faults.slow_log,
                    Lane::Apply => self.faults.slow_apply,
                    _ => 0,
                };
                let after = delay + self.jitter(20);
                let Some(process) = &mut self.members[node].process else { return };
                let other = process.jobs.insert(lane, job);
                assert!(other.is_none(), "two jobs are in flight on {lane:?} of n{}", node + 1);
                self.schedule(after, Due::JobEnd { node, start, lane });
            }
            ReplicaEffect::Answer { ticket, outcome } => self.on_outcome(node, ticket, outcome),
            ReplicaEffect::Observe(event) => self.observe(node, &event),
            ReplicaEffect::Stop(reason) => {
                self.note(format!("n{} stops: {reason}", node + 1));
                self.members[node].stopped = Some(reason);
                self.stats.count("stop");
            }
        }
    }

    fn send(&mut self, from: usize, to: MemberId, message: Message) {
        self.stats.messages += 1;
        let to = usize::try_from(to.0 - 1).expect("a small id");
        if self.intercept.is_some_and(|intercept| intercept(&message)) {
            return self.intercepted.push((from, to, message));
        }
        if self.cuts.contains(&(from, to)) || self.rng.chance(self.faults.loss) {
            return;
        }
        let copies = 1 + u64::from(self.rng.chance(self.faults.repeat));
        for _ in 0..copies {
            let after = self.faults.latency + self.jitter(100);
            self.schedule(after, Due::Deliver { from, to, message: message.clone() });
        }
    }

    fn on_outcome(&mut self, node: usize, ticket: Ticket, outcome: Outcome) {
        let pending = self.pending.remove(&(node, ticket)).expect("each call is answered once");
        self.last_outcome = Some(outcome.clone());
        self.outcomes.insert(ticket, outcome.clone());
        match (pending.value, outcome) {
            (Some(value), Outcome::Committed { result, .. }) => {
                let reply = MemoryReply::decode(&result).expect("a reply of the machine");
                assert_matches!(reply, MemoryReply::Now(_), "a push is not rejected");
                // The write must be locally visible unless the wait for that timed out.
                let bound = pending.deadline.min(pending.at + self.config.read_your_writes);
                let process = self.members[node].process.as_ref().expect("the node is running");
                let stops = process.replica.stopped();
                if self.now < bound && !stops {
                    let list = process.view.list();
                    assert!(list.contains(&value), "n{} does not read {value}", node + 1);
                }
                self.acked.push(value);
                self.stats.count("acked");
            }
            (Some(value), Outcome::NotCommitted(_)) => {
                self.rejected.insert(value);
                self.stats.count("not-committed");
            }
            (Some(value), _) => {
                self.unknown.insert(value);
                self.stats.count("unknown");
            }
            (None, Outcome::Ready { .. }) => {
                let view = &self.members[node].process.as_ref().expect("the node is running").view;
                let list: BTreeSet<u64> = view.list().into_iter().collect();
                let before = usize::try_from(pending.acked_before).expect("a small count");
                for value in &self.acked[..before] {
                    assert!(list.contains(value), "a barrier at n{} misses {value}", node + 1);
                }
                self.stats.count("barrier");
            }
            (None, Outcome::Confirmed(confirmation)) => {
                let before = usize::try_from(pending.acked_before).expect("a small count");
                let value = pending.queried.expect("only a question is confirmed");
                if self.acked[..before].contains(&value) {
                    assert_eq!(
                        confirmation.answer.as_ref(),
                        [1],
                        "{value} was acknowledged: {confirmation:?}"
                    );
                }
                let view = &self.members[node].process.as_ref().expect("the node is running").view;
                assert!(view.applied().0.index >= confirmation.index, "n{} is behind", node + 1);
                self.stats.count("confirmed");
            }
            (None, _) => self.stats.count("no-barrier"),
        }
    }

    fn observe(&mut self, node: usize, event: &Event) {
        match event {
            Event::Applied { through, digest, .. } => {
                if self.members[node].altered {
                    return;
                }
                let first = self.digests.entry(through.index).or_insert((*through, *digest));
                assert_eq!(*first, (*through, *digest), "n{} differs at {through}", node + 1);
            }
            Event::Role { role: holdfast_consensus::event::RoleKind::Leader, term } => {
                let id = self.members[node].id;
                let first = *self.leaders.entry(*term).or_insert(id);
                assert_eq!(first, id, "two members lead {term}");
                self.stats.count("elected");
            }
            Event::Installed { .. } => self.stats.count("installed"),
            Event::SnapshotTaken { .. } => self.stats.count("snapshot"),
            Event::SnapshotFailed { .. } => self.stats.count("snapshot-failed"),
            Event::Compacted { .. } => self.stats.count("compacted"),
            Event::Checkpointed { .. } => self.stats.count("checkpoint"),
            Event::LogReopened { .. } => self.stats.count("log-reopened"),
            Event::StoreReopened { .. } => self.stats.count("store-reopened"),
            Event::TransferEnded { ok: true, .. } => self.stats.count("transfer"),
            Event::TransferEnded { ok: false, .. } => self.stats.count("transfer-failed"),
            Event::Mark(mark) => self.stats.count(mark),
            Event::Dropped { reason } => self.stats.count(reason),
            _ => {}
        }
        if !matches!(event, Event::Committed { .. } | Event::Durable { .. } | Event::Applied { .. })
        {
            self.note(format!("n{} {event:?}", node + 1));
        }
    }

    /// Submits a write of `value` to a node, or a read barrier if it is `None`.
    pub(crate) fn submit(&mut self, node: usize, value: Option<u64>, timeout: Micros) {
        if self.members[node].process.is_none() || self.members[node].stopped.is_some() {
            return;
        }
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let deadline = self.now + timeout;
        let acked_before = self.acked.len() as u64;
        let pending = PendingCall { at: self.now, deadline, value, queried: None, acked_before };
        self.pending.insert((node, ticket), pending);
        let call = match value {
            Some(value) => {
                let command = MemoryCommand::Push(value).encode();
                // Each value is pushed once, so every command is unique.
                if value % 2 == 0 {
                    Call::Propose { command }
                } else {
                    Call::ProposeUnique { command }
                }
            }
            None => Call::Barrier,
        };
        self.step(node, ReplicaInput::Call { ticket, call, deadline });
    }

    pub(crate) fn call(&mut self, node: usize, call: Call) -> Ticket {
        self.call_within(node, call, SECOND)
    }

    pub(crate) fn call_within(&mut self, node: usize, call: Call, timeout: Micros) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let deadline = self.now + timeout;
        let acked_before = self.acked.len() as u64;
        let queried = match &call {
            Call::Confirm { question } => question.as_ref().try_into().ok().map(u64::from_le_bytes),
            _ => None,
        };
        let pending = PendingCall { at: self.now, deadline, value: None, queried, acked_before };
        self.pending.insert((node, ticket), pending);
        self.step(node, ReplicaInput::Call { ticket, call, deadline });
        ticket
    }

    /// Delivers a message immediately, bypassing the network.
    pub(crate) fn deliver(&mut self, from: usize, to: usize, message: Message) {
        let from = self.members[from].id;
        self.step(to, ReplicaInput::Message { from, message });
    }

    fn next_event(&self) -> Option<Micros> {
        let wakes = self.members.iter().filter_map(|m| m.process.as_ref()?.replica.next_deadline());
        let due = self.due.first_key_value().map(|((at, _), _)| *at);
        wakes.chain(due).min()
    }

    /// Runs until `end`, event by event.
    pub(crate) fn run_until(&mut self, end: Micros) {
        let mut stuck = 0;
        while let Some(at) = self.next_event().filter(|at| *at <= end) {
            stuck = if at > self.now { 0 } else { stuck + 1 };
            assert!(stuck < 100_000, "time does not advance at {}", self.now);
            self.now = self.now.max(at);
            for node in 0..self.members.len() {
                let wants = |p: &Process| p.replica.next_deadline().is_some_and(|d| d <= self.now);
                if self.members[node].process.as_ref().is_some_and(wants) {
                    self.step(node, ReplicaInput::Wake);
                }
            }
            let ready = self.due.first_key_value().filter(|((at, _), _)| *at <= self.now);
            let Some(key) = ready.map(|(key, _)| *key) else { continue };
            let due = self.due.remove(&key).expect("the key was just seen");
            self.dispatch(due);
        }
        self.now = self.now.max(end);
    }

    fn dispatch(&mut self, due: Due) {
        match due {
            Due::Deliver { from, to, message } => {
                let from = self.members[from].id;
                self.step(to, ReplicaInput::Message { from, message });
            }
            Due::JobEnd { node, start, lane } => {
                if self.members[node].start != start {
                    return;
                }
                let Some(process) = &mut self.members[node].process else { return };
                let job = process.jobs.remove(&lane).expect("a job ends once");
                let done = run_job(job, process);
                self.step(node, ReplicaInput::Done(done));
            }
        }
    }

    pub(crate) fn replica(&self, node: usize) -> Option<&Node> {
        self.members[node].process.as_ref().map(|p| &p.replica)
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |p: &Process| {
            p.replica.status(self.now).role == holdfast_consensus::event::RoleKind::Leader
        };
        let leaders = self
            .members
            .iter()
            .enumerate()
            .filter(|(_, m)| m.stopped.is_none() && m.process.as_ref().is_some_and(leads));
        leaders
            .max_by_key(|(_, m)| m.process.as_ref().map(|p| p.replica.status(0).hard.term))
            .map(|(n, _)| n)
    }

    pub(crate) fn status(&self, node: usize) -> holdfast_consensus::replica::ReplicaStatus {
        self.replica(node).expect("the process runs").status(self.now)
    }

    /// Clears all faults and restarts every crashed or stopped member.
    pub(crate) fn heal(&mut self) {
        self.faults = Faults::default();
        self.cuts.clear();
        for node in 0..self.members.len() {
            self.members[node].log.set_full(false);
            self.members[node].log.fail_persists(0);
            self.members[node].log.snapshots().fail_publish(0);
            self.members[node].machine.fail_writes(0);
            self.members[node].machine.set_full(false);
            if self.members[node].stopped.is_some() {
                self.crash(node);
            }
            self.start(node);
        }
    }

    /// Asserts that all replicas are equal, and contain each acknowledged value once and no
    /// rejected one.
    pub(crate) fn check_converged(&self) {
        let first = self.status(0).applied;
        for node in 0..self.members.len() {
            let status = self.status(node);
            assert_eq!(status.not_ready, None, "n{} is ready", node + 1);
            let (last, digest) = (status.applied.last, status.applied.digest);
            assert_eq!((last, digest), (first.last, first.digest), "n{} is behind", node + 1);
            let list = self.members[node].process.as_ref().expect("it runs").view.list();
            let set: BTreeSet<u64> = list.iter().copied().collect();
            assert_eq!(set.len(), list.len(), "n{} applied a write twice", node + 1);
            for value in &self.acked {
                assert!(set.contains(value), "n{} lost the acknowledged {value}", node + 1);
            }
            for value in &self.rejected {
                assert!(!set.contains(value), "n{} holds the rejected {value}", node + 1);
            }
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in &self.members {
                if let Some(process) = &member.process {
                    eprintln!("{:#?}", process.replica.status(self.now));
                }
            }
            for line in self.trace.iter().rev().take(80).rev() {
                eprintln!("{line}");
            }
        }
    }
}

fn member(id: u64) -> Member {
    Member {
        id: MemberId(id),
        log: MemoryLogDisk::new(),
        machine: MemoryMachineDisk::new(ClusterId(7), 1),
        process: None,
        start: 0,
        altered: false,
        stopped: None,
    }
}

fn run_job(
    job: Job<MemoryLog, MemoryMachine>,
    process: &mut Process,
) -> Done<MemoryLog, MemoryMachine> {
    match job {
        Job::Log(job) => Done::Log(job.run(&mut process.log)),
        Job::Apply(job) => Done::Apply(job.run(&mut process.machine)),
        Job::Side(lane, job) => Done::Side(lane, job.run()),
    }
}

/// Lets time pass.
pub(crate) fn advance(world: &mut World, time: u64) {
    let until = world.now + time;
    world.run_until(until);
}

/// Writes `count` values through a node, one after the other.
pub(crate) fn write(world: &mut World, node: usize, count: u64) {
    let first = 1_000_000 + world.now;
    for value in first..first + count {
        world.submit(node, Some(value), 5 * SECOND);
        advance(world, 5 * MS);
    }
    advance(world, SECOND);
}
