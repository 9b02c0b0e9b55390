//! Drains nodes, rebalances and moves partitions.

use super::{done, repeat, to_leader};
use crate::clients::broker::machine_of;
use crate::slots::{Slot, pick};
use crate::world::World;
use holdfast_node::error::{Error, Kind};
use holdfast_service::leader::Relay;
use holdfast_service::{Context, Need, Service};
use std::rc::Rc;

/// With `lost`, the partitions of the node's earlier volume move without their records.
pub(super) async fn drain(world: &Rc<World>, machine: usize, lost: bool) {
    let name = &world.machines[machine].name;
    let node = name.clone();
    let command = async move |service: &Service, cx: Context| {
        match service.drain(&cx, &Relay(None), &node, lost).await {
            // The earlier volume had no partitions.
            Err(error) if lost && error.kind == Kind::Conflict => {
                done(service.drain(&cx, &Relay(None), &node, false).await?)
            }
            response => done(response?),
        }
    };
    let last = repeat(world, (&format!("drain {name}"), Need::Current), command).await;
    let log = &world.ledger.borrow().metadata;
    let owns = |index| log.model(index).assignments().iter().any(|row| row.owner.node == *name);
    if (last.floor..=log.end()).all(owns) {
        world.fail(
            "drain",
            format!(
                "{name} is drained, but owns partitions at the indexes {} to {}",
                last.floor,
                log.end()
            ),
        );
    }
    world.mark("drained");
}

pub(super) async fn resume(world: &Rc<World>, machine: usize) {
    let name = world.machines[machine].name.clone();
    let command = async move |service: &Service, cx: Context| {
        service.resume(&cx, &Relay(None), &name).await.map(drop)
    };
    repeat(world, ("resume", Need::Current), command).await;
}

pub(super) async fn rebalance(world: &Rc<World>) {
    let command =
        async |service: &Service, cx: Context| done(service.rebalance(&cx, &Relay(None)).await?);
    repeat(world, ("rebalance", Need::Current), command).await;
    world.mark("rebalanced");
}

/// Starts a move without waiting for long, and sometimes aborts it.
pub(super) async fn move_one(world: &Rc<World>, to: usize, slot: &Slot) {
    let mut rows = world.ledger.borrow().metadata.latest().assignments();
    rows.retain(|row| machine_of(world, &row.owner).is_some());
    let Some(mut request) =
        to_leader(world, Need::Current, slot.machine).filter(|_| !rows.is_empty())
    else {
        return;
    };
    let (row, to, aborts) =
        (pick(&rows, slot.caller), world.machines[to].name.clone(), slot.variant.is_multiple_of(3));
    request.timeout_ms = 100 + slot.variant as u64;
    let command = async move |service: &Service, cx: Context| -> Result<(), Error> {
        let partition = (row.topic.name.as_str(), row.partition);
        let moved = done(service.move_partition(&cx, &Relay(None), partition, &to, false).await?);
        if moved.is_err() && aborts {
            service.abort_move(&cx, partition, None).await?;
        }
        moved
    };
    if request.send(command).await.is_ok() {
        world.mark("partition-moved");
    }
}

/// Aborts the moves to volumes that were destroyed. The cluster leaves that to the operator who started them.
pub(super) async fn abort_stranded_moves(world: &Rc<World>) {
    let rows = world.ledger.borrow().metadata.latest().assignments();
    for row in rows {
        let is_gone =
            |owner| machine_of(world, owner).is_none_or(|machine| !machine.is_enabled.get());
        let Some(of) =
            row.target.as_ref().filter(|it| is_gone(&it.owner)).map(|it| it.stamp.incarnation)
        else {
            continue;
        };
        let command = async move |service: &Service, cx: Context| match service
            .abort_move(&cx, (&row.topic.name, row.partition), Some(of))
            .await
        {
            Err(error) if !matches!(error.kind, Kind::NotFound | Kind::Conflict) => Err(error),
            _ => Ok(()),
        };
        repeat(world, ("abort a move", Need::Recent), command).await;
    }
}
