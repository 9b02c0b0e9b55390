//! Makes the user's code slow, hang or fail.
//!
//! A job runs in one step, so slow code cannot wait. It adds to a cost, and the result of its job waits for that. The
//! job's effects are visible earlier, and it holds no lock meanwhile. A hash or a trial has no other result than its
//! effect, so such a job starts late instead.

use super::lasting::beyond_bound;
use super::{POLL, enabled, has_started, has_store, is_plain, is_stopping};
use crate::slots::{Slot, Slots, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, ProcessId, SECOND, World, sleep, world};
use holdfast_consensus::Micros;
use holdfast_durable::store::Result;
use holdfast_sim::choices::{Actor, Stream};
use rustix::io::Errno;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;

/// The place of the random faults on a tape.
const ACTOR: Actor = Actor::Client(103);
const KINDS: &[(&str, u64)] = &[("slow-method", 1), ("hung-method", 1), ("failing-method", 3)];
/// The time between two slots, and the thousandths of the runs that have any.
const PACE: (Micros, u64) = (400 * MILLISECOND, 700);
/// The milliseconds for which a random fault lasts, and those that a slow call takes.
const DURATIONS: (u64, u64) = (40, 4_000);
const DELAYS: (u64, u64) = (5, 1_000);
/// A member may stop this long after the last failure of its store.
const AFTERMATH: Micros = 3 * SECOND;
/// The delay of a call that returns only when its fault ends.
pub(super) const HANG: Micros = Micros::MAX;

/// A job that starts late cannot be released. So a hang delays it for this multiple of the bound on progress.
pub(super) const BOUNDS_IN_A_HANG: u64 = 2;

/// A place in the user's code.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Site {
    Open,
    Begin,
    Migrate,
    Apply,
    SetNote,
    Commit,
    /// The transaction has taken effect.
    EndOfCommit,
    CommitOfMigration,
    Sync,
    Notes,
    Reader,
    Export,
    Import,
}

impl Site {
    const OF_STORE: &[Self] = &[
        Self::Open,
        Self::Begin,
        Self::Migrate,
        Self::Apply,
        Self::SetNote,
        Self::Commit,
        Self::EndOfCommit,
        Self::CommitOfMigration,
        Self::Sync,
        Self::Notes,
        Self::Reader,
        Self::Export,
        Self::Import,
    ];
    const IN_MEMORY: &[Self] = &[Self::Apply, Self::Migrate];
}

#[derive(Copy, Clone, Debug)]
pub(super) struct Fault {
    pub(super) site: Site,
    /// The time that each call takes.
    pub(super) delay: Micros,
    /// The call then fails.
    pub(super) fails: bool,
    /// It spares the start of a member, which would otherwise refuse to run.
    pub(super) spares_start: bool,
    pub(super) until: Micros,
}

impl Fault {
    /// It lasts until it is lifted.
    pub(super) const fn slow(site: Site, delay: Micros) -> Self {
        Self { site, delay, fails: false, spares_start: true, until: Micros::MAX }
    }

    pub(super) const fn failing(site: Site) -> Self {
        Self { fails: true, ..Self::slow(site, 0) }
    }

    fn strikes(&self, world: &World, machine: &Machine) -> bool {
        world.now() < self.until && (!self.spares_start || has_started(world, machine))
    }

    /// A fault of one of the [`KINDS`]. An application in memory does not fail, because a panic would stop it permanently.
    fn of(world: &World, slot: &Slot, kind: &str) -> Self {
        let site =
            slot.pick("site", if has_store(world) { Site::OF_STORE } else { Site::IN_MEMORY });
        match kind {
            "failing-method" if has_store(world) => Self::failing(site),
            "hung-method" => Self::slow(site, HANG),
            _ => Self::slow(site, slot.duration("delay", DELAYS)),
        }
    }

    /// Any fault that lasts until it is lifted.
    pub(super) fn draw(world: &World, slot: &Slot) -> Self {
        Self::of(world, slot, slot.pick("effect", KINDS).0)
    }
}

/// The time that the running job has used.
#[derive(Copy, Clone)]
struct Cost {
    delay: Micros,
    /// The end of the faults that have caused it.
    until: Micros,
    /// True if only an export has caused it.
    is_export: bool,
}

#[derive(Default)]
pub(super) struct Faults {
    /// Each with the number of its machine.
    active: RefCell<Vec<(usize, Fault)>>,
    /// The machines that have met a fault since the last ones were lifted.
    struck: RefCell<BTreeSet<usize>>,
    cost: Cell<Option<Cost>>,
    /// How often the faults were lifted.
    lifts: Cell<u64>,
    /// The process of each job that starts late, and the time until which it waits.
    late: RefCell<Vec<(ProcessId, Micros)>>,
}

impl Faults {
    pub(super) fn add(&self, machine: &Machine, fault: Fault) {
        tracing::info!("FAULT {} {fault:?}", machine.name);
        self.active.borrow_mut().push((machine.number, fault));
    }

    /// Ends every fault, and the calls that they delay.
    pub(super) fn lift(&self) {
        tracing::info!("the faults of the user's code have ended");
        self.active.take();
        self.struck.take();
        self.lifts.update(|it| it + 1);
    }

    pub(super) fn has_struck(&self, machine: &Machine) -> bool {
        self.struck.borrow().contains(&machine.number)
    }

    /// Waits until no job is late any more. The faults must have ended.
    pub(super) async fn subside(&self, world: &World) {
        let late = self.late.take().into_iter().filter(|it| !world.executor.is_dead(it.0));
        if let Some(end) = late.map(|it| it.1).max() {
            sleep(end.saturating_sub(world.now())).await;
        }
    }

    /// The active faults of the running machine at these sites. They count as having struck it.
    fn meet(&self, world: &World, is_reached: impl Fn(Site) -> bool) -> Vec<Fault> {
        let Some(machine) = world.current_machine() else { return Vec::new() };
        let active = self.active.borrow();
        let own = active.iter().filter(|it| it.0 == machine.number).map(|it| it.1);
        let met =
            Vec::from_iter(own.filter(|it| is_reached(it.site) && it.strikes(world, machine)));
        if !met.is_empty() {
            world.mark("embedded-faulty-method");
            self.struck.borrow_mut().insert(machine.number);
        }
        met
    }

    fn charge(&self, fault: &Fault) {
        let earlier = self.cost.get().unwrap_or(Cost { delay: 0, until: 0, is_export: true });
        self.cost.set(Some(Cost {
            delay: earlier.delay.saturating_add(fault.delay),
            until: earlier.until.max(fault.until),
            is_export: earlier.is_export && fault.site == Site::Export,
        }));
    }
}

/// Applies the faults of the running machine at this site.
pub(super) fn enter(site: Site) -> Result<()> {
    let world = world();
    let faults = &world.embedded.faults;
    for fault in faults.meet(&world, |it| it == site) {
        if fault.delay > 0 {
            faults.charge(&fault);
        }
        if fault.fails {
            return fail(&world, &fault);
        }
    }
    Ok(())
}

/// Returns the injected error. It excuses a stop that names it, unless the fault lasts until it is lifted.
fn fail(world: &World, fault: &Fault) -> Result<()> {
    let result: Result<()> = match fault.site {
        // A migration fails for its data, not for its disk.
        Site::Migrate | Site::CommitOfMigration => Err("a constraint is violated".into()),
        _ => Err(std::io::Error::from(Errno::IO).into()),
    };
    result.inspect_err(|error| {
        if let Some(machine) = world.current_machine()
            && let Some(until) = fault.until.checked_add(AFTERMATH)
        {
            machine.excuse_for(&error.to_string(), world.now(), until);
        }
    })
}

/// The time by which a job that computes a hash or a trial starts late.
pub(crate) fn delay_of_job(world: &World, job: &str) -> Micros {
    let is_reached = |site| match job {
        "export" => site == Site::Export,
        "trial" => !matches!(site, Site::Apply | Site::Reader),
        _ => false,
    };
    let faults = &world.embedded.faults;
    let longest = BOUNDS_IN_A_HANG * beyond_bound(world);
    let delay = |fault: &Fault| fault.delay.min(longest).min(fault.until - world.now());
    let delay = faults.meet(world, is_reached).iter().map(delay).sum();
    if delay > 0 {
        faults.late.borrow_mut().push((world.executor.current(), world.now() + delay));
    }
    delay
}

/// Waits for the time that the user's code has used since the last call.
///
/// A real member exports a snapshot on another thread, and its job stops waiting for that when the member stops. The
/// simulator has no such thread, so it imitates this. Only a test with real threads checks it.
pub(crate) fn take_cost(world: &World) -> Option<Pin<Box<dyn Future<Output = ()>>>> {
    let Cost { delay, until, is_export } = world.embedded.faults.cost.take()?;
    let end = world.now().saturating_add(delay).min(until);
    let lifts = world.embedded.faults.lifts.get();
    Some(Box::pin(async move {
        let world = crate::world::world();
        let is_cancelled =
            || is_export && world.current_machine().is_some_and(|it| is_stopping(&world, it));
        while world.now() < end && world.embedded.faults.lifts.get() == lifts && !is_cancelled() {
            sleep(POLL.min(end - world.now())).await;
        }
    }))
}

/// Injects random faults, which all end with the workload.
pub(super) async fn inject(world: &Rc<World>) {
    if is_plain(world) {
        return;
    }
    let mut slots = Slots::new(world, (Stream::Nemesis, ACTOR), PACE, KINDS);
    while let Some(slot) = slots.next().await {
        let victim = pick(&enabled(world), slot.machine);
        let until = world.setup.duration.min(world.now() + slot.duration("lasts", DURATIONS));
        let fault = Fault { until, spares_start: false, ..Fault::of(world, &slot, slot.kind) };
        world.embedded.faults.add(victim, fault);
        // Otherwise these sites would rarely be reached.
        if matches!(fault.site, Site::Open | Site::Notes) {
            world.kill(victim);
        }
    }
}

/// A method of the member's store fails for a while. An application in memory is slow instead.
pub(crate) async fn fail_store(world: &World, victim: &Machine, slot: &Slot) {
    let lasts = slot.duration("lasts", DURATIONS);
    let until = world.now() + lasts;
    let fault = Fault { until, spares_start: false, ..Fault::of(world, slot, "failing-method") };
    world.embedded.faults.add(victim, fault);
    sleep(lasts).await;
}
