//! The simulated world of one run. It lives in a thread-local, because the code under test calls into it.

pub(crate) mod environment;
pub(crate) mod executor;
pub(crate) mod key_file;
pub(crate) mod machine;
pub(crate) mod network;
mod panics;
pub(crate) mod process;

pub(crate) use executor::{ProcessId, sleep};

use crate::check::acknowledged::Acknowledged;
use crate::check::intents::Intents;
use crate::check::ledger::Ledger;
use crate::check::quorum::Truth;
use crate::check::quota::Quota;
use crate::check::removals::{self, Removals};
use crate::check::steps::{self, Steps};
use crate::check::writes::Writes;
use crate::clients::broker::Activity;
use crate::clients::broker::mistakes;
use crate::clients::export::Backup;
use crate::clients::leases::Grant;
use crate::nemesis::Triggers;
use crate::second_event::SecondEvents;
use crate::setup::Setup;
use crate::waits::Waits;
use executor::Executor;
use holdfast_consensus::Micros;
use holdfast_env::Simulation;
use holdfast_sim::check::Violation;
use holdfast_sim::choices::Choices;
use machine::Machine;
use network::Network;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const MILLISECOND: Micros = 1_000;
pub(crate) const SECOND: Micros = 1_000_000;

thread_local! {
    static WORLD: RefCell<Option<Rc<World>>> = const { RefCell::new(None) };
}

/// The world of the run on this thread.
pub(crate) fn world() -> Rc<World> {
    try_world().expect("simulated code runs only while its world exists")
}

pub(crate) fn try_world() -> Option<Rc<World>> {
    WORLD.with_borrow(Clone::clone)
}

/// Invariant: no borrow of a field lasts across an `await`, or while code under test runs or is dropped.
pub(crate) struct World {
    pub(crate) setup: Setup,
    pub(crate) choices: RefCell<Choices>,
    pub(crate) executor: Executor,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: RefCell<Network>,
    pub(crate) ledger: RefCell<Ledger>,
    /// Signals each new entry of a group.
    pub(crate) commits: [tokio::sync::Notify; 2],
    pub(crate) truth: RefCell<Truth>,
    pub(crate) steps: RefCell<Steps>,
    pub(crate) quota: RefCell<Quota>,
    pub(crate) writes: RefCell<Writes>,
    pub(crate) intents: RefCell<Intents>,
    /// The leases that brokers rely on.
    pub(crate) leases: RefCell<Vec<Grant>>,
    /// The number of the operator's requests so far.
    pub(crate) commands: Cell<usize>,
    /// Held during a change of the cluster, so that the operator makes one at a time.
    pub(crate) operator: tokio::sync::Mutex<()>,
    /// What the brokers in the nodes do.
    pub(crate) brokers: Cell<Activity>,
    pub(crate) triggers: RefCell<Triggers>,
    pub(crate) second_events: SecondEvents,
    pub(crate) waits: RefCell<Waits>,
    /// Every token that was ever issued, including revoked ones.
    pub(crate) tokens: RefCell<Vec<String>>,
    /// Whether a password matches a hash. Finding that out is expensive.
    pub(crate) passwords: RefCell<BTreeMap<(String, String), bool>>,
    pub(crate) records: RefCell<Acknowledged>,
    pub(crate) removals: RefCell<Removals>,
    pub(crate) mistakes: RefCell<mistakes::Pending>,
    /// The last complete export.
    pub(crate) backup: RefCell<Option<Backup>>,
    pub(crate) embedded: crate::embedded::Embedded,
    pub(crate) marks: RefCell<BTreeMap<&'static str, u64>>,
    /// The successful calls, by method and kind of caller.
    pub(crate) calls: RefCell<BTreeMap<(&'static str, &'static str), u64>>,
    pub(crate) violation: RefCell<Option<Violation>>,
    is_over: Cell<bool>,
}

impl World {
    /// Creates the world of this thread. The code under test sees it through `environment`.
    pub(crate) fn enter(
        choices: Choices,
        setup: Setup,
        environment: &'static dyn Simulation,
    ) -> Rc<Self> {
        let world = Rc::new(Self {
            executor: Executor::new(setup.seed),
            machines: (0..setup.machines).map(|number| Machine::new(number, &setup)).collect(),
            network: RefCell::new(Network::new(&setup)),
            truth: RefCell::new(Truth::new(setup.machines)),
            steps: RefCell::default(),
            quota: RefCell::default(),
            setup,
            choices: RefCell::new(choices),
            ledger: RefCell::default(),
            commits: Default::default(),
            writes: RefCell::default(),
            intents: RefCell::default(),
            leases: RefCell::default(),
            commands: Cell::new(0),
            operator: tokio::sync::Mutex::default(),
            brokers: Cell::new(Activity::Writing),
            triggers: RefCell::default(),
            second_events: SecondEvents::default(),
            tokens: RefCell::default(),
            passwords: RefCell::default(),
            records: RefCell::default(),
            removals: RefCell::default(),
            mistakes: RefCell::default(),
            backup: RefCell::default(),
            embedded: crate::embedded::Embedded::default(),
            marks: RefCell::default(),
            calls: RefCell::default(),
            waits: RefCell::default(),
            violation: RefCell::default(),
            is_over: Cell::new(false),
        });
        world.ledger.borrow_mut().is_closed = world.setup.is_embedded;
        world.machines.iter().for_each(|machine| world.setup.disks.mount(machine));
        panics::install_hook();
        WORLD.set(Some(Rc::clone(&world)));
        holdfast_env::simulate(Some(environment));
        world
    }

    /// Ends the tasks that belong to no node, and removes the world from this thread.
    pub(crate) fn leave(&self) {
        self.executor.kill(ProcessId::OUTSIDE);
        holdfast_env::simulate(None);
        WORLD.set(None);
    }

    /// Runs `main` in a new world, until it completes or a property is violated.
    pub(crate) fn run(
        choices: Choices,
        setup: Setup,
        main: impl AsyncFnOnce(Rc<Self>) + 'static,
    ) -> Rc<Self> {
        let world = Self::enter(choices, setup, &environment::Environment);
        let inside = Rc::clone(&world);
        world.spawn(async move {
            main(Rc::clone(&inside)).await;
            inside.is_over.set(true);
        });
        world.spawn(network::keep_alive(Rc::clone(&world)));
        world.spawn(process::supervise(Rc::clone(&world)));
        while !world.is_over.get() {
            world.step();
        }
        world.machines.iter().for_each(|machine| world.kill(machine));
        world.leave();
        world
    }

    /// The true time since the start of the run.
    pub(crate) fn now(&self) -> Micros {
        self.executor.now()
    }

    /// True until the faults and the workload end.
    pub(crate) fn is_turbulent(&self) -> bool {
        self.now() < self.setup.duration
    }

    /// Starts a task that belongs to no node.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.executor.spawn(ProcessId::OUTSIDE, Box::pin(task));
    }

    /// The machine whose task is running.
    pub(crate) fn current_machine(&self) -> Option<&Machine> {
        self.executor.current_machine().map(|number| &self.machines[number])
    }

    /// True if the machine has a process that is not paused.
    pub(crate) fn is_running(&self, machine: &Machine) -> bool {
        machine.process().is_some_and(|it| self.executor.is_running(it))
    }

    /// Ends the run. Only the first violation counts.
    pub(crate) fn fail(&self, property: &'static str, evidence: impl Into<String>) {
        if !self.is_over.replace(true) {
            let violation = Violation::new(property, evidence);
            if self.setup.disks.are_small() {
                self.machines.iter().for_each(crate::storage::disks::log_files);
            }
            tracing::error!("VIOLATED {property}: {}", violation.evidence);
            self.violation.replace(Some(violation));
        }
    }

    /// Ends the run if the check has failed.
    pub(crate) fn check(&self, property: &'static str, verdict: Result<(), String>) {
        if let Err(evidence) = verdict {
            self.fail(property, evidence);
        }
    }

    /// Counts a successful call.
    pub(crate) fn count(&self, method: &'static str, caller: &'static str) {
        *self.calls.borrow_mut().entry((method, caller)).or_default() += 1;
    }

    /// Counts a coverage mark.
    pub(crate) fn mark(&self, name: &'static str) {
        assert!(crate::MARKS.contains(&name), "{name} is not a listed mark");
        *self.marks.borrow_mut().entry(name).or_default() += 1;
    }

    fn step(&self) {
        match self.executor.step() {
            Ok(Some(number)) if self.machines[number].disk().is_blown() => {
                self.mark("power-loss-inside-a-job");
                self.cut_power(&self.machines[number]);
                removals::judge(self, &self.machines[number]);
            }
            Ok(number) => steps::after_step(self, number.map(|it| &self.machines[it])),
            Err(why) => self.fail("livelock", why),
        }
    }
}
