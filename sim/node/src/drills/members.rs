//! Drills for membership changes that must wait or must not happen.

use super::{Drill, insist};
use crate::check::ensure;
use crate::check::entries::{after, envelope};
use crate::check::finish::{eventually, is_ready, settle};
use crate::check::membership::SILENCE;
use crate::clients::operator::{Command, change, drain, leave, start_empty};
use crate::clients::request::inside;
use crate::nemesis::network_fault;
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::command::kind;
use holdfast_host::MembershipRequest;
use holdfast_service::Service;
use serde_json::json;
use std::rc::Rc;

fn voter(world: &World, machine: &Machine) -> Option<MemberId> {
    let members = world.ledger.borrow().metadata.members();
    members.voters.iter().copied().find(|id| members.name_of(*id) == machine.name)
}

/// Peers notice a killed process immediately, and a power failure only by its silence.
fn take_down(drill: &Drill<'_>, machine: &Machine) {
    match drill.slot.one_in("silently", 2) {
        true => drill.world.cut_power(machine),
        false => drill.world.kill(machine),
    }
}

/// Adds a learner on a spare machine, if there is one.
async fn add_learner(world: &Rc<World>) -> Option<&Machine> {
    let machine = world.machines.iter().find(|it| !it.is_enabled.get())?;
    Command::Rules(json!({})).repeat(world).await;
    start_empty(world, machine, false);
    change(world, machine, MembershipRequest::Join { name: machine.name.clone(), votes: false })
        .await;
    Some(machine)
}

/// No rule promotes a learner while a voter is down, because the quorum would grow.
pub(super) async fn absent_voter(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine: absent, .. } = *drill;
    let Some(learner) = add_learner(world).await else { return Ok(()) };
    absent.down_until.set(Micros::MAX);
    take_down(drill, absent);
    sleep(3_500 * MILLISECOND).await;
    Command::Rules(json!({ "join": "voter" })).repeat(world).await;
    sleep(1_500 * MILLISECOND).await;
    let name = learner.name.clone();
    ensure!(voter(world, learner).is_none(), "{name} was promoted while {} was down", absent.name);
    absent.down_until.set(0);
    change(world, learner, MembershipRequest::Join { name, votes: true }).await;
    world.mark("absent-voter");
    Ok(())
}

/// The operator declares a member lost while it runs, or is cut off for a moment. It must stay.
pub(super) async fn live_member(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let (name, before) = (machine.name.clone(), voter(world, machine));
    let spare = if slot.one_in("has a spare", 3) { add_learner(world).await } else { None };
    let request = match spare.or(slot.one_in("by a voter", 4).then(|| drill.other())) {
        Some(by) => MembershipRequest::Replace { name: name.clone(), by: by.name.clone() },
        None => MembershipRequest::Leave { name: name.clone(), lost: true },
    };
    let (command, fault) = (Command::Change(name, request), Slot { kind: "isolate", ..slot });
    let outage =
        network_fault(world, &fault, machine.number, slot.pick("outage", &[0, 700 * MILLISECOND]));
    tokio::join!(outage, insist(world, &command, 2 * SECOND));
    ensure!(voter(world, machine) == before, "{} was removed as lost while it ran", machine.name);
    if let Some(spare) = spare {
        leave(world, spare.number).await;
    }
    world.mark("live-member");
    Ok(())
}

/// Two operators remove a voter each at the same time. Both are done, and both groups keep their quorum.
pub(super) async fn two_departures(drill: &Drill<'_>) -> Result<(), String> {
    let (world, first, second) = (drill.world, drill.machine.number, drill.other().number);
    drain(world, first, false).await;
    drain(world, second, false).await;
    let later = async {
        sleep(drill.slot.pick("delay", &[0, 10, 60]) * MILLISECOND).await;
        leave(world, second).await;
    };
    tokio::join!(leave(world, first), later);
    world.mark("two-departures");
    Ok(())
}

/// Returns whether the member on this machine is replaced within this time.
async fn is_replaced(world: &World, machine: &Machine, within: Micros) -> bool {
    let (old, until) = (voter(world, machine), world.now() + within);
    while voter(world, machine) == old && world.now() < until {
        sleep(SECOND / 2).await;
    }
    voter(world, machine) != old
}

/// A rule replaces each lost member after a minute of silence, but not all of them within an hour.
pub(super) async fn automatic_replacement(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    if !world.intents.borrow().replaced.is_empty() {
        return Ok(());
    }
    // A shorter time counts as a minute.
    Command::Rules(json!({ "replace_after_s": drill.slot.pick("silence", &[1, 60]) }))
        .repeat(world)
        .await;
    // The leader counts neither the time before its election nor the age of its process.
    world.executor.skip(2 * SILENCE);
    sleep(SECOND).await;
    settle(world).await;
    let (mut remaining, second) = (super::voters(world), drill.other());
    for machine in [drill.machine, second] {
        replace_by_rule(world, machine).await?;
        remaining.retain(|it| *it != machine.number);
    }
    if let [last] = remaining[..] {
        let last = &world.machines[last];
        start_empty(world, last, true);
        ensure!(
            !is_replaced(world, last, SILENCE + 5 * SECOND).await,
            "all voters were replaced within an hour"
        );
        let name = || last.name.clone();
        change(world, last, MembershipRequest::Replace { name: name(), by: name() }).await;
    }
    Ok(())
}

/// Wipes a machine, and waits until it votes in every group again.
async fn replace_by_rule(world: &Rc<World>, machine: &Machine) -> Result<(), String> {
    let streams = || world.ledger.borrow().streams.members();
    let lost = streams().names.into_iter().find(|(_, name)| *name == machine.name);
    start_empty(world, machine, true);
    ensure!(
        is_replaced(world, machine, SILENCE + 15 * SECOND).await,
        "the rule does not replace a lost member"
    );
    world.mark("replaced-by-a-rule");
    // The streams group survives a second loss only after it has followed.
    let votes = async || {
        let probe = inside(world, machine, async |node| Service::new(node).check_votes().await);
        probe.await.ok_or("the node is down")?
    };
    eventually(world, ("membership", 15 * SECOND), votes).await;
    let members = streams();
    let has_vote = |(id, name): &(MemberId, String)| {
        members.voters.iter().any(|it| it != id && members.name_of(*it) == *name)
    };
    ensure!(lost.as_ref().is_none_or(has_vote), "a node is ready without a vote in {members:?}");
    settle(world).await;
    Ok(())
}

/// A node without the cluster's peer token, or with a build that cannot apply the log, does not become a member.
pub(super) async fn unfit_newcomer(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    let Some(machine) = world.machines.iter().find(|it| !it.is_enabled.get()) else {
        return Ok(());
    };
    let has_new_types = after(&world.ledger.borrow().metadata, 0)
        .any(|(_, step)| envelope(step).is_some_and(|it| it.kind == kind::TRANSACTION));
    if !has_new_types && !world.setup.has_peer_token {
        return Ok(());
    }
    start_empty(world, machine, false);
    match world.setup.has_peer_token {
        true => machine.peer_token.set(drill.slot.pick("token", &[None, Some('b')])),
        false => machine.outdated_until.set(Micros::MAX),
    }
    let name = || machine.name.clone();
    insist(
        world,
        &Command::Change(name(), MembershipRequest::Join { name: name(), votes: false }),
        3 * SECOND / 2,
    )
    .await;
    machine.is_enabled.set(false);
    world.cut_power(machine);
    let members = world.ledger.borrow().metadata.members();
    ensure!(
        !members.names.values().any(|it| *it == machine.name),
        "the unfit node {} has joined",
        machine.name
    );
    world.mark("unfit-newcomer");
    Ok(())
}

/// An initial member loses its directory, and is still configured to bootstrap. It must not start a second cluster.
pub(super) async fn wiped_founder(drill: &Drill<'_>) -> Result<(), String> {
    let (world, machine) = (drill.world, &drill.world.machines[0]);
    if voter(world, machine).is_none() {
        return Ok(());
    }
    start_empty(world, machine, true);
    machine.bootstraps.set(true);
    sleep(2 * SECOND).await;
    ensure!(is_ready(machine).is_err(), "{} serves without its directory", machine.name);
    world.mark("wiped-founder");
    machine.bootstraps.set(false);
    let name = || machine.name.clone();
    change(world, machine, MembershipRequest::Replace { name: name(), by: name() }).await;
    Ok(())
}

/// A copy of a running member starts on another machine. It must not take part, and the original keeps its place.
pub(super) async fn clone(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, .. } = *drill;
    let Some(copy) = world.machines.iter().find(|it| !it.is_enabled.get()) else { return Ok(()) };
    // Every member has connected to the original by then.
    sleep(2 * SECOND).await;
    // The other checkers assume one machine for each member.
    world.ledger.borrow_mut().is_closed = true;
    start_empty(world, copy, false);
    world.replace_files(copy, machine.disk().files());
    copy.acts_as.set(machine.number);
    copy.may_fail.set(true);
    let mut has_opened = false;
    for _ in 0..100 {
        has_opened |=
            copy.node().is_some_and(|it| Some(it.peers().me().member) == voter(world, machine));
        sleep(25 * MILLISECOND).await;
        ensure!(is_ready(copy).is_err(), "a copy of {} serves beside it", machine.name);
    }
    ensure!(has_opened, "the copy does not start: {:?}", copy.last_error.borrow());
    eventually(world, ("identity", 5 * SECOND), async || is_ready(machine)).await;
    world.mark("cloned");
    Ok(())
}
