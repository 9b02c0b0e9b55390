//! Writes the messages of a node and its commands to standard error.
//!
//! A node must keep working if standard error fails. The pipe to a log collector can break, and the
//! log's disk, often the node's data disk, can fill up. The line is then dropped and counted,
//! whereas the standard library's macros would panic.

use crate::text::for_terminal;
use holdfast_env::process;
use holdfast_host::metrics::LOST_LOG_LINES as LOST;
use serde_json::json;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

/// True if the log format is JSON.
#[derive(Default)]
struct Json(AtomicBool);

/// Selects JSON or plain text for [`say`].
pub fn speak_json(json: bool) {
    process::global::<Json>().0.store(json, Ordering::Relaxed);
}

/// True if [`say`] writes JSON.
pub fn speaks_json() -> bool {
    process::global::<Json>().0.load(Ordering::Relaxed)
}

/// Writes a line to standard error, with the program's name and in the log's format.
pub fn say(what: impl fmt::Display) {
    let mut to = process::stderr();
    if speaks_json() {
        write_line(&mut to, as_json(&what.to_string()));
    } else {
        write_line(&mut to, format_args!("holdfast: {what}"));
    }
}

/// Writes progress or a warning to standard error, without the program's name, which marks errors.
pub fn note(what: impl fmt::Display) {
    write_line(&mut process::stderr(), what);
}

fn write_line(to: &mut impl Write, line: impl fmt::Display) {
    // A message may quote any input, such as a path or a key of the configuration.
    let line = for_terminal(&format!("{line}\n"));
    // With one write, the lines of processes that share standard error do not interleave.
    if to.write_all(line.as_bytes()).is_err() {
        LOST.fetch_add(1, Ordering::Relaxed);
    }
}

/// The formatter of times fails after the year 9999.
const LATEST: Duration = Duration::from_micros(253_402_300_799_999_999);

/// The current time as log lines show it: RFC 3339 in UTC, with microseconds.
pub(crate) fn timestamp() -> String {
    let since = Duration::from_micros(holdfast_env::clock::wall());
    humantime::format_rfc3339_micros(UNIX_EPOCH + since.min(LATEST)).to_string()
}

/// A time since 1970 in RFC 3339, in UTC and whole seconds.
#[must_use]
pub fn format_time(since: Duration) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since.min(LATEST)).to_string()
}

/// Formats a message like a JSON log line.
fn as_json(message: &str) -> serde_json::Value {
    let now = timestamp();
    json!({
        "timestamp": now, "level": "ERROR", "fields": { "message": message }, "target": "holdfast",
    })
}

/// A writer for log lines that never fails. Lines that cannot be written are counted.
#[derive(Debug)]
pub struct Lines<W = io::Stderr>(W);

impl Lines {
    /// Creates a writer for standard error.
    #[must_use]
    pub fn new() -> Self {
        Self(io::stderr())
    }
}

impl Default for Lines {
    fn default() -> Self {
        Self::new()
    }
}

impl<W: Write> Write for Lines<W> {
    /// The log formatter passes one complete line per call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.0.write_all(line).is_err() {
            LOST.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        // Standard error has no buffer.
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A full disk.
    struct Full;

    impl Write for Full {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::StorageFull.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(io::ErrorKind::StorageFull.into())
        }
    }

    /// Records each write separately.
    struct Writes(Vec<Vec<u8>>);

    impl Write for Writes {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.push(bytes.to_vec());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_line_is_one_write() {
        let mut writes = Writes(Vec::new());
        write_line(&mut writes, "a line");
        assert_eq!(writes.0, [b"a line\n"]);
    }

    #[test]
    fn failed_writes_are_counted_and_ignored() {
        let before = LOST.load(Ordering::Relaxed);
        write_line(&mut Full, "a line");
        let mut lines = Lines(Full);
        lines.write_all(b"another\n").expect("never fails");
        lines.flush().expect("never fails");
        assert_eq!(LOST.load(Ordering::Relaxed) - before, 2);
        let mut written = Vec::new();
        write_line(&mut written, "a third");
        Lines(&mut written).write_all(b"a fourth\n").expect("never fails");
        assert_eq!(written, b"a third\na fourth\n");
        assert_eq!(LOST.load(Ordering::Relaxed) - before, 2);
    }
    #[test]
    fn json_message_is_always_one_line() {
        let line = as_json("data_dir: \"x\"\nis taken").to_string();
        assert!(!line.contains('\n'), "{line}");
        let parsed: serde_json::Value = serde_json::from_str(&line).expect("JSON");
        assert_eq!(parsed["fields"]["message"], "data_dir: \"x\"\nis taken");
        assert!(parsed["timestamp"].as_str().is_some_and(|t| t.ends_with('Z')), "{line}");
    }
}
