//! The demonstration of four data losses. With `--guard off`, the broker bypasses the library and trusts its local
//! replica, as a real broker did. DO NOT COPY THIS.

use crate::broker::Broker;
use crate::lanes::Lanes;
use crate::outbox::Accepted;
use crate::records::{load, store};
use crate::wire::{Refused, Reply};
use crate::{Args, Failed, Guard};
use holdfast::broker::{Link, Partition, TopicId};
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a pass waits for its work. What takes longer continues beside the next passes.
const PATIENCE: Duration = Duration::from_millis(250);

/// Runs the broker's passes, and reports how stale the replica was during them.
pub(crate) struct Demonstration {
    guard: Guard,
    directories: PathBuf,
    /// The applied index after the first pass, and before the latest one.
    first: OnceLock<u64>,
    latest: AtomicU64,
}

impl Demonstration {
    pub(crate) fn new(args: &Args) -> Self {
        let (guard, directories) = (args.guard, args.data_dir.join("data/topics"));
        Self { guard, directories, first: OnceLock::new(), latest: AtomicU64::new(0) }
    }

    pub(crate) async fn pass<'a>(&self, broker: &'a Broker, lanes: &mut Lanes<'a>) {
        // The real broker waited for a leader, and took that as a sign that its replica was current.
        let before = broker.node.status();
        if self.guard == Guard::Off && before.leader.is_none() && self.first.get().is_none() {
            return;
        }
        match self.guard {
            Guard::On => broker.pass(lanes).await,
            Guard::Off => self.unguarded_pass(broker, lanes).await,
        }
        lanes.settle(PATIENCE).await;
        self.first.get_or_init(|| broker.node.status().applied_index);
        self.latest.store(before.applied_index, Ordering::Relaxed);
    }

    pub(crate) fn passes(&self) -> Result<Reply, Refused> {
        let first = self.first.get().ok_or_else(|| Refused::no("no pass has ended yet"))?;
        Ok((self.latest.load(Ordering::Relaxed), vec![first.to_string()]))
    }

    async fn unguarded_pass(&self, broker: &Broker, lanes: &mut Lanes<'_>) {
        lanes.report("sweep", self.sweep(broker).await);
        let dispatch = async |Accepted { topic, partition, text }| {
            if broker.knows(&topic).await? {
                return broker.deliver(&topic, partition, &text).await;
            }
            tracing::warn!("discards a record of {}: no such topic is known", topic.name());
            Ok(())
        };
        for queue in broker.outbox.queues() {
            lanes.report(&queue, broker.outbox.drain(queue.clone(), &dispatch).await);
        }
        for (lane, partition, link) in broker.links(lanes).await {
            lanes.report(&lane, feed(broker, &partition, &link).await);
        }
    }

    /// Labels each directory with its topic, and removes those whose topic the replica lacks.
    async fn sweep(&self, broker: &Broker) -> Result<(), Failed> {
        for partition in broker.node.partitions() {
            let label = partition.directory().join("topic");
            if !label.exists() {
                store(&label, partition.topic())?;
            }
        }
        for directory in fs::read_dir(&self.directories)? {
            let directory = directory?.path();
            if let Some(topic) = load::<TopicId>(&directory.join("topic"))?
                && !broker.knows(&topic).await?
            {
                tracing::warn!("removes a partition of {}: no such topic is known", topic.name());
                fs::remove_dir_all(directory)?;
            }
        }
        Ok(())
    }
}

/// Takes the link in the replica for the newest, and resets a cursor that belongs to another.
async fn feed(broker: &Broker, partition: &Partition, link: &Link) -> Result<(), Failed> {
    let file = partition.directory().join(format!("offset-{}", link.child.incarnation()));
    let advance = async |next| Ok(store(&file, &(link.attachment(), next))?);
    let first = match load::<(u64, u64)>(&file)? {
        Some((attachment, next)) if attachment == link.attachment() => next,
        _ => {
            let end = broker.files.count(partition.directory())?;
            tracing::warn!("anchors the cursor of {} at the tail, {end}", link.child.name());
            advance(end).await.map(|()| end)?
        }
    };
    broker.forward(partition, link, first, advance).await
}
