//! Drains nodes, rebalances and moves partitions.

use super::{Command, Operation, voters};
use crate::check::acknowledged::{ids, served};
use crate::check::copies::must_go;
use crate::check::placement::{drains, votes};
use crate::check::quorum::truth;
use crate::check::rights::Caller;
use crate::check::{ensure, removals};
use crate::clients::arguments::part;
use crate::clients::broker::{copy_in, machine_of};
use crate::clients::calls::execute;
use crate::clients::request::{Request, body};
use crate::slots::{Slot, pick};
use crate::world::World;
use crate::world::machine::{DATA_DIR, Machine};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_log::Disk;
use holdfast_node::error::Kind;
use holdfast_partitions::plane::Place;
use holdfast_service::{Context, Service};
use serde_json::Value;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// One attempt to create a topic.
pub(crate) async fn create_topic(request: Request, new: Value) -> Result<(), String> {
    let send = async move |service: &Service, cx: Context| {
        service.create_topic(&cx, body(new), b"", None).await
    };
    match request.send(send).await {
        Err(error) if error.code != "topic_exists" => Err(error.message),
        _ => Ok(()),
    }
}

/// With `lost`, the partitions of the node's earlier volume move without their records.
pub(crate) async fn drain(world: &Rc<World>, machine: usize, lost: bool) {
    let name = &world.machines[machine].name;
    Command::Drain { node: name.clone(), lost }.repeat(world).await;
    world.mark("drained");
}

pub(crate) async fn resume(world: &Rc<World>, machine: usize) {
    Command::Resume(world.machines[machine].name.clone()).repeat(world).await;
}

/// Sends several commands about the moves of a partition, and sometimes drains their usual target meanwhile.
pub(crate) async fn move_one(world: &Rc<World>, to: usize, slot: &Slot) {
    let drains_at = Some(slot.draw("drain") % 24).filter(|it| *it < 6 && voters(world).len() > 1);
    // The numbers of earlier moves, as delayed messages would name them.
    let mut moves = vec![1];
    for (number, step) in (0..6).map(|number| (number, part(slot, number))) {
        if drains_at == Some(number) {
            drain(world, to, false).await;
        }
        let mut rows = world.ledger.borrow().metadata.latest().assignments();
        rows.retain(|row| machine_of(world, &row.owner).is_some());
        if rows.is_empty() {
            break;
        }
        let row = rows.iter().find(|it| it.target.is_some()).cloned();
        let row = row.unwrap_or_else(|| pick(&rows, slot.caller));
        let running = row.target.as_ref().map(|it| it.stamp.incarnation);
        let earlier = moves.iter().copied().rfind(|it| Some(*it) != running).unwrap_or(0);
        moves.extend(running);
        let of = step.pick("move", &[earlier, earlier, row.stamp.incarnation]);
        let (partition, flag) = ((row.topic.name.clone(), row.partition), step.one_in("flag", 5));
        let command = match step.draw("command") % if running.is_some() { 4 } else { 12 } {
            0 | 1 => Command::Abort(partition, step.pick("abort", &[None, running, Some(of)])),
            2 => {
                let length = step.pick("length", &[row.length, row.length, 0]);
                Command::Complete { partition, of, length, forced: flag }
            }
            _ => {
                let to = step.pick("to", &[to, to, step.draw("other") % world.machines.len()]);
                let owner = machine_of(world, &row.owner).filter(|_| flag && running.is_none());
                let lost = owner.is_some_and(|it| truth(world).works(0, it.number, world.now()));
                Command::Move { partition, to: world.machines[to].name.clone(), lost }
            }
        };
        world.check("honest-results", send(world, &step, &row, &command).await);
    }
    if drains_at.is_some() {
        resume(world, to).await;
    }
}

/// Sends a command about this row. While the row stays as it is, it determines whether there is a conflict.
async fn send(
    world: &Rc<World>,
    slot: &Slot,
    row: &Assignment,
    command: &Command,
) -> Result<(), String> {
    let mut request = Request::draw(world, slot, command.need());
    let leader = world.machines.iter().find(|it| it.leads() && slot.one_in("at leader", 2));
    if let Some(leader) = leader {
        request = Request::draw(world, &slot.at(leader.number), command.need());
    }
    if slot.one_in("by owner", 2) {
        request.caller = Caller::Owner;
    }
    request.timeout_ms = slot.pick("patience", &[40, 150, 700, 2_000]);
    command.intend(world);
    let mut call =
        std::pin::pin!(execute(request.clone(), Operation::new(world, command.clone(), true)));
    let early = holdfast_env::timeout(Duration::from_secs(3), &mut call).await;
    // From now on, the owner may have been silent for long enough.
    if matches!(command, Command::Move { lost: true, .. }) {
        world.intents.borrow_mut().lost.insert(row.owner.node.clone());
    }
    let result = if let Ok(result) = early { result } else { call.await };
    let is_conflict = result.as_ref().is_err_and(|it| it.kind == Kind::Conflict);
    let log = &world.ledger.borrow().metadata;
    let may_conflict = |at| match command {
        _ if !log.model(at).assignments().contains(row) => true,
        Command::Move { to, lost, .. } => match &row.target {
            Some(target) => target.owner.node != *to,
            None => *lost || !votes(log, to, at) || drains(log, to, at),
        },
        Command::Complete { of, length, .. } => {
            *of != row.stamp.incarnation || *length != row.length
        }
        _ => matches!(command, Command::Abort(_, Some(of)) if *of == row.stamp.incarnation),
    };
    let is_right = !is_conflict || (request.floor..=log.end()).any(may_conflict);
    ensure!(is_right, "{command:?} got {result:?} for {row:?}");
    if result.is_ok_and(|it| it["changed"] == true) {
        world.mark(if matches!(command, Command::Abort(..)) {
            "move-aborted"
        } else {
            "partition-moved"
        });
    }
    Ok(())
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

/// Moves a live copy to the trash by mistake. The node must restore it.
pub(crate) fn misplace(world: &World, machine: &Machine, place: &Place) {
    let disk = machine.disk();
    let [from, to] = ["topics", "trash"].map(|it| format!("{DATA_DIR}/data/{it}"));
    let moved = removals::by_others(world, machine, || {
        disk.rename(&format!("{from}/{place}"), &format!("{to}/{place}"))?;
        disk.sync_dir(&from)?;
        disk.sync_dir(&to)
    });
    world.intents.borrow_mut().misplaced.insert(place.dir());
    tracing::info!("OPERATOR misplaces {place}: {moved:?}");
}

fn in_archive(name: &str) -> String {
    format!("archived-{name}")
}

pub(crate) fn is_archived(machine: &Machine, name: &str) -> bool {
    machine.disk().is_dir(&in_archive(name)).is_ok()
}

/// Moves a copy out of the data directory. The operator thereby accepts the loss of its records that are not served.
pub(crate) fn archive(world: &World, machine: &Machine, area: &str, name: &str) -> io::Result<()> {
    let mut unserved = ids(copy_in(machine, area, name));
    for row in world.ledger.borrow().metadata.latest().assignments() {
        unserved = &unserved - &served(world, &row);
    }
    let path = format!("{DATA_DIR}/data/{area}/{name}");
    removals::by_others(world, machine, || machine.disk().rename(&path, &in_archive(name)))?;
    if !world.ledger.borrow().is_closed {
        world.records.borrow_mut().give_up(&unserved);
    }
    Ok(())
}

/// Archives the quarantined copy for which a drain or a departure says that it waits. If neither a mistake nor a lost
/// owner explains the quarantine, the operator keeps waiting for the node.
pub(super) fn archive_obstacle(world: &World, machine: &Machine, response: &str) {
    let Some(node) = machine.node() else { return };
    let quarantined = node.partition_alarms().quarantined;
    let Some(name) = quarantined.iter().find(|name| response.contains(*name)) else { return };
    let found = node.partitions().and_then(|it| it.plane().list().ok()).unwrap_or_default();
    let copy = found.into_iter().find(|it| it.place.to_string() == *name);
    if let Some(Ok(copy)) = copy.map(|it| it.stamp)
        && !must_go(world, machine, "topics", &copy)
    {
        let result = archive(world, machine, "topics", name);
        tracing::info!("OPERATOR archives {name} on {}: {result:?}", machine.name);
        world.mark("uncovered-copy-archived");
    }
}
