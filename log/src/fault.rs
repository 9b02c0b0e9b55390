//! Converts I/O errors and corruption into log faults that name a remedy.

use holdfast_consensus::Index;
use holdfast_consensus::fault::LogFault;
pub(crate) use holdfast_disk::is_full;
pub use holdfast_disk::remedy;
use std::fmt::Display;
use std::io;

/// A fault that fails the entire operation and requires a reopen.
pub(crate) fn poison(operation: &str, error: impl Display) -> LogFault {
    LogFault::Poisoned { detail: format!("{operation}: {error}") }
}

/// A read failed before anything was changed.
pub(crate) fn read_fault(operation: &str, error: &io::Error) -> LogFault {
    let cannot = match error.kind() {
        io::ErrorKind::PermissionDenied => ": it cannot be read by this user",
        _ => "",
    };
    let remedy = remedy(error.kind());
    let detail = format!("{operation}: {error}{cannot}; nothing was changed; {remedy}");
    LogFault::Unopened { detail }
}

/// Adapts a fault for startup, when there is no log to reopen yet.
pub(crate) fn at_start(fault: LogFault) -> LogFault {
    match fault {
        LogFault::Poisoned { detail } => LogFault::Unopened {
            detail: format!("{detail}; check that file and its disk, then start again"),
        },
        fault => fault,
    }
}

/// Adapts a fault for a reopen, after which the log stays poisoned.
pub(crate) fn at_reopen(fault: LogFault) -> LogFault {
    match fault {
        LogFault::Unopened { detail } => LogFault::Poisoned { detail },
        fault => fault,
    }
}

/// A fault while creating a file. Acknowledged data is not affected.
pub(crate) fn create_fault(operation: &str, error: &io::Error) -> LogFault {
    if is_full(error) {
        LogFault::Full { detail: format!("{operation}: {error}; free space on the log's disk") }
    } else {
        poison(operation, error)
    }
}

/// The words for [`Remedy::VerifyLog`](holdfast_consensus::fault::Remedy::VerifyLog), in every error about corruption.
pub(crate) const REMEDY: &str = "nothing was changed; repair the disk or put the data directory back in its latest \
    state, never an older copy. If that is not possible, and a majority of the other members is running, replace this \
    member with an empty node";

/// Formats the reason for fencing: the position, the recovery rule and the remedy.
pub(crate) fn fence_reason(path: &str, offset: u64, row: &str, why: &str) -> String {
    format!("{path} at offset {offset}: {why} (row {row}); {REMEDY}")
}

pub(crate) fn corruption_fault(
    path: &str,
    offset: u64,
    first: Index,
    last: Index,
    why: &str,
) -> LogFault {
    LogFault::Damaged { first, last, detail: format!("{path} at offset {offset}: {why}; {REMEDY}") }
}
