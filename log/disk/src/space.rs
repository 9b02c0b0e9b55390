//! What a full disk looks like.

use std::io;

/// True if an operation ran out of space: no blocks or inodes are left, a user or project quota is
/// exhausted, or a file reached the process's size limit. These conditions clear once space is
/// freed and do not indicate a disk fault.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn every_spelling_of_a_full_disk_is_known() {
        let numbers = [("ENOSPC", 28, true), ("EDQUOT", 122, true), ("EFBIG", 27, true)];
        for (name, number, full) in numbers.into_iter().chain([("EIO", 5, false)]) {
            assert_eq!(is_full(&io::Error::from_raw_os_error(number)), full, "{name}");
        }
    }
}
