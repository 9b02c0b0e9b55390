//! What the comparisons have established about one member's state, and must outlast a restart.
//!
//! Each fact is a file beside the state, because it is not replicated. Earlier releases ignore these files.
//!
//! `store/unconfirmed` is empty, and exists while the member's state is an unconfirmed copy.
//! `store/disputed` has the index of a dispute that has not ended, in decimal.

use crate::checkpoint::{fault, make_directory};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::Index;
use holdfast_disk::tree::remove_file;
use holdfast_disk::{Disk, atomic_file};
use std::io;

/// An empty file.
const COPY: &str = "store/unconfirmed";
/// It holds an index in decimal.
const DISPUTED: &str = "store/disputed";
const FILE_BYTES_MAX: u64 = 64;

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The state has come from a snapshot, and no comparison has confirmed it since.
    pub(crate) is_copy: bool,
    /// The states differed at this entry, and no comparison has found the right one since.
    pub(crate) disputed_at: Option<Index>,
}

impl Standing {
    pub(crate) fn load(disk: &impl Disk) -> Result<Self, StoreFault> {
        let read = |path| {
            atomic_file::read(disk, path, FILE_BYTES_MAX).map_err(|it| fault("read", path, &it))
        };
        // A corrupt index still means a dispute, which the next agreement then ends.
        let index = |text: Vec<u8>| Index(String::from_utf8_lossy(&text).parse().unwrap_or(0));
        Ok(Self { is_copy: read(COPY)?.is_some(), disputed_at: read(DISPUTED)?.map(index) })
    }

    /// Stores the facts that differ from the `stored` ones, or all if those are unknown.
    pub(crate) fn store(self, stored: Option<Self>, disk: &impl Disk) -> Result<(), StoreFault> {
        if stored.is_none_or(|it| it.is_copy != self.is_copy) {
            let content = self.is_copy.then(String::new);
            set(disk, COPY, content).map_err(|error| fault("write", COPY, &error))?;
        }
        if stored.is_none_or(|it| it.disputed_at != self.disputed_at) {
            let content = self.disputed_at.map(|at| at.0.to_string());
            set(disk, DISPUTED, content).map_err(|error| fault("write", DISPUTED, &error))?;
        }
        Ok(())
    }
}

fn set(disk: &impl Disk, path: &str, content: Option<String>) -> io::Result<()> {
    match content {
        Some(text) => {
            make_directory(disk).and_then(|()| atomic_file::replace(disk, path, text.as_bytes()))
        }
        // A removal need not be durable. A file that returns only makes the member more careful until the next comparison.
        None => remove_file(disk, path),
    }
}
