//! The partitions of a node, and their events.

use super::{Link, State, TopicId, error};
use crate::{Error, ErrorKind};
use holdfast_fsm::records;
use holdfast_node::broker::{Listing, LocalCopy};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// This node's copy of a partition. A clone is another handle.
///
/// The broker may create any files in the copy's directory, except `stamp`, `closed`, `in-use`, `holdfast-handover`
/// and `cursor-*`. Its old copy is removed after a move only if the new one has the same files with the same bytes. It can
/// exempt indexes and expired segments in the file `holdfast-ignore`, which the book's page on the guard describes.
#[derive(Clone)]
pub struct Partition {
    copy: Arc<LocalCopy>,
    topic: TopicId,
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Partition").field(&self.topic).field(&self.number()).finish()
    }
}

/// Formats it as `TOPIC/NUMBER`.
impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic.name(), self.number())
    }
}

impl Partition {
    pub(super) fn new(copy: Arc<LocalCopy>) -> Self {
        Self { topic: TopicId(copy.stamp().topic.clone()), copy }
    }

    /// Its topic.
    #[must_use]
    pub const fn topic(&self) -> &TopicId {
        &self.topic
    }

    /// Its number within the topic, from zero.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.copy.stamp().partition
    }

    /// Its state, which may change at any time.
    #[must_use]
    pub fn state(&self) -> State {
        self.copy.state()
    }

    /// Its directory, which also identifies the copy. Change its records only inside [`Partition::write`].
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.copy.directory()
    }

    /// Runs `append` on a blocking thread, with the copy's directory. Acknowledge a record after `append` has made it
    /// durable: a move then includes it. Several writes may run at once, and they need no quorum. An owner therefore
    /// accepts them until it learns that its topic was deleted, or that an operator has declared it lost. That takes a
    /// moment, or longer if it is cut off.
    ///
    /// # Errors
    /// [`Unavailable`](crate::ErrorKind::Unavailable) if the copy accepts no writes; `append` has not run.
    /// [`Unknown`](crate::ErrorKind::Unknown) if it panicked.
    pub async fn write<T: Send + 'static>(
        &self,
        append: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.copy.write(append).await.map_err(error)
    }

    /// Runs `read` on a blocking thread, with the copy's directory, which stays in place meanwhile. A paused copy may lack
    /// records that a new owner has accepted.
    ///
    /// # Errors
    /// The copy is gone, or `read` panicked.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.copy.read(read).await.map_err(error)
    }

    /// The number of the next record that the child of a link needs from this partition. The cursor moves with its
    /// partition. The child may get those records again that were forwarded while the partition was paused.
    ///
    /// # Errors
    /// [`Kept`](crate::ErrorKind::Kept) if the guard cannot confirm that the link is the current one.
    pub async fn cursor(&self, link: &Link) -> Result<u64, Error> {
        self.copy.cursor(self.own(link)?).await.map_err(error)
    }

    /// Durably records that the child of a link has all records before `next`.
    ///
    /// # Errors
    /// [`Conflict`](crate::ErrorKind::Conflict) if the cursor is ahead of `next` or belongs to another link.
    pub async fn advance(&self, link: &Link, next: u64) -> Result<(), Error> {
        self.copy.advance(self.own(link)?, next).await.map_err(error)
    }

    fn own<'a>(&self, link: &'a Link) -> Result<&'a records::Link, Error> {
        let why =
            || format!("{self} is not a partition of this link's parent, {}", link.record.parent);
        let is_own = link.record.parent == self.topic.0;
        is_own.then_some(&link.record).ok_or_else(|| Error::new(ErrorKind::Invalid, why()))
    }
}

/// A partition has reached a state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// The partition.
    pub partition: Partition,
    /// Its new state.
    pub state: State,
}

/// The changes of a node's partitions, from [`Node::events`](super::Node::events).
///
/// A slow reader skips the states in between, so it needs no buffer and delays nothing. Every partition that it has seen
/// ends with [`State::Gone`], also when the node stops.
pub struct Events {
    listing: watch::Receiver<Listing>,
    /// The last event of each partition.
    seen: BTreeMap<(String, u32, u64), Event>,
    pending: VecDeque<Event>,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("pending", &self.pending).finish_non_exhaustive()
    }
}

impl Events {
    pub(super) fn new(mut listing: watch::Receiver<Listing>) -> Self {
        listing.mark_changed();
        Self { listing, seen: BTreeMap::new(), pending: VecDeque::new() }
    }

    /// Waits for the next event. Returns `None` after the node has stopped. It is safe to cancel.
    pub async fn next(&mut self) -> Option<Event> {
        while self.pending.is_empty() {
            self.listing.changed().await.ok()?;
            let listing = self.listing.borrow_and_update();
            let mut live = BTreeMap::new();
            for (key, copy) in listing.iter() {
                let state = copy.state();
                if state != State::Gone {
                    live.insert(
                        key.clone(),
                        Event { partition: Partition::new(Arc::clone(copy)), state },
                    );
                }
            }
            let gone = self.seen.iter().filter(|(key, _)| !live.contains_key(*key));
            self.pending.extend(gone.map(|(_, last)| Event { state: State::Gone, ..last.clone() }));
            let is_new =
                |key, event: &Event| self.seen.get(key).is_none_or(|it| it.state != event.state);
            self.pending
                .extend(live.iter().filter(|(key, it)| is_new(*key, it)).map(|(_, it)| it.clone()));
            self.seen = live;
        }
        self.pending.pop_front()
    }
}
