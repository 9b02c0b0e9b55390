//! Checks a new column. SQLite does not test it on the old rows as an import will, and does not rebuild an index whose
//! meaning it changes.

use crate::dump::{self, Queries};
use crate::statement::{Rows, is_among, is_local, quote, rejection, values, words};
use rusqlite::config::DbConfig::{SQLITE_DBCONFIG_DQS_DDL, SQLITE_DBCONFIG_DQS_DML};
use rusqlite::{Connection, Result, params_from_iter};
use std::collections::BTreeMap;

const COLUMNS: &str =
    "SELECT t.name, c.name FROM sqlite_schema AS t, pragma_table_xinfo(t.name) AS c
    WHERE t.type = 'table'";
/// Each table comes before its indexes.
const DEFINITIONS: &str = "SELECT tbl_name, sql FROM sqlite_schema
    WHERE type IN ('table', 'index') AND sql IS NOT NULL ORDER BY type != 'table', rowid";
const CREATE: &str = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ?";
const HAS_GENERATED_COLUMN: &str = "SELECT 1 FROM pragma_table_xinfo(?) WHERE hidden";
/// These words have their usual meaning only while no column has that name.
const SHADOWED: [&str; 4] = ["ROWID", "OID", "TRUE", "FALSE"];

/// Runs an `ALTER`. After an error, the caller must undo it.
pub(crate) fn checked(connection: &Connection, alter: impl Fn() -> Result<Rows>) -> Result<Rows> {
    let old_columns = by_table(connection, COLUMNS)?;
    let old_definitions = by_table(connection, DEFINITIONS)?;
    let rows = alter()?;
    for (table, columns) in by_table(connection, COLUMNS)? {
        let Some(old) = old_columns.get(&table) else { continue };
        let Some(new) = columns.iter().find(|column| !old.contains(column)) else { continue };
        let Some(definitions) = old_definitions.get(&table) else { continue };
        let has_strings = has_strings(definitions)?;
        if definitions.iter().any(|sql| changes_meaning(new, sql, has_strings)) {
            let why = format!("a column `{new}` could change an index or expression of `{table}`");
            return Err(rejection(why));
        }
        if columns.len() > old.len() {
            rehearse_import(connection, &table)?;
        }
    }
    Ok(rows)
}

fn by_table(connection: &Connection, query: &str) -> Result<BTreeMap<String, Vec<String>>> {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for row in connection.prepare(query)?.query_map([], |row| row.try_into())? {
        let (table, text) = row?;
        tables.entry(table).or_default().push(text);
    }
    Ok(tables)
}

/// True if a table or one of its indexes has a double-quoted string. SQLite reads `"open"` as text until a column has
/// that name.
fn has_strings(definitions: &[String]) -> Result<bool> {
    let scratch = Connection::open_in_memory()?;
    scratch.set_db_config(SQLITE_DBCONFIG_DQS_DDL, false)?;
    scratch.set_db_config(SQLITE_DBCONFIG_DQS_DML, false)?;
    match definitions.iter().try_for_each(|sql| scratch.execute_batch(sql)) {
        Ok(()) => Ok(false),
        Err(error) if is_local(&error) => Err(error),
        // The definitions are valid with such strings.
        Err(_) => Ok(true),
    }
}

/// True if `sql` may use the column's name for something else.
fn changes_meaning(column: &str, sql: &str, has_strings: bool) -> bool {
    let string = quote(column).to_ascii_lowercase();
    (has_strings && sql.to_ascii_lowercase().contains(&string))
        || (is_among(column, &SHADOWED) && words(sql).any(|word| is_among(word, &[column])))
}

/// Imports the table into a database in memory, which holds one row at a time.
fn rehearse_import(connection: &Connection, table: &str) -> Result<()> {
    let scratch = Connection::open_in_memory()?;
    scratch.execute_batch(dump::SKIP_CONSTRAINTS)?;
    let create: String = connection.query_row(CREATE, [table], |row| row.get(0))?;
    scratch.execute_batch(&create)?;
    scratch.execute_batch("BEGIN")?;
    let queries = Queries::of(connection, table)?;
    let mut insert = scratch.prepare(&queries.insert)?;
    let mut clear = scratch.prepare(&format!("DELETE FROM {}", quote(table)))?;
    // An ordinary column has the same value in all old rows, so one row is enough.
    let is_generated = connection.prepare(HAS_GENERATED_COLUMN)?.exists([table])?;
    let limit = if is_generated { usize::MAX } else { 1 };
    for row in connection.prepare(&queries.select)?.query_map([], values)?.take(limit) {
        // `ON CONFLICT IGNORE` skips a row without an error.
        if insert.execute(params_from_iter(row?))? == 0 {
            return Err(rejection(format!("a row of `{table}` violates a constraint")));
        }
        clear.execute([])?;
    }
    Ok(())
}
