//! Revision history and leases for the `kv` table.
//!
//! Current values stay in their rows. Each change also appends one row with the key's old and new record, so a watch is a
//! sequential scan, trimming removes a prefix, and a write touches no other random page. Every record points to the change
//! that wrote it. A read at a past revision follows these pointers back from the current record.
//!
//! Invariants:
//! - `trimmed < floor <= revision`, and every change after `trimmed` has its row.
//! - An absent key has a deletion marker exactly if the row of its last change exists.
//! - A key is listed under a lease exactly if its current record names that lease.
//!
//! An entry that writes a key twice records its net change. A change wakes only the streams that
//! watch its key. An index of versions by key would make old reads faster, but each write
//! would then change a second random page.

pub mod describe;
mod evaluate;
mod events;
mod gaps;
pub(crate) mod layout;
mod leases;
pub(crate) mod query;
mod range_index;
pub(crate) mod recorder;
pub(crate) mod resume;
mod selection;
pub(crate) mod source;
pub(crate) mod trim;
mod watchers;

pub use events::{Event, EventPage};
pub use gaps::Gaps;
pub use holdfast_command::mvcc::*;
pub use layout::{Head, Lease};
pub use leases::LeaseStatus;
pub use query::{Queried, Room, operations};
pub use range_index::RangeIndex;
pub use watchers::{Notification, WATCHERS_MAX, WatchRejection, WatchRequest, Watchers};

pub(crate) use evaluate::{Write, evaluate};
pub(crate) use leases::{grant, keys_of, remove_lease, renew};

use holdfast_consensus::fault::StoreFault;

/// Why an operation stopped. It is rejected only before its first write.
#[derive(Debug)]
pub(crate) enum Abort {
    Rejected(Rejection),
    Fault(StoreFault),
}

impl From<Rejection> for Abort {
    fn from(why: Rejection) -> Self {
        Self::Rejected(why)
    }
}

impl From<StoreFault> for Abort {
    fn from(fault: StoreFault) -> Self {
        Self::Fault(fault)
    }
}

impl Abort {
    /// A rejection is a response, but a fault closes the store.
    pub(crate) fn split<T>(result: Result<T, Self>) -> Result<Result<T, Rejection>, StoreFault> {
        match result {
            Ok(value) => Ok(Ok(value)),
            Err(Self::Rejected(why)) => Ok(Err(why)),
            Err(Self::Fault(fault)) => Err(fault),
        }
    }
}

fn corrupt(what: &str) -> StoreFault {
    StoreFault::Untrusted(format!("its revision history is corrupt: {what}"))
}
