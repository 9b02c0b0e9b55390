//! Decides whether the disk is full. Many libraries report that with an error of their own, or only as text.

use crate::checkpoint::create;
use holdfast_disk::{Disk, DiskFile, RealDisk, is_full};
use std::io;

/// With less free space, the disk counts as full. A library may have released what a failed batch had written, and a
/// batch has up to half of this.
const MARGIN_BYTES: u64 = 8 << 20;
/// On a small volume, the margin is one of this many parts.
const MARGIN_PARTS: u64 = 16;
const PROBE: &str = "store/probe.tmp";
const PROBE_BYTES: usize = 64 << 10;
/// A temporary database leaves this many margins, so that the log and the live database can still grow.
const SPARED_MARGINS: u64 = 4;

fn margin(disk: &RealDisk) -> u64 {
    disk.capacity().map_or(MARGIN_BYTES, |capacity| MARGIN_BYTES.min(capacity / MARGIN_PARTS))
}

pub(super) fn is_disk_full(disk: &RealDisk) -> bool {
    // The free space shows neither a quota nor a lack of inodes.
    let probe = || {
        let file = create(disk, PROBE)?;
        disk.unlink(PROBE)?;
        file.write_at(0, &vec![u8::MAX; PROBE_BYTES])
    };
    disk.available().is_some_and(|available| available < margin(disk))
        || probe().is_err_and(|error| is_full(&error))
}

/// Fails unless a temporary database may take this many more bytes.
pub(super) fn check_room(disk: &RealDisk, bytes: u64) -> io::Result<()> {
    let needed = bytes.saturating_add(SPARED_MARGINS * margin(disk));
    match disk.available().filter(|available| *available < needed) {
        Some(available) => Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!("{available} bytes are free, and at least {needed} are needed"),
        )),
        None => Ok(()),
    }
}
