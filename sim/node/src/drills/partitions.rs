//! Drills for placement, moves and the trash.

use super::{Drill, insist};
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, follows_rules, is_placed, members, settle};
use crate::clients::broker::{Activity, complete, places};
use crate::clients::operator::{Command, drain, resume, voters};
use crate::clients::request::{Request, body};
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_fsm::DeleteTopic;
use holdfast_fsm::records::Assignment;
use holdfast_service::{Context, Need, Service};
use serde_json::{Value, json};

const HOUR: Micros = 3_600 * SECOND;

fn rows(world: &World, topic: &str) -> Vec<Assignment> {
    let mut rows = world.ledger.borrow().metadata.latest().assignments();
    rows.retain(|row| row.topic.name.starts_with(topic));
    rows
}

/// Creates a topic with a partition for each voter, and lets the brokers write to it.
async fn create(drill: &Drill<'_>, name: &str, link: Value) -> String {
    let (world, name) = (drill.world, format!("{name}-{}", drill.slot.number));
    let new = json!({ "name": name, "partitions": drill.voters, "link": link });
    let create = async || {
        let (request, new) =
            (Request::by_owner(world, drill.machine.number, Need::Recent), body(new.clone()));
        match request
            .send(async move |service: &Service, cx: Context| {
                service.create_topic(&cx, new, b"", None).await
            })
            .await
        {
            Err(error) if error.code != "topic_exists" => Err(error.message),
            _ => Ok(()),
        }
    };
    eventually(world, ("progress", WITHIN), create).await;
    eventually(world, ("placement", 5 * SECOND), async || is_placed(world)).await;
    world.brokers.set(Activity::Writing);
    sleep(400 * MILLISECOND).await;
    world.brokers.set(Activity::Copying);
    name
}

/// A partition with records on the drill's node, and the node to which it can move.
async fn partition_with_records(drill: &Drill<'_>) -> Option<Command> {
    let topic = create(drill, "data-drill", Value::Null).await;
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
            // A delayed abort of an earlier move leaves the current one alone.
            for row in rows(world, "").into_iter().filter(|row| row.target.is_some()).take(1) {
                Command::Abort((row.topic.name, row.partition), Some(1)).repeat(world).await;
            }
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

/// A move is aborted and started again. Delayed messages about the first move do not affect the second.
pub(super) async fn aborted_move(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    let Some(Command::Move { partition, to, .. }) = partition_with_records(drill).await else {
        return Ok(());
    };
    world.brokers.set(Activity::Stopped);
    let start = Command::Move { partition: partition.clone(), to, lost: false };
    let running = || {
        let row = rows(world, &partition.0).into_iter().find(|it| it.partition == partition.1)?;
        Some(row.target?.stamp.incarnation)
    };
    let begin = async || {
        start.intend(world);
        insist(world, &start, 100 * MILLISECOND).await;
        running()
    };
    if let Some(first) = begin().await {
        let of = drill.slot.pick("named", &[None, Some(first)]);
        Command::Abort(partition.clone(), of).repeat(world).await;
        ensure!(running() != Some(first), "the move {first} was aborted, but continues");
        let second = if drill.slot.one_in("again", 2) { begin().await } else { None };
        let request = Request::by_owner(world, drill.other().number, Need::Recent);
        complete(request, partition.clone(), first, 0).await;
        Command::Abort(partition.clone(), Some(first)).repeat(world).await;
        ensure!(second.is_none() || running() == second, "the move {first} has ended {second:?}");
        world.mark("move-aborted");
    }
    world.brokers.set(Activity::Copying);
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    Ok(())
}

/// New partitions and a rebalance spread the load evenly, and a child avoids the nodes of its parent.
pub(super) async fn spread(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    drain(world, drill.machine.number, false).await;
    let parent = create(drill, "data-parent", Value::Null).await;
    resume(world, drill.machine.number).await;
    let child = create(drill, "child", json!({ "parent": parent })).await;
    let is_apart = || {
        let mut pairs = rows(world, &parent).into_iter().zip(rows(world, &child));
        pairs.all(|(parent, child)| parent.owner != child.owner)
    };
    ensure!(is_apart(), "{child} shares a node with its parent: {:?}", rows(world, ""));
    // A new leader must first hear from the members.
    if drill.slot.one_in("new leader", 2) {
        Command::Lead(drill.other().name.clone()).attempt(world, 1, 500).await.ok();
    }
    Command::Rebalance.repeat(world).await;
    world.mark("rebalanced");
    let all = rows(world, "");
    let count = |voter: usize| {
        all.iter().filter(|row| row.owner.node == world.machines[voter].name).count()
    };
    let counts = Vec::from_iter(voters(world).into_iter().map(count));
    let is_even = counts.iter().all(|one| counts.iter().all(|other| one.abs_diff(*other) <= 1));
    ensure!(
        is_even && is_apart(),
        "a rebalance is done, but the nodes own {counts:?} partitions: {all:?}"
    );
    Ok(())
}

/// A deleted topic stays in the trash for a day, and is then removed.
pub(super) async fn next_day(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    let name = create(drill, "data-doomed", Value::Null).await;
    let incarnation = rows(world, &name).first().map(|row| row.topic.incarnation);
    let copies = || {
        members(world)
            .flat_map(|it| places(it, "trash"))
            .filter(|it| Some(*it) == incarnation)
            .count()
    };
    let request = Request::by_owner(world, drill.machine.number, Need::Recent);
    let delete = DeleteTopic { name, incarnation };
    if request
        .send(async |service: &Service, cx: Context| service.delete_topic(&cx, delete).await)
        .await
        .is_err()
    {
        return Ok(());
    }
    eventually(world, ("placement", WITHIN), async || is_placed(world)).await;
    sleep(SECOND / 2).await;
    let trashed = copies();
    world.executor.skip(23 * HOUR);
    sleep(3 * SECOND / 2).await;
    ensure!(
        trashed > 0 && copies() == trashed,
        "{} of {trashed} copies are in the trash after 23 hours",
        copies()
    );
    world.executor.skip(2 * HOUR);
    let is_gone = async || {
        ensure!(copies() == 0, "the trash is not emptied");
        follows_rules(world)
    };
    eventually(world, ("duties", WITHIN), is_gone).await;
    world.mark("day-passed");
    Ok(())
}
