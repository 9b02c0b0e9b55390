//! Compares an old copy of a partition with the copy of its owner.
//!
//! Invariant: a copy of a live topic is removed only if another copy, outside the trash, durably has every byte of it
//! now. Copy B **covers** copy A if, for each of the broker's files in A, B has a file of that path which starts with
//! the same bytes. The broker can exempt files in a declaration.
//!
//! 1. [`Guard::compare`](super::Guard::compare) lists the old copy's files. The metadata only chooses which node to
//!    ask, so a stale replica can cause a useless attempt, but no loss.
//! 2. The caller sends each [`Comparison::question`] to that node, which passes it to
//!    [`PartitionStorage::respond`](crate::plane::PartitionStorage::respond). The owner syncs the bytes, and hashes them.
//! 3. [`Comparison::conclude`] issues the permit. The storage accepts it only if the copy has not changed.
//!
//! A copy in the trash never responds, and it is compared again there before its permanent removal. So two copies
//! cannot release each other.

mod arrival;
mod comparison;
mod declaration;
mod protocol;

#[doc(hidden)]
pub use arrival::{Party, unfinished};
pub use comparison::Comparison;
pub(crate) use comparison::{Coverage, Depth};

use thiserror::Error;

/// The first thing that one copy has and another lacks. The message follows the name of the latter.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Gap {
    /// The other copy is missing, or in the trash.
    #[error("has no directory for the partition")]
    NoCopy,
    /// A file is missing.
    #[error("lacks the file {file:?}")]
    Missing {
        /// Its path within the copy.
        file: String,
    },
    /// A file is too short.
    #[error("has the file {file:?} only up to offset {offset}")]
    Shorter {
        /// Its path within the copy.
        file: String,
        /// Its length.
        offset: u64,
    },
    /// A file has other bytes.
    #[error("has other bytes in the file {file:?}, first at offset {offset}")]
    Differs {
        /// Its path within the copy.
        file: String,
        /// The first byte that differs.
        offset: u64,
    },
    /// The other copy declares a file as expired, but a forced move or a restore lies between the two.
    #[error(
        "has expired the file {file:?}, but since a forced move or a restore that name may mean other records"
    )]
    Expired {
        /// Its path within the copy.
        file: String,
    },
    /// The other copy cannot be synced or read, or its declaration is invalid.
    #[error("cannot use the file {file:?} ({})", why.escape_debug())]
    Unusable {
        /// Its path within the copy.
        file: String,
        /// What is wrong with it.
        why: String,
    },
    /// The files of the first copy cannot be listed.
    #[error("cannot be asked about this copy, because {0}")]
    Incomparable(String),
}
