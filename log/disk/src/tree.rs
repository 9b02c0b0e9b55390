//! Operations on paths that may not exist.

use crate::Disk;
use std::io;

/// Replaces the error for a missing path with `None`.
///
/// # Errors
/// Any other error of `result`.
pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// True if there is a file, directory or link at `path`.
///
/// # Errors
/// Any I/O error.
pub fn exists(disk: &impl Disk, path: &str) -> io::Result<bool> {
    Ok(if_present(disk.is_dir(path))?.is_some())
}

/// Removes a file if it exists.
///
/// # Errors
/// Any I/O error.
pub fn remove_file(disk: &impl Disk, path: &str) -> io::Result<()> {
    if_present(disk.unlink(path)).map(drop)
}

/// Removes a file, or a directory with its content, if it exists. The caller syncs its parent.
///
/// # Errors
/// Any I/O error.
pub fn remove_tree(disk: &impl Disk, path: &str) -> io::Result<()> {
    match if_present(disk.is_dir(path))? {
        None => Ok(()),
        Some(false) => disk.unlink(path),
        Some(true) => {
            for name in disk.list(path)? {
                remove_tree(disk, &format!("{path}/{name}"))?;
            }
            disk.sync_dir(path)?;
            disk.remove_dir(path)
        }
    }
}
