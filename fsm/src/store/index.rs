//! An index in memory of the keys of large ranges: their revisions and the lengths of their values.
//!
//! redb stores values in its leaves, so it cannot visit a key without reading the value. But every page of a range
//! counts all remaining keys. The first such read of a large range therefore builds an index, and later writes update
//! it. It is only a cache: it is bounded, it is never stored, and no entry is applied from it.
//!
//! Invariant: each span of a [`Reader`] lists exactly the visible keys of that state within its bounds.
//!
//! A range is large above about 1 MiB or 1,024 keys. If it has more keys than fit into the index's
//! share of memory, reads scan the file for the rest.

use super::Store;
use crate::digest::record_hash;
use crate::mvcc::layout::Version;
use crate::mvcc::source::{Budget, Source};
use crate::mvcc::{Abort, KeyRange, RangeEnd};
use crate::reader::{Flow, Reader};
use crate::records::{self, TableId};
use crate::rows::after_prefix;
use crate::rules::KV_RESERVED;
use crate::storage::overlay::{Layer, Row};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use std::sync::{Arc, PoisonError};

/// A change is applied to every span that contains its key, so a new span overlaps fewer than this many.
const OVERLAPS_MAX: usize = 64;
/// A span counts as at least this large, because each write to the index copies the list of spans.
const SPAN_BYTES_MIN: usize = 64 << 10;
const TABLE: &[u8] = &[TableId::Kv as u8];

#[derive(Clone, Debug, Default)]
pub(crate) struct KeyIndex {
    /// None contains another, so they are sorted by both bounds.
    spans: Vec<Arc<Span>>,
    /// Seeds the choice of the next span to evict.
    evictions: u64,
    /// Collects the changes that are published while its range is being scanned.
    building: Option<Span>,
}

/// The index of the full keys in `from..end`.
#[derive(Clone, Debug)]
struct Span {
    from: Bytes,
    end: Bytes,
    /// The requested range continues after `end`, but did not fit.
    is_partial: bool,
    /// The row of each key. It has the length of the value in place of the value, and the revision that created the
    /// key in place of the hash.
    rows: Arc<Layer>,
}

/// A key, its record without the value, and the length of the value.
pub(crate) type Summary<'a> = (&'a [u8], Version<'a>, usize);

/// Adjacent keys of the index. Counting them reads none of their rows.
pub(crate) struct Run<'a> {
    rows: &'a [Row],
    /// No key was created after this revision.
    newest: u128,
}

impl<'a> Run<'a> {
    pub(crate) fn summaries(&self) -> impl Iterator<Item = Summary<'a>> + use<'a> {
        self.rows.iter().filter_map(summary)
    }

    /// The number of keys, unless one of them may have been created after `past`.
    pub(crate) fn count_at(&self, past: Option<u64>) -> Option<usize> {
        let existed = past.is_none_or(|past| self.newest <= past.into());
        existed.then(|| self.rows.iter().filter(|row| !row.is_removed()).count())
    }
}

fn summarize(full_key: &[u8], row: &[u8]) -> Result<Row, StoreFault> {
    let version = Version::decode(row)?;
    let length = version.value.len().to_le_bytes();
    Ok(Row::record(
        full_key,
        &Version { value: &length, ..version }.encode(),
        version.created.into(),
    ))
}

/// `None` if the key was deleted.
fn summary(row: &Row) -> Option<Summary<'_>> {
    let version = Version::decode(row.value()?).expect("`summarize` encoded the row");
    let length = version.value.try_into().expect("`summarize` stored a length");
    Some((&row.key()[1..], Version { value: &[], ..version }, usize::from_le_bytes(length)))
}

/// The full keys that bound a range. `None` for a single key.
fn bounds(keys: &KeyRange) -> Option<(Bytes, Bytes)> {
    let end = match &keys.end {
        RangeEnd::Single => return None,
        RangeEnd::Before(end) => records::key(TableId::Kv, end),
        RangeEnd::Unbounded => after_prefix(TABLE),
    };
    Some((records::key(TableId::Kv, &keys.start).into(), end.into()))
}

impl Span {
    fn bytes(&self) -> usize {
        self.from.len() + self.end.len() + self.rows.bytes()
    }

    fn apply(&mut self, changes: &Layer) -> Result<(), StoreFault> {
        let is_visible = |change: &&Row| !change.key()[1..].starts_with(KV_RESERVED);
        for change in changes.range(&self.from, &self.end).filter(is_visible) {
            let row = match change.value() {
                Some(row) => summarize(change.key(), row)?,
                None => Row::new(change.key(), None),
            };
            Arc::make_mut(&mut self.rows).insert(row);
        }
        Ok(())
    }

    /// Indexes the keys of its range until they take `max_bytes`.
    fn fill(&mut self, reader: &Reader, keys: &KeyRange, max_bytes: usize) -> Result<(), Abort> {
        let rows = Arc::make_mut(&mut self.rows);
        Source::of(reader).visible(TABLE, keys, |key, row| {
            let key = records::key(TableId::Kv, key);
            if rows.bytes() > max_bytes {
                (self.end, self.is_partial) = (key.into(), true);
                return Ok(Flow::Stop);
            }
            rows.insert(summarize(&key, row)?);
            Ok(Flow::Continue)
        })
    }
}

impl KeyIndex {
    /// The span that reaches furthest from this full key.
    fn span_at(&self, from: &Bytes) -> Option<&Span> {
        let started = &self.spans[..self.spans.partition_point(|span| span.from <= *from)];
        started.last().map(Arc::as_ref).filter(|span| *from < span.end)
    }

    /// The first keys of a range in order, and the rest of the range if the index ends before it does.
    pub(crate) fn lookup<'a>(
        &'a self,
        keys: &KeyRange,
    ) -> Option<(impl Iterator<Item = Run<'a>> + use<'a>, Option<KeyRange>)> {
        let (from, end) = bounds(keys)?;
        let span = self.span_at(&from)?;
        let rest = || KeyRange { start: span.end.slice(1..), end: keys.end.clone() };
        let runs = span.rows.runs(&from, (&end).min(&span.end));
        Some((runs.map(|(rows, newest)| Run { rows, newest }), (span.end < end).then(rest)))
    }

    /// Applies the changes of a transaction that is being published.
    pub(super) fn apply(index: &mut Arc<Self>, changes: &Layer, max_bytes: usize) {
        let mut next = index.next_changed(0, changes);
        if next.is_none() && index.building.is_none() {
            return;
        }
        let index = Arc::make_mut(index);
        while let Some(at) = next {
            let span = Arc::make_mut(&mut index.spans[at]);
            // A read without a span scans the rows, and reports one that is corrupt. A deleted key keeps its place in a
            // span, so one that has mostly deleted keys is also dropped.
            let stays = span.apply(changes).is_ok() && 2 * span.rows.removals() <= span.rows.rows();
            if !stays {
                index.spans.remove(at);
            }
            next = index.next_changed(at + usize::from(stays), changes);
        }
        index.building.take_if(|span| span.apply(changes).is_err() || span.bytes() > max_bytes);
        index.evict(max_bytes);
    }

    /// The first span from `at` on that contains a changed key.
    fn next_changed(&self, mut at: usize, changes: &Layer) -> Option<usize> {
        loop {
            let span = self.spans.get(at)?;
            let key = changes.range(&span.from, &self.spans.last()?.end).next()?.key();
            if *key < *span.end {
                return Some(at);
            }
            at = self.spans.partition_point(|span| *span.end <= *key);
        }
    }

    /// Completes the span that is being built, given its keys from before the changes that it has collected.
    fn complete(&mut self, mut span: Span, max_bytes: usize) {
        let Some(newer) = self.building.take() else { return };
        Arc::make_mut(&mut span.rows).absorb(Arc::unwrap_or_clone(newer.rows));
        let contains = |a: &Span, b: &Span| a.from <= b.from && b.end <= a.end;
        let mut overlaps = 0;
        self.spans.retain(|old| {
            let is_apart = old.end <= span.from || span.end <= old.from;
            overlaps += usize::from(!is_apart);
            !contains(&span, old) && !contains(old, &span) && (is_apart || overlaps < OVERLAPS_MAX)
        });
        let Some(rest) = max_bytes.checked_sub(span.bytes()) else { return };
        self.evict(rest);
        self.spans.insert(self.spans.partition_point(|old| old.from < span.from), Arc::new(span));
    }

    /// Evicts at random. By age, ranges that are read in turn would all miss once there is one too many.
    fn evict(&mut self, max_bytes: usize) {
        let bytes = |span: &Arc<Span>| span.bytes().max(SPAN_BYTES_MIN.min(max_bytes / 64));
        let mut total: usize = self.spans.iter().map(bytes).sum();
        while total > max_bytes {
            self.evictions += 1;
            let at = record_hash(0, &self.evictions.to_le_bytes(), &[]) % self.spans.len() as u128;
            total -= bytes(&self.spans.remove(usize::try_from(at).expect("below the length")));
        }
    }
}

impl Store {
    /// Indexes a range if it is large and has no index yet. Entries are applied meanwhile.
    pub(crate) fn index_keys(&self, keys: &KeyRange) -> Result<(), StoreFault> {
        let Some((from, end)) = bounds(keys) else { return Ok(()) };
        let is_indexed = || {
            self.read().index.span_at(&from).is_some_and(|span| span.is_partial || span.end >= end)
        };
        if is_indexed() || !self.is_large(keys)? {
            return Ok(());
        }
        let indexing = Arc::clone(&self.read().indexing);
        let _guard = indexing.lock().unwrap_or_else(PoisonError::into_inner);
        if is_indexed() {
            return Ok(());
        }
        let mut span = Span { from, end, is_partial: false, rows: Arc::default() };
        let reader = self.update(|state| {
            Arc::make_mut(&mut state.meta.index).building = Some(span.clone());
            state.clone()
        });
        // The span needs room to grow, or the next write would evict it.
        if let Err(Abort::Fault(fault)) = span.fill(&reader, keys, self.limits().index / 4 * 3) {
            return Err(fault);
        }
        self.update(|state| {
            Arc::make_mut(&mut state.meta.index).complete(span, self.limits().index)
        });
        Ok(())
    }

    fn is_large(&self, keys: &KeyRange) -> Result<bool, StoreFault> {
        let mut budget = Budget { used: 0, max: self.limits().unindexed };
        let scan = Source::of(&self.read()).versions(keys, None, &mut budget, &mut |_, _| Ok(()));
        Ok(Abort::split(scan)?.is_err())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layer(rows: &[(&str, Option<&[u8]>)]) -> Layer {
        let mut layer = Layer::default();
        for &(key, value) in rows {
            let row = value.map(|value| Version { value, ..Version::default() }.encode());
            layer.insert(Row::new(&records::key(TableId::Kv, key.as_bytes()), row.as_deref()));
        }
        layer
    }

    #[test]
    fn misses_grow_gradually_once_ranges_exceed_the_memory() {
        let misses = |prefixes: usize| {
            let mut index = KeyIndex::default();
            let reads = (0..10 * prefixes).filter(|n| {
                let (from, end) = bounds(&KeyRange::prefix(format!("{}/", n % prefixes))).unwrap();
                let is_miss = index.span_at(&from).is_none();
                let span = Span { from, end, is_partial: false, rows: Arc::default() };
                index.building = is_miss.then(|| span.clone());
                index.complete(span, 200 * SPAN_BYTES_MIN);
                is_miss
            });
            reads.count() - prefixes
        };
        assert_eq!(misses(200), 0);
        assert!((1..400).contains(&misses(210)));
    }

    #[test]
    fn concurrent_changes_override_scanned_rows() {
        let keys = KeyRange::prefix("");
        let (from, end) = bounds(&keys).unwrap();
        let mut span = Span { from, end, is_partial: false, rows: Arc::default() };
        let mut index = Arc::new(KeyIndex { building: Some(span.clone()), ..KeyIndex::default() });
        span.apply(&layer(&[("a", Some(b"1")), ("b", Some(b"1")), ("c", Some(b"1"))])).unwrap();
        let changes = layer(&[("_holdfast/x", Some(b"")), ("a", None), ("b", Some(b"22"))]);
        KeyIndex::apply(&mut index, &changes, usize::MAX);
        assert!(index.lookup(&keys).is_none());
        Arc::make_mut(&mut index).complete(span, usize::MAX);
        let found: Vec<_> = index
            .lookup(&keys)
            .unwrap()
            .0
            .flat_map(|run| run.summaries())
            .map(|it| (it.0.to_vec(), it.2))
            .collect();
        assert_eq!(found, [(b"b".to_vec(), 2), (b"c".to_vec(), 1)]);
        KeyIndex::apply(&mut index, &layer(&[("d", Some(b""))]), 100);
        assert!(index.lookup(&keys).is_none(), "it has outgrown its limit");
    }
}
