//! Runs an ordinary test in virtual time, on the executor and the network of the simulator.
//!
//! A testbed is one machine without random faults, workload or checkers. The test starts [`Child`] processes on it, and talks
//! to them over loopback. The processes run only while the test waits in [`block_on`], so the test itself can be
//! synchronous. Data directories are in memory. Files that an operator provides, such as configurations, are real.

mod child;
pub mod crashes;
pub mod disk;
mod environment;
pub mod failed_calls;
pub mod links;
mod logs;
mod volumes;

pub use child::{Child, Signal, set_sync_delay, signal};

use crate::setup::Setup;
use crate::world::{ProcessId, World, world};
use holdfast_env::Runtime;
use holdfast_env::process::Process;
use holdfast_sim::choices::Choices;
use holdfast_sim::profile::Profile;
use holdfast_sim::tape::Tape;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use volumes::Volumes;

/// The machine on which everything runs.
const MACHINE: usize = 0;
const FIRST_PORT: u16 = 16_000;
/// Selects another order of tasks, other latencies and other random numbers.
const SEED_VARIABLE: &str = "HOLDFAST_TEST_SEED";

#[derive(Default)]
struct State {
    /// The process of the test itself.
    test: Arc<Process>,
    children: RefCell<BTreeMap<ProcessId, Rc<Child>>>,
    volumes: RefCell<Volumes>,
    links: RefCell<links::Links>,
    reserved_ports: Cell<u16>,
}

thread_local! {
    static STATE: RefCell<Option<Rc<State>>> = const { RefCell::new(None) };
}

fn state() -> Rc<State> {
    STATE.with_borrow(Clone::clone).expect("the test must start a Testbed first")
}

pub(crate) fn is_active() -> bool {
    STATE.with_borrow(Option::is_some)
}

/// The simulation of this thread. Declare it first, so that it is dropped last.
pub struct Testbed(Rc<World>);

impl Testbed {
    /// Starts with seed zero, or with the seed in `HOLDFAST_TEST_SEED`.
    #[must_use]
    pub fn start() -> Self {
        let seed = holdfast_env::process::var(SEED_VARIABLE);
        Self::with_seed(seed.map_or(0, |seed| seed.parse().expect("the seed is a number")))
    }

    /// Starts with this seed.
    #[must_use]
    pub fn with_seed(seed: u64) -> Self {
        assert!(holdfast_env::simulation().is_none(), "a thread runs one simulation at a time");
        logs::collect();
        STATE.set(Some(Rc::default()));
        let mut choices = Choices::replay(Tape::calm(Profile::Default).index());
        let setup = Setup { seed, machines: 1, ..Setup::draw(&mut choices, seed) };
        Self(World::enter(choices, setup, &environment::Environment))
    }

    /// Runs an asynchronous test on a new testbed.
    pub fn run(test: impl Future<Output = ()>) {
        let _testbed = Self::start();
        block_on(Box::pin(test));
    }

    /// Adds this to the round trip of every connection from now on.
    pub fn set_round_trip(&self, round_trip: Duration) {
        let latency =
            u64::try_from(round_trip.as_micros() / 2).expect("a test ends within an hour");
        self.0.network.borrow_mut().set_extra_latency(MACHINE, latency);
    }

    /// Blocks all packets, or lets them pass again.
    pub fn set_cut(&self, is_cut: bool) {
        self.0.network.borrow_mut().set_cut((MACHINE, MACHINE), is_cut);
    }

    /// How often any task has been polled so far.
    #[must_use]
    pub fn polls(&self) -> u64 {
        self.0.executor.polls()
    }

    /// Covers the time of every poll and every byte on the network so far.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.0.executor.hash()
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let children = state().children.borrow().clone();
        for child in children.values() {
            if std::thread::panicking() && !child.log().is_empty() {
                eprintln!("log of process {}:\n{}", child.process().id, child.log());
            }
            child.signal(Signal::Kill);
        }
        self.0.leave();
        STATE.set(None);
    }
}

/// Runs the processes until the future completes.
///
/// # Panics
/// If any task panics, or if the test has taken an hour of virtual time.
pub fn block_on<F: Future>(future: F) -> F::Output {
    assert!(is_active(), "the test must start a Testbed first");
    Runtime::current().block_on(future)
}

/// The first of `count` consecutive ports that this function has not returned before.
#[must_use]
pub fn free_ports(count: u16) -> u16 {
    let reserved = &state().reserved_ports;
    FIRST_PORT + reserved.replace(reserved.get() + count)
}

/// The child whose task is running.
fn current_child() -> Option<Rc<Child>> {
    state().children.borrow().get(&world().executor.current()).cloned()
}
