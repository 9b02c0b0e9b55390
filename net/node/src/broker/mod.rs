//! Runs the partitions of a broker in the node's process: it decides when a copy accepts records, and moves copies
//! between nodes. The broker supplies only [`Records`].
//!
//! [`Copies`] finds the copies that the metadata assigns to this node, and starts a task for each. That task runs the
//! [`protocol`], and the broker reaches the records only through the [`LocalCopy`].

mod copy;
mod protocol;

pub use copy::{KEPT, LocalCopy, State, kept};

use crate::error::Error;
use crate::node::Node;
use crate::node::copy::{Length, ReadAt, RecordCounter, placements};
use crate::node::disk_work::{blocking, in_directory};
use holdfast_env as env;
use holdfast_fsm::records::{Assignment, CopyStamp};
use holdfast_host::clock;
use holdfast_host::internal::{LogLimiter, spawn_critical};
use holdfast_partitions::plane::PlaneError;
use protocol::Protocol;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The interval at which the placements are checked for a change.
const POLL: Duration = Duration::from_millis(25);
/// A scan reads all placements of the node, so it is followed by a pause of this many times its duration, up to a limit.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The broker's part in moving a partition: how long a copy is, and how its records get to another node.
///
/// A copy is a directory of records that are numbered from zero and only appended to. The unit is the broker's choice,
/// and may be bytes.
pub trait Records: Send + Sync + 'static {
    /// Returns the number of records in a copy. It runs on a blocking thread, possibly during a write, and must count
    /// only records that are complete and durable. A repair also calls it for old copies.
    ///
    /// # Errors
    /// The copy cannot be read. The node tries again.
    fn length(&self, directory: &Path) -> io::Result<u64>;

    /// Sends a batch of records to the broker of another node, which passes it to `Node::receive`. Returns the result
    /// of that call. It runs on the async runtime while writes continue, and the directory may vanish meanwhile. The
    /// future is dropped after a minute (15 seconds for an empty batch), or when the move is aborted.
    ///
    /// # Errors
    /// Any failure, even if the batch may have arrived. The node tries again.
    fn send(&self, batch: &Batch) -> impl Future<Output = io::Result<u64>> + Send;
}

/// The records that [`Records::send`] must send.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The name of the receiving node.
    pub to: String,
    /// Identifies the receiving copy and the first record, and may carry a cursor. Pass it to `Node::receive` there. It is
    /// ASCII, without spaces.
    pub ticket: String,
    /// The directory of the sending copy.
    pub directory: PathBuf,
    /// Send at least the first of these records, and as many of the next as is convenient. If the range is empty, send
    /// the ticket without records.
    pub records: Range<u64>,
}

/// The copies that have a running task, by topic name, partition and placement.
pub type Listing = BTreeMap<(String, u32, u64), Arc<LocalCopy>>;

/// The copies of a node. Cheap to clone.
#[derive(Clone)]
pub struct Copies {
    listing: watch::Receiver<Listing>,
    records: Arc<Length>,
}

impl Copies {
    /// Runs the partitions of the topics that `serves` selects, until the node stops.
    ///
    /// The listing changes for the first time once the store is open, and closes after the last write has ended.
    pub fn start<R: Records>(node: &Arc<Node>, records: R, serves: fn(&str) -> bool) -> Self {
        let (sender, listing) = watch::channel(Listing::new());
        let (node, records) = (Arc::clone(node), Arc::new(records));
        let lengths = Arc::clone(&records);
        let length: Arc<Length> = Arc::new(move |directory| lengths.length(directory));
        node.record_counter
            .get_or_init(|| RecordCounter { length: Arc::downgrade(&length), serves });
        spawn_critical("broker's partitions", async move {
            let (partitions, view) = loop {
                if let Some((partitions, view)) = node.partitions().zip(node.reader()) {
                    break (partitions, view.clone());
                }
                if node.published().is_ending() {
                    return;
                }
                env::sleep(POLL).await;
            };
            let log = LogLimiter::default();
            let protocol = Protocol { node, partitions, view, records, listing: sender, log };
            Scanner { protocol: Arc::new(protocol), serves, tasks: BTreeMap::new() }.run().await;
        });
        Self { listing, records: length }
    }

    /// The listing. It also changes when the state of a copy does.
    #[must_use]
    pub fn listing(&self) -> watch::Receiver<Listing> {
        self.listing.clone()
    }

    /// The copies of every incarnation of a partition.
    #[must_use]
    pub fn of(&self, topic: &str, partition: u32) -> Vec<Arc<LocalCopy>> {
        let listing = self.listing.borrow();
        let key = |placed| (topic.to_owned(), partition, placed);
        listing.range(key(0)..=key(u64::MAX)).map(|(_, copy)| Arc::clone(copy)).collect()
    }

    /// Stores the batch that another node has sent with this ticket. Returns the length of the receiving copy.
    ///
    /// # Errors
    /// The ticket is malformed, the copy is not arriving here, or `append` failed.
    pub async fn receive(
        &self,
        ticket: &str,
        append: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<u64, Error> {
        let malformed = || Error::invalid("the ticket is malformed; pass it on unchanged");
        let (ticket, cursor) = ticket.split_once('/').unwrap_or((ticket, ""));
        let (name, first) = ticket.rsplit_once(':').ok_or_else(malformed)?;
        let first = first.parse().map_err(|_| malformed())?;
        let mut parts = name.split(':');
        let (topic, partition) = parts.next().zip(parts.next()).ok_or_else(malformed)?;
        let copies = self.of(topic, partition.parse().map_err(|_| malformed())?);
        let copy = copies.iter().find(|copy| copy_name(copy.stamp()) == name).ok_or_else(|| {
            Error::unavailable(format!("this node does not expect {topic}/{partition} yet"))
        })?;
        if let [child, attachment, next] = cursor.split(':').collect::<Vec<_>>()[..] {
            let (attachment, next) =
                attachment.parse().ok().zip(next.parse().ok()).ok_or_else(malformed)?;
            copy.receive_cursor(child.to_owned(), attachment, next).await?;
        }
        let length = Arc::clone(&self.records);
        copy.receive(first, move |directory| length(directory), append).await
    }
}

/// Names one copy among those of all nodes and clusters.
fn copy_name(copy: &CopyStamp) -> String {
    let CopyStamp { volume, topic, partition, placed } = copy;
    format!("{}:{partition}:{volume}:{:x}:{}", topic.name, placed.epoch, placed.incarnation)
}

/// Starts and ends the task of each copy, as the placements change.
struct Scanner<R> {
    protocol: Arc<Protocol<R>>,
    serves: fn(&str) -> bool,
    /// Sends each task its placement. Dropping the sender ends the task.
    tasks: BTreeMap<CopyStamp, watch::Sender<Assignment>>,
}

impl<R: Records> Scanner<R> {
    async fn run(mut self) {
        let (protocol, mut scanned) = (Arc::clone(&self.protocol), None);
        let Protocol { node, view, .. } = &*protocol;
        while !node.published().is_ending() {
            let (started, version) =
                (clock::instant(), (view.placement_changes(), Arc::clone(&node.report().lost)));
            if scanned.as_ref() != Some(&version) {
                match self.scan().await {
                    Ok(is_complete) => scanned = is_complete.then_some(version),
                    Err(why) => protocol.report("cannot read the placements", &why),
                }
                protocol.listing.send_modify(|_| {});
            }
            env::sleep((PAUSE_FACTOR * clock::since(started)).clamp(POLL, PAUSE_MAX)).await;
        }
    }

    /// Returns false if a copy cannot be used yet, usually because the node has not created its directory.
    async fn scan(&mut self) -> Result<bool, Error> {
        let (protocol, serves) = (Arc::clone(&self.protocol), self.serves);
        let read = move || {
            Ok((
                ReadAt::of(&protocol.view)?,
                placements(&protocol.view, protocol.partitions.owner())?,
            ))
        };
        let (at, mut rows) = blocking(read).await?;
        // A broker that still has the files of a missing directory open must not write to them.
        let report = self.protocol.node.report();
        rows.retain(|stamp, _| serves(&stamp.topic.name) && !report.has_lost(&stamp.placed));
        self.tasks.retain(|stamp, _| rows.contains_key(stamp));
        let mut is_complete = true;
        for (stamp, row) in rows {
            let task = self.tasks.get(&stamp);
            if task.is_some_and(|task| *task.borrow() == row) {
                continue;
            }
            if !self.record(&stamp, &row, at).await {
                is_complete = false;
                continue;
            }
            if let Some(task) = task {
                task.send_replace(row);
                continue;
            }
            let (protocol, copy) = (Arc::clone(&self.protocol), stamp.clone());
            let state = if row.stamp == stamp.placed { State::Paused } else { State::Arriving };
            let open = move || match protocol.partitions.plane().lease(&copy) {
                Ok(lease) => {
                    LocalCopy::open(&protocol.node, &protocol.partitions, copy, lease, state)
                        .map(Some)
                }
                // The node adopts or reports a directory with another stamp.
                Err(
                    PlaneError::Missing(_) | PlaneError::Closed(_) | PlaneError::Occupied { .. },
                ) => Ok(None),
                Err(why) => Err(storage(why)),
            };
            let opened = in_directory(&self.protocol.node, open).await.unwrap_or_else(|why| {
                self.protocol.report(&format!("cannot open {}", stamp.placed.name), &why);
                None
            });
            is_complete &= opened.is_some();
            if let Some(copy) = opened {
                self.tasks.insert(stamp, self.protocol.start(copy, row));
            }
        }
        Ok(is_complete)
    }

    /// Invariant: the task of a copy sees only placements that its history has recorded.
    async fn record(&self, stamp: &CopyStamp, row: &Assignment, at: ReadAt) -> bool {
        let partitions = self.protocol.partitions.clone();
        let copy = stamp.clone();
        let row = row.clone();
        let record = move || partitions.record(&copy, &row, at).map_err(storage);
        in_directory(&self.protocol.node, record).await.unwrap_or_else(|why| {
            self.protocol
                .report(&format!("cannot record the placement of {}", stamp.placed.name), &why);
            false
        })
    }
}

fn storage(why: impl std::fmt::Display) -> Error {
    Error::internal(why.to_string())
}
