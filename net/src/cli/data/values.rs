//! Values on the command line. They are stored and printed byte for byte, and escaped only for a
//! terminal.

use super::super::{Failure, exit_on_output_error, print_line};
use crate::cli::context::context;
use bytes::Bytes;
use holdfast_env::process;
use holdfast_fsm::{Rule, rules};
use holdfast_node::text::controls_terminal;
use serde_json::json;
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

/// The value to store, and where it comes from.
#[derive(clap::Args)]
pub(in super::super) struct ValueArgs {
    /// The value; - reads it from standard input, byte for byte
    #[arg(allow_hyphen_values = true, required_unless_present = "file")]
    value: Option<OsString>,
    /// Read the value from this file, byte for byte
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    file: Option<PathBuf>,
}

impl ValueArgs {
    /// The bytes of the value.
    ///
    /// # Errors
    /// Exit 3 if they cannot be read, 1 if they are too many; never more than that is read.
    pub(super) fn bytes(self) -> Result<Bytes, Failure> {
        let failed = |what: &dyn std::fmt::Display, e: std::io::Error| {
            Failure::environment(format!("cannot read {what}: {e}; nothing was written"))
        };
        let bytes = match (self.file, self.value.unwrap_or_default()) {
            (Some(path), _) => {
                let read = File::open(&path).and_then(beginning);
                read.map_err(|e| failed(&path.display(), e))?
            }
            (None, dash) if dash == "-" => {
                beginning(process::stdin()).map_err(|e| failed(&"standard input", e))?
            }
            (None, given) => given.into_vec(),
        };
        rules::kv_value(&bytes).map_err(|rule: Rule| {
            let message = format!("{rule}; nothing was written");
            let said = json!({ "code": "too_large", "message": message });
            Failure::check(format!("too_large: {message}")).with(said)
        })?;
        Ok(Bytes::from(bytes))
    }
}

/// Reads up to the size limit of a value, plus one byte to detect an excess.
fn beginning(from: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(rules::KV_VALUE_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Prints a value: to a terminal as text in lines, else just its bytes.
pub(in super::super) fn print_value(value: &[u8]) {
    if process::is_terminal(&std::io::stdout()) {
        return print_line(&shown(value, true));
    }
    let mut out = process::stdout();
    context().has_printed.store(true, Ordering::Relaxed);
    if let Err(e) = out.write_all(value).and_then(|()| out.flush()) {
        exit_on_output_error(&e);
    }
}

/// Escapes control characters, bidirectional overrides and invalid UTF-8, so that the text is safe
/// for a terminal. With `lines`, newlines and tabs are kept.
pub(in super::super) fn shown(bytes: &[u8], lines: bool) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\n' | '\t' if lines => text.push(c),
                c if controls_terminal(c) => text.extend(c.escape_default()),
                c => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(value: Option<&str>, file: Option<PathBuf>) -> Result<Bytes, Failure> {
        ValueArgs { value: value.map(OsString::from), file }.bytes()
    }

    #[test]
    fn a_value_is_read_byte_for_byte_and_never_further_than_its_limit() {
        assert_eq!(given(Some("-5"), None).expect("a value"), "-5");
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("value");
        std::fs::write(&file, b"\0\xff\n").expect("written");
        assert_eq!(given(None, Some(file)).expect("a value"), &b"\0\xff\n"[..]);
        let endless = given(None, Some("/dev/zero".into())).expect_err("it never ends");
        assert_eq!((endless.status, endless.json()["code"].as_str()), (1, Some("too_large")));
        assert_eq!(given(None, Some(dir.path().into())).expect_err("a directory").status, 3);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(shown("a\tb\n\u{fc}".as_bytes(), true), "a\tb\n\u{fc}");
        assert_eq!(shown(b"\x1b[31mred\r\n", false), "\\u{1b}[31mred\\r\\n");
        assert_eq!(shown(b"\xff\x00", true), "\\xff\\u{0}");
        assert_eq!(shown("a\u{202e}b".as_bytes(), true), "a\\u{202e}b");
    }
}
