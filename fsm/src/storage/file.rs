//! The redb database in a store's file.

use super::backend::{Backend, Checksums, Gate, StoreFile, file_fault};
use super::ballast::SpareSpace;
use super::overlay::{CHUNKS, NOTES, Row};
use super::panic_guard::Contained;
use super::queue::{self, Id};
use super::reader::{Base, ROWS};
use super::{disk_fault, notes};
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::DiskFile;
use redb::{
    Builder, CompactionMode, Database, Durability, ReadableDatabase, ReadableTable, StorageError,
    TableDefinition, TableError, Value, WriteTransaction,
};
use std::sync::Arc;

/// The encoded rows of a table of per-entry notes.
pub(crate) type NoteRows = Vec<(u64, Vec<u8>)>;

/// An open database. It is sealed before it closes (see [`crate::storage::backend`]).
#[derive(Debug)]
pub(crate) struct File {
    db: Contained<Database>,
    pub(super) gate: Arc<Gate>,
    pub(crate) io: Arc<StoreFile>,
    /// Each read transaction holds a clone.
    readers: Arc<()>,
}

impl Drop for File {
    fn drop(&mut self) {
        // redb writes when it is dropped; only checkpoints may make effects durable.
        self.gate.seal();
    }
}

impl File {
    /// Opens the database in a file, or creates it in an empty one. Writes stay in memory until
    /// [`StoreFile::flush_buffered`]. With the `checksums` from writing it, a page is verified when it is read.
    /// Without them, every page is verified now.
    pub(crate) fn open(
        file: Box<dyn DiskFile>,
        cache_bytes: usize,
        spare: Option<Arc<dyn SpareSpace>>,
        checksums: Option<Checksums>,
    ) -> Result<Self, StoreFault> {
        let is_verified = checksums.is_some();
        let io = checksums
            .map_or_else(|| Checksums::of(&*file), Ok)
            .and_then(|checksums| StoreFile::new(file, spare, checksums))
            .map_err(|e| file_fault("open the store", &e))?;
        let (gate, io) = (Arc::clone(&io.gate), Arc::new(io));
        let db = gate.run("open the store", || {
            Builder::new().set_cache_size(cache_bytes).create_with_backend(Backend(Arc::clone(&io)))
        })?;
        let mut file = Self { db: Contained::new(db), gate, io, readers: Arc::default() };
        if !is_verified && !file.gate.run("check the pages", || file.db.check_integrity())? {
            return Err(StoreFault::Untrusted("its page checksums do not match".to_owned()));
        }
        Ok(file)
    }

    /// Moves the pages to the front of the file, and truncates it. It needs almost no space, but no reader may exist.
    pub(crate) fn compact(&mut self) -> Result<(), StoreFault> {
        self.io.flush_buffered().map_err(|e| disk_fault("open the store", &e))?;
        self.gate.run("compact the store", || self.db.compact(CompactionMode::Balanced))?;
        self.write(true, |_| Ok(()))
    }

    pub(crate) fn read(&self) -> Result<Base, StoreFault> {
        Base::begin(&self.db, &self.gate, &self.readers)
    }

    /// The number of open read transactions.
    pub(super) fn readers(&self) -> usize {
        Arc::strong_count(&self.readers) - 1
    }

    /// Runs a write transaction. Unless it is `durable`, a crash rolls it back.
    pub(crate) fn write(
        &self,
        durable: bool,
        change: impl FnOnce(&Transaction<'_>) -> Result<(), StoreFault>,
    ) -> Result<(), StoreFault> {
        let txn = Transaction { txn: self.begin(durable)?, gate: &self.gate };
        change(&txn)?;
        let commit = || self.gate.run("commit", || txn.txn.into_inner().commit());
        if durable { self.gate.commit.run(commit) } else { commit() }
    }

    fn begin(&self, durable: bool) -> Result<Contained<WriteTransaction>, StoreFault> {
        let txn = self.gate.run("begin a transaction", || self.db.begin_write())?;
        let mut txn = Contained::new(txn);
        if durable {
            // Save the allocator state. Without it, redb scans the whole file after an unclean
            // shutdown.
            txn.set_quick_repair(true);
        } else {
            self.gate.run("begin a transaction", || txn.set_durability(Durability::None))?;
        }
        Ok(txn)
    }

    /// All rows of a table of per-entry notes.
    pub(super) fn notes<V: Value + 'static>(
        &self,
        table: TableDefinition<'static, u64, V>,
    ) -> Result<NoteRows, StoreFault> {
        self.gate.run("read the notes of entries", || {
            let table = match self.db.begin_read()?.open_table(table) {
                Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
                table => table?,
            };
            let mut notes = Vec::new();
            for row in table.iter()? {
                let (index, note) = row?;
                notes.push((index.value(), V::as_bytes(&note.value()).as_ref().to_vec()));
            }
            Ok::<_, redb::Error>(notes)
        })
    }
}

/// A write transaction of the file.
pub(crate) struct Transaction<'a> {
    txn: Contained<WriteTransaction>,
    gate: &'a Gate,
}

impl Transaction<'_> {
    /// Writes rows of the overlay: records, removals, chunks and notes.
    pub(crate) fn write_rows(&self, rows: &[Row]) -> Result<(), StoreFault> {
        let before = |first| rows.partition_point(|row| *row.key() < [first][..]);
        let (rows, notes) = rows.split_at(before(NOTES));
        let (records, chunks) = rows.split_at(before(CHUNKS));
        let table = self.gate.run("open the store's map", || self.txn.open_table(ROWS))?;
        let mut table = Contained::new(table);
        super::records::write(&mut table, self.gate, records)?;
        queue::table::write(&self.txn, self.gate, chunks)?;
        notes::write(&self.txn, self.gate, notes)
    }

    /// Deletes the chunks through the one that ends with this id.
    pub(super) fn delete_chunks(&self, last: Id) -> Result<(), StoreFault> {
        queue::table::delete(&self.txn, self.gate, last)
    }

    /// Records that the notes of idle entries are complete from `first` on.
    pub(crate) fn create_idle_table(&self, first: Index) -> Result<(), StoreFault> {
        notes::create_idle_table(&self.txn, self.gate, first)
    }

    /// Writes the notes that were read from another store.
    pub(crate) fn write_notes<V: Value + 'static>(
        &self,
        table: TableDefinition<'static, u64, V>,
        notes: &NoteRows,
    ) -> Result<(), StoreFault> {
        let table = self.gate.run("open the notes of entries", || self.txn.open_table(table))?;
        let mut table = Contained::new(table);
        self.gate.run("write the notes of entries", || {
            for (index, note) in notes {
                table.insert(*index, V::from_bytes(note))?;
            }
            Ok::<_, StorageError>(())
        })
    }
}
