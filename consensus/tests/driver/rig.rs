//! One replica of three voters, and a record of all that it does. Recorded times are in milliseconds.

use super::storage::{Log, Machine, Reports, Shared};
use crate::world::{MS, SECOND, members_of};
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::event::Event;
use holdfast_consensus::fault::{StopReason, StoreFault};
use holdfast_consensus::io::Persist;
use holdfast_consensus::job::{Call, Done, Job, ReplicaEffect, ReplicaInput, SideDone};
use holdfast_consensus::memory::{MemoryCommand, MemoryLog, MemoryMachine};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::replica::{Replica, ReplicaConfig, ReplicaStatus};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::types::*;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

/// The leader of a follower under test.
pub(super) const A: MemberId = MemberId(1);
pub(super) const ME: MemberId = MemberId(2);
pub(super) const C: MemberId = MemberId(3);

/// One setting of a row in a table.
pub(super) type Setup = fn(&mut Rig);

pub(super) struct Rig {
    pub(super) replica: Replica<Log, Machine>,
    pub(super) log: Log,
    machine: Machine,
    pub(super) now: Micros,
    began_at: Micros,
    /// These peers grant every vote and acknowledge every append.
    pub(super) responsive: Vec<MemberId>,
    /// The kinds of job that fail, and their fault.
    pub(super) failing: Option<(&'static [&'static str], StoreFault)>,
    /// Jobs of this kind wait for [`Rig::release`].
    pub(super) held: &'static str,
    waiting: Vec<Job<Log, Machine>>,
    inputs: VecDeque<ReplicaInput<Log, Machine>>,
    last_ticket: Ticket,
    pub(super) jobs: Vec<(u64, &'static str)>,
    pub(super) sent: Vec<(u64, MemberId, Message)>,
    pub(super) events: Vec<(u64, Event)>,
    pub(super) outcomes: BTreeMap<Ticket, (u64, Outcome)>,
    pub(super) stopped: Option<(u64, StopReason)>,
}

/// A command that the machine applies without an effect.
pub(super) fn command(text: &str) -> Bytes {
    [b"\0\0", text.as_bytes()].concat().into()
}

pub(super) fn first_entry() -> Entry {
    let body = Body::Membership(members_of(&[1, 2, 3], &[]).into());
    Entry { id: LogId::new(1, 1), time: 0, body }
}

pub(super) fn push(index: u64) -> Entry {
    let body = Body::Command(MemoryCommand::Push(index).encode());
    Entry { id: LogId::new(1, index), time: 0, body }
}

pub(super) fn poisoned() -> StoreFault {
    StoreFault::Poisoned { detail: "injected".into() }
}

pub(super) fn full() -> StoreFault {
    StoreFault::Full { detail: "injected".into() }
}

impl Rig {
    fn open(config: ReplicaConfig) -> Self {
        let shared = Shared::default();
        let mut log = Log(Arc::new(Mutex::new(MemoryLog::new())), shared.clone());
        let mut machine = Machine(MemoryMachine::new(), shared);
        let append = Entries::new(vec![first_entry()]).expect("one entry is ordered");
        let hard = Some(HardState { term: Term(1), voted_for: None });
        log.persist(&[Persist { seq: Seq(1), truncate_from: None, append, hard }])
            .expect("it fits");
        Self {
            replica: Replica::open(config, 7, &mut log, &mut machine, 0).expect("it opens"),
            log,
            machine,
            now: 0,
            began_at: 0,
            responsive: Vec::new(),
            failing: None,
            held: "",
            waiting: Vec::new(),
            inputs: VecDeque::new(),
            last_ticket: Ticket(0),
            jobs: Vec::new(),
            sent: Vec::new(),
            events: Vec::new(),
            outcomes: BTreeMap::new(),
            stopped: None,
        }
    }

    /// An idle follower of [`A`] in term 1, with one entry. It needs no heartbeats.
    pub(super) fn follower(configure: impl FnOnce(&mut ReplicaConfig)) -> Self {
        let mut config = ReplicaConfig::new(ME);
        config.core.election_min = 100_000 * SECOND;
        config.core.election_max = 200_000 * SECOND;
        configure(&mut config);
        let mut rig = Self::open(config);
        rig.append(0);
        rig.run(100 * SECOND);
        rig.begin();
        rig
    }

    /// An idle leader of term 2, with two entries. It has just sent a heartbeat.
    pub(super) fn leader(
        responsive: &[MemberId],
        configure: impl FnOnce(&mut ReplicaConfig),
    ) -> Self {
        let mut config = ReplicaConfig::new(ME);
        configure(&mut config);
        let mut rig = Self { responsive: responsive.to_vec(), ..Self::open(config) };
        rig.run(7 * SECOND);
        rig.run(rig.replica.core().next_deadline().expect("it leads") - rig.now);
        rig.begin();
        rig
    }

    /// Clears the records, and counts their time from now.
    pub(super) fn begin(&mut self) {
        self.began_at = self.now;
        self.jobs.clear();
        self.sent.clear();
        self.events.clear();
    }

    pub(super) fn reports(&self) -> MutexGuard<'_, Reports> {
        self.log.1.get()
    }

    pub(super) fn status(&self) -> ReplicaStatus {
        self.replica.status(self.now)
    }

    /// When the jobs of this kind started.
    pub(super) fn times(&self, kind: &str) -> Vec<u64> {
        self.jobs.iter().filter(|job| job.1 == kind).map(|job| job.0).collect()
    }

    /// When such messages were sent to a peer.
    pub(super) fn times_sent(&self, to: MemberId, is_wanted: fn(&Message) -> bool) -> Vec<u64> {
        self.sent.iter().filter(|it| it.1 == to && is_wanted(&it.2)).map(|it| it.0).collect()
    }

    pub(super) fn times_observed(&self, is_wanted: fn(&Event) -> bool) -> Vec<u64> {
        self.events.iter().filter(|it| is_wanted(&it.1)).map(|it| it.0).collect()
    }

    /// Delivers this many committed entries from [`A`].
    pub(super) fn append(&mut self, count: u64) {
        let last = self.replica.core().last().index.0;
        self.append_entries((last + 1..=last + count).map(push).collect(), last + count);
    }

    pub(super) fn append_entries(&mut self, entries: Vec<Entry>, commit: u64) {
        let message = Message::Append {
            term: Term(1),
            round: 1,
            prev: self.replica.core().last(),
            commit: Index(commit),
            commit_own_term: true,
            entries: Entries::new(entries).expect("they are ordered"),
        };
        self.deliver(A, message);
    }

    pub(super) fn deliver(&mut self, from: MemberId, message: Message) {
        self.step(ReplicaInput::Message { from, message });
    }

    /// Makes a call with ten seconds of time.
    pub(super) fn call(&mut self, call: Call) -> Ticket {
        let ticket = self.last_ticket.next();
        self.last_ticket = ticket;
        self.step(ReplicaInput::Call { ticket, call, deadline: self.now + 10 * SECOND });
        ticket
    }

    pub(super) fn propose(&mut self, text: &str) -> Ticket {
        self.call(Call::Propose { command: command(text) })
    }

    pub(super) fn outcome(&self, ticket: Ticket) -> Option<Outcome> {
        self.outcomes.get(&ticket).map(|it| it.1.clone())
    }

    /// Wakes the replica now, and then at each of its deadlines within `span`.
    pub(super) fn run(&mut self, span: Micros) {
        let end = self.now + span;
        self.step(ReplicaInput::Wake);
        while let Some(at) = self.replica.next_deadline().filter(|at| *at <= end) {
            assert!(at > self.now, "a wake at {} has left the deadline {at}", self.now);
            self.now = at;
            self.step(ReplicaInput::Wake);
        }
        self.now = end;
    }

    pub(super) fn release(&mut self) {
        self.held = "";
        self.finish_held();
    }

    /// Finishes the jobs that wait. Later ones wait again.
    pub(super) fn finish_held(&mut self) {
        for job in std::mem::take(&mut self.waiting) {
            let done = self.execute(job);
            self.step(ReplicaInput::Done(done));
        }
    }

    /// Lets the apply jobs that wait take effect, and then reports that they have failed.
    pub(super) fn fail_held_at_the_end(&mut self, fault: &StoreFault) {
        self.held = "";
        for job in std::mem::take(&mut self.waiting) {
            drop(self.execute(job));
            self.step(ReplicaInput::Done(Done::Apply(Err(fault.clone()))));
        }
    }

    pub(super) fn step(&mut self, input: ReplicaInput<Log, Machine>) {
        self.inputs.push_back(input);
        for _ in 0..10_000 {
            let Some(input) = self.inputs.pop_front() else { return };
            let mut out = Vec::new();
            self.replica.step(self.now, input, &mut out);
            self.perform(out);
        }
        panic!("the replica never rests");
    }

    pub(super) fn perform(&mut self, effects: Vec<ReplicaEffect<Log, Machine>>) {
        let at = (self.now - self.began_at).div_ceil(MS);
        for effect in effects {
            match effect {
                ReplicaEffect::Run(job) => {
                    self.jobs.push((at, job.kind()));
                    if job.kind() == self.held {
                        self.waiting.push(job);
                    } else {
                        let done = self.execute(job);
                        self.inputs.push_back(ReplicaInput::Done(done));
                    }
                }
                ReplicaEffect::Send { to, message, .. } => {
                    let reply = consent(&message).filter(|_| self.responsive.contains(&to));
                    self.inputs
                        .extend(reply.map(|message| ReplicaInput::Message { from: to, message }));
                    self.sent.push((at, to, message));
                }
                ReplicaEffect::Answer { ticket, outcome } => {
                    assert_eq!(self.outcomes.insert(ticket, (at, outcome)), None);
                }
                ReplicaEffect::Observe(event) => self.events.push((at, event)),
                ReplicaEffect::Stop(reason) => self.stopped = Some((at, reason)),
            }
        }
    }

    fn execute(&mut self, job: Job<Log, Machine>) -> Done<Log, Machine> {
        let failing = self.failing.clone().filter(|(kinds, _)| kinds.contains(&job.kind()));
        match (job, failing.map(|(_, fault)| fault)) {
            (Job::Log(_), Some(StoreFault::Log(fault))) => Done::Log(Err(fault)),
            (Job::Log(job), _) => Done::Log(job.run(&mut self.log)),
            (Job::Apply(_), Some(fault)) => Done::Apply(Err(fault)),
            (Job::Apply(job), None) => Done::Apply(job.run(&mut self.machine)),
            (Job::Side(lane, _), Some(fault)) => Done::Side(lane, SideDone::Failed(fault)),
            (Job::Side(lane, job), None) => Done::Side(lane, job.run()),
        }
    }
}

fn consent(message: &Message) -> Option<Message> {
    match *message {
        Message::Vote { pre, .. } => {
            Some(Message::VoteReply { term: Term(2), pre, asked: Term(2), granted: true })
        }
        Message::Append { term, round, prev, ref entries, .. } if !message.is_commit_notice() => {
            let result = Ok(entries.last().unwrap_or(prev));
            Some(Message::AppendReply { term, round, result, promise: 0, low: false })
        }
        _ => None,
    }
}
