//! Checks each committed change of a partition's placement, and the removal of tombstones.

use super::ensure;
use super::ledger::Log;
use crate::world::{SECOND, World};
use holdfast_consensus::Micros;
use holdfast_fsm::records::Assignment;

/// The leader aborts a move whose target has been silent for this long, less the drift of clocks.
const ABORT_AFTER: Micros = 29 * SECOND;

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

/// A leader plans on a state that has the row's previous version, and perhaps nothing later.
fn check(
    world: &World,
    log: &Log,
    old: Option<&Assignment>,
    new: &Assignment,
) -> Result<(), String> {
    let (intents, partition) = (world.intents.borrow(), (new.topic.name.clone(), new.partition));
    let is_eligible = |node, at| {
        votes(log, node, at) && !drains(log, node, at) && !has_dead_broker(log, node, at)
    };
    let Some(old) = old else {
        let node = &new.owner.node;
        ensure!(
            (new.topic.incarnation..log.end()).any(|at| is_eligible(node, at)),
            "was assigned to {node}, which drains, has a dead broker or is no voter"
        );
        return Ok(());
    };
    let (from, planned) = (&old.owner.node, old.stamp.incarnation..log.end());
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
            let is_old = log.step(started).is_some_and(|it| world.now() - it.at >= ABORT_AFTER);
            let has_failed = is_old || since.clone().any(|at| has_dead_broker(log, to, at));
            let drains = since.any(|at| log.record("partitions", at)["draining"][to].is_object());
            ensure!(
                is_asked || drains || serves_goal && has_failed,
                "stopped moving to {to} without a reason"
            );
        }
        _ if new.forced_at.is_some() && new.forced_at != old.forced_at => {
            ensure!(
                intents.lost.contains(from),
                "moved without the records of {from}, which is not lost"
            );
            world.records.borrow_mut().remove(&(new.topic.incarnation, new.partition));
            world.mark("move-forced");
        }
        _ => {}
    }
    Ok(())
}
