//! SQL statements and their values.

use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, ErrorCode, Row, ToSql, params_from_iter};
use serde::{Deserialize, Serialize};

/// The statements that change only the replicated data.
const VERBS: [&str; 9] =
    ["ALTER", "CREATE", "DELETE", "DROP", "INSERT", "REPLACE", "SELECT", "UPDATE", "WITH"];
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
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_among =
            |word: &str, all: &[&str]| all.iter().any(|known| known.eq_ignore_ascii_case(word));
        let mut words =
            self.sql.trim_start().split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        if !words.next().is_some_and(|verb| is_among(verb, &VERBS)) {
            return Err(format!("a statement must start with one of {}", VERBS.join(", ")));
        }
        match words.find(|word| {
            is_among(word, &FORBIDDEN) || word.to_ascii_uppercase().starts_with(PRAGMA)
        }) {
            Some(word) => {
                Err(format!("`{word}` is not supported; if it is text, pass it as a parameter"))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn run(&self, connection: &Connection) -> rusqlite::Result<Rows> {
        let mut prepared = connection.prepare_cached(&self.sql)?;
        prepared.query_map(params_from_iter(&self.parameters), values)?.collect()
    }
}

/// True unless the statement itself has caused the error, as it then does on every member.
pub(crate) fn is_local(error: &rusqlite::Error) -> bool {
    use ErrorCode::{ConstraintViolation, TooBig, TypeMismatch, Unknown};
    // `Unknown` is SQLite's general error, for example for a missing table.
    let is_of_statement =
        |code| matches!(code, ConstraintViolation | TooBig | TypeMismatch | Unknown);
    error.sqlite_error_code().is_some_and(|code| !is_of_statement(code))
}
