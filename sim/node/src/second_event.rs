//! Injects additional faults during a drill's recovery, one at a time.

use crate::check::finish::is_ready;
use crate::clients::operator::Command;
use crate::embedded;
use crate::slots::{self, Slot, pick};
use crate::storage::errors::{
    Outage, outage_on, restart_if_rebuilt, start_with_an_unreadable_file,
};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::LocalBoxFuture;
use holdfast_consensus::Micros;
use holdfast_sim::choices::{Actor, Stream};
use std::cell::Cell;
use std::time::Duration;

/// The number under which a tape has the first event.
const FIRST_SLOT: u64 = 2_000;
const SLOTS_PER_RECOVERY: u64 = 4;

const KINDS: &[(&str, u64)] = &[
    ("none", 3),
    ("kill", 2),
    ("power-loss", 2),
    ("restart", 2),
    ("new-leader", 1),
    ("failed-reads", 2),
    ("zeroed-reads", 2),
    ("unreadable-file", 3),
];

/// The milliseconds before an event.
const PAUSES: (u64, u64) = (50, 8_000);
/// The milliseconds for which a machine is down.
const DOWNTIMES: (u64, u64) = (100, 25_000);
/// The milliseconds for which a store fails. The longer ones outlast a member's attempts to read it.
const OUTAGES: (u64, u64) = (4_000, 24_000);
/// The time after an outage in which a member tries its store again.
const REOPENS_WITHIN: Micros = 8 * SECOND;
/// No limit runs during an event, so a call that hangs needs one of its own.
const TRANSFER_WITHIN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct SecondEvents {
    recoveries: Cell<u64>,
    /// When the last event has ended. It is `Micros::MAX` while one lasts.
    ended_at: Cell<Micros>,
}

/// The end of a wait that has `begun`, and may take `within` after the last fault.
pub(crate) fn deadline(world: &World, begun: Micros, within: Micros) -> Micros {
    begun.max(world.second_events.ended_at.get()).saturating_add(within)
}

pub(crate) fn is_striking(world: &World) -> bool {
    world.second_events.ended_at.get() == Micros::MAX
}

/// Runs a recovery, and lets events strike these machines meanwhile. It returns once the last event is over.
pub(crate) async fn during<T>(
    world: &World,
    victims: &[&Machine],
    recovery: impl Future<Output = T>,
) -> T {
    let has_ended = Cell::new(false);
    let recovery = async {
        let result = recovery.await;
        has_ended.set(true);
        result
    };
    // Without the type erasure, each caller takes much longer to compile.
    let recovery: LocalBoxFuture<'_, T> = Box::pin(recovery);
    let events: LocalBoxFuture<'_, ()> = Box::pin(strike_until(world, victims, &has_ended));
    tokio::join!(recovery, events).0
}

async fn strike_until(world: &World, victims: &[&Machine], has_ended: &Cell<bool>) {
    let SecondEvents { recoveries, ended_at } = &world.second_events;
    let first = FIRST_SLOT + SLOTS_PER_RECOVERY * recoveries.replace(recoveries.get() + 1);
    for number in first..first + SLOTS_PER_RECOVERY {
        let slot = slots::draw(world, (Stream::Act, Actor::World), number, KINDS);
        let Some(slot) = slot.map(|slot| Slot { is_timed: false, ..slot }) else { continue };
        let due = world.now() + slot.duration("pause", PAUSES);
        while world.now() < due && !has_ended.get() {
            sleep((100 * MILLISECOND).min(due - world.now())).await;
        }
        let victim = pick(victims, slot.machine);
        if !has_ended.get() && is_running(world, victim) {
            ended_at.set(Micros::MAX);
            strike(world, victim, &slot).await;
            ended_at.set(world.now());
        }
    }
}

fn is_running(world: &World, machine: &Machine) -> bool {
    machine.node().is_some() || embedded::has_started(world, machine)
}

async fn strike(world: &World, victim: &Machine, slot: &Slot) {
    tracing::info!("FAULT second event: {} on {}", slot.kind, victim.name);
    world.mark("second-event");
    let outage_lasts = slot.duration("lasts", OUTAGES);
    let end_process = match slot.kind {
        "kill" => World::kill,
        "power-loss" => World::cut_power,
        "restart" => World::stop,
        "new-leader" => return make_leader(world, victim).await,
        // An embedded host has no metadata store.
        "failed-reads" | "zeroed-reads" if world.setup.is_embedded => {
            return embedded::fail_store(world, victim, slot).await;
        }
        "failed-reads" => return fail_stores(world, victim, Outage::Reads, outage_lasts).await,
        "zeroed-reads" => return fail_stores(world, victim, Outage::Zeros, outage_lasts).await,
        "unreadable-file" => return start_with_an_unreadable_file(world, victim, slot).await,
        other => unreachable!("there is no event {other}"),
    };
    let downtime = slot.duration("lasts", DOWNTIMES);
    victim.down_until.update(|until| until.max(world.now() + downtime));
    end_process(world, victim);
    sleep(downtime + 100 * MILLISECOND).await;
}

/// Asks once. The recovery may have no quorum for it.
async fn make_leader(world: &World, machine: &Machine) {
    let has_succeeded = if world.setup.is_embedded {
        let transfer = holdfast_env::timeout(TRANSFER_WITHIN, embedded::transfer(world, machine));
        let result = transfer.await;
        if result.is_err() {
            world.fail("progress", format!("a transfer to {} does not return", machine.name));
        }
        matches!(result, Ok(Ok(())))
    } else {
        let command = Command::Lead(machine.name.clone());
        command.attempt(&crate::world::world(), 1, command.shortest_timeout_ms()).await.is_ok()
    };
    tracing::info!("the transfer has succeeded: {has_succeeded}");
}

async fn fail_stores(world: &World, victim: &Machine, outage: Outage, lasts: Micros) {
    outage_on(world, vec![victim], outage, lasts, true).await;
    let until = world.now() + REOPENS_WITHIN;
    while is_ready(victim).is_err() && world.now() < until {
        sleep(100 * MILLISECOND).await;
    }
    restart_if_rebuilt(world, victim);
}
