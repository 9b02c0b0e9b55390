//! Judges writes and reads while a member is frozen, or the user's code is faulty.

use super::faults::Fault;
use super::{MAJORITY_WITHOUT_ONE, Method, call, enabled, make_leader, status, voters};
use crate::check::progress::{Delay, Failure, Progress, View, usual_bound};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::join_all;
use holdfast_consensus::{Micros, Term};

/// Calls may wait this long for an upgrade that is due.
const UPGRADE_WAIT: Micros = SECOND;
/// The pause between two probes of a member.
const PROBE_PAUSE: Micros = 400 * MILLISECOND;
/// Long enough for a few comparisons, or for the start of a trial.
pub(super) const STAGE: Micros = 2 * SECOND;

/// A delay that breaks the bound on progress if a call waits for it.
pub(super) const fn beyond_bound(world: &World) -> Micros {
    usual_bound(world) + UPGRADE_WAIT + 2 * PROBE_PAUSE
}

fn view(world: &World) -> View {
    let statuses = Vec::from_iter(world.machines.iter().map(|it| status(world, it)));
    let leads = |machine: &&Machine| {
        let leader = statuses[machine.number].as_ref().and_then(|it| it.leader.as_ref());
        leader == Some(&machine.name)
    };
    View {
        voters: vec![voters(world).iter().map(|it| it.number).collect()],
        leaders: world.machines.iter().filter(leads).map(|it| it.number).collect(),
        terms: statuses.iter().map(|it| Term(it.as_ref().map_or(0, |it| it.term))).collect(),
        grace: UPGRADE_WAIT,
    }
}

/// Writes and reads through each of these members for this long. No delay counts, because none may matter to them.
pub(super) async fn probe(world: &World, members: &[&Machine], lasts: Micros) {
    let progress = Progress::new(world, vec![Delay::default(); world.machines.len()], view);
    let end = world.now() + lasts;
    let prober = async |machine: &Machine| {
        let attempt = async || {
            let outcome = call(world, machine, Method::Probe).await;
            outcome.map_err(|error| Failure { message: error.to_string(), is_timeout: false })
        };
        while world.now() < end {
            progress.write(machine.number, attempt).await;
            sleep(PROBE_PAUSE).await;
        }
    };
    progress.judge(async { drop(join_all(members.iter().map(|it| prober(it))).await) }).await;
}

/// One member that the others can do without.
pub(super) struct Minority<'a> {
    world: &'a World,
    victim: &'a Machine,
    /// Without one, its process freezes.
    fault: Option<Fault>,
}

impl<'a> Minority<'a> {
    /// Returns `None` if the others are no majority.
    pub(super) fn draw(world: &'a World, victim: &'a Machine) -> Option<Self> {
        let slot = Slot::plain(world, "minority");
        let fault = (!slot.one_in("freezes", 2)).then(|| Fault::draw(world, &slot));
        (voters(world).len() >= MAJORITY_WITHOUT_ONE).then_some(Self { world, victim, fault })
    }

    /// Starts a fault of the user's code. The victim must follow, because a leader is replaced only after a long stall.
    pub(super) async fn prepare(&self) {
        let Self { world, victim, fault: Some(fault) } = *self else { return };
        if let Some(other) = voters(world).into_iter().find(|it| it.number != victim.number) {
            make_leader(world, other).await;
        }
        world.embedded.faults.add(victim, fault);
    }

    /// Probes the other members, and ends the fault.
    pub(super) async fn judge(&self) {
        let Self { world, victim, fault } = *self;
        let frozen = victim.process().filter(|_| fault.is_none());
        if let Some(process) = frozen {
            tracing::info!("FAULT {} freezes", victim.name);
            world.executor.set_paused(process, true);
        }
        let mut healthy = enabled(world);
        healthy.retain(|it| it.number != victim.number);
        probe(world, &healthy, STAGE).await;
        if let Some(process) = frozen {
            world.executor.set_paused(process, false);
        }
        world.embedded.faults.lift();
        world.mark("embedded-faulty-minority");
    }
}

/// Checks that the others serve while this member has some lasting fault.
pub(super) async fn without(world: &World, victim: &Machine) {
    if let Some(minority) = Minority::draw(world, victim) {
        minority.prepare().await;
        minority.judge().await;
    }
}
