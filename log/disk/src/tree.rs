//! Operations on paths that may not exist.

use crate::Disk;
use std::io;

/// Replaces the error for a missing path with `None`.
pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// True if there is a file, directory or link at `path`.
pub fn exists(disk: &impl Disk, path: &str) -> io::Result<bool> {
    Ok(if_present(disk.is_dir(path))?.is_some())
}

/// The names in a directory, or none if it does not exist.
pub fn names(disk: &impl Disk, dir: &str) -> io::Result<Vec<String>> {
    Ok(if_present(disk.list(dir))?.unwrap_or_default())
}

/// Removes a file if it exists.
pub fn remove_file(disk: &impl Disk, path: &str) -> io::Result<()> {
    if_present(disk.unlink(path)).map(drop)
}

/// Removes a file, or a directory with its content, if it exists. The caller syncs its parent.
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
