//! Faults that strike the stores of all members: bits rot on one after the other, and then all fail together.
//!
//! Promise: if the bytes on the members' disks hold every acknowledged write, the cluster serves them all once the faults
//! end, without an operator. The final checks that follow this plan judge that.

use super::damage::{Failure, Victim};
use super::errors::store_outage;
use super::flips::flip;
use crate::check::finish::{self, WITHIN, eventually, members, write};
use crate::clients::bulk::VALUE_BYTES;
use crate::clients::operator::voters;
use crate::clients::request::Request;
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_service::Need;
use std::rc::Rc;

/// No client reads this key until the end.
const COLD_KEY: &str = "cold";
/// The time between the rot on two members. A scrub is due within it, because the whole state is rewritten meanwhile.
const ROT_INTERVAL: Micros = 12 * SECOND;
/// The milliseconds for which all stores fail.
const OUTAGES: (u64, u64) = (2_000, 20_000);

pub(crate) async fn run(world: &Rc<World>, slot: Slot) -> Result<(), Failure> {
    put(world, COLD_KEY).await;
    sleep(world.setup.sizes.checkpoint_after + SECOND).await;
    for number in voters(world) {
        let machine = &world.machines[number];
        tracing::info!("FAULT a bit rots on {}", machine.name);
        machine.may_fail.set(true);
        machine.excused_until.update(|it| it.max(world.now() + ROT_INTERVAL));
        flip(world, &Victim { machine, group: 0, slot }, COLD_KEY)?;
        rewrite_as_much_as_the_state(world, machine).await;
        sleep(ROT_INTERVAL).await;
    }
    // A start empties the caches.
    members(world).for_each(|machine| world.kill(machine));
    finish::settle(world).await;
    members(world).for_each(|machine| machine.may_fail.set(false));
    world.mark("rot-on-every-member");
    store_outage(world, &slot, slot.duration("outage", OUTAGES)).await;
    Ok(())
}

async fn rewrite_as_much_as_the_state(world: &Rc<World>, machine: &Machine) {
    let usage = machine.node().and_then(|node| node.view()?.disk_usage());
    // Revision history and the overhead of the rows are not counted as live data.
    let bytes = 3 * usage.map_or(0, |it| it.live);
    for _ in 0..=bytes / VALUE_BYTES as u64 {
        put(world, "hot").await;
    }
}

/// Writes a large value through any voter that takes it.
pub(super) async fn put(world: &Rc<World>, key: &str) {
    let attempt = async || {
        let leader = members(world).find(|it| it.leads()).ok_or("no node leads")?;
        let request = Request::by_owner(world, leader.number, Need::Recent);
        write(&request, key, VALUE_BYTES, None).await.map(drop).map_err(|why| why.message)
    };
    eventually(world, ("progress", WITHIN), attempt).await;
}
