//! The rows that were written or read most recently, by the hash of their keys.
//!
//! Each write needs the row that it replaces, and on a large state that is rarely in the overlay or in the page cache.
//! A row takes less memory here than in a page, and revision history does not displace it. A read that finds its rows
//! here also needs no thread that [may wait for the file](super::file_access).
//!
//! Invariant: a cached row is the value of its key in every state from the one that wrote or read it to the newest. The
//! cache is therefore updated before a state is published.

use crate::digest::record_hash;
use crate::storage::overlay::{CHUNKS, Layer, Row};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Each shard has its own lock and limit. A search reads the whole shard, which takes fewer cache misses than a tree.
const SHARD_BYTES: usize = 8 << 10;
const SHARDS_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct RowCache {
    shards: Vec<Mutex<Shard>>,
    max_bytes: usize,
    /// The number of the newest state. It rises before any row changes.
    newest: AtomicU64,
}

#[derive(Debug, Default)]
struct Shard {
    /// The oldest is first. No two have the same hash.
    entries: Vec<Entry>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    hash: u64,
    /// The number of the state that wrote or read the row.
    written: u64,
    row: Row,
}

impl Shard {
    fn remove(&mut self, hash: u64) {
        if let Some(at) = self.entries.iter().position(|entry| entry.hash == hash) {
            self.bytes -= self.entries.remove(at).row.weight();
        }
    }

    fn push(&mut self, entry: Entry, max_bytes: usize) {
        // A large row would displace many others.
        if entry.row.weight() > max_bytes / 2 {
            return;
        }
        self.bytes += entry.row.weight();
        while self.bytes > max_bytes {
            self.bytes -= self.entries.remove(0).row.weight();
        }
        self.entries.reserve_exact(1);
        self.entries.push(entry);
    }
}

impl RowCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        let shards = max_bytes.div_ceil(SHARD_BYTES).min(SHARDS_MAX);
        let shards = (0..shards).map(|_| Mutex::default()).collect();
        Self { shards, max_bytes, newest: AtomicU64::new(0) }
    }

    pub(super) const fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// The shard and the hash of a key, unless the cache is off.
    #[expect(clippy::cast_possible_truncation, reason = "each half of the hash is a hash")]
    fn locate(&self, key: &[u8]) -> Option<(MutexGuard<'_, Shard>, u64)> {
        if self.shards.is_empty() {
            return None;
        }
        let hash = record_hash(0, key, &[]);
        let shard = &self.shards[(hash >> 96) as usize % self.shards.len()];
        Some((shard.lock().unwrap_or_else(PoisonError::into_inner), hash as u64))
    }

    /// The row of a key in the state with this number.
    pub(crate) fn get(&self, key: &[u8], state: u64) -> Option<Row> {
        let (shard, hash) = self.locate(key)?;
        let Entry { written, row, .. } = shard.entries.iter().find(|entry| entry.hash == hash)?;
        (*written <= state && row.key() == key).then(|| row.clone())
    }

    /// Records the changes that lead to the state with this number.
    pub(super) fn apply(&self, changes: &Layer, state: u64) {
        if self.shards.is_empty() {
            return;
        }
        self.newest.store(state, Ordering::SeqCst);
        for row in changes.range(&[], &[CHUNKS]) {
            let Some((mut shard, hash)) = self.locate(row.key()) else { continue };
            shard.remove(hash);
            if !row.is_removed() {
                shard.push(Entry { hash, written: state, row: row.clone() }, self.shard_bytes());
            }
        }
    }

    /// Adds a row that was read in the state with this number, unless a later state may have changed it.
    pub(super) fn fill(&self, row: &Row, state: u64) {
        // A writer that starts after this check waits for the shard, and then replaces the row.
        if let Some((mut shard, hash)) = self.locate(row.key())
            && self.newest.load(Ordering::SeqCst) == state
        {
            shard.remove(hash);
            shard.push(Entry { hash, written: state, row: row.clone() }, self.shard_bytes());
        }
    }

    fn shard_bytes(&self) -> usize {
        self.max_bytes / self.shards.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(cache: &RowCache, state: u64, key: &[u8], value: Option<&[u8]>) {
        let mut layer = Layer::default();
        layer.insert(Row::new(key, value));
        cache.apply(&layer, state);
    }

    #[test]
    fn a_state_finds_only_its_own_value() {
        let cache = RowCache::new(4096);
        let value = |state| cache.get(b"k", state).and_then(|row| row.value().map(<[u8]>::to_vec));
        write(&cache, 2, b"k", Some(b"a"));
        assert_eq!([1, 2, 3].map(value), [None, Some(b"a".to_vec()), Some(b"a".to_vec())]);
        write(&cache, 4, b"k", Some(b"b"));
        assert_eq!([3, 4].map(value), [None, Some(b"b".to_vec())]);
        write(&cache, 5, b"k", Some(&[0; 2000]));
        assert_eq!(value(5), None, "a row that is too large still replaces the old one");
        write(&cache, 6, b"k", Some(b"c"));
        write(&cache, 7, b"k", None);
        assert!(cache.get(b"k", 7).is_none());
    }

    #[test]
    fn a_reader_of_an_older_state_caches_nothing() {
        let cache = RowCache::new(4096);
        write(&cache, 2, b"k", None);
        cache.fill(&Row::new(b"k", Some(b"old")), 1);
        assert_eq!(cache.get(b"k", 2), None);
        cache.fill(&Row::new(b"k", None), 2);
        assert_eq!(cache.get(b"k", 2), Some(Row::new(b"k", None)));
        write(&cache, 3, b"k", Some(b"new"));
        assert_eq!(cache.get(b"k", 3), Some(Row::new(b"k", Some(b"new"))));
    }

    #[test]
    fn it_fills_its_limit_and_keeps_the_newest_row() {
        let (cache, value) = (RowCache::new(2 * SHARD_BYTES), [7; 396]);
        for n in 0..5000u32 {
            write(&cache, n.into(), &n.to_be_bytes(), Some(&value));
            assert!(cache.get(&n.to_be_bytes(), n.into()).is_some());
        }
        let cached = (0..5000u32).filter_map(|n| cache.get(&n.to_be_bytes(), 5000));
        assert_eq!(cached.map(|row| row.weight()).sum::<usize>(), 2 * SHARD_BYTES);
    }
}
