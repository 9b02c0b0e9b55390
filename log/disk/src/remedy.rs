//! What an operator can do about an error of a disk.

use std::io;

/// Returns advice for an operator about an unusable file or directory, based on the error kind.
#[must_use]
pub const fn remedy(kind: io::ErrorKind) -> &'static str {
    match kind {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "run as the user that the node runs as, or give that one the data directory \
             and all that is in it back (owner, and mode u+rwX, on a file system mounted for writing)"
        }
        io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => {
            "what stands there is not the node's: move it out of the data directory"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
            "free some space (`df` and `df -i` say what is left), or raise the quota or the limit on the \
             length of files, then start again"
        }
        _ => "look after the disk (the system's log may say more), then start again",
    }
}
