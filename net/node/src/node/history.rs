//! Past changes for all watchers, read from the log or from the store's revision history. Every node has them, also
//! after a restart, and watchers cost writers nothing.

mod pages;
mod sleepers;

use super::Phase;
use super::{Node, RealLog};
use crate::error::Error;
use crate::reading::{Reader, reading};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Body, Index};
use holdfast_env as env;
pub use holdfast_fsm::Change;
use holdfast_fsm::mvcc::{Event, EventPage, Head, Rejection};
use holdfast_fsm::{Changes, Payload, ReadError, View};
use holdfast_host::internal::State;
use pages::Pages;
pub use sleepers::Sleeper;
use sleepers::Sleepers;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};

/// Bytes of entries that are read at a time.
const PAGE_BYTES: usize = 64 << 10;
/// Bytes of revision history that are read at a time.
const EVENT_PAGE_BYTES: usize = 256 << 10;
/// How often the applied index is polled while there are watchers.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The changes made by a range of entries.
#[derive(Debug)]
#[doc(hidden)]
pub struct Page {
    pub from: Index,
    /// The last of the entries.
    pub through: Index,
    /// In the order of the log; entries that changed nothing are left out.
    pub changes: Vec<(Index, Vec<Change>)>,
}

/// Why there is no page.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Missing {
    /// The requested entries have been compacted.
    Compacted,
    /// The page is temporarily unavailable.
    Now(String),
}

/// The past changes that this node can serve.
#[doc(hidden)]
pub struct History {
    log: <RealLog as LogStore>::Reader,
    view: Reader,
    state: Arc<State>,
    pages: Pages<Page>,
    events: Pages<EventPage>,
    /// `None` while there are no watchers.
    channels: Mutex<Option<Channels>>,
    sleepers: Sleepers,
    /// Ends the wait for the next poll.
    applied: Arc<Notify>,
    has_revisions: AtomicBool,
    memory: Arc<Semaphore>,
}

/// Publishes how far watchers can read.
struct Channels {
    readable: watch::Sender<Index>,
    head: watch::Sender<Head>,
}

impl History {
    /// `bytes` is the memory for all watchers of revisions, without the events that are being sent.
    pub(crate) fn new(
        log: <RealLog as LogStore>::Reader,
        view: Reader,
        state: Arc<State>,
        bytes: usize,
    ) -> Self {
        let memory = Arc::new(Semaphore::new(bytes));
        let (pages, events, channels, sleepers, applied, has_revisions) = Default::default();
        Self { log, view, state, pages, events, channels, sleepers, applied, has_revisions, memory }
    }

    /// The function that the store calls when it may have a new revision.
    pub(crate) fn waker(&self) -> impl Fn() + use<> {
        let applied = Arc::clone(&self.applied);
        move || applied.notify_one()
    }

    /// True if this replica is known to have switched revision history on.
    pub fn has_revisions(&self) -> bool {
        if !self.has_revisions.load(Ordering::Relaxed) && self.head().is_some() {
            self.has_revisions.store(true, Ordering::Relaxed);
        }
        self.has_revisions.load(Ordering::Relaxed)
    }

    /// Also `None` while the store is being reopened.
    fn head(&self) -> Option<Head> {
        self.view.history().ok()?.value
    }

    /// Takes this many bytes of the memory for watchers of revisions, if they are free.
    pub fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.memory).try_acquire_many_owned(bytes.try_into().ok()?).ok()
    }

    /// The number of subscribers of [`History::follow`].
    pub fn followers(&self) -> usize {
        let channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.as_ref().map_or(0, |channels| channels.readable.receiver_count())
    }

    /// The index of the last applied entry.
    pub fn applied(&self) -> Index {
        self.state.get().replica.as_ref().map_or(Index(0), |status| status.applied.last.index)
    }

    /// The index of the last entry that [`History::page`] can return.
    pub fn readable(&self) -> Index {
        self.state.get().replica.as_ref().map_or(Index(0), committed_in_log)
    }

    /// A page of committed changes that includes the entry `from`. It may start earlier.
    pub async fn page(self: &Arc<Self>, from: Index) -> Result<Arc<Page>, Missing> {
        let read = async {
            let (me, to) = (Arc::clone(self), self.readable());
            if from > to {
                return Err(Missing::Now(format!("entry {from} is not yet applied and durable")));
            }
            env::blocking(move || me.read(from, to))
                .await
                .map_err(|e| Missing::Now(e.to_string()))?
        };
        self.pages.get(|page| (page.from..=page.through).contains(&from), read).await
    }

    /// A page of events that includes the applied revision `from`. It may start earlier.
    pub async fn events(&self, from: u64) -> Result<Result<Arc<EventPage>, Rejection>, Error> {
        let read = async {
            let read = move |view: &View| view.key_events(from..=u64::MAX, EVENT_PAGE_BYTES);
            let page = reading(&self.view, read).await.and_then(|page| Ok(page?));
            let page = page.map_err(Err)?.value.map_err(Ok)?;
            let records = page.events.iter().flat_map(|it| it.current.iter().chain(&it.previous));
            let bytes = records.map(|record| record.size()).sum();
            Ok::<_, Result<Rejection, Error>>((page, bytes))
        };
        match self.events.get(|page| (page.from..=page.through).contains(&from), read).await {
            Ok(page) => Ok(Ok(page)),
            Err(rejected_or_failed) => rejected_or_failed.map(Err),
        }
    }

    /// The changes of one revision, for an entry that does not name them. Adds their size to `weight`.
    fn changes_at(&self, Index(index): Index, weight: &mut usize) -> Result<Vec<Change>, Missing> {
        let page = self.view.key_events(index..=index, 0);
        let page = page.map_err(|e| Missing::Now(e.to_string()))?.value;
        let change = |event| {
            let Event { key, current, .. } = Arc::unwrap_or_clone(event);
            *weight += current.as_ref().map_or(key.len(), |record| record.size());
            match current {
                Some(record) => Change::Put { key, value: record.value },
                None => Change::Delete { key },
            }
        };
        Ok(page.map_err(|_| Missing::Compacted)?.events.into_iter().map(change).collect())
    }

    fn read(&self, from: Index, to: Index) -> Result<(Page, usize), Missing> {
        let entries = self.log.read(from, to, PAGE_BYTES).map_err(|fault| match fault {
            LogFault::Compacted { .. } => Missing::Compacted,
            other => Missing::Now(other.to_string()),
        })?;
        let through = entries.last().map_or(from, |last| last.index);
        let closed = |e: ReadError| Missing::Now(e.to_string());
        let idle = self.view.idle(from, through).map_err(closed)?.ok_or(Missing::Compacted)?;
        let effects = self.view.effects(from, through).map_err(closed)?;
        let (mut changes, mut weight) = (Vec::new(), 0);
        for entry in &entries {
            let index = entry.id.index;
            if weight >= EVENT_PAGE_BYTES {
                return Ok((Page { from, through: Index(index.0 - 1), changes }, weight));
            }
            let Body::Command(command) = &entry.body else { continue };
            if idle.binary_search(&index).is_err() {
                let entry_effects = effects.binary_search_by_key(&index, |(index, _)| *index);
                let entry_effects = entry_effects.ok().map(|at| &effects[at].1);
                // The store has applied this entry, so it had no effect if it cannot be decoded.
                let Ok(payload) = Payload::of(command) else { continue };
                let found = match payload.changes(entry_effects) {
                    Changes::Known(found) => found,
                    Changes::InHistory => self.changes_at(index, &mut weight)?,
                    Changes::Unknown => return Err(Missing::Compacted),
                };
                if !found.is_empty() {
                    changes.push((index, found));
                }
            }
        }
        Ok((Page { from, through, changes }, weight))
    }

    /// Subscribes to [`History::readable`]. The channel closes when the node stops.
    pub fn follow(self: &Arc<Self>) -> watch::Receiver<Index> {
        self.subscribe(|channels| channels.readable.subscribe())
    }

    /// The same for the head of the revision history. Its first value may be stale.
    pub fn follow_revisions(self: &Arc<Self>) -> watch::Receiver<Head> {
        self.subscribe(|channels| channels.head.subscribe())
    }

    /// Lets a subscriber of [`History::follow_revisions`] wait for changes of its own keys.
    pub fn sleeper(&self) -> Sleeper {
        self.sleepers.add()
    }

    fn subscribe<T>(self: &Arc<Self>, subscribe: impl FnOnce(&Channels) -> T) -> T {
        let mut shared = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        subscribe(shared.get_or_insert_with(|| {
            env::spawn(Arc::clone(self).poll());
            Channels { readable: watch::Sender::new(self.readable()), head: Default::default() }
        }))
    }

    /// Publishes while the node runs and has subscribers. A slow read for the sleepers does not delay that.
    async fn poll(self: Arc<Self>) {
        let (published, revisions) = watch::channel(0);
        let publish = async {
            loop {
                env::timeout(POLL_EVERY, self.applied.notified()).await.ok();
                let readable = self.readable();
                let head = self.head();
                if !self.publish(readable, head) {
                    return;
                }
                if let Some(Head { revision, .. }) = head {
                    published.send_if_modified(|old| std::mem::replace(old, revision) != revision);
                }
            }
        };
        tokio::select! {
            biased;
            () = publish => {}
            () = self.wake_sleepers(revisions) => {}
        }
        self.sleepers.wake_all();
    }

    /// Reads each published revision once for all sleepers.
    async fn wake_sleepers(&self, mut revisions: watch::Receiver<u64>) {
        let mut is_first = true;
        while revisions.changed().await.is_ok() {
            let head = *revisions.borrow_and_update();
            if std::mem::take(&mut is_first) {
                // The revisions since the last subscriber left may be many.
                self.sleepers.restart(head);
            }
            while let Some(from) = self.sleepers.wanted(head) {
                match self.events(from).await {
                    Ok(Ok(page)) if page.through >= from => self.sleepers.examine(&page, head),
                    // Each stream repeats the read, and reports a failure to its client.
                    _ => self.sleepers.restart(head),
                }
            }
        }
    }

    /// Returns false if it has closed the channels.
    fn publish(&self, readable: Index, head: Option<Head>) -> bool {
        // Checked under the lock, so that no watcher subscribes to a channel that is about to close.
        let mut shared = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = self.state.get().phase == Phase::Running;
        let is_used = |it: &&Channels| runs && !(it.readable.is_closed() && it.head.is_closed());
        let Some(channels) = shared.as_ref().filter(is_used) else {
            *shared = None;
            return false;
        };
        channels.readable.send_if_modified(|old| std::mem::replace(old, readable) != readable);
        if let Some(head) = head {
            let is_new =
                |old: &mut _| std::mem::replace::<Head>(old, head).revision != head.revision;
            channels.head.send_if_modified(is_new);
        }
        true
    }
}

/// The last index up to which the log on disk holds only committed entries.
///
/// Invariant: watchers receive only committed changes. The applied index alone is not enough. A follower applies
/// entries from memory while the truncation of an uncommitted suffix is still being synced, so the log on disk can
/// hold other entries at those indexes. The durable index drops when the truncation is decided. Both indexes must
/// come from the same status.
fn committed_in_log(status: &ReplicaStatus) -> Index {
    status.applied.last.index.min(status.durable.index)
}

impl Node {
    /// Identifies the history of the log. It is the same on all members, and `recover` and `import` change it.
    #[doc(hidden)]
    pub fn history_id(&self) -> u64 {
        let me = self.peers().me();
        let folded = (me.cluster.0 ^ (me.cluster.0 >> 64)) & u128::from(u64::MAX);
        u64::try_from(folded).expect("masked to 64 bits") ^ me.epoch
    }
}
