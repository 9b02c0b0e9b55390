//! Writes records to redb's map. Adjacent new records are written in bulk, which builds each page once and fills it.

use crate::storage::backend::Gate;
use crate::storage::overlay::{PAGE_BYTES, Row};
use crate::storage::panic_guard::Contained;
use holdfast_consensus::fault::StoreFault;
use redb::{CursorError, ReadableTable, StorageError};
use std::ops::Bound;

const WHAT: &str = "write a record";

/// After this many new records in a row, the following ones are probably new and adjacent too.
const STREAK: usize = 16;

/// A range is rebuilt only for at least this many rows, which fill several pages.
const REBUILD_ROWS_MIN: usize = 64;
/// Its old records may be this many times as large as the rows. Inserting the rows would then split most of its pages anyway.
const REBUILD_FACTOR: usize = 16;

type Table<'txn> = redb::Table<'txn, &'static [u8], &'static [u8]>;

/// The rows must be in key order.
pub(super) fn write(table: &mut Table<'_>, gate: &Gate, rows: &[Row]) -> Result<(), StoreFault> {
    for run in rows.chunk_by(|a, b| a.is_removed() == b.is_removed()) {
        if run[0].is_removed() {
            gate.run(WHAT, || run.iter().try_for_each(|row| table.remove(row.key()).map(drop)))?;
        } else {
            match merge_range(table, gate, run)? {
                Some(merged) => replace_range(table, gate, &merged)?,
                None => insert(table, gate, run)?,
            }
        }
    }
    Ok(())
}

/// Returns the rows with the records between them, if they add many keys to a range. Inserting those one by one
/// would leave its pages half empty.
fn merge_range(
    table: &Table<'_>,
    gate: &Gate,
    rows: &[Row],
) -> Result<Option<Vec<Row>>, StoreFault> {
    let [first, .., last] = rows else { return Ok(None) };
    if rows.len() < REBUILD_ROWS_MIN {
        return Ok(None);
    }
    gate.run(WHAT, || -> Result<_, StorageError> {
        // One sample tells added keys from overwritten ones, which split no page.
        if table.get(rows[rows.len() / 2].key())?.is_some() {
            return Ok(None);
        }
        let mut merged = Vec::with_capacity(rows.len());
        let mut new = rows.iter().peekable();
        let weight: usize = rows.iter().map(Row::weight).sum();
        // A checkpoint's space allows for one page for each row.
        let budget = (REBUILD_FACTOR * weight).min(rows.len() * PAGE_BYTES);
        let mut old_bytes = 0;
        // The places between the old records at which rows are added.
        let mut gaps = 0;
        for old in table.range(first.key()..=last.key())? {
            let (key, value) = old?;
            let old = Row::new(key.value(), Some(value.value()));
            old_bytes += old.weight();
            if old_bytes > budget {
                return Ok(None);
            }
            let before = merged.len();
            merged.extend(std::iter::from_fn(|| new.next_if(|row| row.key() < old.key())).cloned());
            gaps += usize::from(merged.len() > before);
            merged.push(new.next_if(|row| row.key() == old.key()).cloned().unwrap_or(old));
        }
        merged.extend(new.cloned());
        // Rows that arrive in a few runs leave most pages alone, and fill their own.
        Ok((gaps > 0 && gaps * PAGE_BYTES >= old_bytes).then_some(merged))
    })
}

/// Replaces all records from the first row to the last with these rows, in full pages.
fn replace_range(table: &mut Table<'_>, gate: &Gate, rows: &[Row]) -> Result<(), StoreFault> {
    let range = rows[0].key()..=rows[rows.len() - 1].key();
    gate.run(WHAT, || table.retain_in(range, |_: &[u8], _: &[u8]| false))?;
    assert_eq!(append(table, gate, rows)?, rows.len(), "every row fits into the emptied range");
    Ok(())
}

fn insert(table: &mut Table<'_>, gate: &Gate, mut rows: &[Row]) -> Result<(), StoreFault> {
    let mut streak = 0;
    while let [row, rest @ ..] = rows {
        if streak >= STREAK {
            (rows, streak) = (&rows[append(table, gate, rows)?..], 0);
            continue;
        }
        let value = row.value().unwrap_or_default();
        let is_new = gate.run(WHAT, || table.insert(row.key(), value).map(|old| old.is_none()))?;
        (rows, streak) = (rest, if is_new { streak + 1 } else { 0 });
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
