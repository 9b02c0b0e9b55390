//! An index in memory of the keys of large ranges: their revisions and the lengths of their values.
//!
//! redb stores values in its leaves, so it cannot visit a key without reading the value. But every page of a range
//! counts all remaining keys. The first such read of a large range therefore builds an index, and later writes update
//! it. It is only a cache: it is bounded, it is never stored, and no entry is applied from it.
//!
//! Invariant: each span of a [`Reader`] lists exactly the visible keys of that state within its bounds.

use super::Store;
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

/// Each batch of entries is matched against every span.
const SPANS_MAX: usize = 64;
const TABLE: &[u8] = &[TableId::Kv as u8];

#[derive(Clone, Debug, Default)]
pub(crate) struct KeyIndex {
    /// The oldest is first. They may overlap.
    spans: Vec<Span>,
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
        let spans = self.spans.iter().filter(|span| span.from <= *from && *from < span.end);
        spans.max_by(|a, b| a.end.cmp(&b.end))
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
        if index.spans.is_empty() && index.building.is_none() {
            return;
        }
        let index = Arc::make_mut(index);
        // A read without a span scans the rows, and reports one that is corrupt. A deleted key keeps its place in a
        // span, so one that has mostly deleted keys is also dropped.
        index.spans.retain_mut(|span| {
            span.apply(changes).is_ok() && 2 * span.rows.removals() <= span.rows.rows()
        });
        index.building.take_if(|span| span.apply(changes).is_err() || span.bytes() > max_bytes);
        index.evict(max_bytes);
    }

    /// Completes the span that is being built, given its keys from before the changes that it has collected.
    fn complete(&mut self, mut span: Span, max_bytes: usize) {
        let Some(newer) = self.building.take() else { return };
        Arc::make_mut(&mut span.rows).absorb(Arc::unwrap_or_clone(newer.rows));
        self.spans.retain(|old| old.from < span.from || old.end > span.end);
        self.spans.push(span);
        self.evict(max_bytes);
    }

    fn evict(&mut self, max_bytes: usize) {
        while self.spans.len() > SPANS_MAX
            || self.spans.iter().map(Span::bytes).sum::<usize>() > max_bytes
        {
            self.spans.remove(0);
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
    fn concurrent_changes_override_scanned_rows() {
        let keys = KeyRange::prefix("");
        let (from, end) = bounds(&keys).unwrap();
        let mut span = Span { from, end, is_partial: false, rows: Arc::default() };
        let mut index = Arc::new(KeyIndex { spans: Vec::new(), building: Some(span.clone()) });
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
