//! Hands the records of a parent to its children, at least once. A cursor beside the records says how far each child
//! has come. It stays behind when the partition moves, and the child then gets records again.

use super::{Broker, address};
use crate::Failed;
use holdfast::broker::clock::wall_millis;
use holdfast::broker::store::records::{CopyStamp, Link};

/// Feeds the children of all partitions that this node owns.
pub(crate) fn feed(broker: &Broker) -> Vec<Failed> {
    let copies: Vec<_> = broker.copies().values().map(|copy| copy.stamp.clone()).collect();
    let mut troubles = Vec::new();
    for copy in &copies {
        match broker.view.children(&copy.topic) {
            Ok(links) => troubles.extend(links.value.iter().filter_map(|link| {
                let why = feed_one(broker, copy, link).err()?;
                Some(format!("{} waits for records: {why}", link.child.name).into())
            })),
            Err(why) => troubles.push(why.into()),
        }
    }
    troubles
}

fn feed_one(broker: &Broker, copy: &CopyStamp, link: &Link) -> Result<(), Failed> {
    let name = address(&copy.topic, copy.partition);
    let end = broker.copies().get(&name).ok_or("the partition is gone")?.records.count();
    let first = broker.caution.position(broker, copy, link, end)?;
    let waiting = broker.copies().get(&name).ok_or("the partition is gone")?.records.since(first);
    let child = broker.view.topic(&link.child.name)?.value.ok_or("it was deleted")?;
    for (record, number) in waiting.iter().zip(first..) {
        let (stored, text) = record.split_once(' ').ok_or("a record has no time")?;
        if stored.parse::<u64>()?.saturating_add(link.delay_ms) > wall_millis() {
            break;
        }
        broker.deliver(&link.child, copy.partition % child.partitions, text)?;
        broker.caution.advance(broker, copy, link, number + 1)?;
    }
    Ok(())
}
