//! Injects additional faults during a drill's recovery, one at a time.

use crate::check::finish::{WITHIN, is_ready};
use crate::clients::operator::Command;
use crate::slots::{self, Slot, pick};
use crate::storage::errors::{Outage, outage_on, start_with_an_unreadable_file};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_fsm::Trust;
use holdfast_sim::choices::{Actor, Stream};
use std::ops::Range;
use std::rc::Rc;

/// The numbers under which a tape has these events.
const SLOTS: Range<u64> = 2_000..2_004;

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
const DOWNTIMES: (u64, u64) = (100, 6_000);
/// The milliseconds for which a store fails. The longer ones outlast a member's attempts to read it.
const OUTAGES: (u64, u64) = (4_000, 24_000);
/// All events end within this time from the first. Every wait of a drill thus still has ten seconds without a fault.
const SPAN: Micros = WITHIN - 10 * SECOND;
/// The time after an outage in which a member tries its store again.
const REOPENS_WITHIN: Micros = 8 * SECOND;

/// Runs the drill, and lets events strike these machines meanwhile. It returns once the last event is over.
pub(crate) async fn during<T>(
    world: &Rc<World>,
    victims: &[&Machine],
    drill: impl Future<Output = T>,
) -> T {
    let has_ended = std::cell::Cell::new(false);
    let drill = async {
        let result = drill.await;
        has_ended.set(true);
        result
    };
    let events = async {
        let mut end = None;
        for number in SLOTS {
            let slot = slots::draw(world, (Stream::Act, Actor::World), number, KINDS);
            let Some(slot) = slot.map(|slot| Slot { is_timed: false, ..slot }) else { continue };
            sleep(slot.duration("pause", PAUSES)).await;
            let victim = pick(victims, slot.machine);
            if !has_ended.get() && victim.node().is_some() {
                let left = end.get_or_insert(world.now() + SPAN).saturating_sub(world.now());
                if left == 0 {
                    return;
                }
                strike(world, victim, &slot, left).await;
            }
        }
    };
    tokio::join!(drill, events).0
}

async fn strike(world: &Rc<World>, victim: &Machine, slot: &Slot, left: Micros) {
    tracing::info!("FAULT second event: {} on {}", slot.kind, victim.name);
    world.mark("second-event");
    let outage_lasts = slot.duration("lasts", OUTAGES).min(left);
    let end_process = match slot.kind {
        "kill" => World::kill,
        "power-loss" => World::cut_power,
        "restart" => World::stop,
        "failed-reads" => return fail_stores(world, victim, Outage::Reads, outage_lasts).await,
        "zeroed-reads" => return fail_stores(world, victim, Outage::Zeros, outage_lasts).await,
        "unreadable-file" => return start_with_an_unreadable_file(world, victim, slot).await,
        _ => {
            let command = Command::Lead(victim.name.clone());
            let result = command.attempt(world, 1, command.shortest_timeout_ms()).await;
            return tracing::info!("the transfer has succeeded: {}", result.is_ok());
        }
    };
    let downtime = slot.duration("lasts", DOWNTIMES).min(left);
    victim.down_until.update(|until| until.max(world.now() + downtime));
    end_process(world, victim);
    sleep(downtime + 100 * MILLISECOND).await;
}

/// A member that rebuilds its store from the log then asks for a restart, which the operator gives it.
async fn fail_stores(world: &World, victim: &Machine, outage: Outage, lasts: Micros) {
    outage_on(world, vec![victim], outage, lasts, true).await;
    let until = world.now() + REOPENS_WITHIN;
    while is_ready(victim).is_err() && world.now() < until {
        sleep(100 * MILLISECOND).await;
    }
    let trust = victim.node().and_then(|node| node.view()?.trust().ok());
    if trust == Some(Trust::Rebuilt) && is_ready(victim).is_ok() {
        world.stop(victim);
    }
}
