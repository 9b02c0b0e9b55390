//! Generates calls, membership changes, upgrades and disasters for a cluster of the crate `holdfast`.
//!
//! The plan `embedded` runs a cluster of the crate `holdfast` instead of nodes. Its application
//! varies by seed: a rolling upgrade with migrations, `cheap_clone`, or no optional methods. In two
//! seeds of five, it is a store. Any method of the application can be slow or hang, and those of a
//! store can also fail. After the workload, the healthy members must serve within the bound of
//! `slowness` beside a frozen or faulty member, during slow exports, and while a migration fails.
//! Then one member's state is damaged, and only those who hold that state may be stopped. The run
//! ends with a recovery and a restore. Second events strike the upgrade, the comparison and both recoveries.

mod app;
mod builds;
mod divergence;
mod faults;
mod faulty;
mod lasting;
mod member;
mod scenario;
mod steady;
mod upgrade;

pub(crate) use divergence::on_job;
pub(crate) use faults::{delay_of_job, fail_store, take_cost};

use crate::second_event;
use crate::slots::{Slot, Slots, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use app::{Data, History};
use builds::{NEW, OLD, Stored, Versioned};
use holdfast::Status;
use holdfast_consensus::{Entry, MemberId, Micros};
use holdfast_host::internal::Listener;
use holdfast_sim::choices::{Actor, Stream};
use scenario::Scenario;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use tokio::sync::{mpsc, oneshot};

/// Its decisions have their own places on the tape.
pub(crate) const ACTOR: Actor = Actor::Client(99);

/// After a crash, a voter may wait 30 seconds for an absent one.
const PATIENCE: Micros = 60 * SECOND;
/// The fewest voters that have a majority without one of them.
const MAJORITY_WITHOUT_ONE: usize = 3;
/// The pause between two attempts.
const POLL: Micros = 50 * MILLISECOND;

methods! {
    Execute "host-execute" 20,
    Once "host-once" 30,
    Retry "host-retry" 30,
    Reuse "host-reuse" 8,
    Oversized "host-oversized" 1,
    Fenced "host-fenced" 10,
    InTask "host-in-task" 10,
    Transfer "host-transfer" 2,
    Stop "host-stop" 1,
    Read "host-read" 8,
    ReadStale "host-read-stale" 1,
    Wait "host-wait" 2,
    Subscribe "host-subscribe" 4,
    Backup "host-backup" 2,
    Join "host-join" 2,
    JoinAsLearner "host-join-as-learner" 2,
    Remove "host-remove" 2,
    Replace "host-replace" 2,
    Status "host-status" 0,
    Ready "host-ready" 0,
    Probe "host-probe" 0,
}

/// The methods of an embedded host that can succeed.
pub fn embedded_methods() -> impl Iterator<Item = &'static str> {
    Method::ALL.iter().map(|it| it.0).filter(|it| *it != Method::Oversized.name())
}

type Outcome = Result<(), Box<dyn std::error::Error>>;
type Inbox = mpsc::UnboundedSender<(Slot, oneshot::Sender<Outcome>)>;

#[derive(Default)]
pub(crate) struct Embedded {
    history: RefCell<History>,
    inboxes: RefCell<BTreeMap<usize, Inbox>>,
    /// The commands that may be retried.
    requests: RefCell<Vec<app::Append>>,
    /// The machine that was elected last.
    pub(crate) leader: Cell<Option<usize>>,
    /// The number of commands in the last backup, and its file.
    pub(crate) backup: RefCell<Option<(usize, Vec<u8>)>>,
    /// Each reads the status of a host, from its start until its process ends.
    statuses: RefCell<BTreeMap<usize, Weak<dyn Fn() -> Status>>>,
    scenario: Cell<Scenario>,
    faults: faults::Faults,
    divergence: divergence::Divergence,
    /// The machines that recover their directory, or set it aside, before they start.
    is_lost: RefCell<BTreeSet<usize>>,
    is_restored: Cell<bool>,
}

/// Of five turns, three have a rolling upgrade, and one has the older trait.
const fn is_plain(world: &World) -> bool {
    world.setup.turn % 5 == 4
}

const fn has_store(world: &World) -> bool {
    world.setup.has_store && !is_plain(world)
}

/// Runs the build that is installed on the machine.
pub(crate) async fn process(world: &World, machine: &Machine, peers: Listener) -> Outcome {
    holdfast_durable::internal::IS_SIMULATED.set(true);
    Ok(match machine.outdated_until.get() {
        _ if is_plain(world) => member::run::<Data>(world, machine, peers).await,
        0 if has_store(world) => member::run::<Stored<NEW>>(world, machine, peers).await,
        _ if has_store(world) => member::run::<Stored<OLD>>(world, machine, peers).await,
        0 => member::run::<Versioned<NEW>>(world, machine, peers).await,
        _ => member::run::<Versioned<OLD>>(world, machine, peers).await,
    }?)
}

pub(crate) fn on_commit(world: &World, entries: &[Entry]) {
    if let Some(entry) = entries.iter().find(|it| !world.history().on_commit(it)) {
        world.fail("commit-safety", format!("{} replaces a committed entry", entry.id));
    }
}

pub(crate) fn stop(world: &World, machine: &Machine) {
    drop(send(world, machine, Slot::plain(world, Method::Stop.name())));
}

impl World {
    fn history(&self) -> RefMut<'_, History> {
        self.embedded.history.borrow_mut()
    }
}

/// The machine's id in the committed configuration, and whether it votes.
fn seat(world: &World, machine: &Machine) -> Option<(MemberId, bool)> {
    let members = &world.history().members;
    members
        .names
        .iter()
        .find(|it| *it.1 == machine.name)
        .map(|(id, _)| (*id, members.is_voter(*id)))
}

fn enabled(world: &World) -> Vec<&Machine> {
    world.machines.iter().filter(|it| it.is_enabled.get()).collect()
}

/// The enabled machines that vote in the committed configuration.
fn voters(world: &World) -> Vec<&Machine> {
    Vec::from_iter(enabled(world).into_iter().filter(|it| seat(world, it).is_some_and(|it| it.1)))
}

/// True if the machine's process has started its host.
pub(crate) fn has_started(world: &World, machine: &Machine) -> bool {
    world.embedded.statuses.borrow().get(&machine.number).is_some_and(|it| it.strong_count() > 0)
}

fn status(world: &World, machine: &Machine) -> Option<Status> {
    let read = world.embedded.statuses.borrow().get(&machine.number)?.upgrade()?;
    Some(world.executor.enter(machine.process()?, &*read))
}

/// True if the machine's host is stopping gracefully.
fn is_stopping(world: &World, machine: &Machine) -> bool {
    status(world, machine)
        .and_then(|it| it.not_ready)
        .is_some_and(|why| why.contains("is stopping"))
}

/// The result is lost if the machine has no process, or if that ends.
fn send(world: &World, machine: &Machine, call: Slot) -> oneshot::Receiver<Outcome> {
    let (reply, result) = oneshot::channel();
    drop(world.embedded.inboxes.borrow().get(&machine.number).map(|it| it.send((call, reply))));
    result
}

/// Repeats an attempt until it succeeds.
async fn until(world: &World, what: &str, attempt: impl AsyncFnMut() -> Outcome) {
    within(world, PATIENCE, what, attempt).await;
}

async fn within(
    world: &World,
    limit: Micros,
    what: &str,
    mut attempt: impl AsyncFnMut() -> Outcome,
) {
    let begun = world.now();
    let mut last = "it does not return".into();
    let repeat = async {
        while let Err(why) = attempt().await {
            last = why;
            sleep(POLL).await;
        }
    };
    let timeout = async {
        while world.now() < second_event::deadline(world, begun, limit) {
            sleep(SECOND.min(second_event::deadline(world, begun, limit) - world.now())).await;
        }
    };
    tokio::select! {
        biased;
        () = repeat => return,
        () = timeout => {}
    }
    world.fail("embedded-progress", format!("`{what}` fails: {last}"));
}

/// Runs a recovery, while second events strike any of the members.
async fn disturbed<T>(world: &World, recovery: impl Future<Output = T>) -> T {
    second_event::during(world, &enabled(world), recovery).await
}

/// Waits for a condition that need not occur. Returns whether it has.
async fn occurs(world: &World, limit: Micros, condition: impl Fn() -> bool) -> bool {
    let end = world.now() + limit;
    while !condition() && world.now() < end {
        sleep(POLL).await;
    }
    condition()
}

/// Makes one call.
async fn call(world: &World, machine: &Machine, method: Method) -> Outcome {
    send(world, machine, Slot::plain(world, method.name())).await?
}

/// Makes one call that names the `target`.
async fn call_about(world: &World, machine: &Machine, method: Method, target: &Machine) -> Outcome {
    let call = Slot { target: target.number, ..Slot::plain(world, method.name()) };
    send(world, machine, call).await?
}

/// Asks a member to lead.
pub(crate) async fn transfer(world: &World, machine: &Machine) -> Outcome {
    call_about(world, machine, Method::Transfer, machine).await
}

async fn make_leader(world: &World, machine: &Machine) {
    until(world, "a transfer", async || transfer(world, machine).await).await;
}

async fn on_each(world: &World, methods: &[Method]) {
    for method in methods {
        for machine in enabled(world) {
            until(world, method.name(), async || call(world, machine, *method).await).await;
        }
    }
}

pub(crate) async fn script(world: Rc<World>) {
    let world = &world;
    let scenario = Scenario::draw(world);
    world.embedded.scenario.set(scenario);
    for machine in &world.machines {
        let upgrade_at = SECOND + machine.random() % (3 * SECOND);
        machine.outdated_until.set(match scenario.upgrade {
            Some(_) => Micros::MAX,
            None if world.setup.turn % 5 < 3 => upgrade_at,
            None => 0,
        });
    }
    sleep(SECOND / 2).await;
    world.spawn(crate::nemesis::run(Rc::clone(world)));
    let results = RefCell::new(Vec::new());
    let client = async |number, period, [first, last]: [Method; 2]| {
        let kinds = &Method::ALL[first as usize..=last as usize];
        let mut slots =
            Slots::new(world, (Stream::Op, Actor::Client(number)), (period, 1000), kinds)
                .with_idle((first != Method::Join).into());
        while let Some(call) = slots.next().await {
            if first == Method::Join {
                change(world, call).await;
            } else {
                results.borrow_mut().push(send(world, pick(&enabled(world), call.machine), call));
            }
        }
    };
    tokio::join!(
        biased;
        client(99, 15 * MILLISECOND, [Method::Execute, Method::Oversized]),
        client(100, 15 * MILLISECOND, [Method::Read, Method::Backup]),
        client(101, 40 * MILLISECOND, [Method::Fenced, Method::Stop]),
        client(102, 500 * MILLISECOND, [Method::Join, Method::Replace]),
        faults::inject(world),
        sleep(world.setup.duration - world.now()),
    );
    world.embedded.faults.lift();
    on_each(world, &[Method::Status, Method::Once, Method::Read]).await;
    for mut result in results.take() {
        until(world, "a call of the workload", async || {
            (&mut result).await.map_or(Ok(()), |_| Ok(()))
        })
        .await;
    }
    if let Some(drill) = scenario.upgrade {
        upgrade::run(world, drill).await;
    }
    if let Some(drill) = scenario.steady {
        steady::run(world, drill).await;
    }
    if world.history().steps.iter().any(|it| it.context.version() == OLD) {
        world.mark("embedded-upgraded");
    }
    if has_store(world) {
        world.mark("embedded-store");
    }
    disasters(world).await;
}

/// Repeats a change on different members until it succeeds. A removed machine does not return.
async fn change(world: &World, mut call: Slot) {
    on_each(world, &[Method::Ready]).await;
    let method = Method::of(&call);
    let spare = &world.machines[world.machines.len() - 1];
    let joins = matches!(method, Method::Join | Method::JoinAsLearner);
    let machine = if joins { spare } else { pick(&enabled(world), call.target) };
    if machine.may_fail.get() || !joins && world.history().members.voters.len() < 3 {
        return;
    }
    let before = seat(world, machine);
    if method == Method::Replace {
        world.replace_files(machine, BTreeMap::new());
        machine.bootstraps.set(false);
    }
    machine.is_enabled.set(true);
    machine.may_fail.set(method == Method::Remove);
    call.target = machine.number;
    until(world, call.kind, async || {
        call.variant += 1;
        let result = send(world, pick(&enabled(world), call.variant), call).await?;
        match (method, seat(world, machine)) {
            (Method::Remove, None) => Ok(()),
            // The leader may not have noticed the loss yet.
            (Method::Replace, after) if after == before => {
                Err(format!("no change: {result:?}").into())
            }
            _ => result,
        }
    })
    .await;
    // The history learns of a committed entry only when a member applies it.
    let votes = method == Method::Join || before.is_some_and(|it| it.1);
    let is_done =
        || seat(world, machine).map(|it| it.1) == (method != Method::Remove).then_some(votes);
    until(world, call.kind, async || Ok(is_done().ok_or("it has no effect")?)).await;
    machine.is_enabled.set(method != Method::Remove);
    if seat(world, machine) != before {
        world.mark("embedded-members-changed");
    }
}

/// A member diverges, another one is recovered alone, and a new cluster starts from a backup. Power fails meanwhile.
async fn disasters(world: &World) {
    let (shared, mut members) = (&world.embedded, enabled(world));
    members.sort_by_cached_key(|it| it.random());
    let survivor = members[0];
    if voters(world).len() >= MAJORITY_WITHOUT_ONE && !is_plain(world) {
        divergence::run(world, shared.scenario.get().damage, &members).await;
    }
    // A recovery keeps only what the survivor has received and synced.
    sleep(SECOND).await;
    let index = world.history().index;
    for machines in [std::slice::from_ref(survivor), &world.machines[..world.setup.nodes]] {
        for machine in &world.machines {
            machine.is_enabled.set(false);
            world.cut_power(machine);
        }
        shared.divergence.end();
        world.history().entries.clear();
        world.history().index = index;
        for machine in machines {
            shared.is_lost.borrow_mut().insert(machine.number);
            machine.disk().set_fuse(Some(1 + machine.random() % 150));
            machine.bootstraps.set(shared.is_restored.get());
            machine.may_fail.set(false);
            machine.is_enabled.set(true);
        }
        disturbed(world, on_each(world, &[Method::Read, Method::Retry, Method::Execute])).await;
        let Some((count, _)) = *shared.backup.borrow() else { return };
        if shared.is_restored.replace(true) {
            return world.mark("embedded-restored");
        }
        let steps = &mut world.history().steps;
        steps.truncate(count);
        shared.requests.borrow_mut().retain(|it| steps.iter().any(|step| step.append == *it));
    }
}
