//! A broker in the process of each node. It writes records into the partitions that the node owns, and copies them when
//! a partition moves. A partition's records are one file, which holds their number.

use super::calls::execute;
use super::operator::{Command, Operation};
use super::request::Request;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, World, sleep};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_log::{Disk, MemDisk, whole};
use holdfast_node::node::copy::wanted;
use holdfast_node::node::{Node, Partitions};
use holdfast_partitions::plane::Place;
use holdfast_service::Need;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

pub(crate) const RECORDS: &str = "records";

#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Activity {
    Writing,
    /// They complete moves, but write no new records.
    Copying,
    Stopped,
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
    if directory.list("").ok()? == ["stamp"] { Some(0) } else { number(&directory, "closed") }
}

pub(crate) fn number(directory: &MemDisk, file: &str) -> Option<u64> {
    String::from_utf8(whole::read(directory, file, 32).ok()??).ok()?.parse().ok()
}

pub(crate) async fn run(world: Rc<World>, machine: usize, node: Arc<Node>) {
    loop {
        // The volume must be known before the node can be assigned a partition.
        let Some((partitions, view)) = node.partitions().zip(node.view()) else {
            sleep(5 * MILLISECOND).await;
            continue;
        };
        world.machines[machine].owner.replace(Some(partitions.owner().clone()));
        let rows = view
            .assignments_of(partitions.owner(), None, 100)
            .map(|rows| rows.value)
            .unwrap_or_default();
        let works =
            world.brokers.get() != Activity::Stopped && node.published().not_ready().is_none();
        for row in rows.iter().filter(|row| works && row.topic.name.starts_with("data")) {
            let done = match row.owner == *partitions.owner() {
                true => write(&world, &partitions, row),
                false => take_over(&world, machine, partitions.owner(), row),
            };
            if let Err(error) = done {
                tracing::debug!("the broker will retry: {error}");
            }
        }
        drop(partitions);
        sleep(300 * MILLISECOND).await;
    }
}

/// Adds a record, or closes the copy if the partition is moving away. An empty copy is left to the node's takeover.
fn write(world: &World, partitions: &Partitions, row: &Assignment) -> io::Result<()> {
    let (Some(copy), Some(directory)) =
        (partitions.copy_of(row), directory(world, row, &row.owner))
    else {
        return Ok(());
    };
    let count = number(&directory, RECORDS);
    match (&row.target, count) {
        _ if partitions.is_closed(&copy) => {}
        (Some(_), Some(count)) => partitions.close(&copy, count)?,
        (Some(_), None) if directory.is_dir("records.tmp").is_ok() => {
            directory.unlink("records.tmp")?
        }
        (None, _) if world.brokers.get() == Activity::Writing => {
            let count = count.unwrap_or(0) + 1;
            whole::replace(&directory, RECORDS, count.to_string().as_bytes())?;
            let mut acknowledged = world.records.borrow_mut();
            let acknowledged =
                acknowledged.entry((row.topic.incarnation, row.partition)).or_default();
            *acknowledged += 1;
        }
        _ => {}
    }
    Ok(())
}

/// Copies the records of a closed source, and completes the move.
fn take_over(world: &Rc<World>, machine: usize, me: &Owner, row: &Assignment) -> io::Result<()> {
    let length = directory(world, row, &row.owner).and_then(|source| number(&source, "closed"));
    let (Some(length), Some(directory), Some(target)) =
        (length, directory(world, row, me), &row.target)
    else {
        return Ok(());
    };
    if number(&directory, RECORDS) < Some(length) {
        whole::replace(&directory, RECORDS, length.to_string().as_bytes())?;
    }
    let (partition, of) = ((row.topic.name.clone(), row.partition), target.stamp.incarnation);
    let request = Request::by_owner(world, machine, Need::Recent);
    world.spawn(complete(request, partition, of, length));
    Ok(())
}

/// Reports that the move `of` is complete.
async fn complete(request: Request, partition: (String, u32), of: u64, length: u64) {
    let (world, command) =
        (Rc::clone(&request.world), Command::Complete { partition, of, length, forced: false });
    if execute(request, Operation::new(&world, command, false)).await.is_ok() {
        world.mark("records-moved");
    }
}
