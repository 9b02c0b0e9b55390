//! The disk space that the groups need and use.

use crate::cluster::MEMBERS;
use crate::error::CompareError;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// For one group on one host: the current log segment, the previous one and two spares, of 16 MiB each.
const MIB_PER_GROUP: u64 = 64;
/// The longest wait for the hosts to finish their spare segments.
const SETTLE_LIMIT: Duration = Duration::from_secs(600);

/// Fails unless the file system of `dir` has room for this many groups on all hosts.
pub(super) fn check_space(dir: &Path, groups: u32) -> Result<(), CompareError> {
    let stats = rustix::fs::statvfs(dir)
        .map_err(|e| CompareError::disk("read the free space of", dir, &e.into()))?;
    let free = (stats.f_bavail * stats.f_frsize) >> 20;
    let needed = u64::from(groups) * u64::from(MEMBERS) * MIB_PER_GROUP;
    if needed > free {
        return Err(CompareError::Usage(format!(
            "{groups} groups need up to {needed} MiB, but {free} MiB are free; choose another --dir or fewer --groups"
        )));
    }
    Ok(())
}

/// The allocated bytes (`st_blocks`) under a path.
fn allocated(path: &Path) -> io::Result<u64> {
    let walk = || {
        let metadata = fs::symlink_metadata(path)?;
        let mut bytes = metadata.blocks() * 512;
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                bytes += allocated(&entry?.path())?;
            }
        }
        Ok::<_, io::Error>(bytes)
    };
    match walk() {
        // A running host renames and removes files.
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
        result => result,
    }
}

fn allocated_each(dirs: &[PathBuf]) -> Result<Vec<u64>, CompareError> {
    let measure =
        |dir: &PathBuf| allocated(dir).map_err(|e| CompareError::disk("measure", dir, &e));
    dirs.iter().map(measure).collect()
}

/// The allocated space of the largest directory.
pub(super) fn largest_mib(dirs: &[PathBuf]) -> Result<f64, CompareError> {
    Ok(allocated_each(dirs)?.into_iter().max().unwrap_or(0) as f64 / f64::from(1 << 20))
}

/// Waits until no directory has changed its size for `quiet`. Gives up with a warning after ten minutes.
pub(super) fn settle(dirs: &[PathBuf], quiet: Duration) -> Result<(), CompareError> {
    let (began, mut sizes) = (Instant::now(), allocated_each(dirs)?);
    let mut changed = began;
    while changed.elapsed() < quiet {
        if changed - began > SETTLE_LIMIT {
            eprintln!("warning: the hosts still allocate disk space after {SETTLE_LIMIT:?}");
            break;
        }
        thread::sleep(Duration::from_secs(1));
        let current = allocated_each(dirs)?;
        if current != sizes {
            (sizes, changed) = (current, Instant::now());
        }
    }
    Ok(())
}
