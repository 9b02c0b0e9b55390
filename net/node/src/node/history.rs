//! Past changes, read from the log. Every node has them, also after a restart, and watchers cost writers nothing.

use super::Phase;
use super::{Node, RealLog};
use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Body, Entry, Index};
use holdfast_env as env;
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::{self, Envelope, kind};
use holdfast_fsm::expire::Expire;
use holdfast_fsm::topics::{TopicChange, TopicCommand};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Command, CreateTopic, Effects, Once, ReadError, View};
use holdfast_host::internal::State;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// Bytes of entries that are read at a time.
const PAGE_BYTES: usize = 64 << 10;
/// Pages that are kept: followers that are up to date all ask for the same ones.
const PAGES_KEPT: usize = 8;
/// How often the applied index is polled while there are watchers.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// A change of a key or a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Change {
    Put { key: Bytes, value: Bytes },
    Delete { key: Bytes },
    CreateTopic { name: String, partitions: u32, retention_ms: Option<u64> },
    AlterTopic { name: String, change: Box<TopicChange> },
    AddSchema { name: String },
    DeleteTopic { name: String },
}

/// What some entries in a row changed.
#[derive(Debug)]
#[doc(hidden)]
pub struct Page {
    #[doc(hidden)]
    pub from: Index,
    /// The last of the entries.
    #[doc(hidden)]
    pub through: Index,
    /// In the order of the log; entries that changed nothing are left out.
    #[doc(hidden)]
    pub changes: Vec<(Index, Vec<Change>)>,
}

/// Why there is no page.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Missing {
    /// Not all that followed is kept here any more.
    Compacted,
    /// It cannot be read now.
    Now(String),
}

/// The changes that this node can tell.
#[doc(hidden)]
pub struct History {
    log: <RealLog as LogStore>::Reader,
    view: View,
    state: Arc<State>,
    pages: tokio::sync::Mutex<VecDeque<Arc<Page>>>,
    /// Publishes the readable index; `None` while there are no watchers.
    readable: Mutex<Option<watch::Sender<Index>>>,
    places: Arc<Semaphore>,
    most: usize,
}

impl History {
    /// For at most `most` followers at once.
    pub(crate) fn new(
        log: <RealLog as LogStore>::Reader,
        view: View,
        state: Arc<State>,
        most: usize,
    ) -> Self {
        let places = Arc::new(Semaphore::new(most));
        let (pages, readable) = (tokio::sync::Mutex::default(), Mutex::default());
        Self { log, view, state, pages, readable, places, most }
    }

    /// A place for each follower.
    #[doc(hidden)]
    pub const fn places(&self) -> &Arc<Semaphore> {
        &self.places
    }

    /// How many follow, and how many may.
    #[doc(hidden)]
    pub fn followers(&self) -> (usize, usize) {
        (self.most - self.places.available_permits(), self.most)
    }

    /// The index of the last applied entry.
    #[doc(hidden)]
    pub fn applied(&self) -> Index {
        self.state.get().replica.as_ref().map_or(Index(0), |status| status.applied.last.index)
    }

    /// The index of the last entry that [`History::page`] can return.
    #[doc(hidden)]
    pub fn readable(&self) -> Index {
        self.state.get().replica.as_ref().map_or(Index(0), committed_in_log)
    }

    /// A page of committed changes that includes the entry `from`. It may start earlier.
    #[doc(hidden)]
    pub async fn page(self: &Arc<Self>, from: Index) -> Result<Arc<Page>, Missing> {
        // Held during the read, so that watchers at the same position share it.
        let mut pages = self.pages.lock().await;
        if let Some(page) = pages.iter().find(|page| (page.from..=page.through).contains(&from)) {
            return Ok(Arc::clone(page));
        }
        let (me, to) = (Arc::clone(self), self.readable());
        if from > to {
            return Err(Missing::Now(format!("entry {from} is not yet applied and durable")));
        }
        let page = env::blocking(move || me.read(from, to)).await;
        let page = Arc::new(page.map_err(|e| Missing::Now(e.to_string()))??);
        if pages.len() >= PAGES_KEPT {
            pages.pop_front();
        }
        pages.push_back(Arc::clone(&page));
        Ok(page)
    }

    fn read(&self, from: Index, to: Index) -> Result<Page, Missing> {
        let entries = self.log.read(from, to, PAGE_BYTES).map_err(|fault| match fault {
            LogFault::Compacted { .. } => Missing::Compacted,
            other => Missing::Now(other.to_string()),
        })?;
        let through = entries.last().map_or(from, |last| last.index);
        let closed = |e: ReadError| Missing::Now(e.to_string());
        let idle = self.view.idle(from, through).map_err(closed)?.ok_or(Missing::Compacted)?;
        let effects = self.view.effects(from, through).map_err(closed)?;
        let mut changes = Vec::new();
        for entry in &entries {
            let index = entry.id.index;
            if idle.binary_search(&index).is_err() {
                let of_this = effects.binary_search_by_key(&index, |(index, _)| *index);
                let of_this = of_this.ok().map(|at| &effects[at].1);
                let found = changes_of(entry, of_this).ok_or(Missing::Compacted)?;
                if !found.is_empty() {
                    changes.push((index, found));
                }
            }
        }
        Ok(Page { from, through, changes })
    }

    /// Subscribes to [`History::readable`]. The channel closes when the node stops.
    #[doc(hidden)]
    pub fn follow(self: &Arc<Self>) -> watch::Receiver<Index> {
        let mut shared = self.readable.lock().unwrap_or_else(PoisonError::into_inner);
        let sender = shared.get_or_insert_with(|| {
            env::spawn(Arc::clone(self).poll());
            watch::Sender::new(self.readable())
        });
        sender.subscribe()
    }

    /// Publishes the readable index while the node runs and has subscribers.
    async fn poll(self: Arc<Self>) {
        loop {
            env::sleep(POLL_EVERY).await;
            // Checked under the lock, so that no watcher subscribes to a channel that is about to close.
            let mut shared = self.readable.lock().unwrap_or_else(PoisonError::into_inner);
            let runs = self.state.get().phase == Phase::Running;
            let Some(sender) = shared.as_ref().filter(|sender| runs && !sender.is_closed()) else {
                *shared = None;
                return;
            };
            let readable = self.readable();
            sender.send_if_modified(|known| std::mem::replace(known, readable) != readable);
        }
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

/// What an entry changed that had an effect; `None` if that is not known of an entry with several parts.
fn changes_of(entry: &Entry, effects: Option<&Effects>) -> Option<Vec<Change>> {
    let Body::Command(bytes) = &entry.body else { return Some(Vec::new()) };
    let command = match Envelope::open(bytes) {
        Ok(envelope) if TopicCommand::KINDS.contains(&envelope.kind) => {
            let command = TopicCommand::open(&envelope);
            let changes = command.map(|(_, command)| changes_of_topic(command));
            return Some(changes.unwrap_or_default());
        }
        // Watchers are not told about links.
        Ok(envelope) if envelope.kind == kind::CREATE_CHILD => {
            let command = CreateChild::open(&envelope).map(|(_, c)| TopicCommand::Create(c.child));
            return Some(command.map(changes_of_topic).unwrap_or_default());
        }
        Ok(envelope) if envelope.kind == kind::ONCE => {
            Once::open(&envelope).map(|(_, command)| command)
        }
        Ok(envelope) if envelope.kind == kind::TRANSACTION => {
            return effects.map(|effects| changes_of_branch(&envelope, effects));
        }
        Ok(envelope) if envelope.kind == kind::EXPIRE => {
            let keys = Expire::open(&envelope).unwrap_or_default().keys.into_iter().enumerate();
            let gone = |effects: &Effects| {
                let gone = keys.filter(|(at, _)| effects.changed(*at));
                gone.map(|(_, named)| Change::Delete { key: named.key }).collect()
            };
            return effects.map(gone);
        }
        _ => command::decode(bytes).map(|(_, command)| command),
    };
    let change = match command {
        Ok(Command::KvPut { key, value } | Command::KvCas { key, value, .. }) => {
            Change::Put { key, value }
        }
        Ok(Command::KvDelete { key }) => Change::Delete { key },
        Ok(Command::CreateTopic(c)) => created(c),
        Ok(Command::DeleteTopic(c)) => Change::DeleteTopic { name: c.name },
        // What else there is changes neither keys nor topics, or had no effect.
        Ok(_) | Err(_) => return Some(Vec::new()),
    };
    Some(vec![change])
}

fn changes_of_branch(envelope: &Envelope<'_>, effects: &Effects) -> Vec<Change> {
    let transaction = Transaction::open(envelope).map(|(_, transaction)| transaction);
    let Transaction { then, otherwise, .. } = transaction.unwrap_or_default();
    let branch = if effects.held() { then } else { otherwise };
    let changed = branch.into_iter().enumerate().filter(|(at, _)| effects.changed(*at));
    changed
        .filter_map(|(_, operation)| match operation {
            Operation::Put { key, value, .. } => Some(Change::Put { key, value }),
            Operation::Delete { key } => Some(Change::Delete { key }),
            Operation::Get { .. } | Operation::Renew { .. } => None,
        })
        .collect()
}

fn created(c: CreateTopic) -> Change {
    Change::CreateTopic { name: c.name, partitions: c.partitions, retention_ms: c.retention_ms }
}

/// What a topic came with is told behind it, as if it had been said later.
fn changes_of_topic(command: TopicCommand) -> Vec<Change> {
    match command {
        TopicCommand::Alter(c) => {
            vec![Change::AlterTopic { name: c.name, change: Box::new(c.change) }]
        }
        TopicCommand::AddSchema(c) => vec![Change::AddSchema { name: c.name }],
        TopicCommand::Create(c) => {
            let name = c.topic.name.clone();
            let mut changes = vec![created(c.topic)];
            if c.with != TopicChange::default() {
                changes.push(Change::AlterTopic { name: name.clone(), change: Box::new(c.with) });
            }
            changes.extend(c.schema.map(|_| Change::AddSchema { name }));
            changes
        }
    }
}
