//! The mistakes of brokers during a move, and the disks that lose their records.
//!
//! The tape decides on one mistake for each move. Most of them bypass the library, which would prevent them.

use super::{Activity, Segments, Transfer, append, copy_in, directory, machine_of};
use crate::check::acknowledged::{Id, Ids, ids, partition_of_row};
use crate::check::removals;
use crate::clients::operator::Command;
use crate::clients::request::inside;
use crate::plan::{Plan, Stage};
use crate::slots::{self, Slot};
use crate::storage::disks::Disks;
use crate::world::machine::DATA_DIR;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_fsm::command::{CompleteMove, PartitionRef};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_node::broker::Batch;
use holdfast_node::node::copy::wanted;
use holdfast_node::store;
use holdfast_partitions::plane::Place;
use holdfast_sim::choices::{Actor, Choices, Stream};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

methods! {
    Early "completes-early" 1,
    Unpaused "source-still-writes" 1,
    Twice "stores-a-batch-twice" 1,
    Eager "target-serves-early" 1,
    Late "writes-late" 1,
    Disk "disk-loses-a-record" 1,
    Stale "completes-again" 1,
}

/// The client under which a tape lists the mistakes.
const CLIENT: usize = 22;
/// The timeout of a completion, in milliseconds.
const TIMEOUT_MS: u64 = 1_000;

/// The mistakes that occur in a seed: `none`, `all`, or the name of one.
#[derive(Copy, Clone)]
pub(crate) struct Allowed(pub(crate) &'static str);

impl Allowed {
    /// The other plans need their own outcome, and small disks have no room for another topic.
    pub(crate) fn draw(choices: &mut Choices, plan: Plan, disks: Disks) -> Self {
        let is_suited = (plan.is("none") || plan.stage == Stage::UnderLoad) && !disks.are_small();
        let mut options = vec![("none", 9), ("all", 7)];
        options.extend(Method::ALL);
        if !is_suited {
            options[1..].iter_mut().for_each(|(_, weight)| *weight = 0);
        }
        Self(options[choices.among("mistakes", &options)].0)
    }

    pub(crate) fn any(self) -> bool {
        self.0 != "none"
    }

    pub(crate) fn all(self) -> bool {
        self.0 == "all"
    }

    fn includes(self, name: &str) -> bool {
        self.all() || self.0 == name
    }
}

/// The mistake that each move has yet to make, by the name of its target's directory.
#[derive(Default)]
pub(crate) struct Pending(BTreeMap<String, Option<Slot>>);

/// A move, as it was when the mistake began.
struct Move {
    world: Rc<World>,
    slot: Slot,
    row: Assignment,
    to: Owner,
    number: u64,
}

fn draw(world: &World, number: usize) -> Option<Slot> {
    let allowed = Method::ALL.iter().filter(|(name, _)| world.setup.mistakes.includes(name));
    let mut kinds = vec![("none", allowed.clone().count() as u64)];
    kinds.extend(allowed.map(|(name, weight)| (*name, 2 * weight)));
    slots::draw(world, (Stream::Op, Actor::Client(CLIENT)), number as u64, &kinds)
}

fn place(row: &Assignment, owner: &Owner) -> Option<Place> {
    wanted(row, owner).next().map(|copy| Place::of(&copy))
}

/// Makes the mistake of a batch's move, if this batch is the occasion for it.
pub(super) async fn before_batch(world: &Rc<World>, batch: &Batch, transfer: &mut Transfer) {
    if !world.setup.mistakes.any() || world.brokers.get() != Activity::Writing {
        return;
    }
    let Some((name, it)) = Move::of(world, batch) else { return };
    if it.is_due(batch, transfer) {
        tracing::info!("MISTAKE {} in the move of {}", it.slot.kind, it.row.stamp.name);
        world.mistakes.borrow_mut().0.insert(name, None);
        world.mark(it.slot.kind);
        it.make(transfer).await;
    }
}

impl Move {
    /// The move of a batch with its name, if its mistake is pending.
    fn of(world: &Rc<World>, batch: &Batch) -> Option<(String, Self)> {
        let is_source = |row: &Assignment| {
            place(row, &row.owner)
                .is_some_and(|it| Path::new(DATA_DIR).join(it.dir()) == batch.directory)
        };
        let rows = world.ledger.borrow().metadata.latest().assignments();
        let row = rows.into_iter().find(is_source)?;
        let target = row.target.clone()?;
        let name = place(&row, &target.owner)?.to_string();
        let pending = &mut world.mistakes.borrow_mut().0;
        let count = pending.len();
        let slot = (*pending.entry(name.clone()).or_insert_with(|| draw(world, count + 1)))?;
        let world = Rc::clone(world);
        Some((name, Self { world, slot, row, to: target.owner, number: target.stamp.incarnation }))
    }

    fn end_of(&self, owner: &Owner) -> u64 {
        directory(&self.world, &self.row, owner).and_then(|it| it.end().ok()).unwrap_or(0)
    }

    fn is_due(&self, batch: &Batch, transfer: &Transfer) -> bool {
        let has_records = !transfer.records.is_empty();
        let has_begun = self.end_of(&self.to) > 0;
        match Method::of(&self.slot) {
            Method::Early => has_records,
            // The target has everything but the records that the source has accepted meanwhile.
            Method::Unpaused => has_records && has_begun && batch.records.clone().count() <= 2,
            Method::Twice | Method::Disk => has_records && has_begun,
            Method::Eager | Method::Late | Method::Stale => {
                has_begun || self.slot.one_in("at once", 3)
            }
        }
    }

    async fn make(self, transfer: &mut Transfer) {
        let mistake = Method::of(&self.slot);
        if mistake != Method::Stale {
            self.world.records.borrow_mut().note_mistake(partition_of_row(&self.row));
        }
        match mistake {
            Method::Early => {
                let counted = self.slot.pick("counted", &[&self.to, &self.to, &self.row.owner]);
                self.complete(self.end_of(counted)).await;
            }
            Method::Unpaused => self.complete(self.end_of(&self.to)).await,
            Method::Twice => self.repeat_records(transfer),
            Method::Eager => {
                self.write_to(&self.to);
                self.abort().await;
            }
            Method::Disk if self.slot.one_in("at the source", 2) => {
                let received = self.end_of(&self.to);
                lose(&self.world, &self.row, |it| it.truncate(received - 1));
                self.abort().await;
            }
            Method::Disk | Method::Late | Method::Stale => {
                if mistake != Method::Disk && self.slot.one_in("is aborted", 2) {
                    self.abort().await;
                }
                Rc::clone(&self.world).spawn(self.after_the_move());
            }
        }
    }

    /// The target stores its last records again in place of the next ones, so its count is right.
    fn repeat_records(&self, transfer: &mut Transfer) {
        let stored = directory(&self.world, &self.row, &self.to).and_then(|it| it.read().ok());
        let stored = Vec::from_iter(stored.unwrap_or_default().into_values());
        let repeated = &stored[stored.len().saturating_sub(transfer.records.len())..];
        for ((_, id), earlier) in transfer.records.iter_mut().zip(repeated) {
            *id = *earlier;
        }
    }

    fn current_row(&self) -> Option<Assignment> {
        let rows = self.world.ledger.borrow().metadata.latest().assignments();
        rows.into_iter().find(|it| partition_of_row(it) == partition_of_row(&self.row))
    }

    async fn after_the_move(self) {
        while self.current_row().is_some_and(|it| it.target == self.row.target) {
            sleep(10 * MILLISECOND).await;
        }
        sleep(self.slot.duration("delay", (5, 1_500))).await;
        let is_writing = self.world.brokers.get() == Activity::Writing;
        let Some(row) = self.current_row().filter(|_| is_writing) else { return };
        match Method::of(&self.slot) {
            Method::Late if row.stamp == self.row.stamp => self.write_to(&self.to),
            Method::Late => self.write_to(&self.row.owner),
            Method::Stale => self.complete(self.slot.pick("length", &[0, 1, 1_000])).await,
            _ => {
                let offset = self.slot.draw("offset") as u64 % row.length.max(1);
                lose(&self.world, &row, |it| it.truncate(offset));
                // A move cannot end while its target has more records than its source.
                if let Some(target) = &row.target {
                    abort(&self.world, &row, target.stamp.incarnation).await;
                }
            }
        }
    }

    /// Acknowledges a record in a copy, whatever its state. An open file follows its directory into the trash.
    fn write_to(&self, owner: &Owner) {
        let machine = machine_of(&self.world, owner).filter(|it| self.world.is_running(it));
        let Some((machine, copy)) = machine.zip(wanted(&self.row, owner).next()) else { return };
        let name = Place::of(&copy).to_string();
        let found = ["topics", "trash"].into_iter().find_map(|area| copy_in(machine, area, &name));
        if let Some(segments) = found {
            let result = removals::by_others(&self.world, machine, || append(&segments, &copy));
            tracing::info!("MISTAKE {} writes to {name}: {result:?}", machine.name);
        }
    }

    /// Completes the move through the service, which may reject that, or with a proposal of the broker's own.
    async fn complete(&self, length: u64) {
        let Self { world, row, number, .. } = self;
        let result = if self.slot.one_in("asks the service", 3) {
            let partition = (row.topic.name.clone(), row.partition);
            let command = Command::Complete { partition, of: *number, length, forced: false };
            Some(command.attempt(world, self.slot.machine, TIMEOUT_MS).await.map(drop))
        } else {
            let Some(target) = machine_of(world, &self.to) else { return };
            let of = PartitionRef {
                topic: row.topic.name.clone(),
                incarnation: row.topic.incarnation,
                partition: row.partition,
            };
            let completion = CompleteMove { of, incarnation: *number, length, forced: false };
            let command = holdfast_fsm::Command::CompleteMove(completion);
            inside(world, target, async move |node| {
                store::propose(&node, &command, Some(TIMEOUT_MS)).await.map(drop)
            })
            .await
        };
        tracing::info!("MISTAKE completes {} with {length} records: {result:?}", row.stamp.name);
    }

    async fn abort(&self) {
        abort(&self.world, &self.row, self.number).await;
    }
}

async fn abort(world: &Rc<World>, row: &Assignment, number: u64) {
    Command::Abort((row.topic.name.clone(), row.partition), Some(number)).repeat(world).await;
}

/// The owner's disk loses records.
fn lose(world: &World, row: &Assignment, damage: impl FnOnce(&Segments) -> io::Result<()>) {
    let Some(machine) = machine_of(world, &row.owner) else { return };
    let Some(segments) = directory(world, row, &row.owner) else { return };
    world.records.borrow_mut().note_mistake(partition_of_row(row));
    let result = removals::by_others(world, machine, || damage(&segments));
    tracing::info!("FAULT {} loses records of {}: {result:?}", machine.name, row.stamp.name);
}

/// The disks of some owners lose a record of which the trash has an instance. Not every loss changes a file's size.
/// Only the comparison at the end of a copy's day finds such a loss, so it needs a copy whose day is about to end.
pub(crate) fn lose_trashed_records(world: &World, slot: &Slot) {
    if !world.setup.mistakes.includes(Method::Disk.name()) {
        return;
    }
    let trashed = removals::trashed(world);
    let mut expiring = Ids::new();
    for machine in &world.machines {
        let names = machine.old_trash.borrow();
        expiring.extend(names.iter().flat_map(|name| ids(copy_in(machine, "trash", name))));
    }
    let rows = world.ledger.borrow().metadata.latest().assignments();
    for row in &rows {
        let records = directory(world, row, &row.owner).and_then(|it| it.read().ok());
        let mut records: Vec<(u64, Id)> = records.into_iter().flatten().collect();
        records.retain(|(_, id)| trashed.contains(id));
        let purpose = |what: &str| format!("{what} of {}", row.stamp.name);
        if records.is_empty() || slot.one_in(&purpose("spared"), 4) {
            continue;
        }
        let (first_offset, first_id) = records[0];
        if slot.one_in(&purpose("truncation"), 2) || !expiring.contains(&first_id) {
            lose(world, row, |it| it.truncate(slot.pick(&purpose("offset"), &records).0));
        } else {
            lose(world, row, |it| it.zero(first_offset));
        }
        world.mark("record-lost-during-the-day");
    }
}
