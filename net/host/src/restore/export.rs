//! Writes the backup of an application.

use holdfast_consensus::LogId;
use holdfast_durable::View;
use holdfast_durable::internal::{BackupCall, HAS_GROUPS};
use holdfast_durable::replicated::Replicated;
use holdfast_log::{Disk, DiskFile, RealDisk, RealFile};
use std::io;

/// Replaces the file `name` with a verified backup, and returns its last entry. A crash leaves the old or the new
/// file.
///
/// # Errors
/// `Unsupported` if the cluster has additional groups, or an I/O error.
pub fn export<A: Replicated>(
    view: &View<A>,
    disk: &RealDisk,
    name: &str,
    call: &BackupCall,
) -> io::Result<LogId> {
    replace_with(disk, name, call.nonce, |file| write(view, file, call))
}

/// Like [`export`], for a backup that `write` writes. A random `nonce` keeps concurrent calls apart.
///
/// # Errors
/// The error of `write`, or an I/O error.
pub fn replace_with(
    disk: &RealDisk,
    name: &str,
    nonce: u64,
    write: impl FnOnce(&RealFile) -> io::Result<LogId>,
) -> io::Result<LogId> {
    replace(disk, name, &format!("{name}.{nonce:016x}.tmp"), write)
}

pub(super) fn write<A: Replicated>(
    view: &View<A>,
    file: &RealFile,
    call: &BackupCall,
) -> io::Result<LogId> {
    let last = A::write_backup(view, file, call)?;
    // Groups are never removed, so this also covers one that was added during the export.
    if view.group_changes() > 0 {
        return Err(io::Error::new(io::ErrorKind::Unsupported, format!("the state {HAS_GROUPS}")));
    }
    Ok(last)
}

/// Like [`replace_with`], with this name for the incomplete file.
pub(super) fn replace(
    disk: &RealDisk,
    name: &str,
    temporary: &str,
    write: impl FnOnce(&RealFile) -> io::Result<LogId>,
) -> io::Result<LogId> {
    let file = disk.create_private(temporary)?;
    let written = write(&file).and_then(|last| {
        file.sync()?;
        disk.rename(temporary, name).map(|()| last)
    });
    let last = written.inspect_err(|_| {
        if let Err(error) = disk.unlink(temporary) {
            tracing::warn!("cannot remove an incomplete backup: {error}");
        }
    })?;
    disk.sync_dir("").map(|()| last)
}
