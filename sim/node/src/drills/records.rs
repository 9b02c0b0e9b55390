//! Checks the brokers' records on the disks that survive a disaster.

use crate::check::acknowledged::{Acknowledged, Ids, ids, partition_of_row, served};
use crate::check::copies::names;
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::clients::broker::{Segments, copy_in, directory, machine_of};
use crate::world::World;
use crate::world::machine::Machine;
use holdfast_fsm::records::Assignment;
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;
use std::collections::BTreeSet;

/// The acknowledged records in a directory.
fn acknowledged_in(world: &World, copy: Option<Segments>) -> Ids {
    let records = world.records.borrow();
    ids(copy).into_iter().filter(|id| records.partition(*id).is_some()).collect()
}

/// The copies with records outside the trash, by the names of their directories.
pub(super) fn copies(world: &World, machine: &Machine) -> Vec<(String, Ids)> {
    let read = |name: String| {
        let records = acknowledged_in(world, copy_in(machine, "topics", &name));
        (!records.is_empty()).then_some((name, records))
    };
    names(machine, "topics").into_iter().filter_map(read).collect()
}

/// Nothing was deleted since the disaster, so the records of each of these copies still exist outside the trash.
pub(super) fn are_kept(
    world: &World,
    survivors: &[(String, Ids)],
    machines: [&Machine; 2],
) -> Result<(), String> {
    let found = machines.map(|it| copies(world, it)).concat();
    for (name, records) in survivors {
        let is_kept = found.iter().any(|(_, kept)| records.is_subset(kept));
        ensure!(is_kept, "the records {records:?} of {name} are not in {found:?}");
    }
    Ok(())
}

/// If the volume of a restored placement has survived, its node serves every acknowledged record. If the lost history
/// has moved the partition, the node may report it missing instead, but must not serve its trashed copy.
pub(super) fn are_served(
    world: &World,
    survivors: &[(String, Ids)],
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
    let acknowledged = world.records.borrow().owed(partition);
    let Some(lost) = lost.filter(|_| !acknowledged.is_empty() && row.stamp.epoch == 0) else {
        return Ok(());
    };
    let found = directory(world, row, &row.owner).map(|it| acknowledged_in(world, Some(it)));
    // The restored cluster may have completed a move that was in progress.
    if lost.stamp.incarnation <= row.stamp.incarnation && lost.forced_at == row.forced_at {
        let copies =
            machine.copies.borrow().as_ref().map(|it| it.of(&row.topic.name, row.partition));
        let is_open = copies.unwrap_or_default().iter().any(|it| it.state().is_writable());
        // Its node cannot know how a move ended that the lost history had started. So the copy must wait for the repair.
        let waits = machine.node().is_some_and(|it| it.report().has_lost(&row.stamp))
            && has_started_to_move(world, row);
        ensure!(
            (is_open || waits) && found.as_ref().is_some_and(|it| acknowledged.is_subset(it)),
            "{name} (open: {is_open}) has {found:?} of the records {acknowledged:?}"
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
            has_survived || found.is_some_and(|it| it.is_empty()),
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
    survivors: &[(String, Ids)],
    restored: &Log,
    rows: &[Assignment],
) -> Result<(), String> {
    for row in rows {
        ensure!(directory(world, row, &row.owner).is_some(), "{} has no directory", row.stamp.name);
    }
    for lost in world.ledger.borrow().metadata.latest().assignments() {
        let place = wanted(&lost, &lost.owner).next().map(|copy| Place::of(&copy).to_string());
        let Some((_, records)) = survivors.iter().find(|(name, _)| Some(name) == place.as_ref())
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
        let found = row.map(|row| served(world, row)).unwrap_or_default();
        ensure!(
            records.is_subset(&found),
            "{} has {found:?} of the records {records:?} in {place:?}",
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
    acknowledged: &Acknowledged,
    announced: &BTreeSet<String>,
    survivors: &[(String, Ids)],
    restored: &Log,
    rows: &[Assignment],
) -> Result<(), String> {
    let partition = partition_of_row;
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
        let found = row.map(|row| served(world, row)).unwrap_or_default();
        let owed = acknowledged.owed(partition(&old));
        ensure!(
            owed.is_subset(&found),
            "{} has {found:?} of the records {owed:?}, and no step has announced that",
            old.stamp.name
        );
    }
    Ok(())
}
