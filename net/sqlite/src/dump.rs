//! The export of a database: its tables, their rows in order, and then its views, indexes and triggers.

use crate::statement::{Value, quote, values};
use bincode::config::standard;
use bincode::serde::{decode_from_std_read, encode_into_std_write};
use holdfast::store::Result;
use rusqlite::{Connection, params_from_iter};
use serde::{Deserialize, Serialize};
use std::io::{Read, Write};

const TABLES: &str = "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND name != 'holdfast_notes' ORDER BY rowid";
/// The order in which triggers fire depends on the order of their creation.
const OTHER_OBJECTS: &str =
    "SELECT sql FROM sqlite_schema WHERE type != 'table' AND sql IS NOT NULL
    ORDER BY type != 'view', rowid";
/// Queries can see the rowid, so it is part of the data.
const COLUMNS: &str = "SELECT '_rowid_' FROM pragma_table_list(?1) WHERE NOT wr
    UNION ALL SELECT printf('\"%w\"', name) FROM pragma_table_info(?1)";
/// A row may come before the row that it refers to, and may be older than a constraint.
pub(crate) const SKIP_CONSTRAINTS: &str =
    "PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON";

#[derive(Serialize, Deserialize)]
enum Item {
    Sql(String),
    /// The statement for the rows that follow.
    Insert(String),
    Row(Vec<Value>),
    End,
}

/// The statements that copy the rows of a table.
pub(crate) struct Queries {
    pub(crate) select: String,
    pub(crate) insert: String,
}

impl Queries {
    pub(crate) fn of(connection: &Connection, table: &str) -> rusqlite::Result<Self> {
        let mut columns = connection.prepare(COLUMNS)?;
        let columns: Vec<String> =
            columns.query_map([table], |row| row.get(0))?.collect::<rusqlite::Result<_>>()?;
        let table = quote(table);
        let places = vec!["?"; columns.len()].join(", ");
        let columns = columns.join(", ");
        Ok(Self {
            select: format!("SELECT {columns} FROM {table} NOT INDEXED"),
            insert: format!("INSERT INTO {table} ({columns}) VALUES ({places})"),
        })
    }
}

pub(crate) fn write(reader: &Connection, mut to: &mut dyn Write) -> Result<()> {
    let mut emit = |item: Item| encode_into_std_write(item, &mut to, standard());
    for table in reader.prepare(TABLES)?.query_map([], |row| row.try_into())? {
        let (name, create): (String, String) = table?;
        emit(Item::Sql(create))?;
        let queries = Queries::of(reader, &name)?;
        emit(Item::Insert(queries.insert))?;
        for row in reader.prepare(&queries.select)?.query_map([], values)? {
            emit(Item::Row(row?))?;
        }
    }
    for create in reader.prepare(OTHER_OBJECTS)?.query_map([], |row| row.get(0))? {
        emit(Item::Sql(create?))?;
    }
    emit(Item::End)?;
    Ok(())
}

/// Changes the connection's settings, which the caller must restore.
pub(crate) fn read(writer: &mut Connection, mut from: &mut dyn Read) -> Result<()> {
    // A WAL would hold a second copy of every page. A rollback journal holds only the pages that existed before.
    crate::set_journal_mode(writer, "DELETE")?;
    writer.execute_batch(SKIP_CONSTRAINTS)?;
    let transaction = writer.transaction()?;
    let mut insert = String::new();
    loop {
        match decode_from_std_read(&mut from, standard())? {
            Item::Sql(sql) => transaction.execute_batch(&sql)?,
            Item::Insert(sql) => insert = sql,
            Item::Row(row) => {
                _ = transaction.prepare_cached(&insert)?.execute(params_from_iter(row))?
            }
            Item::End => break,
        }
    }
    Ok(transaction.commit()?)
}
