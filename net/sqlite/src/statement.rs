//! SQL statements and their values.

use crate::alter;
use crate::determinism::{Checks, LOCAL_TABLES};
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Batch, Connection, ErrorCode, Row, ToSql, ffi, params_from_iter};
use serde::{Deserialize, Serialize};

/// The statements that change only the replicated data.
const VERBS: [&str; 9] =
    ["ALTER", "CREATE", "DELETE", "DROP", "INSERT", "REPLACE", "SELECT", "UPDATE", "WITH"];
const ALTER: &str = "ALTER";
const SCHEMA_VERBS: [&str; 3] = [ALTER, "CREATE", "DROP"];
/// These words can end the transaction of a whole batch, make its commit fail, or reach data outside an export.
const FORBIDDEN: [&str; 8] = [
    "ROLLBACK",
    "AUTOINCREMENT",
    "DEFERRED",
    "TEMP",
    "TEMPORARY",
    "VIRTUAL",
    "_ROWID_",
    "HOLDFAST_NOTES",
];
/// Starts a statement or a table that changes the connection, even if it is only prepared.
const PRAGMA: &str = "PRAGMA";

/// A value of SQLite.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// `NULL`.
    Null,
    /// An `INTEGER`.
    Integer(i64),
    /// A `REAL`.
    Real(f64),
    /// `TEXT`.
    Text(String),
    /// `TEXT` that is not UTF-8, which a cast can produce.
    RawText(Vec<u8>),
    /// A `BLOB`.
    Blob(Vec<u8>),
}

impl From<ValueRef<'_>> for Value {
    fn from(value: ValueRef<'_>) -> Self {
        match value {
            ValueRef::Null => Self::Null,
            ValueRef::Integer(number) => Self::Integer(number),
            ValueRef::Real(number) => Self::Real(number),
            ValueRef::Text(bytes) => String::from_utf8(bytes.to_vec())
                .map_or_else(|error| Self::RawText(error.into_bytes()), Self::Text),
            ValueRef::Blob(bytes) => Self::Blob(bytes.to_vec()),
        }
    }
}

impl ToSql for Value {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::Borrowed(match self {
            Self::Null => ValueRef::Null,
            Self::Integer(number) => ValueRef::Integer(*number),
            Self::Real(number) => ValueRef::Real(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::RawText(bytes) => ValueRef::Text(bytes),
            Self::Blob(bytes) => ValueRef::Blob(bytes),
        }))
    }
}

/// The rows that a statement returns.
pub type Rows = Vec<Vec<Value>>;

pub(crate) fn values(row: &Row<'_>) -> rusqlite::Result<Vec<Value>> {
    (0..row.as_ref().column_count()).map(|column| row.get_ref(column).map(Value::from)).collect()
}

pub(crate) fn words(sql: &str) -> impl Iterator<Item = &str> {
    sql.trim_start().split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(crate) fn is_among(word: &str, all: &[&str]) -> bool {
    all.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// One SQL statement. Every member must get the same result from it, so pass times and random numbers as parameters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement {
    sql: String,
    parameters: Vec<Value>,
}

impl Statement {
    /// A statement with the values for its `?`.
    pub fn new(sql: impl Into<String>, parameters: impl Into<Vec<Value>>) -> Self {
        Self { sql: sql.into(), parameters: parameters.into() }
    }

    /// Rejects what a replica cannot run. It looks at words, so it also rejects them in names and in quoted text.
    pub(crate) fn check(&self, checks: Option<&Checks>) -> Result<(), String> {
        let mut words = words(&self.sql);
        if !words.next().is_some_and(|verb| is_among(verb, &VERBS)) {
            return Err(format!("a statement must start with one of {}", VERBS.join(", ")));
        }
        let tables: &[&str] = if checks.is_some() { &LOCAL_TABLES } else { &[] };
        match words.find(|word| {
            is_among(word, &FORBIDDEN)
                || is_among(word, tables)
                || word.to_ascii_uppercase().starts_with(PRAGMA)
        }) {
            Some(word) => {
                Err(format!("`{word}` is not supported; if it is text, pass it as a parameter"))
            }
            None => Ok(()),
        }
    }

    fn starts_with(&self, verbs: &[&str]) -> bool {
        words(&self.sql).next().is_some_and(|verb| is_among(verb, verbs))
    }

    /// The savepoint undoes a statement that fails halfway, and keeps the rest of the batch.
    pub(crate) fn apply(
        &self,
        writer: &Connection,
        checks: Option<&Checks>,
    ) -> rusqlite::Result<Rows> {
        writer.prepare_cached("SAVEPOINT command")?.execute([])?;
        let run = || self.run(writer);
        let alter = || match checks {
            Some(checks) => checks.judge_alter(writer, run),
            None => run(),
        };
        let run = || if self.starts_with(&[ALTER]) { alter::checked(writer, alter) } else { run() };
        let result = match checks {
            Some(checks) => checks.judge(run),
            None => run(),
        };
        if self.starts_with(&SCHEMA_VERBS) {
            // An outdated statement in the cache fails with another message than on a member that has restarted.
            writer.flush_prepared_statement_cache();
        }
        match &result {
            Ok(_) => {}
            Err(error) if is_local(error) => return result,
            Err(_) => writer.execute_batch("ROLLBACK TO command")?,
        }
        writer.prepare_cached("RELEASE command")?.execute([])?;
        result
    }

    pub(crate) fn run(&self, connection: &Connection) -> rusqlite::Result<Rows> {
        let sql = self.sql.trim();
        let rows = |prepared: &mut rusqlite::Statement<'_>| {
            prepared.query_map(params_from_iter(&self.parameters), values)?.collect()
        };
        // `prepare_cached` recurses once for each statement, so a long script would overflow the stack. Only SQLite can
        // tell whether a semicolon ends a statement.
        if sql.trim_end_matches(';').contains(';') {
            let mut batch = Batch::new(connection, sql);
            if let Some(mut first) = batch.next()? {
                return match batch.next()? {
                    Some(_) => Err(rusqlite::Error::MultipleStatement),
                    None => rows(&mut first),
                };
            }
        }
        rows(&mut *connection.prepare_cached(sql)?)
    }
}

/// An error that the statement has caused.
pub(crate) fn rejection(why: String) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(why))
}

/// True unless the statement itself has caused the error, as it then does on every member.
pub(crate) fn is_local(error: &rusqlite::Error) -> bool {
    use ErrorCode::{ConstraintViolation, TooBig, TypeMismatch, Unknown};
    // `Unknown` is SQLite's general error, for example for a missing table.
    let is_of_statement =
        |code| matches!(code, ConstraintViolation | TooBig | TypeMismatch | Unknown);
    error.sqlite_error_code().is_some_and(|code| !is_of_statement(code))
}
