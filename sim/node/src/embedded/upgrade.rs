//! A rolling upgrade under lasting faults.

use super::builds::{NEW, OLD};
use super::faults::{BOUNDS_IN_A_HANG, Fault, Site};
use super::lasting::{self, Minority, STAGE, beyond_bound, probe};
use super::{Method, PATIENCE, disturbed, enabled, has_started, on_each, status, until, within};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_consensus::Micros;

/// After a failed trial, the next one may wait for about ten times its duration.
const PAUSE_IN_TRIALS: u64 = 12;
/// A migration that fails without much work.
const SHORT_MIGRATION: Micros = 100 * MILLISECOND;
/// The milliseconds between the start of the last member and its freeze, so that this meets each step of a trial.
const FREEZE_DELAYS: (u64, u64) = (10, 800);

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Upgrade {
    /// The only member of the new build has a fault, and later the only one of the old build.
    MixedBuilds,
    /// The last member has a fault from the moment at which the upgrade is due.
    FaultyTrial,
    /// `migrate` fails on every member.
    FailingMigration,
    /// It succeeds, and the commit of its transaction fails.
    FailingCommit,
}

pub(super) async fn run(world: &World, drill: Upgrade) {
    let mut members = enabled(world);
    members.sort_by_cached_key(|it| it.random());
    let Some((last, others)) = members.split_last() else { return };
    for (position, machine) in others.iter().enumerate() {
        install(world, machine).await;
        disturbed(world, on_each(world, &[Method::Read])).await;
        on_each(world, &[Method::Read]).await;
        if position == 0 && drill == Upgrade::MixedBuilds {
            lasting::without(world, machine).await;
        }
    }
    match drill {
        Upgrade::MixedBuilds => {
            lasting::without(world, last).await;
            install(world, last).await;
        }
        Upgrade::FaultyTrial => faulty_trial(world, last).await,
        Upgrade::FailingMigration => withheld(world, last, Site::Migrate).await,
        Upgrade::FailingCommit => withheld(world, last, Site::CommitOfMigration).await,
    }
    world.machines.iter().for_each(|spare| spare.outdated_until.set(0));
    let limit = PATIENCE + PAUSE_IN_TRIALS * BOUNDS_IN_A_HANG * beyond_bound(world);
    let completion = within(world, limit, "the upgrade after its faults", async || {
        let status = status(world, last).ok_or("the member is down")?;
        if status.version == Some(NEW) { Ok(()) } else { Err(format!("{status:?}").into()) }
    });
    disturbed(world, completion).await;
    on_each(world, &[Method::Status]).await;
}

/// Restarts a member with the new build.
async fn install(world: &World, machine: &Machine) {
    tracing::info!("PLAN {} gets the new build", machine.name);
    machine.outdated_until.set(0);
    world.kill(machine);
    until(world, "the start of the new build", async || {
        Ok(has_started(world, machine).ok_or("it does not run")?)
    })
    .await;
}

async fn faulty_trial(world: &World, last: &Machine) {
    let Some(minority) = Minority::draw(world, last) else { return install(world, last).await };
    minority.prepare().await;
    install(world, last).await;
    sleep(Slot::plain(world, "freeze").duration("delay", FREEZE_DELAYS)).await;
    minority.judge().await;
}

/// The cluster must serve, keep its version and say why.
async fn withheld(world: &World, last: &Machine, site: Site) {
    let is_short = Slot::plain(world, "migration").one_in("is short", 2);
    let delay = if is_short { SHORT_MIGRATION } else { beyond_bound(world) };
    let members = enabled(world);
    for machine in &members {
        world.embedded.faults.add(machine, Fault::slow(Site::Migrate, delay));
        world.embedded.faults.add(machine, Fault::failing(site));
    }
    install(world, last).await;
    probe(world, &members, delay + STAGE).await;
    for machine in &members {
        until(world, "the report of a withheld upgrade", async || {
            let status = status(world, machine).ok_or("the member is down")?;
            let is_withheld = status.version == Some(OLD) && status.upgrade_withheld.is_some();
            if is_withheld { Ok(()) } else { Err(format!("{}: {status:?}", machine.name).into()) }
        })
        .await;
    }
    world.embedded.faults.lift();
    // The operator deploys a fix. This saves simulating the long pause after a slow trial.
    if !is_short {
        members.iter().for_each(|it| world.kill(it));
    }
    world.mark("embedded-upgrade-withheld");
}
