//! How errors of the disk and damage become faults of the log, each with its remedy.

use holdfast_consensus::Index;
use holdfast_consensus::fault::LogFault;
pub(crate) use holdfast_disk::is_full;
pub use holdfast_disk::remedy;
use std::fmt::Display;
use std::io;

/// A fault after which nothing of the operation counts.
pub(crate) fn poison(operation: &str, error: impl Display) -> LogFault {
    LogFault::Poisoned { detail: format!("{operation}: {error}") }
}

/// A read failed before anything was changed.
pub(crate) fn unread(operation: &str, error: &io::Error) -> LogFault {
    let cannot = match error.kind() {
        io::ErrorKind::PermissionDenied => ": it cannot be read by this user",
        _ => "",
    };
    let remedy = remedy(error.kind());
    let detail = format!("{operation}: {error}{cannot}; nothing was changed; {remedy}");
    LogFault::Unopened { detail }
}

/// A fault of a log that is being opened by a new process: there is nothing to reopen yet.
pub(crate) fn at_start(fault: LogFault) -> LogFault {
    match fault {
        LogFault::Poisoned { detail } => LogFault::Unopened {
            detail: format!("{detail}; check that file and its disk, then start again"),
        },
        fault => fault,
    }
}

/// A fault of a log that the same process opens again.
pub(crate) fn at_reopen(fault: LogFault) -> LogFault {
    match fault {
        LogFault::Unopened { detail } => LogFault::Poisoned { detail },
        fault => fault,
    }
}

/// A fault while a new file is made: no acknowledged byte is concerned.
pub(crate) fn create_fault(operation: &str, error: &io::Error) -> LogFault {
    if is_full(error) {
        LogFault::Full { detail: format!("{operation}: {error}; free space on the log's disk") }
    } else {
        poison(operation, error)
    }
}

/// The remedy that every refusal over damage names.
pub(crate) const REMEDY: &str = "nothing was changed; look at it with `holdfast log verify`, then repair the disk or put the \
    data directory back in its latest state, never an older copy. If that is not possible and a \
    majority of the other members is running, replace this member with an empty node (`holdfast \
    cluster replace`)";

/// Why the member is held: the place, the row, and the remedy.
pub(crate) fn held(path: &str, offset: u64, row: &str, why: &str) -> String {
    format!("{path} at offset {offset}: {why} (row {row}); {REMEDY}")
}

pub(crate) fn damaged(path: &str, offset: u64, first: Index, last: Index, why: &str) -> LogFault {
    LogFault::Damaged { first, last, detail: format!("{path} at offset {offset}: {why}; {REMEDY}") }
}
