//! Drains nodes, rebalances and moves partitions.

use super::Command;
use crate::clients::broker::machine_of;
use crate::slots::{Slot, pick};
use crate::world::World;
use holdfast_fsm::records::Owner;
use std::rc::Rc;

/// With `lost`, the partitions of the node's earlier volume move without their records.
pub(crate) async fn drain(world: &Rc<World>, machine: usize, lost: bool) {
    let name = &world.machines[machine].name;
    Command::Drain { node: name.clone(), lost }.repeat(world).await;
    world.mark("drained");
}

pub(crate) async fn resume(world: &Rc<World>, machine: usize) {
    Command::Resume(world.machines[machine].name.clone()).repeat(world).await;
}

/// Starts a move without waiting for long, and sometimes aborts it.
pub(super) async fn move_one(world: &Rc<World>, to: usize, slot: &Slot) {
    let mut rows = world.ledger.borrow().metadata.latest().assignments();
    rows.retain(|row| machine_of(world, &row.owner).is_some());
    if rows.is_empty() {
        return;
    }
    let (row, to) = (pick(&rows, slot.caller), &world.machines[to].name);
    let partition = (row.topic.name, row.partition);
    let command = Command::Move { partition: partition.clone(), to: to.clone(), lost: false };
    command.intend(world);
    match command.attempt(world, slot.machine, 100 + slot.variant as u64).await {
        Ok(_) => world.mark("partition-moved"),
        Err(_) => {
            // An abort that names an earlier move has no effect.
            let of = slot.pick("abort", &[None, Some(row.stamp.incarnation), Some(1), Some(1)]);
            Command::Abort(partition, of).repeat(world).await;
        }
    }
}

/// Aborts the moves to volumes that were destroyed. The cluster leaves that to the operator who started them.
pub(super) async fn abort_stranded_moves(world: &Rc<World>) {
    let rows = world.ledger.borrow().metadata.latest().assignments();
    for row in rows {
        let is_gone = |owner: &Owner| {
            machine_of(world, owner).is_none_or(|machine| !machine.is_enabled.get())
        };
        if let Some(target) = row.target.filter(|it| is_gone(&it.owner)) {
            let partition = (row.topic.name, row.partition);
            Command::Abort(partition, Some(target.stamp.incarnation)).repeat(world).await;
        }
    }
}
