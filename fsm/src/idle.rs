//! Which entries changed no key and no topic, although their commands might have: with them the log tells what
//! was changed, long after it was applied.
//!
//! They stand in a map of their own beside the records. It belongs to this replica: neither the digest nor a
//! snapshot covers it. Most entries do what they say and cost nothing here.

use crate::backend::Gate;
use crate::command::kind;
use crate::panic_guard::Contained;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry, Index};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction,
};

/// Indexes of such entries; under zero the index from which on none is missing.
pub(crate) const IDLE: TableDefinition<'static, u64, u64> = TableDefinition::new("idle");
/// Entries behind which an idle one is forgotten.
pub(crate) const KEPT: u64 = 1 << 17;

/// True if the type of this entry changes keys or topics when it has an effect.
pub(crate) fn may_change(entry: &Entry) -> bool {
    const KINDS: [u16; 13] = [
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
    ];
    let Body::Command(bytes) = &entry.body else { return false };
    bytes.first_chunk().is_some_and(|kind| KINDS.contains(&u16::from_le_bytes(*kind)))
}

/// Begins to note idle entries, with those from `first` on.
///
/// An empty map says that none is missing since the first entry of all: a store that has just been made on a
/// disk without space has no page to spare for it.
pub(crate) fn begin(txn: &WriteTransaction, gate: &Gate, first: Index) -> Result<(), StoreFault> {
    let table = gate.run("open the map of idle entries", || txn.open_table(IDLE))?;
    let mut table = Contained::new(table);
    if first == Index(1) {
        return Ok(());
    }
    gate.run("begin the map of idle entries", || table.insert(0, first.0).map(drop))
}

/// Writes the notes of idle entries, and forgets old ones.
pub(crate) fn note(txn: &WriteTransaction, gate: &Gate, idle: &[Index]) -> Result<(), StoreFault> {
    let table = gate.run("open the map of idle entries", || txn.open_table(IDLE))?;
    let mut table = Contained::new(table);
    gate.run("note idle entries", || {
        for index in idle {
            table.insert(index.0, 0)?;
        }
        let Some(newest) = idle.last() else { return Ok(()) };
        // As many again, so that the map shrinks to what is kept.
        for _ in 0..2 * idle.len() {
            let oldest = table.range(1..)?.next().transpose()?.map(|row| row.0.value());
            let Some(oldest) = oldest.filter(|oldest| oldest + KEPT < newest.0) else { break };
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

/// False for a file of an older release, until [`begin`] is called.
pub(crate) fn is_begun(txn: &ReadTransaction, gate: &Gate) -> Result<bool, StoreFault> {
    Ok(open(txn, gate)?.is_some())
}

/// The idle ones among the entries `from..=to`; `None` if that is not known of all of them.
pub(crate) fn among(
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
