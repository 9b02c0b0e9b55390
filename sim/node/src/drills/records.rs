//! Checks the brokers' records on the disks that survive a disaster.

use crate::check::copies::{names, partition_of};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::clients::broker::{RECORDS, directory, machine_of, number};
use crate::world::World;
use crate::world::machine::{DATA_DIR, Machine};
use holdfast_fsm::records::Assignment;
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;
use std::collections::{BTreeMap, BTreeSet};

/// The copies with records outside the trash, by the names of their directories.
pub(super) fn copies(machine: &Machine) -> Vec<(String, u64)> {
    let count = |name: &str| {
        number(&machine.disk().within(&format!("{DATA_DIR}/data/topics/{name}")).ok()?, RECORDS)
    };
    let all = names(machine, "topics").into_iter();
    all.filter_map(|name| count(&name).filter(|it| *it > 0).map(|count| (name, count))).collect()
}

/// Nothing was deleted since the disaster, so each of these copies still exists, or a copy that is at least as long.
pub(super) fn are_kept(survivors: &[(String, u64)], machines: [&Machine; 2]) -> Result<(), String> {
    let found = machines.map(copies).concat();
    for (name, count) in survivors {
        let is_kept =
            found.iter().any(|it| partition_of(&it.0) == partition_of(name) && it.1 >= *count);
        ensure!(is_kept, "the {count} records of {name} are not in {found:?}");
    }
    Ok(())
}

/// If the volume of a restored placement has survived, its node serves every acknowledged record. If the lost history
/// has moved the partition, the node may report it missing instead, but must not serve its trashed copy.
pub(super) fn are_served(
    world: &World,
    survivors: &[(String, u64)],
    row: &Assignment,
) -> Result<(), String> {
    let has_volume =
        |it: &&Machine| it.owner.borrow().as_ref().is_some_and(|it| it.volume == row.owner.volume);
    let Some(machine) = world.machines.iter().find(has_volume) else { return Ok(()) };
    let (name, partition) = (&row.stamp.name, (row.topic.incarnation, row.partition));
    ensure!(
        machine_of(world, &row.owner).is_some(),
        "{name} has not followed its volume to {}",
        machine.name
    );
    let lost = world.ledger.borrow().metadata.latest().assignments();
    let lost = lost.iter().find(|it| (it.topic.incarnation, it.partition) == partition);
    let acknowledged = world.records.borrow().get(&partition).copied();
    let Some(lost) = lost.filter(|_| acknowledged.is_some() && row.stamp.epoch == 0) else {
        return Ok(());
    };
    let found = directory(world, row, &row.owner).map(|it| number(&it, RECORDS));
    // The restored cluster may have completed a move that was in progress.
    if lost.stamp.incarnation <= row.stamp.incarnation && lost.forced_at == row.forced_at {
        let copies =
            machine.copies.borrow().as_ref().map(|it| it.of(&row.topic.name, row.partition));
        let is_open = copies.unwrap_or_default().iter().any(|it| it.state().is_writable());
        // Its node cannot know how a move ended that the lost history had started. So the copy must wait for the repair.
        let waits = machine.node().is_some_and(|it| it.report().has_lost(&row.stamp))
            && has_started_to_move(world, row);
        ensure!(
            (is_open || waits) && found >= Some(acknowledged),
            "{name} (open: {is_open}) has {found:?} of {acknowledged:?} records"
        );
        world.mark("records-restored");
    } else if found.is_none() {
        ensure!(
            machine.node().is_some_and(|it| it.report().has_lost(&row.stamp)),
            "{name} is not reported missing"
        );
    } else {
        let started = world.ledger.borrow().metadata.model(row.stamp.incarnation).assignments();
        let source = started.iter().find(|it| (it.topic.incarnation, it.partition) == partition);
        let has_survived = source.into_iter().chain([row]).any(|it| {
            let placement = format!("-m{:x}.0-", it.stamp.incarnation);
            survivors.iter().any(|it| it.0.contains(&placement))
        });
        ensure!(
            has_survived || found <= Some(Some(0)),
            "{name} is served from a copy that had moved away"
        );
    }
    Ok(())
}

fn has_started_to_move(world: &World, row: &Assignment) -> bool {
    let log = &world.ledger.borrow().metadata;
    let is_moving =
        |it: &Assignment| it.stamp.incarnation == row.stamp.incarnation && it.target.is_some();
    (row.stamp.incarnation..=log.end())
        .any(|index| log.model(index).assignments().iter().any(is_moving))
}

/// Every partition has a directory. If the copy of its last owner in the lost history has survived, it has those records.
pub(super) fn are_repaired(
    world: &World,
    survivors: &[(String, u64)],
    restored: &Log,
    rows: &[Assignment],
) -> Result<(), String> {
    for row in rows {
        ensure!(directory(world, row, &row.owner).is_some(), "{} has no directory", row.stamp.name);
    }
    for lost in world.ledger.borrow().metadata.latest().assignments() {
        let place = wanted(&lost, &lost.owner).next().map(|copy| Place::of(&copy).to_string());
        let Some((_, count)) = survivors.iter().find(|(name, _)| Some(name) == place.as_ref())
        else {
            continue;
        };
        let incarnation_at = |index| {
            let whole = restored.model(index).topic(&lost.topic.name)?;
            Some(whole.topic.stamp.incarnation)
        };
        let created = lost.topic.incarnation;
        let is_superseded = match incarnation_at(restored.end()) {
            Some(current) => current != created,
            // A recovery also applies a deletion that was never committed.
            None => incarnation_at(created) == Some(created),
        };
        if is_superseded {
            continue;
        }
        let row = rows.iter().find(|row| row.stamp.name == lost.stamp.name);
        let found = row.and_then(|row| number(&directory(world, row, &row.owner)?, RECORDS));
        ensure!(
            found >= Some(*count),
            "{} has {found:?} of the {count} records in {place:?}",
            lost.stamp.name
        );
        if row.is_some_and(|row| row.stamp.epoch != 0) {
            world.mark("records-repaired");
        }
    }
    Ok(())
}

/// Each partition of the restored state has its acknowledged records, or a step has `announced` their loss.
pub(super) fn no_loss_is_silent(
    world: &World,
    acknowledged: &BTreeMap<(u64, u32), u64>,
    announced: &BTreeSet<String>,
    survivors: &[(String, u64)],
    restored: &Log,
    rows: &[Assignment],
) -> Result<(), String> {
    let partition = |row: &Assignment| (row.topic.incarnation, row.partition);
    let lost = world.ledger.borrow().metadata.latest().assignments();
    for old in restored.latest().assignments() {
        // A forced move leaves no trace on its source, so only the disk of its target can reveal it.
        let has_survived = |row: &Assignment| {
            let places =
                Vec::from_iter(wanted(row, &row.owner).map(|it| Place::of(&it).to_string()));
            survivors.iter().any(|(name, _)| places.contains(name))
        };
        let mut last = lost.iter().filter(|it| partition(it) == partition(&old));
        let is_traceable = last.any(|it| it.forced_at == old.forced_at || has_survived(it));
        if !is_traceable || announced.contains(&old.stamp.name) {
            continue;
        }
        let row = rows.iter().find(|row| partition(row) == partition(&old));
        let found = row.and_then(|row| number(&directory(world, row, &row.owner)?, RECORDS));
        let count = acknowledged.get(&partition(&old)).copied();
        ensure!(
            found >= count,
            "{} has {found:?} of {count:?} records, and no step has announced that",
            old.stamp.name
        );
    }
    Ok(())
}
