//! The counterpart of `std::fs` for data directories, which are in memory. Errors are those of [`Disk`].

use super::environment::Environment;
use holdfast_env::Simulation;
use holdfast_log::mem_disk::Op;
use holdfast_log::{Disk, DiskFile, MemDisk, Mode};
use std::io;
use std::path::{Path, PathBuf};

pub(super) fn locate(path: impl AsRef<Path>) -> (MemDisk, String) {
    Environment.disk(path.as_ref())
}

/// True for a file or a directory.
pub fn exists(path: impl AsRef<Path>) -> bool {
    let (disk, path) = locate(path);
    disk.is_dir(&path).is_ok()
}

/// Makes the volume of a data directory full, or gives it unlimited room again.
pub fn set_full(dir: impl AsRef<Path>, is_full: bool) {
    let (disk, _) = locate(dir);
    disk.set_budget(is_full.then(|| disk.used()));
}

/// Makes the next sync of this file fail. Its unsynced bytes stay readable, but never reach the device.
pub fn fail_next_sync(file: impl AsRef<Path>) {
    let (disk, path) = locate(file);
    disk.fail_next(Op::Sync, &path);
}

/// Makes this file read as zeros, until [`clear_failures`] or the end of the next process.
pub fn read_zeros(file: impl AsRef<Path>) {
    let (disk, path) = locate(file);
    disk.read_zeros(&path, 0);
}

/// Ends the planned faults of the volume that has this path.
pub fn clear_failures(path: impl AsRef<Path>) {
    locate(path).0.clear_failures();
}

/// True for a directory.
pub fn is_dir(path: impl AsRef<Path>) -> bool {
    let (disk, path) = locate(path);
    matches!(disk.is_dir(&path), Ok(true))
}

/// The paths of a directory's entries.
pub fn list(dir: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    let (disk, path) = locate(&dir);
    Ok(disk.list(&path)?.iter().map(|name| dir.as_ref().join(name)).collect())
}

/// Reads a whole file.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let (disk, path) = locate(path);
    let file = disk.open(&path, Mode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}

/// Reads a whole file as UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(io::Error::other)
}

fn open_or_create(path: &Path) -> io::Result<impl DiskFile> {
    let mode = if exists(path) { Mode::Write } else { Mode::CreateNew };
    let (disk, path) = locate(path);
    disk.open(&path, mode)
}

/// Creates a file, or replaces its contents.
pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let file = open_or_create(path.as_ref())?;
    file.set_len(0)?;
    file.write_at(0, bytes.as_ref())
}

pub(super) fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = open_or_create(path)?;
    file.write_at(file.len()?, bytes)
}

/// Creates a directory. Outside the existing data directories, that is a new one.
pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    let (disk, path) = locate(path);
    disk.make_dir(&path)
}

/// Removes a file.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    let (disk, path) = locate(path);
    disk.unlink(&path)
}

/// Removes a directory with its contents.
pub fn remove_dir_all(dir: impl AsRef<Path>) -> io::Result<()> {
    for entry in list(&dir)? {
        if is_dir(&entry) { remove_dir_all(entry) } else { remove_file(entry) }?;
    }
    let (disk, path) = locate(dir);
    disk.remove_dir(&path)
}

/// Copies a file, or a directory with its contents.
pub fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    if !is_dir(&from) {
        return write(to, read(from)?);
    }
    create_dir(&to)?;
    let (disk, path) = locate(&from);
    disk.list(&path)?
        .iter()
        .try_for_each(|name| copy(from.as_ref().join(name), to.as_ref().join(name)))
}

/// Moves a directory as `mv` does between two file systems, so its files get new inodes.
pub fn move_dir(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    copy(&from, to)?;
    remove_dir_all(from)
}
