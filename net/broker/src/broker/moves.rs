//! When a copy accepts records, and how its records get to the node that its partition moves to.
//!
//! Keeps: the new owner has every record that the old one has acknowledged. It closes the old copy before it reads
//! the last ones, and a closed copy opens again only if a later look at the newest state shows no move.

use super::{Broker, Copy, WITHIN, address};
use crate::Failed;
use crate::records::{RECORDS, Records};
use holdfast::broker::Outcome;
use holdfast::broker::partitions::plane::PlaneError;
use holdfast::broker::store::command::{CompleteMove, PartitionRef};
use holdfast::broker::store::records::{Assignment, CopyStamp};
use holdfast::broker::store::{Answer, Command};
use std::time::Instant;

/// The copy with its file of records; `None` while the node has yet to make its directory.
fn open(broker: &Broker, stamp: CopyStamp) -> Result<Option<Copy>, Failed> {
    let lease = match broker.partitions.plane().lease(&stamp) {
        Err(PlaneError::Missing(_)) => return Ok(None),
        lease => lease?,
    };
    let _inside = lease.enter()?;
    let records = Records::open(&broker.partitions.directory(&stamp))?;
    Ok(Some(Copy { stamp, lease, records, closed: Some(Instant::now()) }))
}

/// Opens what this node owns, and tells it how long the copies are that their partitions have left.
pub(crate) fn open_and_close(broker: &Broker) -> Result<(), Failed> {
    let (partitions, mut rows) = (&broker.partitions, broker.rows()?);
    rows.retain(|row| row.owner == *partitions.owner());
    let mut copies = broker.copies();
    copies.retain(|_, copy| rows.iter().any(|row| row.stamp == copy.stamp.placed));
    for (row, stamp) in rows.iter().filter_map(|row| Some((row, partitions.copy_of(row)?))) {
        // The nodes move a partition by themselves in whose directory no broker has a file.
        let is_ours = row.target.is_none() || partitions.directory(&stamp).join(RECORDS).exists();
        let name = address(&row.topic, row.partition);
        if is_ours && !copies.contains_key(&name) {
            copies.extend(open(broker, stamp)?.map(|copy| (name, copy)));
        }
    }
    for stamp in partitions.plane().list()?.into_iter().filter_map(|found| found.stamp.ok()) {
        let now = broker.view.assignment(&stamp.topic.name, stamp.partition)?.value;
        let has_left = now.is_some_and(|row| {
            row.topic == stamp.topic && row.stamp.incarnation > stamp.placed.incarnation
        });
        let is_open = copies.values().any(|copy| copy.stamp == stamp);
        let has_records = partitions.directory(&stamp).join(RECORDS).exists();
        if has_left && !is_open && has_records && !partitions.is_closed(&stamp) {
            partitions.close(&stamp, Records::open(&partitions.directory(&stamp))?.count())?;
        }
    }
    Ok(())
}

/// Lets the copies accept records whose partitions stay, by all that was committed after they were closed.
pub(crate) fn admit(broker: &Broker) -> Result<(), Failed> {
    let stays = |copy: &Copy| {
        let row = broker.view.assignment(&copy.stamp.topic.name, copy.stamp.partition);
        let row = row.ok().and_then(|row| row.value);
        row.is_some_and(|row| row.stamp == copy.stamp.placed && row.target.is_none())
    };
    if !broker.copies().values().any(|copy| copy.closed.is_some() && stays(copy)) {
        return Ok(());
    }
    let begun = Instant::now();
    if !broker.catch_up() {
        return Err("waiting for a leader to confirm that the partitions stay on this node".into());
    }
    for copy in broker.copies().values_mut().filter(|copy| stays(copy)) {
        copy.closed = copy.closed.filter(|since| *since >= begun);
    }
    Ok(())
}

/// Fetches the partitions that move here.
pub(crate) fn take_over(broker: &Broker) -> Vec<Failed> {
    let rows = match broker.rows() {
        Ok(rows) => rows,
        Err(why) => return vec![why],
    };
    let coming = rows.iter().filter(|row| row.owner != *broker.partitions.owner());
    let failed = |row: &Assignment| {
        let why = fetch(broker, row).err()?;
        Some(format!("{} comes later: {why}", address(&row.topic, row.partition)).into())
    };
    coming.filter_map(failed).collect()
}

fn fetch(broker: &Broker, row: &Assignment) -> Result<(), Failed> {
    let stamp = broker.partitions.copy_of(row).ok_or("it is not moving to this node")?;
    let Some(Copy { stamp, lease, mut records, .. }) = open(broker, stamp)? else { return Ok(()) };
    let (owner, name) = (&row.owner.node, address(&row.topic, row.partition));
    let placed = row.stamp.incarnation;
    let mut read = || -> Result<u64, Failed> {
        let (_, lines) = broker.ask(owner, &format!("read {name} {} {placed}", records.count()))?;
        let _inside = lease.enter()?;
        records.append(lines)?;
        Ok(records.count())
    };
    // Most of them while the owner goes on.
    read()?;
    let (length, _) = broker.ask(owner, &format!("close {name} {placed}"))?;
    if read()? != length {
        return Err("the two copies differ in length".into());
    }
    let (topic, partition) = (row.topic.name.clone(), row.partition);
    let of = PartitionRef { topic, incarnation: row.topic.incarnation, partition };
    let done = CompleteMove { of, incarnation: stamp.placed.incarnation, length, forced: false };
    let command = Command::CompleteMove(done).encode_unique(None, broker.node.request_id())?;
    match broker.runtime.block_on(broker.node.propose(command, WITHIN)) {
        Outcome::Committed { result, .. } => match Answer::decode(&result)? {
            Answer::MoveCompleted { .. } => Ok(()),
            other => Err(format!("the move is over: {other:?}").into()),
        },
        other => Err(format!("{other:?}").into()),
    }
}
