//! Makes SQL fail if its result could differ between members.
//!
//! The checks run inside SQLite, so they also cover defaults, views, triggers, and a `'now'` in a parameter or a row.

use crate::STRICT_FUNCTIONS;
use crate::statement::{Rows, Value, is_among, rejection};
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::hooks::{Action, AuthAction, AuthContext, Authorization};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, Result, params_from_iter};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The functions that depend on chance, the clock, the connection or the build, with their numbers of arguments.
const LOCAL_FUNCTIONS: [(&str, i32); 13] = [
    ("random", 0),
    ("randomblob", 1),
    ("current_date", 0),
    ("current_time", 0),
    ("current_timestamp", 0),
    ("changes", 0),
    ("total_changes", 0),
    ("last_insert_rowid", 0),
    ("sqlite_version", 0),
    ("sqlite_source_id", 0),
    ("fts5_source_id", 0),
    ("sqlite_compileoption_get", 1),
    ("sqlite_compileoption_used", 1),
];
const ANY_NUMBER: i32 = -1;
/// The date functions, with their numbers of arguments and the position of the first time among them.
const DATE_FUNCTIONS: [(&str, i32, usize); 7] = [
    ("date", ANY_NUMBER, 0),
    ("time", ANY_NUMBER, 0),
    ("datetime", ANY_NUMBER, 0),
    ("julianday", ANY_NUMBER, 0),
    ("unixepoch", ANY_NUMBER, 0),
    ("strftime", ANY_NUMBER, 1),
    ("timediff", 2, 0),
];
/// As a time, each of these means the current one.
const NOW: [&str; 3] = ["now", "subsec", "subsecond"];
/// These modifiers use the machine's time zone.
const ZONES: [&str; 2] = ["localtime", "utc"];
/// These tables show where a member stores its rows.
pub(crate) const LOCAL_TABLES: [&str; 3] = ["DBSTAT", "SQLITE_MASTER", "SQLITE_SCHEMA"];

/// The checks of one connection.
pub(crate) struct Checks {
    /// The cluster's version, which decides what is rejected.
    pub(crate) version: u16,
    has_largest_rowid: Arc<AtomicBool>,
}

impl Checks {
    pub(crate) fn install(writer: &Connection, version: u16) -> Result<Self> {
        let innocuous = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
        for (name, count) in LOCAL_FUNCTIONS {
            let fail = move |_: &Context<'_>| Err::<Value, _>(differs(name));
            writer.create_scalar_function(name, count, innocuous, fail)?;
        }
        if version >= STRICT_FUNCTIONS {
            forbid_tokenizers(writer)?;
        }
        let deterministic = innocuous | FunctionFlags::SQLITE_DETERMINISTIC;
        for (name, count, time_at) in DATE_FUNCTIONS {
            // Only another connection still has SQLite's own function.
            let plain = Connection::open_in_memory()?;
            let call = move |call: &Context<'_>| date(&plain, name, time_at, call);
            writer.create_scalar_function(name, count, deterministic, call)?;
        }
        let has_largest_rowid = Arc::new(AtomicBool::new(false));
        let found = Arc::clone(&has_largest_rowid);
        writer.update_hook(Some(move |action, _: &str, _: &str, rowid| {
            if action != Action::SQLITE_DELETE && rowid == i64::MAX {
                found.store(true, Ordering::Relaxed);
            }
        }))?;
        writer.flush_prepared_statement_cache();
        Ok(Self { version, has_largest_rowid })
    }

    /// Runs an `ALTER`, and rejects it if it names a function that was replaced.
    ///
    /// `ADD CHECK` tests the existing rows with SQLite's own functions, and not with their replacements. The authorizer
    /// sees the constraint's functions before that test, so the reply does not depend on the test's result.
    pub(crate) fn judge_alter(
        &self,
        writer: &Connection,
        alter: impl FnOnce() -> Result<Rows>,
    ) -> Result<Rows> {
        if self.version < STRICT_FUNCTIONS {
            return alter();
        }
        let denied = Arc::new(OnceLock::new());
        let first = Arc::clone(&denied);
        writer.authorizer(Some(move |context: AuthContext<'_>| match context.action {
            AuthAction::Function { function_name } if is_replaced(function_name) => {
                first.get_or_init(|| function_name.to_owned());
                Authorization::Deny
            }
            _ => Authorization::Allow,
        }))?;
        let result = alter();
        writer.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
        match denied.get() {
            Some(name) => Err(rejection(format!(
                "`{name}` could differ between members in `ALTER TABLE`; put the constraint into `CREATE TABLE`"
            ))),
            None => result,
        }
    }

    /// Runs a statement, and rejects it if it writes the largest rowid, after which SQLite picks rowids at random.
    pub(crate) fn judge(&self, run: impl FnOnce() -> Result<Rows>) -> Result<Rows> {
        // The hook also sees an import, which only this member has run.
        self.has_largest_rowid.store(false, Ordering::Relaxed);
        let result = run();
        let has_largest_rowid = self.has_largest_rowid.load(Ordering::Relaxed);
        match result {
            Err(error) if crate::statement::is_local(&error) => Err(error),
            _ if has_largest_rowid => {
                Err(rejection(format!("a rowid must be less than {}", i64::MAX)))
            }
            result => result,
        }
    }
}

fn is_replaced(function: &str) -> bool {
    is_among(function, &LOCAL_FUNCTIONS.map(|(name, _)| name))
        || is_among(function, &DATE_FUNCTIONS.map(|(name, ..)| name))
}

/// Replaces `fts3_tokenizer`, which returns an address in this process, or registers one for SQLite to call.
pub(crate) fn forbid_tokenizers(connection: &Connection) -> Result<()> {
    for count in [1, 2] {
        let fail = |_: &Context<'_>| {
            Err::<Value, _>(Error::UserFunctionError("`fts3_tokenizer` is not supported".into()))
        };
        connection.create_scalar_function(
            "fts3_tokenizer",
            count,
            FunctionFlags::SQLITE_UTF8,
            fail,
        )?;
    }
    Ok(())
}

fn differs(name: &str) -> Error {
    let why = format!("the result of `{name}` differs between members; pass it as a parameter");
    Error::UserFunctionError(why.into())
}

/// Calls a date function, unless it would read the clock or the time zone.
fn date(plain: &Connection, name: &str, time_at: usize, call: &Context<'_>) -> Result<Value> {
    let has = |at, words: &[&str]| is_word(call.get_raw(at), words);
    let is_now = call.len() <= time_at || has(time_at, &NOW);
    // Both arguments of `timediff` are times. Elsewhere `subsec` is a harmless modifier.
    let others = if name == "timediff" { &NOW[..] } else { &ZONES[..] };
    if is_now || (time_at + 1..call.len()).any(|at| has(at, others)) {
        return Err(differs(name));
    }
    let places = vec!["?"; call.len()].join(", ");
    let arguments = (0..call.len()).map(|at| Value::from(call.get_raw(at)));
    let mut query = plain.prepare_cached(&format!("SELECT {name}({places})"))?;
    query.query_row(params_from_iter(arguments), |row| row.get_ref(0).map(Value::from))
}

/// SQLite reads a blob as text too, and either one only up to its first zero byte.
fn is_word(argument: ValueRef<'_>, words: &[&str]) -> bool {
    let (ValueRef::Text(bytes) | ValueRef::Blob(bytes)) = argument else { return false };
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    std::str::from_utf8(text).is_ok_and(|text| is_among(text, words))
}
