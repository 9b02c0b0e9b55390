//! Drills for placement, moves and the trash.

use super::{Drill, insist};
use crate::check::copies::{holds, names, was_abandoned};
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, follows_rules, is_placed, members, settle};
use crate::check::placement::is_balanced;
use crate::clients::broker::Activity;
use crate::clients::operator::{Command, drain, move_one, resume, voters};
use crate::clients::permits;
use crate::clients::request::{Request, body};
use crate::clients::topics::any_call;
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_fsm::DeleteTopic;
use holdfast_fsm::records::Assignment;
use holdfast_service::{Context, Need, Service};
use serde_json::{Value, json};
use std::rc::Rc;

const HOUR: Micros = 3_600 * SECOND;

fn rows(world: &World, topic: &str) -> Vec<Assignment> {
    let mut rows = world.ledger.borrow().metadata.latest().assignments();
    rows.retain(|row| row.topic.name.starts_with(topic));
    rows
}

/// One attempt to create a topic.
pub(super) async fn create_topic(
    world: &Rc<World>,
    machine: usize,
    new: &Value,
) -> Result<(), String> {
    let (request, new) = (Request::by_owner(world, machine, Need::Recent), body(new.clone()));
    let send = async move |it: &Service, cx: Context| it.create_topic(&cx, new, b"", None).await;
    match request.send(send).await {
        Err(error) if error.code != "topic_exists" => Err(error.message),
        _ => Ok(()),
    }
}

/// Creates a topic with a partition for each voter, and lets the brokers write to it.
async fn create(drill: &Drill<'_>, name: &str, link: Value) -> String {
    let (world, name) = (drill.world, name.to_owned());
    let new = json!({ "name": name, "partitions": drill.voters, "link": link });
    let create = async || create_topic(world, drill.machine.number, &new).await;
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    eventually(world, ("progress", WITHIN), create).await;
    eventually(world, ("placement", 5 * SECOND), async || is_placed(world)).await;
    world.brokers.set(Activity::Writing);
    sleep(400 * MILLISECOND).await;
    world.brokers.set(Activity::Copying);
    name
}

/// A partition with records on the drill's node, and the node to which it can move.
async fn partition_with_records(drill: &Drill<'_>) -> Option<Command> {
    let topic = create(drill, &format!("data-drill-{}", drill.slot.number), Value::Null).await;
    let row =
        rows(drill.world, &topic).into_iter().find(|row| row.owner.node == drill.machine.name)?;
    Some(Command::Move {
        partition: (topic, row.partition),
        to: drill.other().name.clone(),
        lost: true,
    })
}

/// The operator declares a node lost, but it returns within five seconds. Its records must stay, also during a later
/// outage.
pub(super) async fn false_alarm(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let Some(forced) = partition_with_records(drill).await else { return Ok(()) };
    world.intents.borrow_mut().lost.remove(&machine.name);
    world.brokers.set(Activity::Stopped);
    let is_drain = !slot.one_in("one partition", 3);
    forced.intend(world);
    let command =
        if is_drain { Command::Drain { node: machine.name.clone(), lost: true } } else { forced };
    let outage = slot.pick("outage", &[1_800, 3_200]) * MILLISECOND;
    machine.down_until.set(world.now() + outage);
    world.kill(machine);
    insist(world, &command, outage - 200 * MILLISECOND).await;
    settle(world).await;
    if is_drain && slot.one_in("again", 2) {
        sleep(SECOND).await;
        machine.down_until.set(world.now() + 7 * SECOND);
        world.kill(machine);
        sleep(7 * SECOND).await;
    }
    world.brokers.set(Activity::Copying);
    resume(world, machine.number).await;
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    world.mark("false-alarm");
    Ok(())
}

/// A node is away for long. Its partitions wait for it, unless the operator declares it lost.
pub(super) async fn lost_volume(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let Some(forced) = partition_with_records(drill).await else { return Ok(()) };
    world.intents.borrow_mut().lost.remove(&machine.name);
    machine.down_until.set(Micros::MAX);
    world.kill(machine);
    match slot.pick("command", &["wait", "drain", "move"]) {
        "wait" => {
            insist(world, &Command::Drain { node: machine.name.clone(), lost: false }, 6 * SECOND)
                .await;
            drain(world, machine.number, true).await;
        }
        "drain" => drain(world, machine.number, true).await,
        _ => {
            world.intents.borrow_mut().lost.insert(machine.name.clone());
            forced.repeat(world).await;
        }
    }
    machine.down_until.set(0);
    resume(world, machine.number).await;
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    world.mark("lost-volume");
    Ok(())
}

async fn delete_topics(drill: &Drill<'_>) {
    let world = drill.world;
    let delete = async || {
        let topics = world.ledger.borrow().metadata.latest().topics();
        for name in topics.into_iter().map(|it| it.topic.stamp.name) {
            let request = Request::by_owner(world, drill.machine.number, Need::Recent);
            let delete = DeleteTopic { name, incarnation: None };
            let send = async |it: &Service, cx: Context| it.delete_topic(&cx, delete).await;
            request.send(send).await.map_err(|error| error.message)?;
        }
        is_placed(world)
    };
    eventually(world, ("placement", WITHIN), delete).await;
}

/// While all voters drain, partitions get no owners. Generated calls can then afford as many as the limit allows.
pub(super) async fn limits(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    delete_topics(drill).await;
    for voter in voters(world) {
        drain(world, voter, false).await;
    }
    for variant in 0..40 {
        any_call(world, Slot { variant, ..drill.slot }).await;
    }
    // Duplicates and calls that have timed out may still take effect.
    sleep(SECOND).await;
    ensure!(rows(world, "").is_empty(), "a draining node has got a partition");
    delete_topics(drill).await;
    for voter in voters(world) {
        resume(world, voter).await;
    }
    world.mark("limits");
    Ok(())
}

/// Rebalances an uneven cluster, and then generates calls, moves and permits. The rules for placements are strictest
/// while there is no fault.
pub(super) async fn spread(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    drain(world, drill.machine.number, false).await;
    let parent = create(drill, "data-2", Value::Null).await;
    resume(world, drill.machine.number).await;
    create(drill, "data-1", json!({ "parent": parent })).await;
    // A new leader must first hear from the members.
    if drill.slot.one_in("new leader", 2) {
        Command::Lead(drill.other().name.clone()).attempt(world, 1, 500).await.ok();
    }
    Command::Rebalance.repeat(world).await;
    world.mark("rebalanced");
    let end = world.ledger.borrow().metadata.end();
    ensure!(
        is_balanced(&world.ledger.borrow().metadata, end),
        "a rebalance leaves {:?}",
        rows(world, "")
    );
    world.brokers.set(Activity::Writing);
    let slot = |variant| Slot { variant, machine: variant * 7 % 60, ..drill.slot };
    let calls = join_all((0..400).map(async |it| {
        sleep(it as u64 * 6 * MILLISECOND).await;
        if it % 7 == 0 {
            any_call(world, slot(it)).await
        } else {
            permits::FAMILY.any(world, slot(it)).await
        }
    }));
    let moves = async {
        for voter in voters(world) {
            move_one(world, voter, &slot(voter)).await;
        }
    };
    tokio::join!(calls, moves);
    world.brokers.set(Activity::Copying);
    sleep(SECOND).await;
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    Ok(())
}

/// The trash is emptied after a day. The audit of the directories objects if that happens earlier.
pub(super) async fn next_day(drill: &Drill<'_>) -> Result<(), String> {
    let (world, mut due) = (drill.world, Vec::new());
    if drill.slot.one_in("deletes", 2) {
        create(drill, "data-doomed", Value::Null).await;
        delete_topics(drill).await;
    }
    for machine in members(world) {
        let partitions = machine.node().and_then(|it| it.partitions()).ok_or("a node is down")?;
        let trash = partitions.plane().trashed().map_err(|e| e.to_string())?;
        due.extend(
            trash.into_iter().filter_map(|it| Some((machine, it.name, it.reason.ok()?.claim))),
        );
    }
    let is_true = |claim: &holdfast_partitions::guard::Claim| {
        let log = &world.ledger.borrow().metadata;
        holds(log.latest(), claim) && claim.copy().is_none_or(|it| !was_abandoned(log.latest(), it))
    };
    due.retain(|it| is_true(&it.2));
    // The day starts with the first pass that finds an entry.
    create(drill, &format!("empty-{}", drill.slot.number), Value::Null).await;
    world.executor.skip(23 * HOUR);
    sleep(3 * SECOND / 2).await;
    world.executor.skip(2 * HOUR);
    let is_gone = async || {
        for (machine, name, _) in due.iter().filter(|it| is_true(&it.2)) {
            ensure!(!names(machine, "trash").contains(name), "{} keeps {name}", machine.name);
        }
        follows_rules(world)
    };
    eventually(world, ("duties", WITHIN), is_gone).await;
    world.mark("day-passed");
    Ok(())
}
