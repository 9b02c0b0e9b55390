//! The queue in the store's file: a table of chunks by their last ids, and one that holds the extent.
//!
//! Both are created with the first row, so a store without history has neither.

use super::chunk::{self, Chunk, Packer};
use super::{Extent, Id};
use crate::storage::backend::Gate;
use crate::storage::overlay::{self, Row};
use crate::storage::panic_guard::Contained;
use crate::storage::reader::Flow;
use crate::storage::{Density, file_access};
use holdfast_consensus::fault::StoreFault;
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, StorageError,
    TableDefinition, TableError, WriteTransaction,
};
use std::ops::Bound;
use std::sync::Arc;

const CHUNKS: TableDefinition<'static, Id, &'static [u8]> = TableDefinition::new("history");
const EXTENT: TableDefinition<'static, (), &'static [u8]> = TableDefinition::new("history extent");

/// Room for redb's header of a page, and for the chunk's key.
const PAGE_OVERHEAD: usize = 64;
const READ: &str = "read the history";
const WRITE: &str = "write the history";

/// The chunks in one read transaction.
pub(crate) struct Stored {
    table: Contained<ReadOnlyTable<Id, &'static [u8]>>,
    gate: Arc<Gate>,
    /// The id after that of the last row. Later rows are in the overlay.
    end: Id,
}

impl Stored {
    /// Returns `None` if the file has no chunks.
    pub(crate) fn open(
        txn: &ReadTransaction,
        gate: &Arc<Gate>,
    ) -> Result<Option<Self>, StoreFault> {
        gate.run(READ, || {
            let table = match txn.open_table(CHUNKS) {
                Err(TableError::TableDoesNotExist(_)) => return Ok::<_, redb::Error>(None),
                table => Contained::new(table?),
            };
            let end = table.last()?.map(|(last, _)| last.value().saturating_add(1));
            Ok(end.map(|end| Self { table, gate: Arc::clone(gate), end }))
        })
    }

    /// Visits the chunks in order, from the first one that does not end before this id.
    pub(super) fn visit_from(
        &self,
        from: Id,
        visit: &mut impl FnMut(Chunk<'_>) -> Result<Flow, StoreFault>,
    ) -> Result<Flow, StoreFault> {
        if from >= self.end {
            return Ok(Flow::Continue);
        }
        file_access::check()?;
        let cursor = self.gate.run(READ, || self.table.lower_bound(Bound::Included(from)))?;
        let mut cursor = Contained::new(cursor);
        while let Some(row) = self.gate.run(READ, || cursor.next())? {
            let row = Contained::new(row);
            let bytes = self.gate.run(READ, || Ok::<_, StorageError>(row.1.value()))?;
            if visit(Chunk::decode(bytes)?)? == Flow::Stop {
                return Ok(Flow::Stop);
            }
        }
        Ok(Flow::Continue)
    }

    /// The last id of the first chunks that end before `front`, up to the one with which they reach `bytes`.
    pub(crate) fn removable(&self, front: Id, bytes: usize) -> Result<Option<Id>, StoreFault> {
        self.gate.run(READ, || {
            let mut last = None;
            let mut total = 0;
            for row in self.table.range(..front)? {
                let (id, chunk) = row?;
                last = Some(id.value());
                total += chunk.value().len();
                if total >= bytes {
                    break;
                }
            }
            Ok::<_, StorageError>(last)
        })
    }

    /// The size of the chunks and of their pages. It reads every page. Chunks do not store the keys, so their rows are a
    /// little larger than this, and an estimate of the pages for a state errs on the safe side.
    pub(crate) fn density(&self) -> Result<Density, StoreFault> {
        self.gate.run("measure the history", || self.table.stats()).map(|stats| Density::of(&stats))
    }
}

/// The extent of the last checkpoint that has reached the file.
pub(crate) fn read_extent(txn: &ReadTransaction, gate: &Gate) -> Result<Extent, StoreFault> {
    let extent = gate.run(READ, || match txn.open_table(EXTENT) {
        Err(TableError::TableDoesNotExist(_)) => Ok::<_, redb::Error>(Some(Extent::default())),
        table => Ok(table?.get(())?.and_then(|row| Extent::decode(row.value()))),
    })?;
    let malformed = || "the extent of its revision history is malformed".to_owned();
    extent.ok_or_else(|| StoreFault::Untrusted(malformed()))
}

/// Writes the queue's rows of the overlay, which are in key order.
pub(crate) fn write(txn: &WriteTransaction, gate: &Gate, rows: &[Row]) -> Result<(), StoreFault> {
    let (extent, chunks) = rows.split_at(rows.partition_point(|row| row.key() == Extent::KEY));
    if let Some(value) = extent.first().and_then(Row::value) {
        gate.run(WRITE, || {
            Ok::<_, redb::Error>(txn.open_table(EXTENT)?.insert((), value).map(drop)?)
        })?;
    }
    if chunks.is_empty() { Ok(()) } else { append(txn, gate, chunks) }
}

/// Repacks chunks so that each fills a page. redb rounds a page up to a power of two, so the last ones are smaller.
fn append(txn: &WriteTransaction, gate: &Gate, chunks: &[Row]) -> Result<(), StoreFault> {
    let mut table = Contained::new(gate.run(WRITE, || txn.open_table(CHUNKS))?);
    let mut insert = |last, chunk: &[u8]| gate.run(WRITE, || table.insert(last, chunk).map(drop));
    let encodings = chunks.iter().filter_map(Row::value);
    let mut unwritten: usize = encodings.clone().map(<[u8]>::len).sum();
    let mut packer = Packer::default();
    for encoding in encodings {
        for row in Chunk::decode(encoding)?.rows_from(0) {
            let (id, value) = row?;
            let page = 1 << unwritten.clamp(overlay::PAGE_BYTES, chunk::PAGE_BYTES).ilog2();
            if packer.encoded_bytes_with(value.len()) > page - PAGE_OVERHEAD {
                unwritten -= packer.bytes();
                packer.finish(&mut insert).transpose()?;
            }
            packer.push(id, |out| out.extend_from_slice(value));
        }
    }
    packer.finish(insert).transpose().map(drop)
}

/// Deletes the chunks through the one that ends with this id.
pub(crate) fn delete(txn: &WriteTransaction, gate: &Gate, last: Id) -> Result<(), StoreFault> {
    gate.run(WRITE, || {
        Ok::<_, redb::Error>(txn.open_table(CHUNKS)?.retain_in(..=last, |_, _| false)?)
    })
}
