//! Writes records to redb's map. Adjacent changes of the revision history are written in bulk, which builds each page
//! once and fills it.

use crate::backend::Gate;
use crate::mvcc::layout::is_change;
use crate::overlay::Row;
use crate::panic_guard::Contained;
use holdfast_consensus::fault::StoreFault;
use redb::CursorError;
use std::ops::Bound;

const WHAT: &str = "write a record";

type Table<'txn> = redb::Table<'txn, &'static [u8], &'static [u8]>;

/// The rows must be in key order.
pub(super) fn write(table: &mut Table<'_>, gate: &Gate, rows: &[Row]) -> Result<(), StoreFault> {
    let is_alike = |a: &Row, b: &Row| {
        is_change(a.key()) && is_change(b.key()) && a.value().is_some() == b.value().is_some()
    };
    for run in rows.chunk_by(is_alike) {
        let done = match run {
            [first, .., last] if first.value().is_none() => {
                let stays =
                    |key: &[u8], _: &[u8]| run.binary_search_by_key(&key, Row::key).is_err();
                gate.run(WHAT, || table.retain_in(first.key()..=last.key(), stays))?;
                run.len()
            }
            [_, _, ..] => append(table, gate, run)?,
            _ => 0,
        };
        for row in &run[done..] {
            gate.run(WHAT, || match row.value() {
                Some(value) => table.insert(row.key(), value).map(drop),
                None => table.remove(row.key()).map(drop),
            })?;
        }
    }
    Ok(())
}

/// Inserts rows until one reaches an existing key. Returns how many it inserted.
fn append(table: &mut Table<'_>, gate: &Gate, rows: &[Row]) -> Result<usize, StoreFault> {
    let cursor = gate.run(WHAT, || table.lower_bound_mut(Bound::Included(rows[0].key())))?;
    let mut cursor = Contained::new(cursor);
    let inserted = gate.run(WHAT, || {
        for (inserted, row) in rows.iter().enumerate() {
            match cursor.insert_before(row.key(), row.value().unwrap_or_default()) {
                Err(CursorError::UnorderedKey) => return Ok(inserted),
                result => result?,
            }
        }
        Ok::<_, CursorError>(rows.len())
    })?;
    gate.run(WHAT, || cursor.into_inner().close())?;
    Ok(inserted)
}
