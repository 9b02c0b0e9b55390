//! A broker in the process of each node. It writes records into the partitions that the node owns, and the library moves
//! them. Each record has a unique id. In some seeds the broker makes [`mistakes`].

pub(crate) mod mistakes;
mod segments;

pub(crate) use segments::Segments;

use super::request::inside;
use crate::check::acknowledged::Id;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, World, sleep, world};
use holdfast_env as env;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_node::broker::{Batch, Copies, LocalCopy, Records};
use holdfast_node::node::Node;
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const WRITE_STARTS_WITHIN: Duration = Duration::from_micros(10);
/// The most records in one batch.
const BATCH_MAX: u64 = 16;
/// Retention keeps this many full segments.
const KEPT_SEGMENTS: u64 = 2;

#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Activity {
    Writing,
    /// They complete moves, but write no new records.
    Copying,
}

/// The machine that has this volume.
pub(crate) fn machine_of<'a>(world: &'a World, owner: &Owner) -> Option<&'a Machine> {
    world.machines.iter().find(|machine| machine.owner.borrow().as_ref() == Some(owner))
}

/// The directory with this name in `data/topics` or `data/trash`.
pub(crate) fn copy_in(machine: &Machine, area: &str, name: &str) -> Option<Segments> {
    Segments::open(machine.disk(), format!("{DATA_DIR}/data/{area}/{name}"))
}

/// The directory that an owner or a target has for a partition.
pub(crate) fn directory(world: &World, row: &Assignment, owner: &Owner) -> Option<Segments> {
    let place = Place::of(&wanted(row, owner).next()?);
    copy_in(machine_of(world, owner)?, "topics", &place.to_string())
}

/// Opens a directory of the machine whose task is running.
fn local(directory: &Path) -> io::Result<Segments> {
    let disk = world().current_machine().expect("a broker runs in a node").disk();
    let segments = Segments::open(disk, directory.to_string_lossy().into_owned());
    segments.ok_or_else(|| io::ErrorKind::NotFound.into())
}

pub(crate) async fn run(world: Rc<World>, machine: usize, node: Arc<Node>) {
    // The other topics have no broker, so the nodes move their empty partitions.
    let copies = Copies::start(&node, Broker, |topic| topic.starts_with("data"));
    let machine = &world.machines[machine];
    let mut listing = copies.listing();
    machine.copies.replace(Some(copies));
    loop {
        // The volume must be known before the node can be assigned a partition.
        let Some(owner) = node.partitions().map(|it| it.owner().clone()) else {
            sleep(5 * MILLISECOND).await;
            continue;
        };
        machine.owner.replace(Some(owner));
        write(&world, machine, |_| true);
        // A change of a copy's state is a likely moment for a race.
        if env::timeout(Duration::from_millis(300), listing.changed())
            .await
            .is_ok_and(|it| it.is_err())
        {
            return;
        }
    }
}

/// Starts a write to each of these copies, whatever its state. Call it in the machine's process.
fn write(world: &World, machine: &Machine, is_wanted: impl Fn(&LocalCopy) -> bool) {
    let copies =
        machine.copies.borrow().clone().filter(|_| world.brokers.get() == Activity::Writing);
    let listing = copies.map(|it| it.listing().borrow().clone()).unwrap_or_default();
    for copy in listing.into_values().filter(|it| is_wanted(it)) {
        let stamp = copy.stamp().clone();
        let work = move |directory: &Path| {
            let segments = local(directory)?;
            append(&segments, &stamp)?;
            apply_retention(&segments, &stamp)
        };
        env::spawn(async move { copy.write(work).await });
    }
}

/// Adds a record and acknowledges it.
fn append(segments: &Segments, copy: &CopyStamp) -> io::Result<()> {
    let world = world();
    let offset = segments.durable_end()?;
    let id = world.records.borrow_mut().new_id();
    segments.append(&[(offset, id)])?;
    world.records.borrow_mut().acknowledge(id, copy, offset, world.now());
    Ok(())
}

fn apply_retention(segments: &Segments, copy: &CopyStamp) -> io::Result<()> {
    let world = world();
    if !world.setup.has_retention || world.records.borrow().is_abandoned(copy) {
        return Ok(());
    }
    let start = segments.start_keeping(KEPT_SEGMENTS)?;
    if start > segments.start()? {
        world.records.borrow_mut().expire(copy, start);
        segments.expire(start)?;
        world.mark("records-expired");
    }
    Ok(())
}

/// What one broker sends to another.
struct Transfer {
    /// The offset before which retention has removed the records.
    start: u64,
    /// The records with their offsets.
    records: Vec<(u64, Id)>,
}

impl Transfer {
    fn read(batch: &Batch) -> io::Result<Self> {
        let segments = local(&batch.directory)?;
        let mut records = Vec::from_iter(segments.read()?);
        let start = segments.start()?;
        records.retain(|(offset, _)| *offset >= start && batch.records.contains(offset));
        Ok(Self { start, records })
    }

    fn store(&self, directory: &Path) -> io::Result<()> {
        let segments = local(directory)?;
        segments.expire(self.start)?;
        segments.append(&self.records)
    }
}

struct Broker;

impl Records for Broker {
    fn length(&self, directory: &Path) -> io::Result<u64> {
        local(directory)?.durable_end()
    }

    async fn send(&self, batch: &Batch) -> io::Result<u64> {
        let response = dispatch(batch)?.await;
        // A write races with each batch, and another with what follows its response.
        write_beside(batch);
        env::sleep(WRITE_STARTS_WITHIN).await;
        response.map_err(io::Error::other)
    }
}

/// Starts the delivery of a batch, and a write beside it.
fn dispatch(batch: &Batch) -> io::Result<oneshot::Receiver<u64>> {
    let world = world();
    let transfer = Transfer::read(batch)?;
    let (sender, response) = oneshot::channel();
    write_beside(batch);
    world.spawn(deliver(Rc::clone(&world), batch.clone(), transfer, sender));
    Ok(response)
}

fn write_beside(batch: &Batch) {
    let world = world();
    write(&world, world.current_machine().expect("a node sends"), |copy| {
        copy.directory() == batch.directory
    });
}

/// Delivers a part of a batch, even if its sender has died. Many batches are slow, and some responses are lost.
async fn deliver(
    world: Rc<World>,
    batch: Batch,
    mut transfer: Transfer,
    response: oneshot::Sender<u64>,
) {
    let Some(target) = world.machines.iter().find(|it| it.name == batch.to) else { return };
    let is_late = world.is_turbulent() && target.random().is_multiple_of(8);
    let response = (!is_late).then_some(response);
    let is_slow = world.is_turbulent() && !world.setup.seed.is_multiple_of(3);
    sleep(target.random() % if is_late || is_slow { 500 * MILLISECOND } else { 5 * MILLISECOND })
        .await;
    let count = usize::try_from(1 + target.random() % BATCH_MAX).expect("it is small");
    transfer.records.truncate(count);
    mistakes::before_batch(&world, &batch, &mut transfer).await;
    let copies = target.copies.borrow().clone();
    let receive =
        async move |_| copies?.receive(&batch.ticket, move |it| transfer.store(it)).await.ok();
    if let Some((length, response)) = inside(&world, target, receive).await.flatten().zip(response)
        && response.send(length).is_ok()
        && length > 0
    {
        world.mark("records-moved");
    }
}
