//! Directories and configuration files.

use crate::simulation;
use holdfast_disk::{Disk, RealDisk};
use std::io::{self, Read, Seek};
use std::path::Path;

/// Opens an existing directory.
///
/// # Errors
/// As [`RealDisk::open`].
pub fn open_disk(dir: &Path) -> io::Result<RealDisk> {
    let Some(simulation) = simulation() else { return RealDisk::open(dir) };
    let (disk, path) = simulation.disk(dir);
    disk.is_dir(&path)?;
    Ok(RealDisk::simulated(dir, disk.within(&path)?))
}

/// Opens a directory, and creates it with its parents if it does not exist.
///
/// # Errors
/// As [`RealDisk::create`].
pub fn create_disk(dir: &Path) -> io::Result<RealDisk> {
    let Some(simulation) = simulation() else { return RealDisk::create(dir) };
    let (disk, path) = simulation.disk(dir);
    let created = disk.within(&path)?;
    // Like `RealDisk::create`, complete the work of an interrupted call.
    if created.list("")?.is_empty() {
        for parent in Path::new(&path).ancestors().skip(1) {
            disk.sync_dir(&parent.to_string_lossy())?;
        }
    }
    Ok(RealDisk::simulated(dir, created))
}

/// An open file that the operator provides.
pub trait Input: Read + Seek + Send {}

impl<T: Read + Seek + Send> Input for T {}

/// Opens a file that the operator provides.
///
/// # Errors
/// The file cannot be opened.
pub fn open_file(path: &Path) -> io::Result<Box<dyn Input>> {
    Ok(match simulation() {
        Some(simulation) => Box::new(io::Cursor::new(simulation.file(path)?)),
        None => Box::new(std::fs::File::open(path)?),
    })
}

/// Reads at most `limit` bytes of a file that the operator provides.
///
/// # Errors
/// The file cannot be opened or read.
pub fn read_file(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open_file(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}
