//! The builder of a simulation.

use super::erased::{Command, Value, restored};
use super::search::Search;
use super::subject::{Model, Specification};
use super::{App, AppHarness, Failure, Harness, Random};
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// A test of one state machine. See the [module's documentation](super).
#[must_use = "a simulation does nothing until `run` is called"]
pub struct Simulation<H> {
    search: Search,
    specification: Specification,
    harness: PhantomData<H>,
}

/// What a simulation that passed has covered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The number of seeds.
    pub seeds: u64,
    /// Acknowledged commands.
    pub commands: u64,
    /// Linearizable reads.
    pub reads: u64,
    /// Power losses and kills.
    pub crashes: u64,
    /// Snapshots that replicas have installed.
    pub snapshots: u64,
    /// A hash of all runs. It repeats if the machine always encodes equal values as equal bytes.
    pub hash: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seeds, commands, reads, crashes, snapshots, hash } = self;
        write!(
            f,
            "{seeds} seeds passed: {commands} commands, {reads} reads, {crashes} crashes, \
             {snapshots} snapshots installed, hash {hash:016x}"
        )
    }
}

impl Simulation<Infallible> {
    /// Creates a simulation of an [`App`]. `workload` generates one command.
    pub fn of_app<A>(
        workload: impl Fn(&mut Random) -> A::Command + 'static,
    ) -> Simulation<AppHarness<A>>
    where
        A: App<Command: fmt::Debug, Reply: fmt::Debug + PartialEq> + Clone + fmt::Debug + PartialEq,
    {
        Simulation::new(AppHarness(PhantomData), workload)
    }
}

impl<H: Harness> Simulation<H> {
    /// Creates a simulation of any state machine. `workload` generates one command. It must keep no
    /// state between calls, or failures cannot be replayed.
    pub fn new(harness: H, workload: impl Fn(&mut Random) -> H::Command + 'static) -> Self {
        let specification = Specification {
            harness: Rc::new(harness),
            workload: Box::new(move |random| Rc::new(workload(random))),
            invariants: Vec::new(),
            new_model: None,
        };
        Self { search: Search::default(), specification, harness: PhantomData }
    }

    /// Adds a condition that must hold after every committed entry.
    pub fn invariant(mut self, name: &str, holds: impl Fn(&H::State) -> bool + 'static) -> Self {
        let holds = move |state: &dyn Value| holds(restored(state));
        self.specification.invariants.push((name.to_owned(), Box::new(holds)));
        self
    }

    /// Sets a sequential model. Each run starts with a clone of `initial`. `step` applies one
    /// committed command to it, and returns the reply that the machine must give.
    pub fn model<M: Clone + 'static>(
        mut self,
        initial: M,
        step: impl Fn(&mut M, &H::Command) -> H::Reply + 'static,
    ) -> Self {
        let step = Rc::new(step);
        self.specification.new_model = Some(Box::new(move || -> Box<Model> {
            let (mut model, step) = (initial.clone(), Rc::clone(&step));
            Box::new(move |command: &dyn Command| Box::new(step(&mut model, restored(command))))
        }));
        self
    }

    /// Sets the seeds. The default is `0..20`. The environment variable `HOLDFAST_SEEDS` overrides
    /// them with one seed, a range such as `0..1000`, or the path of a tape.
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        self.search.seeds = seeds;
        self
    }

    /// Sets how long a failure is shrunk. The default is three seconds.
    pub const fn shrink_for(mut self, time: Duration) -> Self {
        self.search.shrink_for = time;
        self
    }

    /// Sets the directory for the tape and the trace page of a failure. The default is
    /// `holdfast-sim` in the `target` directory of the test.
    pub fn output(mut self, directory: impl Into<PathBuf>) -> Self {
        self.search.output = Some(directory.into());
        self
    }

    /// Runs the seeds, and stops at the first one that fails.
    ///
    /// # Errors
    /// The failure, after it has been shrunk and its files have been written.
    ///
    /// # Panics
    /// If the range of seeds is empty or too high, or `HOLDFAST_SEEDS` is invalid.
    pub fn try_run(self) -> Result<Report, Box<Failure>> {
        self.search.run(&Rc::new(self.specification))
    }

    /// Like [`Simulation::try_run`], for a test. It prints the report.
    ///
    /// # Panics
    /// With the description of the failure.
    #[track_caller]
    pub fn run(self) {
        match self.try_run() {
            Ok(report) => println!("{report}"),
            Err(failure) => panic!("{failure}"),
        }
    }
}
