//! The records inside a transaction of the overlay, with the digest and counts kept up to date.

use crate::Effects;
use crate::digest::record_hash;
use crate::header::Header;
use crate::mvcc::layout::{Change, ChangeId, Version, is_marker};
use crate::mvcc::recorder::Recorder;
use crate::mvcc::source::Source;
use crate::notes::Note;
use crate::notice::Notice;
use crate::reader::{Flow, Reader, decode};
use crate::records::{Counts, Record, TableId};
use crate::rules::{KV_LIFETIMES, KV_RESERVED};
use crate::storage::draft::Draft;
use crate::storage::overlay::{Gaps, Order, Row};
use crate::versions::Touched;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use std::borrow::Cow;
use std::cell::RefCell;

/// A scan that steps over this many removals records the gap that they leave.
const GAP_REMOVALS: usize = 4;

/// The result of a transaction, for the store to publish.
pub(crate) struct Changes {
    pub(crate) draft: Draft,
    pub(crate) gaps: Gaps,
    pub(crate) growth: i64,
    pub(crate) marker_growth: i64,
}

/// The records, open for writing.
pub(crate) struct Rows<'txn> {
    /// The state before the transaction.
    before: &'txn Reader,
    /// Its changes so far, which no reader sees.
    written: Draft,
    gaps: RefCell<Gaps>,
    /// Sum of the hashes of all records. Invariant: equals a full recomputation.
    digest: u128,
    /// Invariant: equals a full recount.
    counts: Counts,
    /// The number of writes and removals of keys and topics.
    changes: u64,
    /// A reserved key was written or removed.
    changed_reserved: bool,
    /// Which parts of the current entry changed a key.
    effects: Option<Effects>,
    /// The version counters to increment when this transaction is published.
    pub(crate) touched: Touched,
    /// Bytes of records that were added, less those that were removed.
    pub(crate) growth: i64,
    /// The full keys of all records that were written or removed, if the caller wants them.
    pub(crate) journal: Option<Vec<Vec<u8>>>,
    /// Why the current entry has no effect, if that is worth reporting.
    pub(crate) notice: Option<Notice>,
    pub(crate) history: Recorder,
    /// Whether a key may have a TTL, once that is known.
    pub(crate) has_ttls: Option<bool>,
    /// The part of `growth` that is deletion markers.
    marker_growth: i64,
}

impl<'txn> Rows<'txn> {
    pub(crate) fn new(before: &'txn Reader, gaps: Gaps) -> Self {
        Self {
            before,
            written: Draft::new(before.queue),
            gaps: RefCell::new(gaps),
            digest: before.header.digest,
            counts: before.header.counts,
            changes: 0,
            changed_reserved: false,
            effects: None,
            touched: Touched::default(),
            growth: 0,
            journal: None,
            notice: None,
            history: Recorder::default(),
            has_ttls: None,
            marker_growth: 0,
        }
    }

    /// How often a key or topic was written or removed.
    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    fn count_change(&mut self, table: TableId, key: &[u8]) {
        let counts = matches!(table, TableId::Kv | TableId::Topics) && !is_ttl_row(key);
        self.changes += u64::from(counts);
        self.touched.on_record(table, key);
    }

    /// Updates the flags for TTL rows and reserved keys, given the full key of a changed record.
    fn update_flags(&mut self, key: &[u8]) {
        if is_ttl_row(key) {
            self.has_ttls = Some(true);
        }
        let value = key.strip_prefix(&[TableId::Kv as u8]);
        self.changed_reserved |=
            value.is_some_and(|key| key.starts_with(KV_RESERVED)) && !is_ttl_row(key);
    }

    /// Records which parts of the current entry changed a key.
    pub(crate) fn set_effects(&mut self, effects: Effects) {
        self.effects = Some(effects);
    }

    /// Takes the effects that [`Self::set_effects`] has recorded since the last call.
    pub(crate) fn take_effects(&mut self) -> Option<Effects> {
        self.effects.take()
    }

    /// True if a reserved key was written or removed.
    pub(crate) fn changed_reserved(&self) -> bool {
        self.changed_reserved
    }

    /// Records a note about an entry.
    pub(crate) fn annotate(&mut self, index: Index, note: &Note) {
        self.written.insert(note.row(index));
    }

    /// Passes the encoded record under a full key to `take`.
    fn with<T>(&self, key: &[u8], take: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StoreFault> {
        self.source().with(key, take)
    }

    pub(crate) const fn source(&self) -> Source<'_> {
        Source { reader: self.before, newer: &self.written }
    }

    /// Reads a record.
    pub(crate) fn get<R: Record>(&self, key: &[u8]) -> Result<Option<R>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.with(key, decode)?.transpose()
    }

    /// Returns the index of the entry that wrote a key, and the length of its value, without
    /// copying the value.
    pub(crate) fn peek(&self, key: &[u8]) -> Result<Option<(u64, usize)>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(TableId::Kv as u8)));
        let head = |row: &[u8]| Version::decode(row).map(|it| (it.id.revision, it.value.len()));
        self.with(key, head)?.transpose()
    }

    /// Writes a record.
    pub(crate) fn put<R: Record>(&mut self, key: &[u8], record: &R) -> Result<(), StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.put_raw(R::TABLE, key, &record.encode())
    }

    /// Writes an encoded record under its full key.
    pub(crate) fn put_raw(
        &mut self,
        table: TableId,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreFault> {
        self.update_flags(key);
        self.write(table, key, value)?;
        self.count_change(table, key);
        Ok(())
    }

    /// Writes a row of the `kv` table whose current content the caller has read. This saves a search.
    pub(crate) fn replace(&mut self, old: Option<&Row>, new: Row) {
        self.update_flags(new.key());
        self.count_new(TableId::Kv, new.key(), measure_row(&new).unwrap_or_default());
        old.and_then(measure_row).into_iter().for_each(|old| self.subtract(TableId::Kv, old));
        self.count_change(TableId::Kv, new.key());
        self.written.insert(new);
    }

    /// Writes an encoded record that is known not to exist. It does not count as a change of any key.
    pub(crate) fn add(
        &mut self,
        table: TableId,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreFault> {
        let (hash, bytes) = measure(table, key, value);
        self.marker_growth += i64::from(is_marker(key)) * bytes;
        self.count_new(table, key, (hash, bytes));
        self.written.add(key, value, hash)
    }

    /// Returns true if the record is new.
    fn write(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<bool, StoreFault> {
        let replaced = self.insert(table, key, value);
        let old = self.measure_old(table, key, replaced.as_ref())?;
        old.into_iter().for_each(|old| self.subtract(table, old));
        Ok(old.is_none())
    }

    /// Counts the record as a new one. Returns this transaction's earlier row for the key.
    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Option<Row> {
        let (hash, bytes) = measure(table, key, value);
        self.count_new(table, key, (hash, bytes));
        self.written.insert(Row::record(key, value, hash))
    }

    fn count_new(&mut self, table: TableId, key: &[u8], (hash, bytes): (u128, i64)) {
        self.journal.iter_mut().for_each(|journal| journal.push(key.to_vec()));
        self.gaps.get_mut().on_write(key);
        self.counts.0[table.position()] += 1;
        self.digest = self.digest.wrapping_add(hash);
        self.growth += bytes;
    }

    /// Writes a row of the revision history, which does not count as a change of any key.
    pub(crate) fn put_internal(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreFault> {
        let before = self.growth;
        self.history.head.rows += u64::from(self.write(TableId::Kv, key, value)?);
        self.marker_growth += i64::from(is_marker(key)) * (self.growth - before);
        Ok(())
    }

    /// Adds the newest change to the history.
    pub(crate) fn append_change(
        &mut self,
        id: ChangeId,
        change: &Change<'_>,
    ) -> Result<(), StoreFault> {
        let key = id.key();
        let row = self.written.append(id.number(), |out| change.encode(out))?;
        let (hash, bytes) = measure(TableId::Kv, &key, row);
        self.count_new(TableId::Kv, &key, (hash, bytes));
        self.history.head.rows += 1;
        self.history.head.bytes += bytes.cast_unsigned();
        self.history.head.revision = id.revision;
        Ok(())
    }

    pub(crate) fn remove_internal(&mut self, key: &[u8]) -> Result<(), StoreFault> {
        let before = self.growth;
        self.history.head.rows -= u64::from(self.erase(TableId::Kv, key)?);
        self.marker_growth += i64::from(is_marker(key)) * (self.growth - before);
        Ok(())
    }

    /// Removes the oldest change from the history. The caller has [measured](measure) it.
    pub(crate) fn remove_change(
        &mut self,
        id: ChangeId,
        old: (u128, i64),
    ) -> Result<(), StoreFault> {
        let key = id.key();
        self.journal.iter_mut().for_each(|journal| journal.push(key.to_vec()));
        self.written.remove(&key, old.1.cast_unsigned())?;
        self.subtract(TableId::Kv, old);
        self.history.head.rows -= 1;
        Ok(())
    }

    /// Removes a record; true if there was one.
    pub(crate) fn remove<R: Record>(&mut self, key: &[u8]) -> Result<bool, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.remove_raw(R::TABLE, key)
    }

    /// Removes a record by its full key; true if there was one.
    pub(crate) fn remove_raw(&mut self, table: TableId, key: &[u8]) -> Result<bool, StoreFault> {
        self.update_flags(key);
        let existed = self.erase(table, key)?;
        if existed {
            self.count_change(table, key);
        }
        Ok(existed)
    }

    fn erase(&mut self, table: TableId, key: &[u8]) -> Result<bool, StoreFault> {
        self.journal.iter_mut().for_each(|journal| journal.push(key.to_vec()));
        let Some(old) = self.measure_old(table, key, self.written.layer().get(key))? else {
            return Ok(false);
        };
        self.written.insert(Row::new(key, None));
        self.subtract(table, old);
        Ok(true)
    }

    /// The hash and size of the record that a change replaces. `on_write` is this transaction's earlier row for the key.
    fn measure_old(
        &self,
        table: TableId,
        key: &[u8],
        written: Option<&Row>,
    ) -> Result<Option<(u128, i64)>, StoreFault> {
        match written.map(Cow::Borrowed).or_else(|| self.before.in_memory(Draft::EMPTY, key)) {
            Some(row) => Ok(measure_row(&row)),
            None => self.before.base.get(key, |value| measure(table, key, value)),
        }
    }

    fn subtract(&mut self, table: TableId, (hash, bytes): (u128, i64)) {
        self.counts.0[table.position()] -= 1;
        self.digest = self.digest.wrapping_sub(hash);
        self.growth -= bytes;
    }

    /// Visits the records in `from..end` in key order until `visit` stops.
    fn scan(
        &self,
        (from, end): (&[u8], &[u8]),
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        let start = self.gaps.borrow().skip(from).unwrap_or(from).min(end).to_vec();
        let mut first = None;
        let range = (start.as_slice(), Some(end));
        let removals = self.before.scan(&self.written, range, Order::Ascending, |key, value| {
            first.get_or_insert_with(|| key.to_vec());
            visit(key, value)
        })?;
        if removals >= GAP_REMOVALS {
            self.gaps.borrow_mut().insert(from, first.as_deref().unwrap_or(end));
        }
        Ok(())
    }

    /// Calls `visit` with the key and value of every record of one table, in key order.
    pub(crate) fn each<R: Record>(&self, visit: impl FnMut(&[u8], R)) -> Result<(), StoreFault> {
        self.each_below(&[R::TABLE as u8 + 1], visit)
    }

    /// Calls `visit` with the key and value of every record of one table below the full key `end`, in key
    /// order.
    pub(crate) fn each_below<R: Record>(
        &self,
        end: &[u8],
        mut visit: impl FnMut(&[u8], R),
    ) -> Result<(), StoreFault> {
        self.scan((&[R::TABLE as u8], end), |key, value| {
            visit(key, decode(value)?);
            Ok(Flow::Continue)
        })
    }

    /// The first and the last record of one table, starting at the full key `start`.
    pub(crate) fn ends<R: Record>(&self, start: &[u8]) -> Result<Option<Ends<R>>, StoreFault> {
        let end = [R::TABLE as u8 + 1];
        let (mut first, mut last) = (None, None);
        self.scan((start, &end), |key, value| {
            first = Some((key.to_vec(), decode(value)?));
            Ok(Flow::Stop)
        })?;
        let Some(first) = first else { return Ok(None) };
        self.before.scan(
            &self.written,
            (&first.0, Some(&end)),
            Order::Descending,
            |key, value| {
                if key != first.0 {
                    last = Some((key.to_vec(), decode(value)?));
                }
                Ok(Flow::Stop)
            },
        )?;
        Ok(Some(Ends { first, last }))
    }

    /// All records whose full key starts with `prefix`, in key order.
    pub(crate) fn with_prefix<R: Record>(
        &self,
        prefix: &[u8],
    ) -> Result<Vec<(Vec<u8>, R)>, StoreFault> {
        debug_assert_eq!(prefix.first(), Some(&(R::TABLE as u8)));
        let mut found = Vec::new();
        self.scan((prefix, &after_prefix(prefix)), |key, value| {
            found.push((key.to_vec(), decode(value)?));
            Ok(Flow::Continue)
        })?;
        Ok(found)
    }

    /// The first `limit` full keys that start with `prefix`.
    pub(crate) fn first_keys(
        &self,
        prefix: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, StoreFault> {
        let mut found = Vec::new();
        self.scan((prefix, &after_prefix(prefix)), |key, _| {
            if found.len() < limit {
                found.push(key.to_vec());
            }
            Ok(if found.len() < limit { Flow::Continue } else { Flow::Stop })
        })?;
        Ok(found)
    }

    /// Rows of a table.
    pub(crate) fn count(&self, table: TableId) -> u64 {
        self.counts.of(table)
    }

    /// Updates the digest and counts of the header, and returns the changes.
    pub(crate) fn finish(self, header: &mut Header) -> Changes {
        header.digest = self.digest;
        header.counts = self.counts;
        Changes {
            draft: self.written,
            gaps: self.gaps.into_inner(),
            growth: self.growth,
            marker_growth: self.marker_growth,
        }
    }
}

/// The smallest key that sorts after all keys with this prefix.
pub(crate) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let last = last.expect("a full key starts with the number of its table");
    [&prefix[..last], &[prefix[last] + 1]].concat()
}

/// The hash of a record, and its size in bytes.
pub(crate) fn measure(table: TableId, key: &[u8], value: &[u8]) -> (u128, i64) {
    (record_hash(table as u8, &key[1..], value), size(key, value))
}

/// The same for a row that has its hash. `None` for a removal.
fn measure_row(row: &Row) -> Option<(u128, i64)> {
    row.value().map(|value| (row.hash(), size(row.key(), value)))
}

pub(crate) const fn size(key: &[u8], value: &[u8]) -> i64 {
    (key.len() + value.len()) as i64
}

/// True for the full key of a TTL row, which is written and removed together with its user key.
fn is_ttl_row(full: &[u8]) -> bool {
    full.strip_prefix(&[TableId::Kv as u8]).is_some_and(|key| key.starts_with(KV_LIFETIMES))
}

/// The two ends of a run of records, each with its full key.
pub(crate) struct Ends<R> {
    pub(crate) first: (Vec<u8>, R),
    /// `None` if the first is the only one.
    pub(crate) last: Option<(Vec<u8>, R)>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Store, StoreOptions};
    use holdfast_consensus::ClusterId;

    #[test]
    fn queue_front_lookup_skips_earlier_removals() {
        let (store, _) = Store::in_memory(&StoreOptions::small(ClusterId(1), 1)).unwrap();
        let (queue, key) = ([TableId::Kv as u8], |n: u8| [TableId::Kv as u8, n]);
        let put = |n| store.change(|rows, _| rows.put_raw(TableId::Kv, &key(n), b"")).unwrap();
        let pop = |rows: &mut Rows<'_>, _: &mut Header| {
            let front = rows.first_keys(&queue, 1)?.pop();
            front.iter().try_for_each(|key| rows.remove_raw(TableId::Kv, key).map(drop))?;
            let start = rows.gaps.borrow().skip(&queue).map_or(0, |start| start[1]);
            Ok((front.map(|key| key[1]), start))
        };
        (1..=100).for_each(|n| drop(put(n)));
        for n in 1..=99 {
            let (front, start) = store.change(pop).unwrap().0;
            assert!(front == Some(n) && usize::from(n - start) <= GAP_REMOVALS, "{n}: {start}");
        }
        put(7);
        assert_eq!(store.change(pop).unwrap().0.0, Some(7), "a write ends the gap");
        assert_eq!(store.change(pop).unwrap().0.0, Some(100));
    }
}
