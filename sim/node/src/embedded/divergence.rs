//! Damages the state of one member, and checks that only those who hold the damage are stopped for it.

use super::faults::{Fault, Site};
use super::lasting::STAGE;
use super::{
    Method, call, disturbed, enabled, has_store, make_leader, occurs, on_each, status, until,
    voters,
};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep, world};
use holdfast::{Error, Remedy};
use holdfast_consensus::Micros;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

/// The times between two comparisons. No run lasts as long as the second one.
const USUAL_INTERVAL: Duration = Duration::from_millis(400);
const LONG_INTERVAL: Duration = Duration::from_secs(3_600);
/// Long enough for the comparison that follows a restart or a snapshot, and confirms that member as a witness.
const CONFIRMATION: Micros = 3 * SECOND;
/// The milliseconds that an export takes while members restart.
const EXPORT_TIMES: (u64, u64) = (200, 3_000);
/// The milliseconds between the start of an export and a restart.
const RESTART_DELAYS: (u64, u64) = (10, 1_000);
/// Enough commands for the leader to compact what a member has missed, if snapshots are frequent.
const MISSED_COMMANDS: u64 = 80;
/// The pause between two of them, in which the leader can take its snapshots.
const COMMAND_PAUSE: Micros = 5 * MILLISECOND;

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Damage {
    /// `apply` is not deterministic on one member.
    #[default]
    InApply,
    /// The same, and members restart during slow exports.
    WithRestarts,
    /// A database changes while its member is down, and the cluster is idle.
    AtRest,
    /// The leader's state differs, and a member that lags receives it.
    InSnapshot,
}

/// The part of a state that shows damage, only by the order of its elements. Damage persists, and spreads by snapshot.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Vec<bool>")]
pub(super) struct Canary(Vec<bool>);

impl Canary {
    const INTACT: [bool; 2] = [false, true];
    const DAMAGED: [bool; 2] = [true, false];

    pub(super) fn damage(&mut self) {
        *self = Self::from(Self::DAMAGED.to_vec());
    }

    pub(super) fn on_apply(&mut self) {
        let world = world();
        if is_current(&world, world.embedded.divergence.nondeterministic.get()) {
            self.damage();
        }
    }
}

impl Default for Canary {
    fn default() -> Self {
        Self(Self::INTACT.to_vec())
    }
}

/// Every damaged value passes here, on the machine that creates or decodes it.
impl From<Vec<bool>> for Canary {
    fn from(elements: Vec<bool>) -> Self {
        if elements == Self::DAMAGED {
            let world = world();
            let machine = world.current_machine().map(|it| it.number);
            world.embedded.divergence.damaged.borrow_mut().extend(machine);
        }
        Self(elements)
    }
}

/// The truth about the members' states.
#[derive(Default)]
pub(super) struct Divergence {
    /// The machine on which `apply` damages the state.
    nondeterministic: Cell<Option<usize>>,
    /// The machine whose database is damaged when it is next opened.
    altered: Cell<Option<usize>>,
    /// The machines that hold a damaged state, or have held one.
    damaged: RefCell<BTreeSet<usize>>,
    /// The machines that have installed a snapshot since the witnesses were confirmed.
    copies: RefCell<BTreeSet<usize>>,
    /// Members that start use the long interval.
    compares_rarely: Cell<bool>,
}

impl Divergence {
    pub(super) fn interval(&self) -> Duration {
        if self.compares_rarely.get() { LONG_INTERVAL } else { USUAL_INTERVAL }
    }

    pub(super) fn has_begun(&self) -> bool {
        !self.damaged.borrow().is_empty()
    }

    fn is_damaged(&self, machine: &Machine) -> bool {
        self.damaged.borrow().contains(&machine.number)
    }

    /// The cluster is lost, and what replaces it has one state.
    pub(super) fn end(&self) {
        self.nondeterministic.take();
        self.damaged.take();
        self.compares_rarely.take();
    }
}

fn is_current(world: &World, machine: Option<usize>) -> bool {
    world.current_machine().is_some_and(|it| Some(it.number) == machine)
}

/// True once, if the database of the running machine has changed while it was down.
pub(super) fn take_alteration(world: &World) -> bool {
    let altered = &world.embedded.divergence.altered;
    is_current(world, altered.get()) && altered.take().is_some()
}

pub(crate) fn on_job(world: &World, job: &'static str) {
    if job == "adopt" {
        let machine = world.current_machine().map(|it| it.number);
        world.embedded.divergence.copies.borrow_mut().extend(machine);
    }
}

/// Judges a member that has stopped itself. While no state is damaged, such a stop is unexpected like any other.
pub(super) fn on_stop(world: &World, machine: &Machine, error: &Error) {
    let truth = &world.embedded.divergence;
    if error.remedy() != Some(Remedy::Replace) || !truth.has_begun() {
        return;
    }
    if !truth.is_damaged(machine) {
        let evidence = format!("{} has the correct state, and is stopped: {error}", machine.name);
        world.fail("embedded-divergence", evidence);
    }
    machine.may_fail.set(true);
    machine.is_enabled.set(false);
    world.mark("embedded-diverged");
}

/// Damages one of the `members`, but never the first. At least three of them vote.
pub(super) async fn run(world: &World, damage: Damage, members: &[&Machine]) {
    let truth = &world.embedded.divergence;
    let correct = members[0];
    let mut others = voters(world);
    others.retain(|it| it.number != correct.number);
    let victim = members[1];
    if matches!(damage, Damage::AtRest | Damage::InSnapshot) {
        restart_all(world, true).await;
    }
    world.embedded.faults.subside(world).await;
    sleep(CONFIRMATION).await;
    truth.copies.take();
    tracing::info!("PLAN damage {damage:?}");
    match damage {
        Damage::InApply => diverge(world, victim, correct).await,
        Damage::WithRestarts => with_restarts(world, victim, correct).await,
        Damage::AtRest if has_store(world) => {
            truth.altered.set(Some(victim.number));
            world.kill(victim);
        }
        Damage::AtRest => return,
        Damage::InSnapshot => return in_snapshot(world, others[0], others[1]).await,
    }
    let comparison = until(world, "the comparison of the states", async || {
        let is_over = !victim.is_enabled.get() || may_keep_running(world, victim);
        Ok(is_over.ok_or(format!("the damaged {} serves", victim.name))?)
    });
    disturbed(world, comparison).await;
    if has_witnesses(world) && !victim.is_enabled.get() {
        on_each(world, &[Method::Once, Method::Read]).await;
    } else {
        sleep(CONFIRMATION).await;
    }
}

/// True if a majority of the voters has computed the correct state itself.
fn has_witnesses(world: &World) -> bool {
    let truth = &world.embedded.divergence;
    let voters = voters(world);
    let is_copy = |machine: &Machine| truth.copies.borrow().contains(&machine.number);
    let witnesses = voters.iter().filter(|it| !truth.is_damaged(it) && !is_copy(it));
    2 * witnesses.count() > voters.len()
}

/// A damaged member need not stop if a snapshot has replaced its state, or if no member has another state. If the
/// witnesses are no majority, it only has to stop serving.
fn may_keep_running(world: &World, victim: &Machine) -> bool {
    let truth = &world.embedded.divergence;
    let is_in_dispute = status(world, victim)
        .and_then(|it| it.not_ready)
        .is_some_and(|why| why.contains("different states"));
    truth.copies.borrow().contains(&victim.number)
        || voters(world).iter().all(|it| truth.is_damaged(it))
        || !has_witnesses(world) && is_in_dispute
}

/// A member reads the interval of its comparisons when it starts.
async fn restart_all(world: &World, compares_rarely: bool) {
    world.embedded.divergence.compares_rarely.set(compares_rarely);
    enabled(world).into_iter().for_each(|it| world.kill(it));
    if !world.embedded.divergence.has_begun() {
        on_each(world, &[Method::Status]).await;
    }
}

/// Writes until the victim has applied a command wrongly.
async fn diverge(world: &World, victim: &Machine, writer: &Machine) {
    let truth = &world.embedded.divergence;
    truth.nondeterministic.set(Some(victim.number));
    until(world, "a write", async || {
        if !truth.is_damaged(victim) {
            call(world, writer, Method::Once).await?;
        }
        Ok(truth.is_damaged(victim).ok_or("it is not applied")?)
    })
    .await;
}

async fn with_restarts(world: &World, victim: &Machine, writer: &Machine) {
    let faults = &world.embedded.faults;
    let slot = Slot::plain(world, "restarts");
    let mut healthy = voters(world);
    healthy.retain(|it| it.number != victim.number);
    let restarted = slot.pick("restarted", &healthy);
    for machine in enabled(world) {
        faults.add(machine, Fault::slow(Site::Export, slot.duration(&machine.name, EXPORT_TIMES)));
    }
    diverge(world, victim, writer).await;
    // An application in memory has no export.
    occurs(world, STAGE, || faults.has_struck(restarted) || !has_store(world)).await;
    sleep(slot.duration("delay", RESTART_DELAYS)).await;
    for machine in slot.one_in("rolls", 2).then_some(victim).into_iter().chain([restarted]) {
        tracing::info!("FAULT {} restarts", machine.name);
        if slot.one_in("is killed", 3) { world.kill(machine) } else { world.stop(machine) }
    }
    sleep(2 * STAGE).await;
    faults.lift();
}

/// No outcome is promised, except that the correct members keep running.
async fn in_snapshot(world: &World, leader: &Machine, laggard: &Machine) {
    let truth = &world.embedded.divergence;
    make_leader(world, leader).await;
    laggard.down_until.set(Micros::MAX);
    world.kill(laggard);
    diverge(world, leader, leader).await;
    for _ in 0..MISSED_COMMANDS {
        // A late comparison may have noticed the damage.
        if call(world, leader, Method::Probe).await.is_err() {
            break;
        }
        sleep(COMMAND_PAUSE).await;
    }
    laggard.down_until.set(0);
    occurs(world, STAGE, || truth.is_damaged(laggard)).await;
    sleep(STAGE).await;
    restart_all(world, false).await;
    sleep(2 * CONFIRMATION).await;
}
