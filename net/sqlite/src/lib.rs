//! An example: SQLite, replicated with Holdfast. Each command is an SQL statement, which every member runs.

mod dump;
mod statement;

pub use statement::{Rows, Statement, Value};

use holdfast::store::{Directory, Note, Result};
use holdfast::{Context, Store};
use rusqlite::{Connection, OpenFlags, Transaction};
use std::io::{Read, Write};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// One member's database.
pub struct Sqlite {
    path: PathBuf,
    writer: Mutex<Connection>,
}

impl Sqlite {
    fn writer(&self) -> MutexGuard<'_, Connection> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a query on a connection that cannot write.
    ///
    /// # Errors
    /// The query is invalid, or the database has failed.
    pub fn query(&self, query: &Statement) -> Result<Rows> {
        Ok(query.run(&self.reader()?)?)
    }
}

impl Store for Sqlite {
    type Command = Statement;
    /// The rows that the statement returns, or why SQLite has rejected it.
    type Reply = std::result::Result<Rows, String>;
    type Transaction<'a> = Transaction<'a>;
    type Reader = Connection;

    const NAME: &'static str = "sqlite";

    fn open(directory: &Directory) -> Result<Self> {
        let path = directory.path().join("data.sqlite");
        let writer = Connection::open(&path)?;
        // In this mode a commit is not synced, and readers do not block it.
        writer.execute_batch(
            "PRAGMA journal_mode = WAL;
             PRAGMA synchronous = NORMAL;
             PRAGMA foreign_keys = ON;
             CREATE TABLE IF NOT EXISTS holdfast_notes (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID;",
        )?;
        Ok(Self { path, writer: Mutex::new(writer) })
    }

    fn begin(&mut self) -> Result<Transaction<'_>> {
        Ok(self.writer.get_mut().unwrap_or_else(PoisonError::into_inner).transaction()?)
    }

    /// Clients create the tables.
    fn migrate(_: &mut Transaction<'_>, _: &Context) -> Result<()> {
        Ok(())
    }

    fn apply(
        transaction: &mut Transaction<'_>,
        statement: Statement,
        _: &Context,
    ) -> Result<Self::Reply> {
        if let Err(why) = statement.check() {
            return Ok(Err(why));
        }
        // The savepoint undoes a statement that fails halfway, and keeps the rest of the batch.
        transaction.prepare_cached("SAVEPOINT command")?.execute([])?;
        let reply = match statement.run(transaction) {
            Ok(rows) => Ok(rows),
            Err(error) if statement::is_local(&error) => return Err(error.into()),
            Err(error) => {
                transaction.execute_batch("ROLLBACK TO command")?;
                Err(error.to_string())
            }
        };
        transaction.prepare_cached("RELEASE command")?.execute([])?;
        Ok(reply)
    }

    fn set_note(transaction: &mut Transaction<'_>, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let prepare = |sql| transaction.prepare_cached(sql);
        match value {
            Some(value) => {
                prepare("REPLACE INTO holdfast_notes VALUES (?, ?)")?.execute([key, value])?
            }
            None => prepare("DELETE FROM holdfast_notes WHERE key = ?")?.execute([key])?,
        };
        Ok(())
    }

    fn commit(transaction: Transaction<'_>) -> Result<()> {
        Ok(transaction.commit()?)
    }

    fn sync(&self) -> Result<()> {
        // One synced commit covers the whole WAL. A checkpoint may sync nothing while a reader is open.
        Ok(self.writer().execute_batch(
            "PRAGMA synchronous = FULL; PRAGMA user_version = 1; PRAGMA synchronous = NORMAL;",
        )?)
    }

    fn notes(&self) -> Result<Vec<Note>> {
        let writer = self.writer();
        let mut query = writer.prepare("SELECT key, value FROM holdfast_notes")?;
        Ok(query.query_map([], |row| row.try_into())?.collect::<rusqlite::Result<_>>()?)
    }

    fn reader(&self) -> Result<Connection> {
        let reader = Connection::open_with_flags(&self.path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        // `BEGIN` alone takes no snapshot. The first read does.
        reader.execute_batch("BEGIN; SELECT 1 FROM sqlite_schema LIMIT 1;")?;
        Ok(reader)
    }

    fn export(reader: Connection, to: &mut dyn Write) -> Result<()> {
        dump::write(&reader, to)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        dump::read(&mut self.writer(), from)
    }
}
