//! Version counters for cache invalidation, for each family of records and for each name in it.
//!
//! Invariant: a counter increases after a change is published and before any client gets the
//! response. A reader must read the counter before the record. If the counter is unchanged later,
//! the record reflects every write that this replica has acknowledged, and every write that a read
//! barrier has waited for. The store itself shows a change slightly earlier.

use crate::catalog_changes::{self, CatalogChange, RecentChanges};
use crate::digest::record_hash;
use crate::records::{TOPICS_PREFIX, TableId};
use crate::rules::KV_LIFETIMES;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A group of records that are read together, and the name that identifies one of them.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Family {
    /// A topic with its details and schemas, by its name.
    Topics,
    /// The owners and moves of the partitions of a topic, by the name of the topic.
    Placements,
    /// The link of a child, by the name of the child.
    Links,
    /// The value of a key, excluding its TTL.
    Keys,
}

const FAMILIES: usize = 4;
/// The names of a family are hashed into this many counters, which bounds the memory.
const BUCKETS: usize = 1024;

impl Family {
    /// Returns the family and the name of a record, given its full key.
    fn of(table: TableId, full: &[u8]) -> Option<(Self, &[u8])> {
        let name = full.get(1..)?;
        let is_internal =
            || name.starts_with(KV_LIFETIMES) || name.starts_with(TOPICS_PREFIX.as_bytes());
        match table {
            TableId::Topics => Some((Self::Topics, name)),
            TableId::Assignments => Some((Self::Placements, name.split(|byte| *byte == 0).next()?)),
            TableId::Links => Some((Self::Links, name)),
            TableId::Kv if !is_internal() => Some((Self::Keys, name)),
            TableId::Kv | TableId::Tombstones | TableId::Members | TableId::Sessions => None,
        }
    }
}

/// The counters that a transaction has invalidated.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    counters: Vec<Counter>,
    catalog: Vec<CatalogChange>,
    everything: bool,
}

impl Touched {
    /// Records that the record with this full key was written or removed.
    pub(crate) fn on_record(&mut self, table: TableId, full: &[u8]) {
        if let Some((family, name)) = Family::of(table, full) {
            self.add(family, name);
        }
        catalog_changes::note(&mut self.catalog, table, full);
    }

    /// Records a change of this name.
    pub(crate) fn add(&mut self, family: Family, name: &[u8]) {
        self.counters.push(Counter::of(family, name));
    }

    /// Records that a command writes or deletes this key. The API rejects the reserved keys of
    /// topics, but an old log may contain such a write. The key does not contain the topic's name,
    /// so all counters are invalidated.
    pub(crate) fn on_key_command(&mut self, key: &[u8]) {
        self.everything |= key.starts_with(TOPICS_PREFIX.as_bytes());
    }
}

/// Identifies a counter of [`Versions`].
#[derive(Copy, Clone, Debug)]
pub(crate) struct Counter {
    family: Family,
    bucket: usize,
}

impl Counter {
    pub(crate) fn of(family: Family, name: &[u8]) -> Self {
        let [low, high, ..] = record_hash(family as u8, name, &[]).to_le_bytes();
        Self { family, bucket: usize::from(u16::from_le_bytes([low, high])) % BUCKETS }
    }
}

/// The counters of one store.
#[derive(Debug)]
pub(crate) struct Versions {
    /// Increases when any record may have changed, for example when the store is replaced. It is
    /// added to every version.
    global: AtomicU64,
    families: [AtomicU64; FAMILIES],
    names: Box<[[AtomicU64; FAMILIES]]>,
    catalog: Mutex<RecentChanges>,
}

impl Default for Versions {
    fn default() -> Self {
        let names = std::iter::repeat_with(Default::default).take(BUCKETS).collect();
        Self {
            global: AtomicU64::new(0),
            families: Default::default(),
            names,
            catalog: Mutex::default(),
        }
    }
}

impl Versions {
    pub(crate) fn catalog(&self) -> MutexGuard<'_, RecentChanges> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn increment_all(&self) {
        self.catalog().forget();
        self.global.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn increment(&self, touched: Touched) {
        for Counter { family, bucket } in touched.counters {
            self.names[bucket][family as usize].fetch_add(1, Ordering::Release);
            self.families[family as usize].fetch_add(1, Ordering::Release);
        }
        if !touched.catalog.is_empty() {
            self.catalog().extend(touched.catalog);
        }
        if touched.everything {
            self.increment_all();
        }
    }

    pub(crate) fn of_family(&self, family: Family) -> u64 {
        self.global.load(Ordering::Acquire) + self.families[family as usize].load(Ordering::Acquire)
    }

    pub(crate) fn of_name(&self, Counter { family, bucket }: Counter) -> u64 {
        let own = &self.names[bucket][family as usize];
        self.global.load(Ordering::Acquire) + own.load(Ordering::Acquire)
    }
}
