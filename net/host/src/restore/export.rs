//! Writes the backup of an application.

use holdfast_consensus::LogId;
use holdfast_durable::View;
use holdfast_durable::internal::HAS_GROUPS;
use holdfast_durable::replicated::Replicated;
use holdfast_log::{Disk, DiskFile, RealDisk};
use std::io;

/// Replaces the file `name` with a verified backup, and returns its last entry. A crash leaves the old or the new
/// file. A random `nonce` keeps concurrent calls apart.
///
/// # Errors
/// `Unsupported` if the cluster has additional groups, or an I/O error.
pub fn export<A: Replicated>(
    view: &View<A>,
    disk: &RealDisk,
    name: &str,
    nonce: u64,
) -> io::Result<LogId> {
    replace(view, disk, name, &format!("{name}.{nonce:016x}.tmp"))
}

/// Like [`export`], with this name for the incomplete file.
pub(super) fn replace<A: Replicated>(
    view: &View<A>,
    disk: &RealDisk,
    name: &str,
    temporary: &str,
) -> io::Result<LogId> {
    let file = disk.create_private(temporary)?;
    let written = A::write_backup(view, &file).and_then(|last| {
        // Groups are never removed, so this also covers one that was added during the export.
        if view.group_changes() > 0 {
            let why = format!("the state {HAS_GROUPS}");
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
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
