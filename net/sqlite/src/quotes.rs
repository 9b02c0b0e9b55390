//! Double-quoted strings. By default SQLite reads `"open"` as text until a column has that name, so a new column can
//! change what an index means. Statements must not use them, but an existing schema may.

use rusqlite::config::DbConfig::{SQLITE_DBCONFIG_DQS_DDL, SQLITE_DBCONFIG_DQS_DML};
use rusqlite::{Connection, Error, Result};

/// SQLite has no code for this error, so the text around the string identifies it.
const BEFORE_STRING: &str = "no such column: \"";
const AFTER_STRING: &str = "\" - should this be a string literal in single-quotes?";

pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(crate) fn allow_strings(connection: &Connection, is_allowed: bool) -> Result<()> {
    connection.set_db_config(SQLITE_DBCONFIG_DQS_DDL, is_allowed)?;
    connection.set_db_config(SQLITE_DBCONFIG_DQS_DML, is_allowed)?;
    connection.flush_prepared_statement_cache();
    Ok(())
}

/// Repeats an attempt that has failed on a string in the schema, and not in `sql`. SQLite accepts such strings when it
/// loads a schema, but not when a statement uses a view or a trigger, or renames something.
pub(crate) fn tolerating_schema<T>(
    connection: &Connection,
    sql: &str,
    attempt: impl Fn() -> Result<T>,
) -> Result<T> {
    match attempt() {
        Err(error) if rejected_string(&error).is_some_and(|string| !sql.contains(&string)) => {
            allow_strings(connection, true)?;
            let result = attempt();
            allow_strings(connection, false)?;
            result
        }
        result => result,
    }
}

/// The string, with its quotes, that has caused the error.
pub(crate) fn rejected_string(error: &Error) -> Option<String> {
    let (Error::SqliteFailure(_, Some(message)) | Error::SqlInputError { msg: message, .. }) =
        error
    else {
        return None;
    };
    let (_, string) = message.strip_suffix(AFTER_STRING)?.split_once(BEFORE_STRING)?;
    Some(quote(string))
}
