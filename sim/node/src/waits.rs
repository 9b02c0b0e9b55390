//! Delays a task at a wait inside its operation, and meanwhile generates what could outdate its knowledge: a conflicting
//! call, a change of rights, a membership change or a fault.
//!
//! Two seeds in three delay tasks: after a barrier, before a proposal and before its outcome. Each
//! seed also has one fault for these moments: an election, the return of the same leader in a later
//! term, a stop of the process, or a proposal that commits after its timeout.

use crate::check::quorum::{published, truth};
use crate::clients::operator::{Command, voters};
use crate::clients::request::Request;
use crate::clients::{self, GROUPS, access::Method};
use crate::focus::Feature;
use crate::nemesis::network_fault;
use crate::slots::{self, Slot};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_env::{Pending, Wait};
use holdfast_sim::choices::{Actor, Stream};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;

const KINDS: &[(&str, u64)] =
    &[("none", 30), ("conflict", 50), ("revocation", 16), ("fault", 3), ("membership", 5)];
/// Each seed has one of these, so that most of its calls still succeed.
pub(crate) const FAULTS: &[(&str, u64)] =
    &[("election", 1), ("same-leader", 1), ("stop", 1), ("late-commit", 1)];
/// At most one delay starts in each period, whose number is its place on a tape.
const PERIOD: Micros = 10 * MILLISECOND;
/// The pause for each wait of each method, so that frequent ones do not crowd out the others.
const REST: Micros = 500 * MILLISECOND;
const DELAY_MAX: Micros = 1_500 * MILLISECOND;

#[derive(Default)]
pub(crate) struct Waits {
    period: u64,
    /// When each wait is next delayed, by the method of its call or the task of its duty.
    rests: BTreeMap<(Wait, Result<&'static str, u64>), Micros>,
    /// The disturbances that have not ended.
    running: usize,
    /// The operator, while it is idle.
    operator: Option<oneshot::Sender<Slot>>,
}

/// Decides whether the running task is delayed.
pub(crate) fn on_wait(world: &Rc<World>, wait: Wait) -> Option<Pending<()>> {
    let (call, now, waits) = (world.executor.call(), world.now(), &mut *world.waits.borrow_mut());
    let machine = world.current_machine().filter(|it| it.node().is_some())?;
    let is_due = world.setup.has_waits && world.is_turbulent() && waits.period < now / PERIOD;
    if !is_due || call.is_some_and(|it| it.is_plain) || world.ledger.borrow().is_closed {
        return None;
    }
    let who = call.map(|it| it.kind).ok_or(world.executor.task());
    let rest = Some(waits.rests.entry((wait, who)).or_default()).filter(|it| **it <= now)?;
    // A duty runs many barriers that only measure its node's age.
    let factor = if call.is_none() && wait == Wait::AfterBarrier { 4 } else { 1 };
    (*rest, waits.period) = (now + factor * REST * world.setup.stretch, now / PERIOD);
    let slot = slots::draw(world, (Stream::Aim, Actor::World), waits.period, KINDS)?;
    let slot =
        if slot.kind == "fault" { Slot { kind: world.setup.wait_fault, ..slot } } else { slot };
    if slot.kind == "late-commit" {
        let call = call.filter(|_| wait != Wait::AfterBarrier)?;
        tracing::info!("FAULT late-commit of {}", call.kind);
        world.spawn(commit_late(Rc::clone(world), Request::timeout_ms(&call) * MILLISECOND));
        return None;
    }
    tracing::info!("FAULT {} while {who:?} waits at {wait:?}", slot.kind);
    waits.running += 1;
    machine.delayed.update(|it| it + 1);
    machine.delayed_at.set(now);
    let (shared, number, (done, is_done)) =
        (Rc::clone(world), machine.number, oneshot::channel::<()>());
    world.spawn(async move {
        let (world, machine) = (&shared, &shared.machines[number]);
        let mut disturbance = Box::pin(async {
            disturb(world, machine, Slot { is_plain: true, ..slot }, call).await;
            let end = world.ledger.borrow().metadata.end();
            until(world, || machine.applied() >= end || slot.one_in("stays behind", 4)).await;
        });
        let ended = holdfast_env::timeout(Duration::from_micros(DELAY_MAX), &mut disturbance).await;
        truth(world);
        machine.delayed.update(|it| it - 1);
        drop(done);
        if ended.is_err() {
            disturbance.await;
        }
        world.waits.borrow_mut().running -= 1;
    });
    Some(Box::pin(async { drop(is_done.await) }))
}

/// Returns false if the condition does not come about in time.
async fn until(world: &World, holds: impl Fn() -> bool) -> bool {
    let deadline = world.setup.duration.min(world.now() + DELAY_MAX);
    while !holds() && world.now() < deadline {
        sleep(PERIOD / 2).await;
    }
    holds()
}

/// Stalls all logs until a call with this timeout has failed. Its entry may commit afterwards.
async fn commit_late(world: Rc<World>, timeout: Micros) {
    let until = world.setup.duration.min(world.now() + timeout + 2 * PERIOD);
    world.machines.iter().for_each(|machine| machine.stall("persist", until));
    sleep(until.saturating_sub(world.now() + PERIOD)).await;
    let logs = world.machines.iter().filter_map(|machine| published(machine, 0));
    let Some(last) = logs.filter_map(|state| Some(state.replica.as_ref()?.last)).max() else {
        return;
    };
    let is_committed = || {
        world.ledger.borrow().metadata.step(last.index.0).is_some_and(|step| step.entry.id == last)
    };
    if !is_committed() && self::until(&world, is_committed).await {
        world.mark("committed-after-its-timeout");
    }
}

async fn disturb(world: &Rc<World>, machine: &Machine, slot: Slot, call: Option<Slot>) {
    let (setup, leader) = (&world.setup, || truth(world).groups[0].leader());
    match slot.kind {
        // The timers are too short for a quorum that needs the distant machine.
        "election" if setup.distance == 0 => {
            let Some(old) = leader() else { return };
            let lasts = (2 * setup.election()).min(setup.duration.saturating_sub(world.now()));
            network_fault(world, &Slot { kind: "isolate", ..slot }, old, lasts).await;
            leader().filter(|new| *new != old).inspect(|_| world.mark("election-inside-a-wait"));
        }
        "same-leader" if setup.distance == 0 => {
            let Some(old) = leader() else { return };
            let term = || truth(world).groups[0].replicas[old].term;
            let first_term = term();
            let Some(other) = voters(world).into_iter().find(|voter| *voter != old) else { return };
            for heir in [other, old] {
                Command::Lead(world.machines[heir].name.clone()).attempt(world, 1, 500).await.ok();
            }
            if leader() == Some(old) && term() > first_term {
                world.mark("same-leader-inside-a-wait");
            }
        }
        "stop" => {
            match slot.pick("stop", &["kill", "power-loss", "graceful"]) {
                "kill" => world.kill(machine),
                "power-loss" => world.cut_power(machine),
                _ => world.stop(machine),
            }
            world.mark("stop-inside-a-wait");
            // A graceful stop proceeds while the task waits.
            sleep(slot.duration("stopping", (10, 400))).await;
        }
        "membership" => {
            let members = || world.ledger.borrow().metadata.members();
            let (old, operator) = (members(), world.waits.borrow_mut().operator.take());
            let kind = slot.pick("change", &["join", "join", "leave", "replace"]);
            let is_asked = operator.is_some_and(|it| it.send(Slot { kind, ..slot }).is_ok());
            if is_asked && until(world, || members() != old).await {
                world.mark("membership-inside-a-wait");
            }
        }
        "revocation" if setup.uses(Feature::Access) => {
            let methods = [
                Method::SetRole,
                Method::SetRole,
                Method::SetRoles,
                Method::RemoveToken,
                Method::RemoveUser,
            ];
            clients::call(world, Slot { kind: slot.pick("method", &methods).name(), ..slot }).await;
        }
        _ => {
            // The same decisions draw the same names, whatever the method.
            let same = Slot { is_plain: true, is_large: false, aim: None, ..call.unwrap_or(slot) };
            let own = GROUPS.iter().find(|it| it.1.iter().any(|it| it.has(same.kind)));
            let conflict = async |feature: &Feature| {
                for kind in slot.pick("conflict", &clients::conflicts(*feature)) {
                    clients::call(world, Slot { kind, ..same }).await;
                }
            };
            // A duty may rely on anything.
            let features = own.map_or(&setup.focus[..], |it| std::slice::from_ref(&it.0));
            let ends = || [0, 1].map(|group| world.ledger.borrow().log(group).end());
            let (before, released) = (ends(), world.now() + DELAY_MAX);
            join_all(features.iter().map(&conflict)).await;
            if ends() != before && world.now() < released {
                world.mark("conflict-inside-a-wait");
            }
        }
    }
}

/// Completes with a change that the operator is to make now.
pub(crate) async fn membership_change(world: &World) -> Slot {
    let (sender, change) = oneshot::channel();
    world.waits.borrow_mut().operator = Some(sender);
    change.await.expect("whoever takes the sender uses it")
}

/// Waits for the last disturbance.
pub(crate) async fn finish(world: &World) {
    while world.waits.borrow().running > 0 {
        sleep(PERIOD).await;
    }
}
