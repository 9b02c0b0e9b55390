//! An immutable view of the state at one entry: the overlay on top of a read transaction of the file.
//!
//! Invariant: the newest row for a key, in the order active layer, frozen layer, file, is its value at `header.last`.

use crate::backend::Gate;
use crate::digest::record_hash;
use crate::effects::{self, Effects};
use crate::header::{HEADER_KEY, Header};
use crate::idle;
use crate::notes::{self, Note};
use crate::overlay::{Layer, NOTES, Order, Row, merged};
use crate::panic_guard::Contained;
use crate::records::{Counts, Record, TableId};
use crate::store::cache::RowCache;
use crate::store::index::KeyIndex;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use redb::{
    Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTableMetadata,
    StorageError, TableDefinition,
};
use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

/// The redb table that stores the header and the records of all logical tables.
pub(crate) const ROWS: TableDefinition<'static, &'static [u8], &'static [u8]> =
    TableDefinition::new("rows");

/// Stores with at most this many rows are scanned in full when they are opened. For larger ones, only the checksum of
/// the header and the number of rows are checked.
const SCAN_AT_OPEN_ROWS: u64 = 4096;

/// A leaf of the file is assumed to hold at least this many bytes of records, which is a quarter of
/// a page.
const LEAF_BYTES_MIN: usize = 1024;
/// Notes change only the first and the last leaf of their two tables.
const NOTE_LEAVES: usize = 4;

/// What a scan does next.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Stop,
}

/// Decodes a stored record. A record that does not decode means that the store is corrupt.
pub(crate) fn decode<R: Record>(bytes: &[u8]) -> Result<R, StoreFault> {
    R::decode(bytes).map_err(|e| StoreFault::Untrusted(e.to_string()))
}

/// A read transaction of the file. redb reuses none of its pages while it exists.
pub(crate) struct Base {
    table: Contained<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    txn: Contained<ReadTransaction>,
    gate: Arc<Gate>,
    /// Lets the store count its read transactions.
    _counted: Arc<()>,
}

impl Base {
    pub(crate) fn begin(
        db: &Database,
        gate: &Arc<Gate>,
        counter: &Arc<()>,
    ) -> Result<Self, StoreFault> {
        let txn = Contained::new(gate.run("begin a read", || db.begin_read())?);
        let table = Contained::new(gate.run("open the store's map", || txn.open_table(ROWS))?);
        Ok(Self { table, txn, gate: Arc::clone(gate), _counted: Arc::clone(counter) })
    }

    /// Passes the value of a key to `take`.
    pub(crate) fn get<T>(
        &self,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        let Some(found) = self.gate.run("read a record", || self.table.get(key))? else {
            return Ok(None);
        };
        let found = Contained::new(found);
        let value = self.gate.run("read a record", || Ok::<_, StorageError>(found.value()))?;
        Ok(Some(take(value)))
    }

    /// The size of the records between two keys, exclusive, but at most `limit`.
    fn bytes_between(
        &self,
        (after, end): (&[u8], &[u8]),
        limit: usize,
    ) -> Result<usize, StoreFault> {
        self.gate.run("scan the map", || {
            let mut bytes = 0;
            for row in self.table.range::<&[u8]>((Bound::Excluded(after), Bound::Excluded(end)))? {
                let (key, value) = row?;
                bytes += key.value().len() + value.value().len();
                if bytes >= limit {
                    break;
                }
            }
            Ok::<_, StorageError>(bytes.min(limit))
        })
    }

    pub(crate) fn has_idle_table(&self) -> Result<bool, StoreFault> {
        idle::has_table(&self.txn, &self.gate)
    }
}

/// The header and the records of one moment, so that a snapshot's label matches its content.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) header: Header,
    /// Changes since the newest checkpoint began.
    pub(crate) active: Arc<Layer>,
    /// Changes that the checkpoint in progress has not written yet.
    pub(crate) frozen: Arc<Layer>,
    pub(crate) base: Arc<Base>,
    pub(crate) index: Arc<KeyIndex>,
    pub(crate) cache: Arc<RowCache>,
    /// Counts the transactions that were published.
    pub(crate) number: u64,
    /// Set while the file has no table of idle entries: the first entry for which the overlay has the notes.
    pub(crate) notes_from: Option<Index>,
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").field("last", &self.header.last).finish_non_exhaustive()
    }
}

impl Reader {
    /// The row of a key, if it can be found without reading the file.
    pub(crate) fn in_memory(&self, key: &[u8]) -> Option<Cow<'_, Row>> {
        let changed = || self.active.get(key).or_else(|| self.frozen.get(key)).map(Cow::Borrowed);
        self.cache.get(key, self.number).map(Cow::Owned).or_else(changed)
    }

    /// Passes the encoded record under a full key to `take`.
    pub(crate) fn with<T>(
        &self,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        match self.in_memory(key) {
            Some(row) => Ok(row.value().map(take)),
            None => self.base.get(key, take),
        }
    }

    pub(crate) fn get<R: Record>(&self, key: &[u8]) -> Result<Option<R>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.with(key, decode)?.transpose()
    }

    /// Visits the records of all tables from `from` on, in key order, until `visit` stops. The row of the header comes
    /// first, and may be older than [`Self::header`].
    pub(crate) fn scan_from(
        &self,
        from: &[u8],
        visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        self.scan(Layer::EMPTY, (from, None), Order::Ascending, visit).map(drop)
    }

    /// Like [`Self::scan_from`], but it does not step over the removals that lie between `end` and the next record.
    pub(crate) fn scan_range(
        &self,
        (from, end): (&[u8], &[u8]),
        visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        if from < end {
            self.scan(Layer::EMPTY, (from, Some(end)), Order::Ascending, visit)?;
        }
        Ok(())
    }

    /// Visits the records in `from..end` as they are with the changes of `newer`. Returns the number of removals that it
    /// stepped over.
    pub(crate) fn scan(
        &self,
        newer: &Layer,
        (from, end): (&[u8], Option<&[u8]>),
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<usize, StoreFault> {
        let Base { table, gate, .. } = &*self.base;
        let layers = [newer, &self.active, &self.frozen];
        let mut changes = merged(layers, (from, end.unwrap_or(&[NOTES])), order).peekable();
        let bounds = (Bound::Included(from), end.map_or(Bound::Unbounded, Bound::Excluded));
        let mut stored = Contained::new(gate.run("scan the map", || table.range::<&[u8]>(bounds))?);
        let mut removals = 0;
        loop {
            let row = gate.run("scan the map", || order.next(&mut *stored).transpose())?;
            let row = row.map(Contained::new);
            let bytes = || row.as_ref().map(|row| (row.0.value(), row.1.value()));
            let record = gate.run("scan the map", || Ok::<_, StorageError>(bytes()))?;
            let is_due = |change: &&Row| {
                record.is_none_or(|(key, _)| order.compare(change.key(), key).is_le())
            };
            let mut is_replaced = false;
            while let Some(change) = changes.next_if(is_due) {
                is_replaced = record.is_some_and(|(key, _)| key == change.key());
                match change.value() {
                    Some(value) if visit(change.key(), value)? == Flow::Stop => {
                        return Ok(removals);
                    }
                    Some(_) => {}
                    None => removals += 1,
                }
            }
            let Some((key, value)) = record else { return Ok(removals) };
            if !is_replaced && visit(key, value)? == Flow::Stop {
                return Ok(removals);
            }
        }
    }

    /// The number of the file's leaves that writing the active layer copies, and the bytes that it adds. Nearby rows share
    /// a leaf, and removing a key that the file lacks costs nothing. This searches the file for each row.
    pub(crate) fn footprint(&self) -> Result<(usize, usize), StoreFault> {
        let (mut copied, mut bytes, mut previous) = (0, 0, None);
        // The end sorts after every note.
        for row in self.active.range(&[], &[NOTES; 16]) {
            let (key, is_note) = (row.key(), row.key().first() == Some(&NOTES));
            if !is_note {
                if row.value().is_none() && self.base.get(key, |_| ())?.is_none() {
                    continue;
                }
                copied += match previous.replace(key) {
                    Some(after) => self.base.bytes_between((after, key), LEAF_BYTES_MIN)?,
                    None => LEAF_BYTES_MIN,
                };
            }
            bytes += key.len() + row.value().map_or(0, <[u8]>::len);
        }
        Ok((copied.div_ceil(LEAF_BYTES_MIN) + NOTE_LEAVES, bytes))
    }

    /// The notes of the entries `from..=to` that are still in the overlay. They are newer than those in the file.
    fn notes(&self, from: Index, to: Index) -> impl Iterator<Item = (Index, Note)> {
        let end = [&notes::key(to)[..], &[0]].concat();
        merged([&*self.active, &self.frozen], (&notes::key(from), &end), Order::Ascending)
            .filter_map(Note::of)
    }

    /// The idle entries among `from..=to`, or `None` if that is not known for all of them.
    pub(crate) fn idle(&self, from: Index, to: Index) -> Result<Option<Vec<Index>>, StoreFault> {
        let stored = match self.notes_from {
            Some(first) => (from >= first).then(Vec::new),
            None => idle::read_range(&self.base.txn, &self.base.gate, from, to)?,
        };
        let newer = self.notes(from, to).filter(|(_, note)| matches!(note, Note::Idle));
        Ok(stored.map(|stored| stored.into_iter().chain(newer.map(|(index, _)| index)).collect()))
    }

    /// What the multi-part entries among `from..=to` changed.
    pub(crate) fn effects(
        &self,
        from: Index,
        to: Index,
    ) -> Result<Vec<(Index, Effects)>, StoreFault> {
        let mut all = effects::read_range(&self.base.txn, &self.base.gate, from, to)?;
        all.extend(self.notes(from, to).filter_map(|(index, note)| match note {
            Note::Effects(effects) => Some((index, effects)),
            Note::Idle => None,
        }));
        Ok(all)
    }

    /// The digest and counts, recomputed from every record.
    fn recompute(&self) -> Result<(u128, Counts), StoreFault> {
        let mut digest = 0u128;
        let mut counts = Counts::default();
        self.scan_from(&[], |key, value| {
            if key == HEADER_KEY {
                return Ok(Flow::Continue);
            }
            let table = key.first().copied().and_then(TableId::from_number);
            let table = table.ok_or_else(|| {
                StoreFault::Untrusted(format!("it has a record with the unknown key {key:?}"))
            })?;
            digest = digest.wrapping_add(record_hash(table as u8, &key[1..], value));
            counts.0[table.position()] += 1;
            Ok(Flow::Continue)
        })?;
        Ok((digest, counts))
    }

    /// Checks the header against all records.
    pub(crate) fn verify(&self) -> Result<(), StoreFault> {
        let (digest, counts) = self.recompute()?;
        let header = &self.header;
        if (digest, counts) != (header.digest, header.counts) {
            return Err(StoreFault::Untrusted(format!(
                "at entry {} its header has digest {:032x} and rows {:?}, but its records have {digest:032x} and {:?}",
                header.last, header.digest, header.counts.0, counts.0,
            )));
        }
        Ok(())
    }

    /// The part of [`Reader::verify`] that is affordable at every open. The overlay must be empty.
    pub(crate) fn quick_check(&self) -> Result<(), StoreFault> {
        let rows = self.base.gate.run("count the rows", || self.base.table.len())?;
        let expected = self.header.counts.total() + 1;
        if rows != expected {
            return Err(StoreFault::Untrusted(format!(
                "at entry {} its header counts {expected} rows, and it holds {rows}",
                self.header.last,
            )));
        }
        if rows <= SCAN_AT_OPEN_ROWS { self.verify() } else { Ok(()) }
    }
}
