//! Generates full disks and failed operations.

use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_log::mem_disk::Op::{Create, Read, Rename, SetLen, Sync, SyncDir, Unlink, Write};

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
    if op == Read && path == "/store" {
        machine.has_failing_store_read.set(true);
    }
    machine.disk().fail_after(op, path, machine.random() % range);
}

pub(crate) async fn disk_fault(world: &World, victim: &Machine, slot: &Slot, lasts: Micros) {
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
