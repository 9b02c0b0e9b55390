//! The user's state machine as the [`Subject`] of a world.

use super::Random;
use super::command_log::CommandLog;
use super::diagnosis::{contrast, excerpt};
use super::erased::{AnyHarness, Command, Machine, Value, View};
use super::oracle::{After, Oracle, Transcript};
use super::reference::{CONTRACT, NOT_ATOMIC, Observation};
use crate::check::{Verdict, Violation};
use crate::node::{NodeOf, Process, TheLog};
use crate::world::clients::Completed;
use crate::world::{Started, Subject, WorldOf};
use bytes::Bytes;
use holdfast_consensus::job::{Call, Done};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entry, LogId, Micros, Ticket};
use holdfast_log::startup::open_replica;
use holdfast_log::{DataDir, HomeOptions, MemDisk};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::rc::Rc;

/// The largest encoded command. It fits into the smallest log segment of a run.
pub(super) const LARGEST_COMMAND: usize = 16 << 10;

pub(super) type Workload = dyn Fn(&mut Random) -> Rc<dyn Command>;
pub(super) type Invariant = dyn Fn(&dyn Value) -> bool;
/// A sequential model in the middle of a run.
pub(super) type Model = dyn FnMut(&dyn Command) -> Box<dyn Value>;

/// Everything that the user supplies.
pub(super) struct Specification {
    pub(super) harness: Rc<dyn AnyHarness>,
    pub(super) workload: Box<Workload>,
    pub(super) invariants: Vec<(String, Box<Invariant>)>,
    pub(super) new_model: Option<Box<dyn Fn() -> Box<Model>>>,
}

/// A client's command, or `None` for a linearizable read.
#[derive(Debug)]
pub(crate) struct Operation(Option<Rc<dyn Command>>);

/// The state of one run.
pub(crate) struct Embedded {
    specification: Rc<Specification>,
    oracle: Oracle,
    model: Option<Box<Model>>,
    log: CommandLog,
    /// The commands that clients have sent, by their encoding.
    commands: BTreeMap<Bytes, Rc<dyn Command>>,
    /// Receives the transcript of a run that passes.
    transcript: Rc<RefCell<Transcript>>,
}

impl Embedded {
    pub(super) fn new(
        specification: &Rc<Specification>,
        transcript: &Rc<RefCell<Transcript>>,
    ) -> Result<Self, Violation> {
        Ok(Self {
            specification: Rc::clone(specification),
            oracle: Oracle::new(&specification.harness)?,
            model: specification.new_model.as_ref().map(|new| new()),
            log: CommandLog::default(),
            commands: BTreeMap::new(),
            transcript: Rc::clone(transcript),
        })
    }

    fn commit(&mut self, entry: &Entry) -> Verdict {
        self.log.on_commit(entry)?;
        let Observation { state, reply, .. } = self.oracle.on_commit(entry)?;
        let command = match &entry.body {
            Body::Command(bytes) => self.commands.get(bytes),
            Body::Blank | Body::Membership(_) => None,
        };
        let after = || match command {
            Some(command) => format!("{} at {}", excerpt(&format!("{command:?}"), 0), entry.id),
            None => format!("entry {}", entry.id),
        };
        let mut invariants = self.specification.invariants.iter();
        if let Some((name, _)) = invariants.find(|(_, holds)| !holds(&**state)) {
            let state = excerpt(&format!("{state:?}"), 0);
            let what = format!("\"{name}\" does not hold after {}:\n  {state}", after());
            return Err(Violation::new("invariant", what));
        }
        if let (Some(model), Some(command), Some(reply)) = (&mut self.model, command, reply) {
            let expected = model(&**command);
            if !expected.equals(&**reply) {
                let values = contrast(("model", &expected), ("machine", reply));
                return Err(Violation::new(
                    "model",
                    format!("the replies to {} differ:{values}", after()),
                ));
            }
        }
        Ok(())
    }
}

/// True if a disk operation has failed in this process. Its store may then be closed, or have gone
/// back to its checkpoint.
fn has_met_fault(node: &NodeOf<Embedded>) -> bool {
    let counts = node.disk.counts();
    node.disk.is_blown() || (counts.full, counts.failed) != node.failures
}

/// Compares a running replica with the reference.
fn check_replica(
    world: &WorldOf<Embedded>,
    node: usize,
    process: &Process<Embedded>,
    after: After,
) -> Verdict {
    let (node, harness) = (&world.nodes[node], &world.subject.specification.harness);
    let (who, applied) = (&node.name, process.machine.applied());
    let read = |view: &View, which: &str| match harness.state(view) {
        Ok(state) => Ok(Some(state)),
        Err(_) if has_met_fault(node) => Ok(None),
        Err(fault) => Err(Violation::new(
            CONTRACT,
            format!("{which} of {who} fails on a healthy disk: {fault}"),
        )),
    };
    let Some(state) = read(&process.machine.view(), "a new view")? else { return Ok(()) };
    let seen = Observation { state, reply: None, digest: applied.digest };
    world.subject.oracle.compare(who, applied.last.index, &seen, after)?;
    let Some(old) =
        read(&process.view, "the view from startup")?.filter(|old| !old.equals(&*seen.state))
    else {
        return Ok(());
    };
    let values = contrast(("old view", &old), ("new view", &seen.state));
    let what = format!(
        "a view does not follow its machine. Readers keep the view from startup, so `apply`, \
         `adopt` and `reopen` must change the state behind it. At {} on {who}:{values}",
        applied.last.index
    );
    Err(Violation::new(CONTRACT, what))
}

impl Subject for Embedded {
    type Machine = Machine;
    type Directory = DataDir<MemDisk>;
    type Error = Box<dyn Error>;
    type Event = Infallible;
    type Operation = Operation;

    fn open_directory(
        &self,
        _: &NodeOf<Self>,
        disk: &MemDisk,
        options: &HomeOptions,
    ) -> Result<Self::Directory, Self::Error> {
        Ok(DataDir::open(disk.clone(), options)?)
    }

    fn start(
        &self,
        node: &NodeOf<Self>,
        directory: Self::Directory,
        config: ReplicaConfig,
        seed: u64,
        now: Micros,
    ) -> Result<Started<Self::Machine>, Self::Error> {
        let machine = self.specification.harness.open(node.disk.clone());
        let mut machine = machine.map_err(|fault| format!("{NOT_ATOMIC}. It reports: {fault}"))?;
        let (lock, identity, mut log) = directory.into_parts();
        let replica = open_replica(config, seed, &mut log, &mut machine, now)?;
        Ok(Started { lock, identity, log, machine, replica })
    }

    fn applied(process: &Process<Self>) -> Option<(LogId, u128)> {
        let applied = process.machine.applied();
        Some((applied.last, applied.digest))
    }

    fn handle(_: &mut WorldOf<Self>, event: Infallible) -> Verdict {
        match event {}
    }

    fn on_open(world: &mut WorldOf<Self>, node: usize, process: &mut Process<Self>) -> Verdict {
        check_replica(world, node, process, After::Reopen)
    }

    fn on_job_end(
        world: &mut WorldOf<Self>,
        node: usize,
        kind: &str,
        done: &Done<TheLog, Machine>,
    ) -> Verdict {
        let (Done::Apply(Ok(done)), Some(process)) = (done, world.nodes[node].process()) else {
            return Ok(());
        };
        let after = match kind {
            "adopt" => After::Snapshot,
            "reopen-store" => After::Reopen,
            "apply" | "checkpoint" => After::Apply,
            _ => return Ok(()),
        };
        check_replica(world, node, process, after)?;
        for (index, reply) in &done.replies {
            world.subject.oracle.check_reply(&world.nodes[node].name, *index, reply)?;
            world.trace.label(reply, || {
                format!("{:?}", world.subject.specification.harness.decode(reply))
            });
        }
        Ok(())
    }

    fn on_commit(world: &mut WorldOf<Self>, _: usize, entries: &[Entry]) -> Verdict {
        entries.iter().try_for_each(|entry| world.subject.commit(entry))
    }

    fn on_call(&mut self, ticket: Ticket, call: &Call) {
        self.log.on_call(ticket, call);
    }

    fn on_outcome(
        world: &mut WorldOf<Self>,
        node: usize,
        ticket: Ticket,
        outcome: &Outcome,
    ) -> Verdict {
        let who = &world.nodes[node].name;
        if let Outcome::Committed { at, result } = outcome
            && world.subject.log.is_command(ticket)
        {
            world.subject.oracle.check_reply(who, at.index, result)?;
        }
        world.subject.log.on_outcome(who, ticket, outcome)
    }

    fn new_operation(world: &mut WorldOf<Self>, _: usize) -> Option<Operation> {
        let (reads, _) = world.setup.workload.reads();
        let kinds = [("nothing", 0), ("command", 1000 - reads), ("read", reads)];
        match kinds[world.choices.among("kind", &kinds)].0 {
            "command" => {
                let mut random =
                    Random(SplitMix64::new(world.choices.between("command", 0, 1 << 32)));
                Some(Operation(Some((world.subject.specification.workload)(&mut random))))
            }
            "read" => Some(Operation(None)),
            _ => None,
        }
    }

    /// A retry has a new request id, so it is another command that may commit as well.
    fn new_call(
        world: &mut WorldOf<Self>,
        client: usize,
        request: u128,
        unique: bool,
    ) -> Result<Call, Violation> {
        let Some(Operation(Some(typed))) = world.clients.operation(client) else {
            return Ok(Call::Barrier);
        };
        let harness = &world.subject.specification.harness;
        let command = harness.encode(&**typed, request);
        if command.len() > LARGEST_COMMAND {
            let what = format!(
                "a command has {} bytes, but the simulator supports {LARGEST_COMMAND}; generate smaller ones",
                command.len()
            );
            return Err(Violation::new("workload", what));
        }
        let unique = unique && command != harness.encode(&**typed, !request);
        world.trace.label(&command, || format!("{typed:?}"));
        world.subject.commands.insert(command.clone(), Rc::clone(typed));
        Ok(if unique { Call::ProposeUnique { command } } else { Call::Propose { command } })
    }

    fn abandon(_: &mut WorldOf<Self>, _: usize, _: usize) -> bool {
        true
    }

    /// The state was compared when it was applied, so only its index remains to be checked.
    fn on_completed(world: &mut WorldOf<Self>, completed: Completed<Operation>) -> Verdict {
        let node = &world.nodes[completed.node];
        let Some(applied) = node.process().map(|it| it.machine.applied().last.index) else {
            return Ok(());
        };
        world.summary.reads += u64::from(completed.write.is_none());
        if applied >= completed.floor || has_met_fault(node) {
            return Ok(());
        }
        let what = format!(
            "a read on {} must reflect {}, but its state is at {applied}",
            node.name, completed.floor
        );
        Err(Violation::new(crate::check::linearizable::PROPERTY, what))
    }

    /// A local read may be arbitrarily stale, and every state is compared anyway.
    fn read_locally(_: &mut WorldOf<Self>, _: usize) -> Verdict {
        Ok(())
    }

    fn finish(world: &mut WorldOf<Self>) -> Verdict {
        let subject = &mut world.subject;
        subject.transcript.replace(std::mem::take(&mut subject.oracle.transcript));
        subject.log.finish()
    }
}
