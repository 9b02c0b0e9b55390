//! Directories.

use crate::simulation;
use holdfast_disk::{Disk, RealDisk};
use std::io;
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
    Ok(RealDisk::simulated(dir, disk.within(&path)?))
}
