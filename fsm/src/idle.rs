//! Records *idle* entries, whose command could have changed a key or a topic but did not. A failed
//! compare-and-set is an example. With these notes, a watch can reconstruct changes from the log
//! long after they were applied.
//!
//! The notes are stored in a separate table. It is local to this replica, and is not part of the
//! digest or of snapshots. Most entries take effect and need no note.

use crate::backend::Gate;
use crate::command::kind;
use crate::panic_guard::Contained;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry, Index};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction,
};

/// The indexes of idle entries. Key zero stores the index from which the table is complete.
pub(crate) const IDLE: TableDefinition<'static, u64, u64> = TableDefinition::new("idle");
/// A note is pruned once it is this many entries older than the newest note.
pub(crate) const RETAINED_ENTRIES: u64 = 1 << 17;

/// True if the type of this entry changes keys or topics when it has an effect.
pub(crate) fn may_change(entry: &Entry) -> bool {
    const KINDS: [u16; 14] = [
        kind::KV_PUT,
        kind::KV_CAS,
        kind::KV_DELETE,
        kind::ONCE,
        kind::TRANSACTION,
        kind::EXPIRE,
        kind::CREATE_TOPIC,
        kind::DELETE_TOPIC,
        kind::ALTER_TOPIC,
        kind::ADD_SCHEMA,
        kind::CREATE_WHOLE_TOPIC,
        kind::CREATE_CHILD,
        kind::MVCC,
        kind::CHECKED_TOPIC,
    ];
    let Body::Command(bytes) = &entry.body else { return false };
    bytes.first_chunk().is_some_and(|kind| KINDS.contains(&u16::from_le_bytes(*kind)))
}

/// Creates the table, which is complete from entry `first` on.
///
/// A table without key zero is complete from entry 1. This saves a page, which a new store on a
/// full disk cannot spare.
pub(crate) fn create_table(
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
pub(crate) fn write(txn: &WriteTransaction, gate: &Gate, idle: &[Index]) -> Result<(), StoreFault> {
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

/// False for a file of an older release, until [`create_table`] is called.
pub(crate) fn has_table(txn: &ReadTransaction, gate: &Gate) -> Result<bool, StoreFault> {
    Ok(open(txn, gate)?.is_some())
}

/// Returns the idle entries in `from..=to`, or `None` if the table does not cover that range.
pub(crate) fn read_range(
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
