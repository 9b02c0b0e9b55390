//! Recognises out-of-space errors, and holds space in files.

use crate::DiskFile;
use std::io;

/// True if an operation ran out of space: no blocks or inodes are left, a user or project quota is
/// exhausted, or a file reached the process's size limit. These conditions clear once space is
/// freed and do not indicate a disk fault.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// Preallocates a file until it uses `bytes`, and deducts what that takes from `room`. If the disk
/// cannot preallocate, this only checks and deducts.
///
/// # Errors
/// `StorageFull` if `room` is too small, or as [`DiskFile::reserve`].
#[doc(hidden)]
pub fn grow_within(file: &impl DiskFile, bytes: u64, room: &mut u64) -> io::Result<()> {
    let missing = bytes.saturating_sub(file.allocated()?);
    let Some(left) = room.checked_sub(missing) else {
        let why = format!("{missing} more bytes are needed, and {room} are free");
        return Err(io::Error::new(io::ErrorKind::StorageFull, why));
    };
    if missing > 0 {
        file.reserve(bytes)?;
    }
    *room = left;
    Ok(())
}

/// Shrinks a file whose content does not matter, and that uses more than `bytes`. The blocks that
/// it keeps are never free in between, so no other process can take them.
///
/// # Errors
/// As [`DiskFile::set_len`].
#[doc(hidden)]
pub fn shrink_to(file: &impl DiskFile, bytes: u64) -> io::Result<()> {
    // Only a truncation releases preallocated blocks.
    if file.len()? < bytes {
        file.set_len(bytes + 1)?;
    }
    file.set_len(bytes)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn all_out_of_space_errors_are_recognised() {
        let numbers = [("ENOSPC", 28, true), ("EDQUOT", 122, true), ("EFBIG", 27, true)];
        for (name, number, full) in numbers.into_iter().chain([("EIO", 5, false)]) {
            assert_eq!(is_full(&io::Error::from_raw_os_error(number)), full, "{name}");
        }
    }
}
