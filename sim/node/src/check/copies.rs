//! Audits the directories of partitions: their tombstones, their time in the trash, and that old copies go in the end.

use super::acknowledged::{are_at_owner, ids, partition_of_row, served};
use super::ensure;
use super::finish::members;
use crate::clients::broker::{copy_in, directory, machine_of};
use crate::clients::operator::is_archived;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_fsm::records::{Assignment, CopyStamp, Stamp};
use holdfast_log::Disk;
use holdfast_node::node::copy::wanted;
use holdfast_partitions::guard::Claim;
use holdfast_partitions::plane::Place;
use holdfast_sim::model::{Model, Resource};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The trash keeps its entries for a day, less the drift of clocks.
const KEPT_FOR: Micros = 86_000 * SECOND;

pub(crate) fn resource(stamp: &Stamp) -> Resource {
    Resource { kind: stamp.kind, name: stamp.name.clone(), incarnation: stamp.incarnation }
}

/// The topics, links, placements and moves of a state.
pub(crate) fn live(model: &Model) -> Vec<Stamp> {
    let mut all = Vec::from_iter(model.topics().into_iter().map(|it| it.topic.stamp));
    all.extend(model.links().into_iter().map(|it| it.stamp));
    for row in model.assignments() {
        all.extend([row.stamp].into_iter().chain(row.target.map(|it| it.stamp)));
    }
    all
}

/// True if a state justifies a claim about this cluster. No state does for a copy of a live topic.
pub(crate) fn holds(model: &Model, claim: &Claim) -> bool {
    let is_gone = |stamp| model.deleted_at(&resource(stamp)).is_some();
    match claim {
        Claim::Gone(stamp) => is_gone(stamp),
        Claim::CopyGone(copy) => is_gone(&copy.topic),
        Claim::MovedAway { .. } => false,
        Claim::Current { attachment, file } => {
            let is_older =
                |it: &Stamp| it.name == attachment.name && it.incarnation <= attachment.incarnation;
            file.as_ref().is_none_or(is_older)
                && model.links().iter().any(|it| resource(&it.stamp) == resource(attachment))
        }
    }
}

/// True if the copy is its partition's owner, or the target of its move.
fn is_in_use(model: &Model, copy: &CopyStamp) -> bool {
    live(model).iter().any(|it| resource(it) == resource(&copy.placed))
}

/// True if a copy in this area must go: its topic is deleted, or its move has ended and neither a lost owner nor an
/// alarm after a mistake explains why it should stay.
pub(crate) fn must_go(world: &World, machine: &Machine, area: &str, copy: &CopyStamp) -> bool {
    let log = &world.ledger.borrow().metadata;
    let partition = (copy.topic.incarnation, copy.partition);
    let rows = log.latest().assignments();
    let Some(row) = rows.iter().find(|row| partition_of_row(row) == partition) else {
        return holds(log.latest(), &Claim::CopyGone(copy.clone()));
    };
    let records = world.records.borrow();
    let stored = ids(copy_in(machine, area, &Place::of(copy).to_string()));
    let has_lost_records =
        records.has_lost_an_owner(partition) && !stored.is_subset(&served(world, row));
    let name = Place::of(copy).to_string();
    let has_alarm =
        machine.node().is_some_and(|it| it.partition_alarms().quarantined.contains(&name));
    // A copy that was back in place since yesterday has its day in the trash before it.
    let is_explained = records.has_mistake(partition) && (has_alarm || area == "trash");
    !is_in_use(log.latest(), copy) && !is_explained && !has_lost_records
}

/// The part of a directory's name that all copies of its partition share.
pub(crate) fn partition_of(name: &str) -> &str {
    name.split_once("-m").map_or(name, |(partition, _)| partition)
}

/// The names in `data/topics` or `data/trash`.
pub(crate) fn names(machine: &Machine, area: &str) -> Vec<String> {
    machine.disk().list(&format!("{DATA_DIR}/data/{area}")).unwrap_or_default()
}

/// Checks the directories of all members again and again.
pub(crate) async fn audit(world: Rc<World>) {
    let (mut trash, mut last_copies, mut previous) = (BTreeMap::new(), BTreeMap::new(), 0);
    while !world.ledger.borrow().is_closed {
        let rows = world.ledger.borrow().metadata.latest().assignments();
        world.check("no-data-loss", rows.iter().try_for_each(|row| are_at_owner(&world, row)));
        world.check("no-data-loss", keeps_last_copies(&world, &rows, &mut last_copies));
        for machine in members(&world) {
            let seen = trash.entry((machine.number, machine.generation.get())).or_default();
            let of = |why| format!("{} {why}", machine.name);
            world.check("tombstones", has_tombstones(&world, machine).map_err(of));
            world.check("no-data-loss", keeps_trash(&world, machine, (seen, previous)).map_err(of));
            world.check("durable-order", is_durable(machine).map_err(of));
        }
        previous = world.now();
        sleep(250 * MILLISECOND).await;
    }
}

/// A move's target has the last copy once the owner's volume is destroyed. Until the topic is deleted or the target takes
/// over, that directory never goes to the trash. `known` maps such directories to their topics.
fn keeps_last_copies(
    world: &World,
    rows: &[Assignment],
    known: &mut BTreeMap<String, Stamp>,
) -> Result<(), String> {
    for row in rows {
        let name = |owner| wanted(row, owner).map(|it| Place::of(&it).to_string());
        name(&row.owner).for_each(|it| drop(known.remove(&it)));
        if let Some(to) = row.target.as_ref().filter(|_| machine_of(world, &row.owner).is_none())
            && !ids(directory(world, row, &to.owner)).is_empty()
        {
            known.extend(name(&to.owner).map(|it| (it, row.topic.clone())));
        }
    }
    known.retain(|_, topic| rows.iter().any(|row| row.topic == *topic));
    let trashed =
        members(world).flat_map(|it| names(it, "trash")).find(|it| known.contains_key(it));
    ensure!(trashed.is_none(), "the last copy {trashed:?} is in the trash");
    Ok(())
}

/// Without its topic's tombstone, a directory could never be removed.
fn has_tombstones(world: &World, machine: &Machine) -> Result<(), String> {
    let log = &world.ledger.borrow().metadata;
    let is_member = log.members().names.values().any(|name| *name == machine.name);
    for name in ["topics", "trash"].into_iter().flat_map(|area| names(machine, area)) {
        let topic = u64::from_str_radix(&name[..16], 16).ok().filter(|_| is_member);
        ensure!(topic.is_none_or(|it| log.latest().knows_topic(it)), "needs one for {name}");
    }
    Ok(())
}

/// No copy that is in use enters the trash, and everything stays for a day unless it is restored.
/// New entries have appeared since the `previous` audit.
fn keeps_trash(
    world: &World,
    machine: &Machine,
    (seen, previous): (&mut BTreeMap<String, Micros>, Micros),
) -> Result<(), String> {
    let (mut trash, log) = (names(machine, "trash"), &world.ledger.borrow().metadata);
    // After a failed sync, a note may be lost.
    let has_notes = machine.excused_until.get() == 0;
    trash.retain(|it| !it.ends_with("reason") || has_notes && it.starts_with("note"));
    for (name, since) in seen.extract_if(.., |name, _| !trash.contains(name)) {
        let is_due = world.now() >= since + KEPT_FOR || !has_notes && name.starts_with("note");
        // A forced placement adopts an older copy under its own name.
        let mut others = names(machine, "topics").into_iter().chain(trash.clone());
        let is_live = others.any(|it| partition_of(&it) == partition_of(&name));
        ensure!(is_due || is_live || is_archived(machine, &name), "has removed {name} early");
    }
    let partitions = machine.node().and_then(|it| it.partitions());
    let entries = partitions.filter(|_| trash.len() > seen.len()).map(|it| it.plane().trashed());
    for entry in entries.into_iter().flatten().flatten().filter(|it| trash.contains(&it.name)) {
        if !seen.contains_key(&entry.name)
            && let (Some(Ok(copy)), Ok(_)) = (entry.copy, entry.reason)
        {
            let is_excused = machine.is_excused(world.now());
            ensure!(is_excused || !is_in_use(log.latest(), &copy), "has trashed {}", entry.name);
        }
        seen.entry(entry.name).or_insert(previous);
    }
    Ok(())
}

/// Between two jobs, every stamp and every reason is durable, unless a sync has failed.
fn is_durable(machine: &Machine) -> Result<(), String> {
    let is_open = machine.node().is_some_and(|it| it.partitions().is_some());
    for area in ["topics", "trash"] {
        let (names, dir) = (names(machine, area), format!("{DATA_DIR}/data/{area}"));
        if is_open && machine.excused_until.get() == 0 && !names.is_empty() {
            let synced = machine.disk().synced(&[&dir]).files();
            for path in names.iter().map(|name| format!("{dir}/{name}")) {
                let file = synced.get(&path).or_else(|| synced.get(&format!("{path}/stamp")));
                ensure!(file.is_some_and(|it| !it.is_empty()), "has not synced {path}");
            }
        }
    }
    Ok(())
}

/// The machine has no copy that it may remove, no cursor that it never could, and no trash from more than a day ago.
pub(crate) fn is_swept(world: &World, machine: &Machine) -> Result<(), String> {
    let partitions = machine.node().and_then(|it| it.partitions()).ok_or("a node is starting")?;
    let log = &world.ledger.borrow().metadata;
    let (model, yesterday) =
        (log.latest(), log.model(log.end_at(world.now().saturating_sub(KEPT_FOR))));
    for entry in partitions.plane().trashed().map_err(|e| e.to_string())? {
        let Ok(claim) = entry.reason.map(|it| it.claim) else { continue };
        let is_due = match claim.copy() {
            Some(copy) => must_go(world, machine, "trash", copy),
            None => holds(model, &claim) && holds(yesterday, &claim),
        };
        let is_old = machine.old_trash.borrow().contains(&entry.name);
        ensure!(!is_old || !is_due, "{} keeps {} in the trash", machine.name, entry.name);
    }
    for found in partitions.plane().list().map_err(|e| e.to_string())? {
        let copy = found.stamp.map_err(|e| e.to_string())?;
        for (_, cursor) in partitions.plane().cursors(&copy).map_err(|e| e.to_string())? {
            let current = Claim::Current { attachment: cursor.attachment.clone(), file: None };
            let is_known = holds(model, &current) || holds(model, &Claim::Gone(cursor.attachment));
            ensure!(is_known, "{} lacks the tombstone for {current:?}", machine.name);
        }
        let is_due = must_go(world, machine, "topics", &copy);
        ensure!(!is_due, "{} keeps the old copy {}", machine.name, found.place);
    }
    Ok(())
}
