//! Standard error: where a node and its commands tell people what happens.
//!
//! Nothing that a node does may depend on somebody reading it. The pipe to whoever collects the
//! lines breaks, and the disk that they go to fills up (often the very one that the node's data are
//! on): then a line is lost, and counted. The macros of the standard library would panic instead.

use holdfast_host::metrics::LOST_LOG_LINES as LOST;
use serde_json::json;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// True if whoever collects the lines takes each of them for a JSON object.
static JSON: AtomicBool = AtomicBool::new(false);

/// From now on [`say`] speaks JSON, or plain text.
#[doc(hidden)]
pub fn speak_json(json: bool) {
    JSON.store(json, Ordering::Relaxed);
}

/// True if [`say`] speaks JSON.
#[doc(hidden)]
pub fn speaks_json() -> bool {
    JSON.load(Ordering::Relaxed)
}

/// How many lines could not be written since the process began.
#[must_use]
pub fn lost_lines() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// Says a line on standard error, under the program's name, in the format of the log.
pub fn say(what: impl fmt::Display) {
    let mut to = io::stderr().lock();
    if speaks_json() {
        tell(&mut to, as_json(&what.to_string()));
    } else {
        tell(&mut to, format_args!("holdfast: {what}"));
    }
}

fn tell(to: &mut impl Write, line: impl fmt::Display) {
    if writeln!(to, "{line}").is_err() {
        LOST.fetch_add(1, Ordering::Relaxed);
    }
}

/// A line like those of the log, for the same collector.
fn as_json(message: &str) -> serde_json::Value {
    let mut now = String::new();
    if SystemTime.format_time(&mut Writer::new(&mut now)).is_err() {
        // Writing to a string cannot fail, and a line without a time is better than none.
        now.clear();
    }
    json!({
        "timestamp": now, "level": "ERROR", "fields": { "message": message }, "target": "holdfast",
    })
}

/// Where log lines go: to standard error if it takes them. Never fails.
#[derive(Debug)]
pub struct Lines<W = io::Stderr>(W);

impl Lines {
    /// To standard error.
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
    /// One call is one line: so they are formatted.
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

    #[test]
    fn a_line_that_nobody_takes_is_counted_and_ends_nothing() {
        let before = lost_lines();
        tell(&mut Full, "a line");
        let mut lines = Lines(Full);
        lines.write_all(b"another\n").expect("never fails");
        lines.flush().expect("never fails");
        assert_eq!(lost_lines() - before, 2);
        let mut taken = Vec::new();
        tell(&mut taken, "a third");
        Lines(&mut taken).write_all(b"a fourth\n").expect("never fails");
        assert_eq!(taken, b"a third\na fourth\n");
        assert_eq!(lost_lines() - before, 2);
    }
    #[test]
    fn a_last_word_in_json_is_one_line_whatever_it_says() {
        let line = as_json("data_dir: \"x\"\nis taken").to_string();
        assert!(!line.contains('\n'), "{line}");
        let said: serde_json::Value = serde_json::from_str(&line).expect("JSON");
        assert_eq!(said["fields"]["message"], "data_dir: \"x\"\nis taken");
        assert!(said["timestamp"].as_str().is_some_and(|t| t.ends_with('Z')), "{line}");
    }
}
