//! A broker in the process of each node. It writes records into the partitions that the node owns, and the library moves
//! them. A partition's records are one file, which holds their number.

use super::request::inside;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, World, sleep, world};
use holdfast_env as env;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_log::{Disk, MemDisk, disk::atomic_file};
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

pub(crate) const RECORDS: &str = "records";
const WRITE_STARTS_WITHIN: Duration = Duration::from_micros(10);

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

/// The directory that an owner or a target has for a partition.
pub(crate) fn directory(world: &World, row: &Assignment, owner: &Owner) -> Option<MemDisk> {
    let path = format!("{DATA_DIR}/{}", Place::of(&wanted(row, owner).next()?).dir());
    let disk = machine_of(world, owner)?.disk();
    disk.is_dir(&path).and_then(|_| disk.within(&path)).ok()
}

/// The number of records in a copy that is empty or closed.
pub(crate) fn length(machine: &Machine, dir: &str) -> Option<u64> {
    let directory = machine.disk().within(&format!("{DATA_DIR}/{dir}")).ok()?;
    let names = directory.list("").ok()?;
    let is_empty = names == ["stamp"];
    if is_empty { Some(0) } else { number(&directory, "closed") }
}

pub(crate) fn number(directory: &MemDisk, file: &str) -> Option<u64> {
    String::from_utf8(atomic_file::read(directory, file, 32).ok()??).ok()?.parse().ok()
}

pub(crate) async fn run(world: Rc<World>, machine: usize, node: Arc<Node>) {
    // The other topics have no broker, so the nodes move their empty partitions.
    let copies = Copies::start(&node, Counts, |topic| topic.starts_with("data"));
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
        env::spawn(async move { copy.write(move |directory| append(directory, &stamp)).await });
    }
}

/// Adds a record and acknowledges it.
fn append(directory: &Path, copy: &CopyStamp) -> io::Result<()> {
    add(directory, 1)?;
    let (world, partition) = (world(), (copy.topic.incarnation, copy.partition));
    // A forced move gives up the records of the old copy, including those that it has yet to accept.
    let rows = world.ledger.borrow().metadata.latest().assignments();
    let row = rows.iter().find(|row| (row.topic.incarnation, row.partition) == partition);
    if row.is_none_or(|row| row.forced_at <= Some(copy.placed.incarnation)) {
        *world.records.borrow_mut().entry(partition).or_default() += 1;
    }
    Ok(())
}

fn add(directory: &Path, count: u64) -> io::Result<()> {
    let count = Counts.length(directory)? + count;
    atomic_file::replace(&env::open_disk(directory)?, RECORDS, count.to_string().as_bytes())
}

struct Counts;

impl Records for Counts {
    fn length(&self, directory: &Path) -> io::Result<u64> {
        let disk = env::open_disk(directory)?;
        let Some(text) = atomic_file::read(&disk, RECORDS, 32)? else { return Ok(0) };
        // The last write may have failed before this sync.
        disk.sync_dir("")?;
        String::from_utf8_lossy(&text).parse().map_err(io::Error::other)
    }

    fn send(&self, batch: &Batch) -> impl Future<Output = io::Result<u64>> + Send {
        let (world, (sender, response)) = (world(), oneshot::channel());
        // A write races with each batch, and another with what follows its response.
        write_beside(batch);
        world.spawn(deliver(Rc::clone(&world), batch.clone(), sender));
        async {
            let response = response.await;
            write_beside(batch);
            env::sleep(WRITE_STARTS_WITHIN).await;
            response.map_err(io::Error::other)
        }
    }
}

fn write_beside(batch: &Batch) {
    let world = world();
    write(&world, world.current_machine().expect("a node sends"), |copy| {
        copy.directory() == batch.directory
    });
}

/// Delivers a part of a batch, even if its sender has died. Many batches are slow, and some responses are lost.
async fn deliver(world: Rc<World>, batch: Batch, response: oneshot::Sender<u64>) {
    let Some(target) = world.machines.iter().find(|it| it.name == batch.to) else { return };
    let is_late = world.is_turbulent() && target.random().is_multiple_of(8);
    let response = (!is_late).then_some(response);
    let is_slow = world.is_turbulent() && !world.setup.seed.is_multiple_of(3);
    sleep(target.random() % if is_late || is_slow { 500 * MILLISECOND } else { 5 * MILLISECOND })
        .await;
    let count = batch.records.end.saturating_sub(batch.records.start).min(1 + target.random() % 16);
    let copies = target.copies.borrow().clone();
    let receive =
        async move |_| copies?.receive(&batch.ticket, move |it| add(it, count)).await.ok();
    if let Some((length, response)) = inside(&world, target, receive).await.flatten().zip(response)
        && response.send(length).is_ok()
        && length > 0
    {
        world.mark("records-moved");
    }
}
