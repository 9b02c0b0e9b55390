//! A replica with an in-memory log and state machine. The parent module selects its build.

use super::{build, gate};
use crate::{Build, Input, Member, Output};
use build::event::{Event, RoleKind};
use build::io::Persist;
use build::job::{Call, Done, Job, ReplicaEffect, ReplicaInput};
use build::memory::{MemoryCommand, MemoryLog, MemoryMachine};
use build::message::Outcome;
use build::replica::{Replica, ReplicaConfig};
use build::traits::{LogStore, StateMachine};
use build::{
    Body, Entries, Entry, HardState, LogId, MemberId, Membership, Seq, Term, Ticket, wire,
};
use std::collections::VecDeque;

/// How long a call may take, in microseconds.
const CALL_TIMEOUT: u64 = 2_000_000;

struct Host {
    at: usize,
    /// The build of each member.
    builds: Vec<Build>,
    replica: Replica<MemoryLog, MemoryMachine>,
    log: MemoryLog,
    machine: MemoryMachine,
    jobs: VecDeque<Job<MemoryLog, MemoryMachine>>,
}

const fn id(at: usize) -> MemberId {
    MemberId(at as u64 + 1)
}

/// Starts one member of a newly bootstrapped cluster.
pub(crate) fn start(at: usize, builds: &[Build], seed: u64) -> Result<Box<dyn Member>, String> {
    let voters = Membership::of_voters((0..builds.len()).map(|at| (id(at), format!("n{at}"))));
    let first = Entry { id: LogId::new(1, 1), time: 0, body: Body::Membership(voters.into()) };
    let append = Entries::new(vec![first]).expect("one entry is ordered");
    let hard = Some(HardState { term: Term(1), voted_for: None });
    let mut log = MemoryLog::new();
    log.persist(&[Persist { seq: Seq(1), truncate_from: None, append, hard }])
        .map_err(|e| e.to_string())?;
    Ok(Box::new(Host::open(at, builds, (log.disk().open(), MemoryMachine::new()), seed, 0)?))
}

impl Host {
    fn open(
        at: usize,
        builds: &[Build],
        (mut log, mut machine): (MemoryLog, MemoryMachine),
        seed: u64,
        now: u64,
    ) -> Result<Self, String> {
        // Compact early, so that even a short absence requires a snapshot.
        let config =
            ReplicaConfig { snapshot_entries: 12, kept_entries: 2, ..ReplicaConfig::new(id(at)) };
        let replica = Replica::open(config, seed, &mut log, &mut machine, now);
        let replica = replica.map_err(|why| format!("does not start: {why}"))?;
        Ok(Self { at, builds: builds.to_vec(), replica, log, machine, jobs: VecDeque::new() })
    }

    fn input(
        &mut self,
        now: u64,
        input: Input,
    ) -> Result<ReplicaInput<MemoryLog, MemoryMachine>, String> {
        let ask = |number, call| ReplicaInput::Call {
            ticket: Ticket(number),
            call,
            deadline: now + CALL_TIMEOUT,
        };
        Ok(match input {
            Input::Wake => ReplicaInput::Wake,
            Input::Work => {
                ReplicaInput::Done(match self.jobs.pop_front().ok_or("no job is out")? {
                    Job::Log(job) => Done::Log(job.run(&mut self.log)),
                    Job::Apply(job) => Done::Apply(job.run(&mut self.machine)),
                    Job::Side(lane, job) => Done::Side(lane, job.run()),
                })
            }
            Input::Message { from, bytes } => {
                let message = wire::decode_message(&bytes)
                    .map_err(|e| format!("cannot read what n{from} sent: {e}"))?;
                ReplicaInput::Message { from: id(from), message }
            }
            Input::Push(number) => {
                ask(number, Call::ProposeUnique { command: MemoryCommand::Push(number).encode() })
            }
            Input::Read(number) => ask(number, Call::Barrier),
            Input::Transfer { call, to } => ask(call, Call::Transfer { to: id(to) }),
        })
    }

    fn output(
        &mut self,
        effect: ReplicaEffect<MemoryLog, MemoryMachine>,
    ) -> Result<Option<Output>, String> {
        Ok(Some(match effect {
            ReplicaEffect::Run(job) => {
                self.jobs.push_back(job);
                Output::Job
            }
            ReplicaEffect::Send { to, message, .. } => {
                let to =
                    (0..self.builds.len()).find(|at| id(*at) == to).ok_or("sends to nobody")?;
                let Some(message) = gate(message, self.builds[to]) else { return Ok(None) };
                Output::Send {
                    to,
                    bytes: wire::encode_message(&message).map_err(|e| e.to_string())?,
                }
            }
            ReplicaEffect::Answer { ticket, outcome } => match outcome {
                Outcome::Committed { .. } => Output::Committed(ticket.0),
                Outcome::NotCommitted(_) => Output::Refused(ticket.0),
                Outcome::Ready { .. } => Output::Readable(ticket.0),
                _ => return Ok(None),
            },
            ReplicaEffect::Observe(event) => match event {
                Event::Role { role: RoleKind::Leader, term } => Output::Leads { term: term.0 },
                Event::Applied { through, digest, .. } => {
                    Output::Applied { index: through.index.0, digest }
                }
                Event::Installed { .. } => Output::Installed,
                _ => return Ok(None),
            },
            ReplicaEffect::Stop(why) => return Err(format!("stops: {why}")),
        }))
    }
}

impl Member for Host {
    fn step(&mut self, now: u64, input: Input) -> Result<Vec<Output>, String> {
        let (input, mut effects) = (self.input(now, input)?, Vec::new());
        self.replica.step(now, input, &mut effects);
        effects.into_iter().filter_map(|effect| self.output(effect).transpose()).collect()
    }

    fn deadline(&self) -> Option<u64> {
        self.replica.next_deadline()
    }

    fn restart(&mut self, now: u64) -> Result<(), String> {
        let (log, machine) = (self.log.disk(), self.machine.disk());
        self.jobs.clear();
        log.crash();
        machine.crash();
        *self = Self::open(self.at, &self.builds, (log.open(), machine.open()), now, now)?;
        Ok(())
    }

    fn list(&self) -> Vec<u64> {
        self.machine.view().list()
    }
}
