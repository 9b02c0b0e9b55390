//! Notes about recent entries, in two tables outside the digest.
//!
//! An empty note marks an *idle* entry, and any other holds its *effects*. A note is a row of the overlay until it is
//! written to the file.

use super::backend::Gate;
use super::overlay::{NOTES, Row};
use super::panic_guard::Contained;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction,
};

pub(super) const EFFECTS: TableDefinition<'static, u64, &'static [u8]> =
    TableDefinition::new("effects");
/// The indexes of idle entries. Key zero stores the index from which the table is complete.
pub(crate) const IDLE: TableDefinition<'static, u64, u64> = TableDefinition::new("idle");
/// A note is pruned once it is this many entries older than the newest note.
pub(crate) const RETAINED_ENTRIES: u64 = 1 << 17;
/// No entry has this index, so no release prunes its note or reads it as effects.
pub(crate) const PERMANENT: Index = Index(u64::MAX - RETAINED_ENTRIES);

/// The overlay's key for the note of an entry.
pub(crate) fn key(index: Index) -> [u8; 9] {
    let mut key = [NOTES; 9];
    key[1..].copy_from_slice(&index.0.to_be_bytes());
    key
}

/// Returns `None` for a row that is a record.
pub(super) fn of(row: &Row) -> Option<(Index, &[u8])> {
    let index = row.key().strip_prefix(&[NOTES])?.first_chunk()?;
    Some((Index(u64::from_be_bytes(*index)), row.value()?))
}

/// Writes the notes among `rows` to their tables.
pub(super) fn write(txn: &WriteTransaction, gate: &Gate, rows: &[Row]) -> Result<(), StoreFault> {
    let (idle, effects): (Vec<_>, Vec<_>) =
        rows.iter().filter_map(of).partition(|it| it.1.is_empty());
    if !idle.is_empty() {
        write_idle(txn, gate, &Vec::from_iter(idle.iter().map(|it| it.0)))?;
    }
    if !effects.is_empty() {
        write_effects(txn, gate, &effects)?;
    }
    Ok(())
}

/// Creates the table of idle entries, which is complete from entry `first` on.
///
/// A table without key zero is complete from entry 1. This saves a page, which a new store on a
/// full disk cannot spare.
pub(crate) fn create_idle_table(
    txn: &WriteTransaction,
    gate: &Gate,
    first: Index,
) -> Result<(), StoreFault> {
    let table = gate.run("open the map of idle entries", || txn.open_table(IDLE))?;
    let mut table = Contained::new(table);
    if first == Index(1) {
        return Ok(());
    }
    gate.run("begin the map of idle entries", || table.insert(0, first.0).map(drop))
}

/// Writes the notes of idle entries, and prunes old ones.
fn write_idle(txn: &WriteTransaction, gate: &Gate, idle: &[Index]) -> Result<(), StoreFault> {
    let table = gate.run("open the map of idle entries", || txn.open_table(IDLE))?;
    let mut table = Contained::new(table);
    gate.run("note idle entries", || {
        for index in idle {
            table.insert(index.0, 0)?;
        }
        let Some(newest) = idle.last() else { return Ok(()) };
        // Prune up to twice as many as were added, so that the table shrinks to its limit.
        for _ in 0..2 * idle.len() {
            let oldest = table.range(1..)?.next().transpose()?.map(|row| row.0.value());
            let Some(oldest) = oldest.filter(|oldest| oldest + RETAINED_ENTRIES < newest.0) else {
                break;
            };
            table.remove(oldest)?;
            table.insert(0, oldest + 1)?;
        }
        Ok::<_, redb::StorageError>(())
    })
}

fn open(
    txn: &ReadTransaction,
    gate: &Gate,
) -> Result<Option<Contained<ReadOnlyTable<u64, u64>>>, StoreFault> {
    gate.run("open the map of idle entries", || match txn.open_table(IDLE) {
        Ok(table) => Ok(Some(Contained::new(table))),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(e) => Err(e),
    })
}

/// False for a file of an older release, until [`create_idle_table`] is called.
pub(crate) fn has_idle_table(txn: &ReadTransaction, gate: &Gate) -> Result<bool, StoreFault> {
    Ok(open(txn, gate)?.is_some())
}

/// Returns the idle entries in `from..=to`, or `None` if the table does not cover that range.
pub(crate) fn read_idle(
    txn: &ReadTransaction,
    gate: &Gate,
    from: Index,
    to: Index,
) -> Result<Option<Vec<Index>>, StoreFault> {
    let Some(table) = open(txn, gate)? else { return Ok(None) };
    gate.run("read idle entries", || {
        let since = table.get(0)?.map_or(1, |since| since.value());
        if from.0 < since {
            return Ok(None);
        }
        let rows = table.range(from.0..=to.0)?;
        let indexes = rows.map(|row| row.map(|(index, _)| Index(index.value())));
        Ok::<_, redb::StorageError>(Some(indexes.collect::<Result<_, _>>()?))
    })
}

/// Writes the effects of entries, and prunes old ones.
fn write_effects(
    txn: &WriteTransaction,
    gate: &Gate,
    notes: &[(Index, &[u8])],
) -> Result<(), StoreFault> {
    let table = gate.run("open the map of effects", || txn.open_table(EFFECTS))?;
    let mut table = Contained::new(table);
    gate.run("note effects", || {
        for (index, effects) in notes {
            table.insert(index.0, *effects)?;
        }
        let Some((newest, _)) = notes.iter().rfind(|it| it.0 != PERMANENT) else { return Ok(()) };
        // Prune up to twice as many as were added, so that the table shrinks to its limit.
        for _ in 0..2 * notes.len() {
            let oldest = table.range(..)?.next().transpose()?.map(|row| row.0.value());
            let Some(oldest) = oldest.filter(|oldest| oldest + RETAINED_ENTRIES < newest.0) else {
                break;
            };
            table.remove(oldest)?;
        }
        Ok::<_, redb::StorageError>(())
    })
}

/// Reads the effects of the entries `from..=to`.
pub(crate) fn read_effects(
    txn: &ReadTransaction,
    gate: &Gate,
    from: Index,
    to: Index,
) -> Result<Vec<(Index, Vec<u8>)>, StoreFault> {
    let table = gate.run("open the map of effects", || match txn.open_table(EFFECTS) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(e) => Err(e),
    })?;
    let Some(table) = table.map(Contained::new) else { return Ok(Vec::new()) };
    gate.run("read effects", || {
        let notes = table.range(from.0..=to.0)?.map(|row| {
            row.map(|(index, effects)| (Index(index.value()), effects.value().to_vec()))
        });
        notes.collect::<Result<_, redb::StorageError>>()
    })
}
