//! Reads the file that a command sends to a node, in bounded memory. The path `-` is standard input.

use super::Failure;
use holdfast_env::process;
use holdfast_env::text::decode;
use serde_json::json;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const STANDARD_INPUT: &str = "-";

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
    let text = decode(&bytes)
        .map_err(|why| rejected("invalid_argument", &format!("{} {why}", name(path))))?;
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_rejected() {
        assert_eq!(text(Path::new("/dev/zero"), 9).expect_err("endless").status, 1);
    }
}
