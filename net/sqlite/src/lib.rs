//! An example: SQLite, replicated with Holdfast. Each command is an SQL statement, which every member runs.
//!
//! The example rejects the following with a reply. It looks for keywords also in names and in
//! quoted text, so pass text as a parameter.
//!
//! | rejected | reason |
//! |---|---|
//! | `random()`, `randomblob()`, `CURRENT_TIMESTAMP`, and date functions with `'now'`, `'localtime'` or `'utc'` | Each member would get another value. The statement fails when it calls one, also through a default, a view or a trigger. Pass such values as parameters. |
//! | `changes()`, `total_changes()`, `last_insert_rowid()`, `sqlite_version()`, `sqlite_schema` and `dbstat` | They depend on the member. Use `RETURNING`, or a query. |
//! | `ALTER TABLE ... ADD CHECK` with one of these functions, or with any date function | SQLite would test the existing rows without the example's guards. Put the constraint into `CREATE TABLE`. |
//! | `fts3_tokenizer()`, also in a query | It reads and writes addresses of the process. |
//! | the largest rowid | SQLite would pick the next ones at random. |
//! | several statements in one command | A command is one statement. A trigger's body may have several. |
//! | `COMMIT`, `INSERT OR ROLLBACK` and the like | They would end the transaction of a whole batch. |
//! | deferred foreign keys | They would make the commit of a whole batch fail. |
//! | `AUTOINCREMENT`, temporary tables, and virtual tables such as FTS5 | An export cannot reproduce their state. |
//! | pragmas | They change one member's connection. |
//! | a column with the name of a double-quoted string in its table or indexes | SQLite reads `"open"` as text only until a column has that name. `ALTER TABLE t RENAME c TO c` gives all such strings single quotes. |
//! | `ADD COLUMN`, if the column fails on an old row | The table could not be imported. To check a generated column, each member reads the whole table. |
//!
//! If you write your own store on SQLite, copy these settings:
//!
//! - **Run checkpoints yourself.** The automatic ones discard their errors, so a failed sync could
//!   go unnoticed. The example's `commit` runs one when the WAL has reached about 4 MiB. The WAL
//!   still grows while a reader is open, as during an export.
//! - **Turn on `fullfsync`.** Without it, a sync on macOS does not flush the drive's cache.
//! - **Set `temp_store = MEMORY`,** so that SQLite writes nothing outside the data directory. A
//!   member then needs memory for the pages that one statement changes, and for what it sorts. That
//!   includes the keys of an index that `CREATE INDEX` or an import builds.
//! - **Import with a rollback journal.** With a WAL, an import needs its size twice.

mod alter;
mod determinism;
mod dump;
mod statement;

pub use statement::{Rows, Statement, Value};

use determinism::Checks;
use holdfast::store::{Directory, Note, Result};
use holdfast::{Context, Store};
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::{Connection, OpenFlags, Transaction};
use std::io::{Read, Write};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The version that rejects nondeterministic SQL. Older entries must still have the effect that they had.
const DETERMINISTIC: u16 = 1;
/// The version that also rejects `fts3_tokenizer`, and the guarded functions in `ADD CHECK`.
const STRICT_FUNCTIONS: u16 = 2;
/// The length of the WAL at which a checkpoint is due. It is SQLite's default, about 4 MiB.
const CHECKPOINT_FRAMES: i64 = 1000;
/// The size to which the WAL shrinks after a large transaction or a long reader.
const WAL_BYTES: i64 = 8 << 20;

/// Sets what every connection needs.
fn configure(connection: &Connection) -> rusqlite::Result<()> {
    // Savepoints and sorts would otherwise spill into the system's temporary folder. Only a whole process can choose
    // another folder.
    connection.execute_batch("PRAGMA temp_store = MEMORY")?;
    // The checkpoint of a closing connection discards its errors.
    connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true).map(drop)
}

/// `execute_batch` would stop at the pragma's row, and miss an error of the commit that follows it.
fn set_journal_mode(writer: &Connection, mode: &str) -> rusqlite::Result<()> {
    writer.pragma(None, "journal_mode", mode, |_| Ok(()))
}

fn configure_writer(writer: &Connection) -> rusqlite::Result<()> {
    configure(writer)?;
    // On macOS, only this kind of sync flushes the drive's cache.
    writer.execute_batch("PRAGMA fullfsync = ON")?;
    // With `WAL` and `NORMAL`, a commit is not synced, and readers do not block it.
    set_journal_mode(writer, "WAL")?;
    // Automatic checkpoints discard their errors, so `commit` runs them instead.
    writer.execute_batch(&format!(
        "PRAGMA synchronous = NORMAL;
         PRAGMA wal_autocheckpoint = 0;
         PRAGMA journal_size_limit = {WAL_BYTES};
         PRAGMA foreign_keys = ON;
         PRAGMA ignore_check_constraints = OFF;"
    ))
}

/// Copies a long WAL into the database, as far as the open readers allow. It does not wait for them.
fn checkpoint_if_due(writer: &Connection) -> rusqlite::Result<()> {
    let mut status = writer.prepare_cached("PRAGMA wal_checkpoint(NOOP)")?;
    let frames: i64 = status.query_row([], |row| row.get("log"))?;
    if frames >= CHECKPOINT_FRAMES {
        writer.execute_batch("PRAGMA wal_checkpoint(PASSIVE)")?;
    }
    Ok(())
}

/// One member's database.
pub struct Sqlite {
    path: PathBuf,
    writer: Mutex<Connection>,
    /// The checks of `writer`, from the first command that needs them.
    checks: Option<Checks>,
}

/// The transaction of a batch of commands.
pub struct Writing<'a> {
    transaction: Transaction<'a>,
    checks: &'a mut Option<Checks>,
}

impl Deref for Writing<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.transaction
    }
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
    type Transaction<'a> = Writing<'a>;
    type Reader = Connection;

    const NAME: &'static str = "sqlite";
    const VERSION: u16 = STRICT_FUNCTIONS;

    fn open(directory: &Directory) -> Result<Self> {
        let path = directory.path().join("data.sqlite");
        let writer = Connection::open(&path)?;
        configure_writer(&writer)?;
        writer.execute_batch(
            "CREATE TABLE IF NOT EXISTS holdfast_notes (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID",
        )?;
        Ok(Self { path, writer: Mutex::new(writer), checks: None })
    }

    fn begin(&mut self) -> Result<Writing<'_>> {
        let writer = self.writer.get_mut().unwrap_or_else(PoisonError::into_inner);
        Ok(Writing { transaction: writer.transaction()?, checks: &mut self.checks })
    }

    /// Clients create the tables.
    fn migrate(_: &mut Writing<'_>, _: &Context) -> Result<()> {
        Ok(())
    }

    fn apply(
        writing: &mut Writing<'_>,
        statement: Statement,
        context: &Context,
    ) -> Result<Self::Reply> {
        let Writing { transaction, checks } = writing;
        let version = context.version();
        if version >= DETERMINISTIC && checks.as_ref().is_none_or(|it| it.version != version) {
            **checks = Some(Checks::install(transaction, version)?);
        }
        if let Err(why) = statement.check(checks.as_ref()) {
            return Ok(Err(why));
        }
        match statement.apply(transaction, checks.as_ref()) {
            Err(error) if statement::is_local(&error) => Err(error.into()),
            result => Ok(result.map_err(|error| error.to_string())),
        }
    }

    fn set_note(writing: &mut Writing<'_>, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let prepare = |sql| writing.prepare_cached(sql);
        match value {
            Some(value) => {
                prepare("REPLACE INTO holdfast_notes VALUES (?, ?)")?.execute([key, value])?
            }
            None => prepare("DELETE FROM holdfast_notes WHERE key = ?")?.execute([key])?,
        };
        Ok(())
    }

    fn commit(Writing { transaction, .. }: Writing<'_>) -> Result<()> {
        // `Transaction::commit` would give up the connection, which the checkpoint needs.
        transaction.execute_batch("COMMIT")?;
        Ok(checkpoint_if_due(&transaction)?)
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
        configure(&reader)?;
        determinism::forbid_tokenizers(&reader)?;
        // `BEGIN` alone takes no snapshot. The first read does.
        reader.execute_batch("BEGIN; SELECT 1 FROM sqlite_schema LIMIT 1;")?;
        Ok(reader)
    }

    fn export(reader: Connection, to: &mut dyn Write) -> Result<()> {
        dump::write(&reader, to)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        let mut writer = self.writer();
        let imported = dump::read(&mut writer, from);
        let restored = configure_writer(&writer);
        imported?;
        Ok(restored?)
    }
}
