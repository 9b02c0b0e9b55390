//! What an operator can do about an error of a disk.

use std::io;

/// Returns advice for an operator about an unusable file or directory, based on the error kind.
#[must_use]
pub const fn remedy(kind: io::ErrorKind) -> &'static str {
    match kind {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "run as the user that the node runs as, or give that user the data directory and \
             its contents (ownership and mode u+rwX, on a file system mounted read-write)"
        }
        io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => {
            "the node did not create this file or directory: move it out of the data directory"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
            "free some space (check `df` and `df -i`), or raise the quota or the file size \
             limit, then start again"
        }
        _ => "check the disk (the system log may have details), then start again",
    }
}
