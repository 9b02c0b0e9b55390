//! Generates full disks and failed operations.

use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_log::mem_disk::Op::{
    self, Create, Read, Rename, SetLen, Sync, SyncDir, Unlink, Write,
};

/// Makes one of the machine's coming disk operations fail.
pub(crate) fn plan_failure(machine: &Machine) {
    let draw = |count| usize::try_from(machine.random() % count).expect("it is small");
    let op = [Read, Read, Write, Sync, SetLen, Create, Rename, Unlink, SyncDir][draw(9)];
    // The checkers read the partitions from the same disk.
    let path = ["/log", "/snap", "/store", "", ""][draw(if op == Read { 3 } else { 5 })];
    let range = 1 << draw(if matches!(op, Read | Write) { 7 } else { 4 });
    // Brokers see a new directory at once, and the node retries its sync only once before it reports an error.
    if op == SyncDir && path.is_empty() {
        machine.disk().clear_failures();
    }
    machine.disk().fail_after(op, path, machine.random() % range);
}

pub(crate) async fn disk_fault(world: &World, victim: &Machine, slot: &Slot, lasts: Micros) {
    let is_shared = slot.kind == "disk-error" && slot.one_in("strikes every store", 2);
    if is_shared && !world.setup.is_embedded {
        return store_outage(world, slot, lasts).await;
    }
    victim.excused_until.update(|until| until.max(world.now() + lasts + 3 * SECOND));
    if slot.one_in("strikes at startup", 3) {
        world.kill(victim);
    }
    let (disk, room) = (victim.disk(), slot.pick("room", &[0, 0, 100, 5_000, 70_000, 400_000]));
    match slot.kind {
        "disk-full" => disk.set_budget(Some(
            (disk.used() + room).min(world.setup.disks.volume(victim.number).unwrap_or(u64::MAX)),
        )),
        _ => (0..slot.pick("failures", &[2, 4, 8])).for_each(|_| plan_failure(victim)),
    }
    sleep(lasts).await;
    world.setup.disks.limit_space(victim);
    victim.disk().clear_failures();
}

/// The stores of all members fail together for a while, as on a shared storage array. No byte is damaged, so the final
/// checks demand every acknowledged write, without an operator.
pub(super) async fn store_outage(world: &World, slot: &Slot, lasts: Micros) {
    let failing = slot.pick::<&[Op]>("operations", &[&[Read], &[Read, Write, Sync]]);
    let until = world.now() + lasts;
    // A member that runs on its caches would not notice that reads fail.
    let restarts = failing == [Read] || slot.one_in("strikes at startup", 3);
    world.mark("store-outage");
    for machine in &world.machines {
        machine.store_outage.set((failing, until));
        // A member verifies its store again every few seconds, and may then have to restart.
        machine.excused_until.update(|it| it.max(until + 8 * SECOND));
        if restarts {
            world.kill(machine);
        }
    }
    while world.now() < until {
        world.machines.iter().for_each(|machine| renew_outage(world, machine));
        sleep((20 * MILLISECOND).min(until - world.now())).await;
    }
    world.machines.iter().for_each(|machine| machine.disk().clear_failures());
}

/// A planned failure strikes once, and ends with its process. So an outage keeps planning more.
pub(crate) fn renew_outage(world: &World, machine: &Machine) {
    let (failing, until) = machine.store_outage.get();
    if world.now() < until {
        let disk = machine.disk();
        disk.clear_failures();
        for op in failing {
            (0..16).for_each(|_| disk.fail_next(*op, ".redb"));
        }
    }
}
