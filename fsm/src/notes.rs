//! Per-entry notes, with which a watch reconstructs changes from the log long after they were applied. They are local
//! to this replica, and are not part of the digest or of snapshots.
//!
//! A note is a row like any other until it is written to the file, where it goes to the table of its kind.

use crate::Effects;
use crate::storage::notes::key;
use crate::storage::overlay::Row;
use holdfast_consensus::Index;

/// What is recorded about one entry.
pub(crate) enum Note {
    /// Its command could have changed a key or a topic but did not, like a failed compare-and-set.
    Idle,
    Effects(Effects),
    /// The content of the [permanent](crate::storage::notes::PERMANENT) note.
    Encoded(Vec<u8>),
}

impl Note {
    /// Encoded effects are never empty, so an empty value marks an idle entry.
    pub(crate) fn row(&self, index: Index) -> Row {
        let value = match self {
            Self::Idle => Vec::new(),
            Self::Effects(effects) => effects.encode(),
            Self::Encoded(bytes) => bytes.clone(),
        };
        Row::new(&key(index), Some(&value))
    }
}
