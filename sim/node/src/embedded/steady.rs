//! Lasting faults in a cluster whose members all run one build, and compare their states.

use super::faults::{Fault, HANG, Site};
use super::lasting::{self, STAGE, beyond_bound, probe};
use super::{Method, call, call_about, enabled, occurs, on_each, seat, status, until};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{World, sleep};
use std::time::Duration;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Steady {
    FaultyMinority,
    /// On one member or on all. It must delay no call, not even there.
    SlowExport,
    StopInExport,
    /// On a node that joins.
    FailingImport,
}

pub(super) async fn run(world: &World, drill: Steady) {
    let slot = Slot::plain(world, "steady");
    let members = enabled(world);
    let victim = slot.pick("victim", &members);
    world.embedded.faults.subside(world).await;
    match drill {
        Steady::FaultyMinority => lasting::without(world, victim).await,
        Steady::SlowExport if slot.one_in("on all", 2) => slow_export(world, &members).await,
        Steady::SlowExport => slow_export(world, &[victim]).await,
        Steady::StopInExport => stop_in_export(world, victim).await,
        Steady::FailingImport => failing_import(world, victim).await,
    }
    on_each(world, &[Method::Status]).await;
}

async fn slow_export(world: &World, victims: &[&Machine]) {
    let faults = &world.embedded.faults;
    let delay = beyond_bound(world);
    victims.iter().for_each(|it| faults.add(it, Fault::slow(Site::Export, delay)));
    probe(world, &enabled(world), delay + STAGE).await;
    if victims.iter().any(|it| faults.has_struck(it)) {
        world.mark("embedded-slow-export");
    }
    faults.lift();
}

async fn stop_in_export(world: &World, victim: &Machine) {
    let faults = &world.embedded.faults;
    // A command makes a comparison due.
    until(world, "a write", async || call(world, victim, Method::Once).await).await;
    faults.add(victim, Fault::slow(Site::Export, HANG));
    if occurs(world, STAGE, || faults.has_struck(victim)).await {
        let limit = Duration::from_micros(beyond_bound(world));
        let outcome = holdfast_env::timeout(limit, call(world, victim, Method::Stop)).await;
        if !matches!(outcome, Ok(Ok(()))) {
            let evidence = format!("{} does not stop during an export: {outcome:?}", victim.name);
            world.fail("embedded-progress", evidence);
        }
        world.mark("embedded-slow-export");
    }
    faults.lift();
}

/// A node that needs a snapshot and cannot import it must not become a voter.
async fn failing_import(world: &World, caller: &Machine) {
    let faults = &world.embedded.faults;
    let spare = &world.machines[world.machines.len() - 1];
    if spare.is_enabled.get() || spare.may_fail.get() {
        return;
    }
    faults.add(spare, Fault::failing(Site::Import));
    spare.is_enabled.set(true);
    let join = async || call_about(world, caller, Method::Join, spare).await;
    let end = world.now() + 2 * STAGE;
    while world.now() < end && join().await.is_err() {
        sleep(super::POLL).await;
    }
    let lacks_data = occurs(world, STAGE, || faults.has_struck(spare)).await
        && status(world, spare).is_none_or(|it| it.applied_index == 0);
    if lacks_data && seat(world, spare).is_some_and(|(_, votes)| votes) {
        let evidence =
            format!("{} has become a voter, although its every import fails", spare.name);
        world.fail("embedded-call", evidence);
    }
    faults.lift();
    until(world, "a join after its fault", join).await;
}
