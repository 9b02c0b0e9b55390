//! Helpers that the ordinary and the long tests share.
#![expect(clippy::disallowed_methods, reason = "the tests read tapes and sources")]

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn files(dir: &Path) -> Vec<PathBuf> {
    let entries =
        fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    files.sort();
    files
}
