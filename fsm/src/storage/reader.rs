//! An immutable view of the state at one entry: the overlay on top of a read transaction of the file.
//!
//! Invariant: the newest row for a key, in the order active layer, frozen layer, file, is its value in this state. Only
//! the keys within the extent of the [queue] are looked up there instead.

use super::backend::Gate;
use super::cache::RowCache;
use super::draft::Draft;
use super::overlay::{CHUNKS, Layer, Order, Row, merged};
use super::panic_guard::Contained;
use super::queue::table::{self, Stored};
use super::queue::{self, Extent};
use super::{Density, ROW_BYTES, file_access, notes, scanned};
use crate::digest::record_hash;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use redb::{
    Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable,
    ReadableTableMetadata, StorageError, TableDefinition,
};
use std::borrow::Cow;
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// The redb table that stores the header and the records of all logical tables.
pub(crate) const ROWS: TableDefinition<'static, &'static [u8], &'static [u8]> =
    TableDefinition::new("rows");

/// What a scan does next.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Stop,
}

/// A read transaction of the file. redb reuses none of its pages while it exists.
pub(crate) struct Base {
    table: Contained<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    pub(super) chunks: Option<Stored>,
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
        let chunks = Stored::open(&txn, gate)?;
        Ok(Self { table, chunks, txn, gate: Arc::clone(gate), _counted: Arc::clone(counter) })
    }

    /// Passes the value of a key to `take`.
    pub(crate) fn get<T>(
        &self,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        file_access::check()?;
        let Some(found) = self.gate.run("read a record", || self.table.get(key))? else {
            return Ok(None);
        };
        let found = Contained::new(found);
        let value = self.gate.run("read a record", || Ok::<_, StorageError>(found.value()))?;
        Ok(Some(take(value)))
    }

    pub(super) fn extent(&self) -> Result<Extent, StoreFault> {
        table::read_extent(&self.txn, &self.gate)
    }

    /// The number of rows in the map.
    pub(crate) fn rows(&self) -> Result<u64, StoreFault> {
        self.gate.run("count the rows", || self.table.len())
    }

    /// Fails if the file has had a fault, which cached pages would hide.
    pub(crate) fn check_file(&self) -> Result<(), StoreFault> {
        self.gate.check()
    }

    /// The size of the map's rows and of their pages. It reads every page.
    pub(super) fn map_density(&self) -> Result<Density, StoreFault> {
        let stats = self.gate.run("measure the rows", || self.table.stats())?;
        let Density { bytes, pages } = Density::of(&stats);
        Ok(Density { bytes: bytes + ROW_BYTES * self.rows()?, pages })
    }

    pub(crate) fn has_idle_table(&self) -> Result<bool, StoreFault> {
        notes::has_idle_table(&self.txn, &self.gate)
    }
}

/// The header and the records of one moment, so that a snapshot's label matches its content.
#[derive(Clone)]
pub(crate) struct State<M> {
    pub(crate) meta: M,
    /// Changes since the newest checkpoint began.
    pub(crate) active: Arc<Layer>,
    /// Changes that the checkpoint in progress has not written yet.
    pub(crate) frozen: Arc<Layer>,
    pub(crate) queue: Extent,
    /// The size of the rows that were removed from the queue since the newest checkpoint began.
    pub(crate) trimmed: u64,
    pub(crate) base: Arc<Base>,
    pub(crate) cache: Arc<RowCache>,
    /// Counts the transactions that were published.
    pub(crate) number: u64,
    /// Set while the file has no table of idle entries: the first entry for which the overlay has the notes.
    pub(crate) notes_from: Option<Index>,
}

impl<M> std::fmt::Debug for State<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("number", &self.number).finish_non_exhaustive()
    }
}

impl<M> Deref for State<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.meta
    }
}

impl<M> State<M> {
    /// The row of a key of the map, if it can be found without reading the file.
    pub(crate) fn in_memory<'a>(&'a self, newer: &'a Draft, key: &[u8]) -> Option<Cow<'a, Row>> {
        let cached = || self.cache.get(key, self.number).map(Cow::Owned);
        let changed = || self.active.get(key).or_else(|| self.frozen.get(key)).map(Cow::Borrowed);
        newer.layer().get(key).map(Cow::Borrowed).or_else(cached).or_else(changed)
    }

    /// Passes the encoded record under a full key to `take`.
    pub(crate) fn with<T>(
        &self,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        self.with_newer(Draft::EMPTY, key, take)
    }

    /// The same after the changes of `newer`.
    pub(crate) fn with_newer<T>(
        &self,
        newer: &Draft,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        if let Some(id) = queue::id_of(key).filter(|id| self.extent_with(newer).contains(*id)) {
            return self.with_queued(newer, id, take);
        }
        match self.in_memory(newer, key) {
            Some(row) => Ok(row.value().map(take)),
            None if file_access::is_caching() => Ok(self.load(key)?.value().map(take)),
            None => self.base.get(key, take),
        }
    }

    /// The record of a key of the map, with its hash. One that is in memory is shared, and not copied.
    pub(crate) fn record(&self, newer: &Draft, key: &[u8]) -> Result<Option<Row>, StoreFault> {
        let row = self
            .in_memory(newer, key)
            .map_or_else(|| self.load(key), |row| Ok(row.into_owned()))?;
        Ok(Some(row).filter(|row| !row.is_removed()))
    }

    /// Reads a row from the file. A thread that fills the cache adds it or its absence.
    fn load(&self, key: &[u8]) -> Result<Row, StoreFault> {
        let record = |value: &[u8]| Row::record(key, value, record_hash(key[0], &key[1..], value));
        let row = self.base.get(key, record)?.unwrap_or_else(|| Row::new(key, None));
        if file_access::is_caching() {
            self.cache.fill(&row, self.number);
        }
        Ok(row)
    }

    /// Visits the records of all tables from `from` on, in key order, until `visit` stops. The row of the header comes
    /// first, and may be older than [`Self::meta`].
    pub(crate) fn scan_from(
        &self,
        from: &[u8],
        visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        self.scan(Draft::EMPTY, (from, None), Order::Ascending, visit).map(drop)
    }

    /// Like [`Self::scan_from`], but it does not step over the removals that lie between `end` and the next record.
    pub(crate) fn scan_range(
        &self,
        (from, end): (&[u8], &[u8]),
        visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        if from < end {
            self.scan(Draft::EMPTY, (from, Some(end)), Order::Ascending, visit)?;
        }
        Ok(())
    }

    /// Visits the records in `from..end` as they are with the changes of `newer`. Returns the number of removals that it
    /// stepped over.
    pub(crate) fn scan(
        &self,
        newer: &Draft,
        (from, end): (&[u8], Option<&[u8]>),
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<usize, StoreFault> {
        let extent = self.extent_with(newer);
        let mut next = extent.front.max(queue::lower_bound(from));
        let queue_end = extent.end.min(end.map_or(queue::END, queue::lower_bound));
        if next >= queue_end {
            return self.scan_map(newer.layer(), (from, end), order, visit);
        }
        assert_eq!(order, Order::Ascending, "no descending scan reaches the queue");
        let mut flow = Flow::Continue;
        // Each row of the map follows the rows of the queue that sort before it.
        let removals = self.scan_map(newer.layer(), (from, end), order, |key, value| {
            let until = queue::lower_bound(key).min(queue_end);
            if next < until {
                flow = self.scan_queue(newer, next..until, &mut visit)?;
                next = until;
            }
            if flow == Flow::Continue {
                flow = visit(key, value)?;
            }
            Ok(flow)
        })?;
        if flow == Flow::Continue && next < queue_end {
            self.scan_queue(newer, next..queue_end, &mut visit)?;
        }
        Ok(removals)
    }

    /// The same without the queue.
    fn scan_map(
        &self,
        newer: &Layer,
        (from, end): (&[u8], Option<&[u8]>),
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<usize, StoreFault> {
        file_access::check()?;
        let Base { table, gate, .. } = &*self.base;
        let layers = [newer, &self.active, &self.frozen];
        let mut changes = merged(layers, (from, end.unwrap_or(&[CHUNKS])), order).peekable();
        let bounds = (Bound::Included(from), end.map_or(Bound::Unbounded, Bound::Excluded));
        let mut stored = Contained::new(gate.run("scan the map", || table.range(bounds))?);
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
                scanned::count_row();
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
            scanned::count_row();
            if !is_replaced && visit(key, value)? == Flow::Stop {
                return Ok(removals);
            }
        }
    }

    /// The notes of the entries `from..=to` that are still in the overlay. They are newer than those in the file.
    fn notes(&self, from: Index, to: Index) -> impl Iterator<Item = (Index, &[u8])> {
        let end = [&notes::key(to)[..], &[0]].concat();
        merged([&*self.active, &self.frozen], (&notes::key(from), &end), Order::Ascending)
            .filter_map(notes::of)
    }

    /// The idle entries among `from..=to`, or `None` if that is not known for all of them.
    pub(crate) fn idle(&self, from: Index, to: Index) -> Result<Option<Vec<Index>>, StoreFault> {
        file_access::check()?;
        let stored = match self.notes_from {
            Some(first) => (from >= first).then(Vec::new),
            None => notes::read_idle(&self.base.txn, &self.base.gate, from, to)?,
        };
        let newer = self.notes(from, to).filter(|(_, note)| note.is_empty());
        Ok(stored.map(|stored| stored.into_iter().chain(newer.map(|(index, _)| index)).collect()))
    }

    /// What the multi-part entries among `from..=to` changed.
    pub(crate) fn encoded_effects(
        &self,
        from: Index,
        to: Index,
    ) -> Result<Vec<(Index, Vec<u8>)>, StoreFault> {
        file_access::check()?;
        let mut all = notes::read_effects(&self.base.txn, &self.base.gate, from, to)?;
        let newer = self.notes(from, to).filter(|(_, note)| !note.is_empty());
        all.extend(newer.map(|(index, note)| (index, note.to_vec())));
        Ok(all)
    }
}
