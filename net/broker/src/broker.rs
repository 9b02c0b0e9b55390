//! The copies that this node owns, what clients may ask, and one pass over all that there is to do.

pub(crate) mod caution;
pub(crate) mod fanout;
pub(crate) mod moves;
pub(crate) mod outbox;

use crate::Failed;
use crate::records::Records;
use crate::wire::{self, Reply};
use caution::Caution;
use holdfast::broker::Outcome;
use holdfast::broker::clock::wall_millis;
use holdfast::broker::node::{Node, Partitions};
use holdfast::broker::partitions::plane::Lease;
use holdfast::broker::store::View;
use holdfast::broker::store::records::{Assignment, CopyStamp, Stamp, Topic};
use outbox::Outbox;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How long a leader may take to answer.
pub(crate) const WITHIN: Duration = Duration::from_secs(2);
/// Longest record, in bytes: half of a request, so that it can be passed on to a topic of any name.
const TEXT_MAX: usize = wire::REQUEST_MAX as usize / 2;
const USAGE: &str = "expected `append TOPIC/PARTITION TEXT`, `send TOPIC/PARTITION TEXT` or `read TOPIC/PARTITION FIRST`";

/// A partition of one incarnation of a topic, as brokers name it among themselves: `orders/0@6`.
pub(crate) fn address(topic: &Stamp, partition: u32) -> String {
    format!("{}/{partition}@{}", topic.name, topic.incarnation)
}

/// A partition that this node owns. Each record is the time at which it was stored, and a text.
pub(crate) struct Copy {
    pub(crate) stamp: CopyStamp,
    pub(crate) lease: Lease,
    pub(crate) records: Records,
    /// Since when it accepts no records; `None` while it does.
    pub(crate) closed: Option<Instant>,
}

pub(crate) struct Broker {
    pub(crate) node: Arc<Node>,
    pub(crate) runtime: Handle,
    /// The own replica. It may be behind, and does not know by how much.
    pub(crate) view: View,
    pub(crate) partitions: Partitions,
    pub(crate) caution: Box<dyn Caution>,
    /// Where the brokers listen, by the names of their nodes.
    brokers: BTreeMap<String, String>,
    outbox: Outbox,
    /// By [`address`]. A real broker would have a lock for each.
    copies: Mutex<BTreeMap<String, Copy>>,
    /// What was applied when the newest pass began, and behind all that the first one may have destroyed.
    passes: Mutex<Option<(u64, u64)>>,
}

impl Broker {
    pub(crate) fn open(
        node: &Arc<Node>,
        runtime: Handle,
        brokers: BTreeMap<String, String>,
        caution: Box<dyn Caution>,
    ) -> Result<Self, Failed> {
        let (view, partitions) =
            node.view().zip(node.partitions()).ok_or("the node has stopped")?;
        let outbox = Outbox::open(&node.config().data_dir)?;
        let (node, view) = (Arc::clone(node), view.clone());
        let (copies, passes) = Default::default();
        Ok(Self { node, runtime, view, partitions, caution, brokers, outbox, copies, passes })
    }

    pub(crate) fn copies(&self) -> MutexGuard<'_, BTreeMap<String, Copy>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does what there is to do. What could not be done is told, and tried again in the next pass.
    pub(crate) fn pass(&self) -> Vec<Failed> {
        let applied = || self.view.applied().map_or(0, |(last, _)| last.index.0);
        let before = applied();
        let mut troubles = Vec::from_iter(moves::open_and_close(self).err());
        troubles.extend(self.caution.sweep(self).err());
        troubles.extend(self.outbox.dispatch(self).err());
        troubles.extend(fanout::feed(self));
        let mut passes = self.passes.lock().unwrap_or_else(PoisonError::into_inner);
        *passes = Some((before, passes.map_or_else(applied, |(_, first)| first)));
        drop(passes);
        troubles.extend(moves::admit(self).err());
        troubles.extend(moves::take_over(self));
        troubles
    }

    /// Placements that name this node, as the owner or as the target of a move.
    pub(crate) fn rows(&self) -> Result<Vec<Assignment>, Failed> {
        let mut rows = Vec::<Assignment>::new();
        loop {
            let after = rows.last().map(|row| (row.topic.name.as_str(), row.partition));
            let page = self.view.assignments_of(self.partitions.owner(), after, usize::MAX)?.value;
            if page.is_empty() {
                return Ok(rows);
            }
            rows.extend(page);
        }
    }

    /// Asks the broker of a node; a refusal is an error.
    pub(crate) fn ask(&self, node: &str, request: &str) -> Result<(u64, Vec<String>), Failed> {
        let at = self.brokers.get(node).ok_or_else(|| format!("--brokers does not name {node}"))?;
        let reply = wire::ask(at, request).unwrap_or_else(|why| Err(why.to_string()));
        Ok(reply.map_err(|why| format!("the broker of {node}: {why}"))?)
    }

    /// Gives a record to the owner of its partition. After an error it may be there or not.
    pub(crate) fn deliver(&self, topic: &Stamp, partition: u32, text: &str) -> Result<(), Failed> {
        let to = address(topic, partition);
        let row = self.view.assignment(&topic.name, partition)?.value;
        let row = row.ok_or_else(|| format!("{to} has no owner"))?;
        let asked = self.ask(&row.owner.node, &format!("append {to} {text}"));
        Ok(asked.map(drop).map_err(|why| format!("records for {to} are delayed: {why}"))?)
    }

    /// True once the own replica holds all that was committed before the call.
    pub(crate) fn catch_up(&self) -> bool {
        matches!(self.runtime.block_on(self.node.barrier(WITHIN)), Outcome::Ready { .. })
    }

    /// The topic and the partition that a client means.
    fn meant(&self, name: &str, writes: bool) -> Result<(Stamp, u32), String> {
        let parts = name.split('@').next().and_then(|name| name.split_once('/'));
        let parts = parts.and_then(|(topic, partition)| Some((topic, partition.parse().ok()?)));
        let (topic, partition) = parts.ok_or(USAGE)?;
        // Else a record for a topic that was made anew could be taken for the old one, and go with that.
        if writes && !name.contains('@') && !self.catch_up() {
            return Err("no leader can confirm which topic has this name; try again".to_owned());
        }
        let topic = self.view.topic(topic).map_err(|why| why.to_string())?.value;
        let fits = |topic: &Topic| {
            partition < topic.partitions
                && (!name.contains('@') || name == address(&topic.stamp, partition))
        };
        let topic = topic.filter(fits).ok_or("this node knows no such partition")?;
        Ok((topic.stamp, partition))
    }

    pub(crate) fn answer(&self, request: &str) -> io::Result<Reply> {
        let no = |why: &str| Ok(Err(why.to_owned()));
        let words: Vec<&str> = request.splitn(3, ' ').collect();
        let (verb, name, rest) = match words[..] {
            ["passes"] => return Ok(self.passes()),
            [verb, name, rest] if rest.len() <= TEXT_MAX => (verb, name, rest),
            [_, _, _] => return no(&format!("a record has at most {TEXT_MAX} bytes")),
            _ => return no(USAGE),
        };
        let (topic, partition) = match self.meant(name, matches!(verb, "append" | "send")) {
            Ok(meant) => meant,
            Err(why) => return Ok(Err(why)),
        };
        if verb == "send" {
            return Ok(Ok((self.outbox.accept(topic, partition, rest)?, Vec::new())));
        }
        let mut copies = self.copies();
        let Some(copy) = copies.get_mut(&address(&topic, partition)) else {
            return no(
                "the partition is not on this node, or not yet; use `send` to reach its owner",
            );
        };
        let (count, placed) = (copy.records.count(), copy.stamp.placed.incarnation);
        let numbers: Result<Vec<u64>, _> = rest.split(' ').map(str::parse).collect();
        match (verb, numbers.as_deref()) {
            ("append", _) => {
                // The directory stays where it is until the record is in it.
                let (None, Ok(_inside)) = (copy.closed, copy.lease.enter()) else {
                    return no("the partition is moving or has just arrived; try again");
                };
                copy.records.append(vec![format!("{} {rest}", wall_millis())])?;
                Ok(Ok((count, Vec::new())))
            }
            // Brokers name the placement that they mean: a node that is behind may have opened an older one.
            ("read", Ok([_, meant])) | ("close", Ok([meant])) if *meant != placed => {
                no("this node has another placement of the partition")
            }
            ("read", Ok([first] | [first, _])) => Ok(Ok((count, copy.records.since(*first)))),
            ("close", Ok([_])) => {
                copy.closed = Some(Instant::now());
                Ok(Ok((count, Vec::new())))
            }
            _ => no(USAGE),
        }
    }

    fn passes(&self) -> Reply {
        let passes = *self.passes.lock().unwrap_or_else(PoisonError::into_inner);
        let (newest, first) = passes.ok_or("no copy has been created yet")?;
        Ok((newest, vec![first.to_string()]))
    }
}
