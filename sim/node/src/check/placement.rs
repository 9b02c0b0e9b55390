//! Checks each committed change of a partition's placement, and the removal of tombstones.

use super::ensure;
use super::ledger::Log;
use super::quorum::{service_time, truth};
use super::rights::texts;
use crate::clients::broker::machine_of;
use crate::world::{SECOND, World};
use holdfast_consensus::Micros;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;

/// The leader aborts a move whose target has been silent for this long, less the drift of clocks.
const ABORT_AFTER: Micros = 29 * SECOND;

/// The same for a paused owner whose move keeps failing.
const OWNER_ABORTS_AFTER: Micros = 14 * SECOND;

/// True if the operator wants the node with this name to own nothing.
pub(crate) fn drains(log: &Log, node: &str, index: u64) -> bool {
    let member = &log.record("partitions", index)["draining"][node]["member"];
    let mut members = log.configurations(index..=index).flat_map(|it| &it.names);
    members.any(|(id, name)| name == node && *member == id.to_string())
}

pub(crate) fn has_dead_broker(log: &Log, node: &str, index: u64) -> bool {
    let member = &log.record(&format!("brokers/record/{node}"), index)["member"];
    let mut members = log.configurations(index..=index).flat_map(|it| it.names.keys());
    members.any(|id| *member == id.0)
        && log.value(format!("_holdfast/brokers/lease/{node}").as_bytes(), index).is_none()
}

pub(crate) fn votes(log: &Log, node: &str, index: u64) -> bool {
    let mut members = log.configurations(index..=index);
    members.any(|it| it.names.iter().any(|(id, name)| name == node && it.is_voter(*id)))
}

/// The nodes that may get partitions.
fn eligible(log: &Log, at: u64) -> Vec<&String> {
    let names = log.configurations(at..=at).flat_map(|it| it.names.values());
    names
        .filter(|it| votes(log, it, at) && !drains(log, it, at) && !has_dead_broker(log, it, at))
        .collect()
}

/// The oldest state on which the last entry may have been planned, if all members have been healthy since then.
fn calm_since(world: &World, log: &Log) -> Option<u64> {
    let since = world.now().checked_sub(2 * service_time(world))?;
    let (truth, members) = (world.truth.borrow(), log.members());
    // A member that is being replaced has no machine, although its successor has the same name.
    let mut machines = members.names.keys().map(|id| truth.groups[0].machine_of(*id));
    let is_calm = truth.groups[0].reconfigured_at < since
        && machines.all(|it| it.is_some_and(|it| truth.works(0, it, since)));
    present_since(world, log, since).filter(|_| is_calm)
}

/// The index at this time, if the volumes of all its placements exist.
fn present_since(world: &World, log: &Log, since: Micros) -> Option<u64> {
    let is_present = |row: &Assignment| {
        [&row.owner, holder(row)].iter().all(|it| machine_of(world, it).is_some())
    };
    let first = log.end_at(since);
    log.model(first).assignments().iter().all(is_present).then_some(first)
}

/// The owner once the move is complete.
fn holder(row: &Assignment) -> &Owner {
    row.target.as_ref().map_or(&row.owner, |it| &it.owner)
}

fn load(rows: &[Assignment], node: &str) -> usize {
    rows.iter().filter(|it| holder(it).node == node).count()
}

/// The partitions on a node that `row` should avoid: those that stay there, and those that leave.
fn conflicts(log: &Log, at: u64, rows: &[Assignment], row: &Assignment, node: &str) -> [usize; 2] {
    let (mut links, rule) =
        (log.model(at).links(), &log.record("members", at)["separate_children"]);
    links.retain(|it| *rule == true || it.stamp.incarnation == it.child.incarnation);
    let feeds = |a: &Assignment, b: &Assignment| {
        links.iter().any(|it| it.parent == a.topic && it.child == b.topic)
    };
    let linked = rows
        .iter()
        .filter(|it| it.partition == row.partition && (feeds(it, row) || feeds(row, it)));
    let leaving = linked.clone().filter(|it| it.target.is_some() && it.owner.node == node);
    [linked.filter(|it| holder(it).node == node).count(), leaving.count()]
}

/// True if a pass over the state `at` may choose the node of this row, after the choices that were committed since.
fn is_best(log: &Log, at: u64, new: &Assignment) -> bool {
    let (mut rows, is_move) = (log.model(at).assignments(), new.target.is_some());
    for index in at + 1..log.end() {
        let is_chosen = |it: &Assignment| {
            it.target.is_some() == is_move
                && it.target.as_ref().map_or(&it.stamp, |it| &it.stamp).incarnation == index
        };
        for row in log.model(index).assignments().into_iter().filter(is_chosen) {
            rows.retain(|it| it.stamp != row.stamp);
            rows.push(row);
        }
    }
    let cost = |node: &String| {
        let owned = rows.iter().filter(|it| it.owner.node == *node).count();
        (conflicts(log, at, &rows, new, node), if is_move { load(&rows, node) } else { owned })
    };
    let (from, chosen) = (&new.owner.node, cost(&holder(new).node));
    match is_move && !drains(log, from, at) {
        true => chosen.0 == [0, 0] && chosen.1 + 1 < load(&rows, from),
        false => eligible(log, at).into_iter().all(|node| chosen <= cost(node)),
    }
}

/// True if one of the fullest nodes cannot narrow a gap without a conflict.
pub(crate) fn is_balanced(log: &Log, at: u64) -> bool {
    let (rows, nodes) = (log.model(at).assignments(), eligible(log, at));
    let Some(most) = nodes.iter().map(|it| load(&rows, it)).max() else { return true };
    let can_move = |row| {
        nodes
            .iter()
            .any(|to| load(&rows, to) + 1 < most && conflicts(log, at, &rows, row, to) == [0, 0])
    };
    let mut fullest = nodes.iter().filter(|it| load(&rows, it) == most);
    fullest.any(|node| !rows.iter().any(|row| row.owner.node == **node && can_move(row)))
}

pub(super) fn on_goals(world: &World, log: &Log) -> Result<(), String> {
    let runs = |at| log.record("partitions", at)["rebalance"] == true;
    if let Some(first) = calm_since(world, log).filter(|_| runs(log.end() - 1) && !runs(log.end()))
    {
        let is_done = (first..log.end()).any(|at| runs(at) && is_balanced(log, at));
        ensure!(is_done, "a rebalance has ended with {:?}", log.latest().assignments());
    }
    Ok(())
}

/// Checks a rebalance that is reported as done. A new leader first hears from the members, so an election is no excuse.
pub(crate) fn on_rebalanced(world: &World, log: &Log, begun: Micros) -> Result<(), String> {
    let since = begun.saturating_sub(2 * service_time(world));
    if let Some(first) =
        present_since(world, log, since).filter(|_| truth(world).is_faultless(since))
    {
        world.mark("rebalanced");
        let is_done = (first..=log.end()).any(|at| is_balanced(log, at));
        ensure!(is_done, "a rebalance leaves {:?}", log.latest().assignments());
    }
    Ok(())
}

/// True if the owner's volume is destroyed, or has been silent for long enough since it got the partition.
fn was_silent(world: &World, log: &Log, row: &Assignment) -> bool {
    let lost_at = |machine: usize| world.truth.borrow().groups[0].replicas[machine].lost_at;
    machine_of(world, &row.owner)
        .is_none_or(|it| log.end_at(lost_at(it.number)) >= row.stamp.incarnation)
}

fn was_misplaced(world: &World, row: &Assignment) -> bool {
    let misplaced = &world.intents.borrow().misplaced;
    wanted(row, &row.owner).any(|copy| misplaced.contains(&Place::of(&copy).dir()))
}

/// A volume that has returned stops counting as lost, or its next short outage would cost its records.
pub(super) fn withdraws_losses(world: &World) -> Result<(), String> {
    let (truth, log) = (truth(world), &world.ledger.borrow().metadata);
    let since = world.now().saturating_sub(SECOND + 2 * service_time(world));
    for machine in world.machines.iter().filter(|it| truth.works(0, it.number, since)) {
        let Some(Owner { node, volume }) = &*machine.owner.borrow() else { continue };
        let mut goals = log.records("partitions", log.end_at(since));
        let is_lost = goals.all(|it| {
            texts(&it["draining"][node]["lost_disks"]).any(|it| it == volume.to_string())
        });
        ensure!(
            !is_lost || !votes(log, node, log.end_at(since)),
            "the volume of {node} has returned, but still counts as lost"
        );
    }
    Ok(())
}

/// Every voter has taken part in a rebalance, if the rules ask for that.
pub(super) fn has_met_goals(log: &Log) -> Result<(), String> {
    let (goals, nodes) = (log.record("partitions", log.end()), eligible(log, log.end()));
    let is_wanted = log.record("members", log.end())["rebalance_on_join"] == true;
    for (id, name) in log.members().names.iter().filter(|it| is_wanted && nodes.contains(&it.1)) {
        ensure!(texts(&goals["rebalanced"]).any(|it| it == id.to_string()), "{name} has no share");
    }
    Ok(())
}

pub(super) fn on_commit(world: &World, log: &Log) -> Result<(), String> {
    let (before, after) = (log.model(log.end() - 1), log.latest());
    let is_reaping = log.records("members", 0).any(|rules| rules["keep_tombstones_ms"] == 1);
    ensure!(
        is_reaping || after.tombstones() >= before.tombstones(),
        "a tombstone was removed before its retention had passed"
    );
    let rows = before.assignments();
    for new in after.assignments().iter().filter(|row| !rows.contains(row)) {
        let old = rows.iter().find(|it| (&it.topic, it.partition) == (&new.topic, new.partition));
        check(world, log, old, new)
            .map_err(|why| format!("{}/{} {why}", new.topic.name, new.partition))?;
    }
    Ok(())
}

/// A leader plans on a state that has the row's previous version. After a fault it may have nothing later.
fn check(
    world: &World,
    log: &Log,
    old: Option<&Assignment>,
    new: &Assignment,
) -> Result<(), String> {
    let (intents, partition) = (world.intents.borrow(), (new.topic.name.clone(), new.partition));
    let is_eligible = |node: &String, at| eligible(log, at).contains(&node);
    let (calm, first) =
        (calm_since(world, log), old.map_or(&new.topic, |it| &it.stamp).incarnation);
    let planned = first.max(calm.unwrap_or(0))..log.end();
    // A pass also counts its choices that a deletion or the operator has made void.
    let exists = |stamp| log.latest().topics().iter().any(|it| it.topic.stamp == stamp);
    let lasts = |at| log.model(at).topics().into_iter().map(|it| it.topic.stamp).all(exists);
    let is_choice = old.is_none() || new.target.is_some() && intents.moves.is_empty();
    if is_choice && calm.is_some() && planned.clone().all(lasts) {
        world.mark("placed-evenly");
        ensure!(
            planned.clone().rev().any(|at| is_best(log, at, new)),
            "has a better node than {new:?}"
        );
    }
    let from = &old.unwrap_or(new).owner.node;
    let Some(old) = old else {
        ensure!(
            planned.clone().any(|at| is_eligible(from, at)),
            "was assigned to ineligible {from}"
        );
        return Ok(());
    };
    let serves_goal = planned.clone().any(|at| {
        let goals = log.record("partitions", at);
        goals["rebalance"] == true || goals["draining"][from].is_object()
    });
    match (&old.target, &new.target) {
        (None, Some(target)) => {
            let (to, is_asked) = (&target.owner.node, intents.moves.contains(&partition));
            ensure!(is_asked || serves_goal, "moves from {from} unasked");
            let may_take = |at| is_eligible(to, at) || is_asked && !drains(log, to, at);
            ensure!(planned.clone().any(may_take), "moves to {to}, which must get no partition");
        }
        (Some(target), None) if new.stamp == old.stamp => {
            let (to, started) = (&target.owner.node, target.stamp.incarnation);
            let mut since = started..log.end();
            let is_asked = [None, Some(started)]
                .into_iter()
                .any(|of| intents.aborts.contains(&(partition.clone(), of)));
            let age = log.step(started).map_or(0, |it| world.now() - it.at);
            let gives_up = age >= OWNER_ABORTS_AFTER && new.topic.name.starts_with("data");
            let has_failed =
                age >= ABORT_AFTER || since.clone().any(|at| has_dead_broker(log, to, at));
            let drains = since.any(|at| log.record("partitions", at)["draining"][to].is_object());
            ensure!(
                is_asked || drains || gives_up || serves_goal && has_failed,
                "stopped moving to {to} without a reason"
            );
        }
        // A repair has adopted the copy from the trash before its node restored it. It gives up no records.
        _ if new.forced_at > old.forced_at
            && new.owner == old.owner
            && was_misplaced(world, old) => {}
        _ if new.forced_at.is_some() && new.forced_at != old.forced_at => {
            ensure!(
                intents.lost.contains(from) && calm.is_none() && was_silent(world, log, old),
                "moved without the records of {from}, which is not lost"
            );
            world.records.borrow_mut().abandon(old);
            world.mark("move-forced");
        }
        (Some(_), None) => crate::nemesis::after_move(world, &old.owner),
        _ => {}
    }
    Ok(())
}
