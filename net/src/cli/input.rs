//! Reads the file that a command sends to a node, in bounded memory. The path `-` is standard input.

use super::Failure;
use holdfast_env::process;
use holdfast_env::text::{NotText, decode};
use serde_json::json;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const STANDARD_INPUT: &str = "-";
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The failure that a node would report for the same input.
pub(super) fn too_large(why: &str) -> Failure {
    rejected("too_large", why)
}

fn rejected(code: &str, why: &str) -> Failure {
    let message = format!("{why}; nothing was written");
    Failure::check(format!("{code}: {message}")).with(json!({ "code": code, "message": message }))
}

fn name(path: &Path) -> String {
    if path == STANDARD_INPUT { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads the input byte for byte, and fails as soon as it exceeds `most` bytes.
pub(super) fn bytes(path: &Path, most: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut read = |from: &mut dyn Read| from.take(most as u64 + 1).read_to_end(&mut bytes);
    let read = if path == STANDARD_INPUT {
        read(&mut process::stdin())
    } else {
        File::open(path).and_then(|mut file| read(&mut file))
    };
    let name = name(path);
    read.map_err(|e| {
        Failure::environment(format!("cannot read {name}: {e}; nothing was written"))
    })?;
    if bytes.len() > most {
        return Err(too_large(&format!("{name} has more than {most} bytes")));
    }
    Ok(bytes)
}

/// Like [`bytes`], for text.
pub(super) fn text(path: &Path, most: usize) -> Result<String, Failure> {
    let bytes = bytes(path, most)?;
    match decode(&bytes) {
        // UTF-16 without a byte order mark can be valid UTF-8, but it has a NUL beside each ASCII character.
        Ok(text) if !text.contains('\0') => Ok(text.into_owned()),
        Ok(_) | Err(NotText) => Err(invalid(path, &NotText.to_string())),
    }
}

/// The non-empty lines of a text, with any line endings.
pub(super) fn lines(path: &Path, most: usize) -> Result<Vec<String>, Failure> {
    let text = text(path, most)?;
    // Concatenating files leaves their byte order marks at the start of a line.
    let lines = text.split(['\r', '\n']).map(|line| line.trim_start_matches(BYTE_ORDER_MARK));
    let lines: Vec<String> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
    match lines.iter().find_map(|line| line.split_once(BYTE_ORDER_MARK)) {
        None => Ok(lines),
        Some((before, _)) => {
            let why = format!(
                "has a byte order mark inside the line that starts with `{before:.40}`; \
                 if files were joined there, add the missing line break"
            );
            Err(invalid(path, &why))
        }
    }
}

fn invalid(path: &Path, why: &str) -> Failure {
    rejected("invalid_argument", &format!("{} {why}", name(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_rejected() {
        assert_eq!(text(Path::new("/dev/zero"), 9).expect_err("endless").status, 1);
    }
}
