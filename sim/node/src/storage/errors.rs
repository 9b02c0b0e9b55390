//! Generates full disks and failed operations.

use crate::check::finish::is_ready;
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_fsm::Trust;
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

/// How the stores of a machine fail. No byte is damaged.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    Reads,
    ReadsAndWrites,
    /// Reads succeed, and return zeros after the first block.
    Zeros,
}

/// The stores of all members fail together for a while, as on a shared storage array. No byte is damaged, so the final
/// checks demand every acknowledged write, without an operator.
pub(super) async fn store_outage(world: &World, slot: &Slot, lasts: Micros) {
    let reads = if world.setup.reads_zeros { Outage::Zeros } else { Outage::Reads };
    let outage = slot.pick("operations", &[reads, Outage::ReadsAndWrites]);
    // A member that runs on its caches would not notice that reads fail.
    let restarts = outage == reads || slot.one_in("strikes at startup", 3);
    world.mark("store-outage");
    outage_on(world, world.machines.iter().collect(), outage, lasts, restarts).await;
}

pub(crate) async fn outage_on(
    world: &World,
    machines: Vec<&Machine>,
    outage: Outage,
    lasts: Micros,
    restarts: bool,
) {
    let until = world.now() + lasts;
    for machine in &machines {
        machine.store_outage.set((outage, until));
        // A member verifies its store again every few seconds, and may then have to restart.
        machine.excuse_for("store", world.now(), until + 8 * SECOND);
        if restarts {
            world.kill(machine);
        }
    }
    while world.now() < until {
        machines.iter().for_each(|machine| renew_outage(world, machine));
        sleep((20 * MILLISECOND).min(until - world.now())).await;
    }
    machines.iter().for_each(|machine| machine.disk().clear_failures());
}

/// A planned failure strikes once, and ends with its process. So an outage keeps planning more.
pub(crate) fn renew_outage(world: &World, machine: &Machine) {
    let (outage, until) = machine.store_outage.get();
    if world.now() >= until {
        return;
    }
    let disk = machine.disk();
    disk.clear_failures();
    let failing: &[Op] = match outage {
        Outage::Reads => &[Read],
        Outage::ReadsAndWrites => &[Read, Write, Sync],
        Outage::Zeros => return disk.read_zeros(".redb", 4096),
    };
    for op in failing {
        (0..16).for_each(|_| disk.fail_next(*op, ".redb"));
    }
}

/// A member that has rebuilt its store from the log asks for a restart once it has caught up. The operator gives it that.
pub(crate) fn restart_if_rebuilt(world: &World, machine: &Machine) {
    let trust = machine.node().and_then(|node| node.view()?.trust().ok());
    if trust == Some(Trust::Rebuilt) && is_ready(machine).is_ok() {
        world.stop(machine);
    }
}

/// Restarts the node. During that start, one of its small files cannot be read, or reads as zeros.
pub(crate) async fn start_with_an_unreadable_file(world: &World, machine: &Machine, slot: &Slot) {
    world.kill(machine);
    let disk = machine.disk();
    // The checkers read the partitions from the same disk.
    let is_small = |(path, bytes): &(String, Vec<u8>)| {
        (1..2048).contains(&bytes.len()) && !path.contains("/data/") && !path.ends_with(".snap")
    };
    let files = Vec::from_iter(disk.files().into_iter().filter(is_small));
    let Some((path, _)) = files.get(slot.draw("file") % files.len().max(1)) else { return };
    tracing::info!("FAULT {} cannot read {path}", machine.name);
    let name = path.rsplit('/').next().expect("there is a last part");
    machine.excuse_for(name, world.now(), world.now() + 4 * SECOND);
    if slot.one_in("zeros", 2) {
        disk.read_zeros(path, 0);
    } else {
        disk.fail_next(Read, path);
    }
    machine.unreadable_file.replace(Some(name.to_owned()));
    sleep(SECOND).await;
    disk.clear_failures();
    machine.unreadable_file.take();
}
