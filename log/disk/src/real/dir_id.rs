//! Detects that a directory was moved, replaced or unmounted.

use super::with_context;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A directory's device and inode number.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DirId {
    device: u64,
    inode: u64,
}

impl DirId {
    /// Identifies the directory that is now at `path`.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        Self::now(path).map_err(|e| with_context("stat", path, &e))
    }

    fn now(path: &Path) -> io::Result<Self> {
        // The directory of a relative path without a parent is the current one.
        let path = if path.is_empty() { Path::new(".") } else { path };
        fs::metadata(path).map(|meta| Self { device: meta.dev(), inode: meta.ino() })
    }

    /// False if the path is missing or leads to a different directory. Other errors are
    /// inconclusive and return true.
    pub(super) fn is_at(self, path: &Path) -> bool {
        match Self::now(path) {
            Ok(now) => now == self,
            Err(e) => !matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        }
    }

    /// True if a different directory is at the path. A missing path returns false, because a
    /// directory may be renamed while its files are open.
    pub(super) fn is_replaced(self, path: &Path) -> bool {
        Self::now(path).is_ok_and(|now| now != self)
    }
}
