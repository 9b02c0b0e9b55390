//! The records that brokers have acknowledged, and the promise that each one is served or its absence is reported.

use super::copies::partition_of;
use super::ensure;
use super::finish::members;
use super::removals::Instances;
use crate::clients::broker::{Segments, directory, machine_of};
use crate::world::World;
use crate::world::machine::Machine;
use holdfast_consensus::Micros;
use holdfast_fsm::records::{Assignment, CopyStamp};
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a record among all records of a run. Zero is no id.
pub(crate) type Id = u64;
pub(crate) type Ids = BTreeSet<Id>;
/// The incarnation of a topic, and the number of one of its partitions.
pub(crate) type Partition = (u64, u32);

pub(crate) const fn partition_of_row(row: &Assignment) -> Partition {
    (row.topic.incarnation, row.partition)
}

const fn partition_of_copy(copy: &CopyStamp) -> Partition {
    (copy.topic.incarnation, copy.partition)
}

#[derive(Clone)]
struct Record {
    partition: Partition,
    offset: u64,
    acknowledged_at: Micros,
    /// An operator has accepted that it is no longer served. That permits no node to remove it.
    is_given_up: bool,
}

/// What has happened to one partition.
#[derive(Clone, Default)]
struct History {
    /// Retention has ended the records before this offset.
    start: u64,
    /// The placements of the owners that an operator has declared lost.
    abandoned: BTreeSet<u64>,
    /// A broker has made a mistake, or a disk has lost a record.
    has_mistake: bool,
}

/// Every acknowledged record that has not expired.
#[derive(Clone, Default)]
pub(crate) struct Acknowledged {
    last_id: Id,
    records: BTreeMap<Id, Record>,
    histories: BTreeMap<Partition, History>,
}

impl Acknowledged {
    pub(crate) const fn new_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    fn history(&mut self, partition: Partition) -> &mut History {
        self.histories.entry(partition).or_default()
    }

    pub(crate) fn acknowledge(&mut self, id: Id, copy: &CopyStamp, offset: u64, now: Micros) {
        let partition = partition_of_copy(copy);
        let is_given_up = self.is_abandoned(copy);
        if offset >= self.history(partition).start {
            self.records
                .insert(id, Record { partition, offset, acknowledged_at: now, is_given_up });
        }
    }

    /// Retention ends the records of a copy's partition before this offset.
    pub(crate) fn expire(&mut self, copy: &CopyStamp, start: u64) {
        let partition = partition_of_copy(copy);
        self.history(partition).start = start;
        self.records.retain(|_, it| it.partition != partition || it.offset >= start);
    }

    /// The operator continues a partition without its owner's records, including those that it has yet to accept.
    pub(crate) fn abandon(&mut self, row: &Assignment) {
        let history = self.history(partition_of_row(row));
        history.abandoned.insert(row.stamp.incarnation);
        history.start = 0;
        self.give_up(&self.owed(partition_of_row(row)));
    }

    pub(crate) fn is_abandoned(&self, copy: &CopyStamp) -> bool {
        let history = self.histories.get(&partition_of_copy(copy));
        history.is_some_and(|it| it.abandoned.contains(&copy.placed.incarnation))
    }

    /// An operator accepts the loss of these records.
    pub(crate) fn give_up(&mut self, ids: &Ids) {
        for (_, record) in self.records.iter_mut().filter(|(id, _)| ids.contains(id)) {
            record.is_given_up = true;
        }
    }

    pub(crate) fn note_mistake(&mut self, partition: Partition) {
        self.history(partition).has_mistake = true;
    }

    pub(crate) fn has_mistake(&self, partition: Partition) -> bool {
        self.histories.get(&partition).is_some_and(|it| it.has_mistake)
    }

    /// True if an owner of the partition was declared lost.
    pub(crate) fn has_lost_an_owner(&self, partition: Partition) -> bool {
        self.histories.get(&partition).is_some_and(|it| !it.abandoned.is_empty())
    }

    /// The partition of a record, unless it was never acknowledged or has expired.
    pub(crate) fn partition(&self, id: Id) -> Option<Partition> {
        self.records.get(&id).map(|it| it.partition)
    }

    /// The records of a partition whose loss nobody has accepted.
    pub(crate) fn owed(&self, partition: Partition) -> Ids {
        let records = self.records.iter();
        let owed = records.filter(|(_, it)| it.partition == partition && !it.is_given_up);
        owed.map(|(id, _)| *id).collect()
    }
}

/// The records in a directory, whether or not they were acknowledged.
pub(crate) fn ids(copy: Option<Segments>) -> Ids {
    copy.and_then(|it| it.read().ok()).into_iter().flatten().map(|(_, id)| id).collect()
}

/// The records in the owner's copy.
pub(crate) fn served(world: &World, row: &Assignment) -> Ids {
    ids(directory(world, row, &row.owner))
}

/// Without a mistake, the owner has every record at all times.
pub(super) fn are_at_owner(world: &World, row: &Assignment) -> Result<(), String> {
    let partition = partition_of_row(row);
    let records = &mut *world.records.borrow_mut();
    let owed = records.owed(partition);
    // The operator has destroyed the volume.
    if machine_of(world, &row.owner).is_none() {
        records.give_up(&owed);
    } else if !records.has_mistake(partition) {
        let missing = &owed - &served(world, row);
        ensure!(missing.is_empty(), "the owner lacks the records {missing:?} of {row:?}");
    }
    Ok(())
}

fn has_alarm(machine: &Machine, row: &Assignment) -> bool {
    let Some(node) = machine.node() else { return false };
    let alarms = node.partition_alarms();
    let mut own = wanted(row, &row.owner).map(|copy| Place::of(&copy).to_string());
    alarms.missing.contains(&row.stamp.name)
        || own.any(|own| alarms.quarantined.iter().any(|it| partition_of(it) == partition_of(&own)))
}

/// Each record on a member's disk is served, or an alarm names its partition, or an operator has accepted its loss.
pub(super) fn are_served_or_reported(world: &World) -> Result<(), String> {
    let existing = Ids::from_iter(members(world).flat_map(|it| Instances::on(it).all()));
    for row in world.ledger.borrow().metadata.latest().assignments() {
        let owed = world.records.borrow().owed(partition_of_row(&row));
        let hidden = &(&owed & &existing) - &served(world, &row);
        if !hidden.is_empty() {
            ensure!(
                members(world).any(|machine| has_alarm(machine, &row)),
                "the records {hidden:?} of {} exist, but are not served, and no alarm says so",
                row.stamp.name
            );
            world.mark("unserved-records-reported");
        }
    }
    Ok(())
}

/// A drain or a departure that began at this time has succeeded. So the node must not have the only instance of a
/// record, even in its trash, unless another one was lost at about that time.
pub(crate) fn are_elsewhere(world: &World, machine: &Machine, begun: Micros) -> Result<(), String> {
    let others = world.machines.iter().filter(|it| it.number != machine.number);
    let elsewhere = Ids::from_iter(others.flat_map(|it| Instances::durable_on(it).all()));
    let rows = world.ledger.borrow().metadata.latest().assignments();
    let acknowledged = world.records.borrow();
    for id in &Instances::on(machine).all() - &elsewhere {
        let record = acknowledged.records.get(&id);
        let record = record.filter(|it| !it.is_given_up && it.acknowledged_at < begun);
        let row =
            record.and_then(|it| rows.iter().find(|row| partition_of_row(row) == it.partition));
        if let Some(row) = row.filter(|row| row.owner.node != machine.name) {
            ensure!(
                world.removals.borrow().was_lost_unnoticed(id, begun),
                "{} has the only instance of record {id} of {}",
                machine.name,
                row.stamp.name
            );
        }
    }
    Ok(())
}
