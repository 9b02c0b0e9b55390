//! One run: the preparation, the workload with its faults, the final checks, and the plan.

use crate::check::{copies, finish, membership};
use crate::clients::{self, operator};
use crate::plan::Stage;
use crate::setup::Setup;
use crate::storage::space;
use crate::world::{SECOND, World, sleep, try_world};
use crate::{drills, embedded, nemesis};
use holdfast_consensus::Micros;
use holdfast_sim::check::Violation;
use holdfast_sim::choices::Choices;
use holdfast_sim::profile::Profile;
use holdfast_sim::tape::Tape;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Where the decisions of a run come from.
#[derive(Clone, Debug)]
pub enum Source {
    /// They are drawn from this seed.
    Seed(u64),
    /// They are read from this tape.
    Tape(Tape),
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Run {
    /// The first violated property.
    pub violation: Option<Violation>,
    /// Covers the time of every poll, every byte between peers and every disk operation.
    pub hash: u64,
    /// The virtual time that it took.
    pub micros: Micros,
    /// How often tasks were polled.
    pub polls: u64,
    /// How often each coverage mark was reached.
    pub marks: BTreeMap<&'static str, u64>,
    /// The successful calls, by method and kind of caller.
    pub calls: BTreeMap<(&'static str, &'static str), u64>,
    /// The name of its plan.
    pub plan: &'static str,
    /// Its decisions.
    pub tape: Tape,
}

/// The mistakes that the brokers of this seed make: `none`, `all`, or the name of one.
#[must_use]
pub fn mistakes_of(seed: u64) -> &'static str {
    Setup::draw(&mut Choices::new(seed), seed).mistakes.0
}

/// Simulates one cluster on this thread.
#[must_use]
pub fn run(source: &Source) -> Run {
    let (mut choices, seed) = match source {
        Source::Seed(seed) => (Choices::new(*seed), *seed),
        Source::Tape(tape) => (Choices::replay(tape.index()), 0),
    };
    choices.record();
    let setup = Setup::draw(&mut choices, seed);
    let world = if setup.is_embedded {
        World::run(choices, setup, embedded::script)
    } else {
        World::run(choices, setup, script)
    };
    let decisions = world.choices.borrow_mut().take_tape();
    Run {
        violation: world.violation.take(),
        hash: world.executor.hash(),
        micros: world.now(),
        polls: world.executor.polls(),
        marks: world.marks.take(),
        calls: world.calls.take(),
        plan: world.setup.plan.name,
        tape: Tape { decisions, ..Tape::calm(Profile::Default) },
    }
}

async fn script(world: Rc<World>) {
    let world = &world;
    let shared = || Rc::clone(world);
    tracing::info!("the plan is `{}`, with {:?}", world.setup.plan.name, world.setup.disks);
    if world.setup.is_prepared {
        clients::prepare::run(world).await;
    }
    world.spawn(nemesis::run(shared()));
    world.spawn(copies::audit(shared()));
    (0..world.machines.len()).for_each(|it| world.spawn(membership::audit_votes(shared(), it)));
    let workload = async {
        tokio::join!(clients::run(shared()), operator::run(shared(), 10), drills::under_load(world))
    };
    let doom = async {
        sleep(world.setup.duration.saturating_sub(world.now() + SECOND / 10)).await;
        // Without a committed entry there is nothing to lose.
        world.ledger.borrow().metadata.end() > 0
    };
    tokio::select! {
        biased;
        true = doom, if world.setup.plan.stage == Stage::Disaster => {}
        _ = async { tokio::join!(workload, sleep(world.setup.duration.saturating_sub(world.now()))) } => {}
    }
    if world.is_turbulent() {
        return drills::disaster(world).await;
    }
    tracing::info!("the workload has ended");
    finish::run(world).await;
    drills::when_idle(world).await;
    drills::with_mistakes(world).await;
    space::is_returned(world).await;
}

/// The virtual time and the node whose task is running, for log lines.
#[must_use]
pub fn log_prefix() -> String {
    let Some(world) = try_world() else { return String::new() };
    let name = world.current_machine().map_or("--", |machine| &machine.name);
    format!("{:3}.{:06} {name}", world.now() / SECOND, world.now() % SECOND)
}
