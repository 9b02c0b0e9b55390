//! Preallocation and out-of-space diagnostics on a real file system.

use std::fs::File;
use std::io;
use std::path::Path;

/// The `statfs` magic numbers of btrfs, ZFS and bcachefs.
#[cfg(target_os = "linux")]
const COPY_ON_WRITE: [u32; 3] = [BTRFS, ZFS, 0xca45_1a4e];
#[cfg(target_os = "linux")]
const BTRFS: u32 = 0x9123_683e;
#[cfg(target_os = "linux")]
const ZFS: u32 = 0x2fc1_2fc1;

/// Preallocates blocks up to `end` without changing the length. Returns false if that is
/// unsupported, or if the call succeeds without reserving space, as on ZFS.
#[cfg(target_os = "linux")]
pub(super) fn reserve(file: &File, end: u64) -> io::Result<bool> {
    use rustix::fs::{FallocateFlags, fallocate, fstatfs};
    use rustix::io::Errno;
    if fstatfs(file).is_ok_and(|system| number(system.f_type) == ZFS) {
        return Ok(false);
    }
    if end == 0 {
        return Ok(true);
    }
    if exceeds_size_limit(end) {
        return Err(Errno::FBIG.into());
    }
    let allocated = super::Inode::of(file)?.allocated().min(end);
    if exceeds_free_space(file, end - allocated) {
        return Err(Errno::NOSPC.into());
    }
    let mut from = 0;
    while from < end {
        match fallocate(file, FallocateFlags::KEEP_SIZE, from, end - from) {
            Ok(()) => break,
            Err(Errno::INTR) => {}
            // XFS wants free space for the whole range, including the part that is allocated.
            Err(Errno::NOSPC | Errno::DQUOT) if from < allocated => from = allocated,
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => return Ok(false),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(true)
}

#[cfg(target_os = "linux")]
pub(super) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags as Flags, fallocate};
    use rustix::io::{Errno, retry_on_intr};
    match retry_on_intr(|| fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, offset, len)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
        result => Ok(result?),
    }
}

/// Preallocation ignores the file size limit, but growing into those blocks would fail.
#[cfg(target_os = "linux")]
fn exceeds_size_limit(end: u64) -> bool {
    use rustix::process::{Resource, getrlimit};
    getrlimit(Resource::Fsize).current.is_some_and(|limit| end > limit)
}

/// Checked first, because some file systems allocate all free blocks before they fail.
#[cfg(target_os = "linux")]
fn exceeds_free_space(file: &File, missing: u64) -> bool {
    let Ok(system) = rustix::fs::fstatvfs(file) else { return false };
    system.f_blocks > 0 && missing > system.f_bavail.saturating_mul(system.f_frsize)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn reserve(_: &File, _: u64) -> io::Result<bool> {
    Ok(false)
}

#[cfg(target_os = "linux")]
pub(super) fn copies_on_write(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|system| COPY_ON_WRITE.contains(&number(system.f_type)))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn copies_on_write(_: &Path) -> bool {
    false
}

/// A file system's magic number has 32 bits, but its type depends on the architecture.
#[cfg(target_os = "linux")]
fn number(kind: impl Into<i64>) -> u32 {
    u32::try_from(kind.into() & 0xffff_ffff).unwrap_or_default()
}

/// The free bytes of the file system at `path`. A file system without a size reports zero blocks.
pub(super) fn available(path: &Path) -> Option<u64> {
    let system = rustix::fs::statvfs(path).ok().filter(|system| system.f_blocks > 0)?;
    Some(system.f_bavail.saturating_mul(system.f_frsize))
}

/// The size of the file system at `path`, without the blocks that it reserves for root.
pub(super) fn capacity(path: &Path) -> Option<u64> {
    let system = rustix::fs::statvfs(path).ok().filter(|system| system.f_blocks > 0)?;
    let blocks = system.f_blocks.saturating_sub(system.f_bfree).saturating_add(system.f_bavail);
    Some(blocks.saturating_mul(system.f_frsize))
}

/// Explains an out-of-space error. `ENOSPC` does not distinguish blocks from inodes.
pub(super) fn hint(path: &Path, error: &io::Error) -> &'static str {
    let dir = path.parent().unwrap_or(path);
    let inodes = rustix::fs::statvfs(dir).is_ok_and(|fs| fs.f_files > 0 && fs.f_favail == 0);
    match error.kind() {
        io::ErrorKind::StorageFull if inodes => " (no inodes are left, as `df -i` shows)",
        io::ErrorKind::FileTooLarge => " (the limit on the length of files, `ulimit -f`)",
        _ => "",
    }
}
