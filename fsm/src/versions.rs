//! Counters that say whether what was read still holds, for each family of records and for each name in it.
//!
//! Keeps: a counter rises behind the commit of a change and before anybody is answered for it. Who reads the counter
//! first and the record then, and later finds the same counter, has missed no write that this replica has answered, and
//! nothing that a barrier has waited for. The store itself shows a change a moment earlier.

use crate::digest::record_hash;
use crate::records::{TOPICS_PREFIX, TableId};
use crate::rules::KV_LIFETIMES;
use std::sync::atomic::{AtomicU64, Ordering};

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
/// Counters that the names of a family share: so they take no more memory however many names come and go.
const SHARED: usize = 1024;

impl Family {
    /// What a record belongs to, by its full key.
    pub(crate) fn of(table: TableId, full: &[u8]) -> Option<(Self, &[u8])> {
        let name = full.get(1..)?;
        let is_own =
            || name.starts_with(KV_LIFETIMES) || name.starts_with(TOPICS_PREFIX.as_bytes());
        match table {
            TableId::Topics => Some((Self::Topics, name)),
            TableId::Assignments => Some((Self::Placements, name.split(|byte| *byte == 0).next()?)),
            TableId::Links => Some((Self::Links, name)),
            TableId::Kv if !is_own() => Some((Self::Keys, name)),
            TableId::Kv | TableId::Tombstones | TableId::Members | TableId::Sessions => None,
        }
    }
}

/// What a transaction has changed.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    counters: Vec<Counter>,
    everything: bool,
}

impl Touched {
    /// What is read under this name has changed.
    pub(crate) fn name(&mut self, family: Family, name: &[u8]) {
        self.counters.push(Counter::of(family, name));
    }

    /// A command writes or deletes this key. The API lets nobody near the rows of topics, but an old log may: nothing
    /// tells which topic that changes.
    pub(crate) fn by_command(&mut self, key: &[u8]) {
        self.everything |= key.starts_with(TOPICS_PREFIX.as_bytes());
    }
}

/// Names a counter of [`Versions`].
#[derive(Copy, Clone, Debug)]
pub(crate) struct Counter {
    family: Family,
    shared: usize,
}

impl Counter {
    pub(crate) fn of(family: Family, name: &[u8]) -> Self {
        let [low, high, ..] = record_hash(family as u8, name, &[]).to_le_bytes();
        Self { family, shared: usize::from(u16::from_le_bytes([low, high])) % SHARED }
    }
}

/// The counters of one store.
#[derive(Debug)]
pub(crate) struct Versions {
    /// Rises when anything may be different, as in another store; it is a part of every version.
    stores: AtomicU64,
    families: [AtomicU64; FAMILIES],
    names: Box<[[AtomicU64; FAMILIES]]>,
}

impl Default for Versions {
    fn default() -> Self {
        let names = std::iter::repeat_with(Default::default).take(SHARED).collect();
        Self { stores: AtomicU64::new(0), families: Default::default(), names }
    }
}

impl Versions {
    pub(crate) fn raise_all(&self) {
        self.stores.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn raise(&self, touched: Touched) {
        for Counter { family, shared } in touched.counters {
            self.names[shared][family as usize].fetch_add(1, Ordering::Release);
            self.families[family as usize].fetch_add(1, Ordering::Release);
        }
        if touched.everything {
            self.raise_all();
        }
    }

    pub(crate) fn of_family(&self, family: Family) -> u64 {
        self.stores.load(Ordering::Acquire) + self.families[family as usize].load(Ordering::Acquire)
    }

    pub(crate) fn of_name(&self, Counter { family, shared }: Counter) -> u64 {
        let own = &self.names[shared][family as usize];
        self.stores.load(Ordering::Acquire) + own.load(Ordering::Acquire)
    }
}
