//! Judges every step in which records leave a node's directories.
//!
//! No node removes the last instance of an acknowledged record of a live topic, and none moves the last instance outside
//! the trash into it. Only durable instances count. A loss by a disk, a broker or an operator is not the node's.

use super::acknowledged::{Id, Ids, ids};
use crate::clients::broker::Segments;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{ProcessId, SECOND, World};
use holdfast_consensus::Micros;
use holdfast_log::{Disk, MemDisk};
use std::collections::BTreeMap;

/// A node cannot know of a loss that follows its comparison. Faults may delay it for this long until it moves the copy to
/// the trash. A permanent removal has no such excuse, because the simulator loses nothing just before one.
const UNNOTICED_FOR: Micros = 30 * SECOND;

/// The records on one machine.
#[derive(Clone, Default)]
pub(super) struct Instances {
    /// Those in `data/topics`.
    pub(super) live: Ids,
    trashed: Ids,
}

impl Instances {
    pub(super) fn on(machine: &Machine) -> Self {
        Self::read(machine, &machine.disk())
    }

    pub(super) fn durable_on(machine: &Machine) -> Self {
        Self::read(machine, &machine.disk().synced(&[&format!("{DATA_DIR}/data/")]))
    }

    fn read(machine: &Machine, disk: &MemDisk) -> Self {
        // The operator has destroyed the volume.
        if machine.owner.borrow().is_none() {
            return Self::default();
        }
        let in_area = |area| {
            let dir = format!("{DATA_DIR}/data/{area}");
            let names = disk.list(&dir).unwrap_or_default().into_iter();
            let copies = names.map(|name| Segments::open(disk.clone(), format!("{dir}/{name}")));
            copies.flat_map(ids).collect()
        };
        Self { live: in_area("topics"), trashed: in_area("trash") }
    }

    pub(super) fn all(&self) -> Ids {
        &self.live | &self.trashed
    }
}

/// What a machine had after its last step.
struct Seen {
    process: Option<ProcessId>,
    /// When that process took its first step.
    since: Micros,
    instances: Instances,
}

#[derive(Default)]
pub(crate) struct Removals {
    seen: BTreeMap<usize, Seen>,
    /// When each record last lost an instance outside the trash, other than by a node.
    lost_at: BTreeMap<Id, Micros>,
}

impl Removals {
    /// True if a record has lost an instance too late for a check that began at this time to notice.
    pub(super) fn was_lost_unnoticed(&self, id: Id, begun: Micros) -> bool {
        self.lost_at.get(&id).is_some_and(|at| at + UNNOTICED_FOR >= begun)
    }
}

/// The records of which some trash has an instance.
pub(crate) fn trashed(world: &World) -> Ids {
    world.machines.iter().flat_map(|it| Instances::on(it).trashed).collect()
}

/// Runs after each step of a machine. The step `has_changed` a directory, or not.
pub(super) fn after_step(world: &World, machine: &Machine, has_changed: bool) {
    let process = machine.process();
    let known = world.removals.borrow().seen.get(&machine.number).map(|it| it.process);
    if known != Some(process) {
        let seen = Seen { process, since: world.now(), instances: Instances::on(machine) };
        world.removals.borrow_mut().seen.insert(machine.number, seen);
    } else if has_changed {
        judge(world, machine);
    }
}

/// Runs an action with which a disk, a broker or an operator changes the records of a machine.
pub(crate) fn by_others<T>(world: &World, machine: &Machine, action: impl FnOnce() -> T) -> T {
    if world.ledger.borrow().is_closed {
        return action();
    }
    after_step(world, machine, !machine.disk().is_blown());
    let result = action();
    let is_blown = machine.disk().is_blown();
    let after = if is_blown { Instances::durable_on(machine) } else { Instances::on(machine) };
    let Removals { seen, lost_at } = &mut *world.removals.borrow_mut();
    let seen = seen.get_mut(&machine.number).expect("it has just been read");
    lost_at.extend(seen.instances.live.difference(&after.live).map(|id| (*id, world.now())));
    seen.instances = after;
    result
}

/// Attributes to the node whatever has left its directories since its last step.
pub(crate) fn judge(world: &World, machine: &Machine) {
    if world.ledger.borrow().is_closed {
        return;
    }
    let after = Instances::on(machine);
    let Removals { seen, lost_at } = &mut *world.removals.borrow_mut();
    let Some(seen) = seen.get_mut(&machine.number) else { return };
    let before = std::mem::replace(&mut seen.instances, after.clone());
    if before.live.is_subset(&after.live) && before.trashed.is_subset(&after.trashed) {
        return;
    }
    let mut removed = &before.all() - &after.all();
    let mut retired = &(&before.live - &after.live) - &removed;
    let has_removed = removed.iter().any(|id| live_partition(world, *id).is_some());
    for other in world.machines.iter().filter(|it| it.number != machine.number) {
        let other = Instances::durable_on(other);
        removed = &removed - &other.all();
        retired = &retired - &other.live;
    }
    let unnoticed = seen.since.max(world.now().saturating_sub(UNNOTICED_FOR));
    retired.retain(|id| lost_at.get(id).is_none_or(|at| *at < unnoticed));
    for (ids, what) in [(removed, "removed the last"), (retired, "trashed the last live")] {
        if let Some((id, name)) = ids.iter().find_map(|id| Some((id, live_partition(world, *id)?)))
        {
            let why = format!("{} has {what} instance of record {id} of {name}", machine.name);
            world.fail("no-data-loss", why);
        }
    }
    if has_removed {
        world.mark("old-copy-removed");
    }
}

/// The name of a record's partition, if the record was acknowledged and its topic is live.
fn live_partition(world: &World, id: Id) -> Option<String> {
    let (topic, number) = world.records.borrow().partition(id)?;
    let topics = world.ledger.borrow().metadata.latest().topics();
    let topic = topics.into_iter().find(|it| it.topic.stamp.incarnation == topic)?;
    Some(format!("{}/{number}", topic.topic.stamp.name))
}
