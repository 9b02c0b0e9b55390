//! Handles a store whose state has diverged from the majority's, and builds such a store for tests.

use crate::metastore::Metastore;
use crate::storage::corruption_marker::distrust;
use crate::store::{STORE_FILE, StoreOptions, disk_fault};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, Entry, Index};
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;
use std::io;

/// What happens to the store when a majority has a different state.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Contradicted {
    /// The store is marked. The next start sets it aside and rebuilds it from the snapshot and log.
    Rebuilt,
    /// The store is left unchanged. [`contradicted`] no longer returns this.
    Kept,
}

impl Contradicted {
    /// Returns instructions for the operator.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Rebuilt => {
                "Start the node again: it sets this store aside and rebuilds it from its snapshot and \
                 log, or from another member. If it then stops again at once, those are wrong too"
            }
            Self::Kept => "Its store is left unchanged",
        }
    }
}

/// Marks the store on this disk for a rebuild, because a majority has a different state. The log is not
/// modified, and votes and acknowledgements depend only on the log.
///
/// # Errors
/// Any I/O error.
pub fn contradicted<D: Disk>(disk: &D, why: &str) -> io::Result<Contradicted> {
    distrust(disk, why)?;
    Ok(Contradicted::Rebuilt)
}

/// Builds a store file that applied these entries with one command replaced. The file is internally
/// consistent, so no check on a single node detects the change.
///
/// # Errors
/// As [`Metastore::apply`].
pub fn altered_store(
    entries: &[Entry],
    at: Index,
    command: &Bytes,
    options: StoreOptions,
) -> Result<Vec<u8>, StoreFault> {
    let disk = MemDisk::new();
    let open_failed = |e: crate::OpenError| StoreFault::Untrusted(e.to_string());
    let mut store = Metastore::open(disk.clone(), options).map_err(open_failed)?;
    let alter = |entry: &Entry| match entry.id.index == at {
        true => Entry { body: Body::Command(command.clone()), ..entry.clone() },
        false => entry.clone(),
    };
    let entries = Entries::new(entries.iter().map(alter).collect());
    let entries =
        entries.ok_or_else(|| StoreFault::Untrusted("entries out of order".to_owned()))?;
    store.apply(&entries, &mut Vec::new())?;
    store.checkpoint()?;
    drop(store);
    let missing = || disk_fault("read the store", &io::ErrorKind::NotFound.into());
    disk.files().remove(STORE_FILE).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::startup::decision::StoreFacts;
    use crate::startup::open::facts;
    use std::assert_matches;

    #[test]
    fn diverged_store_is_rebuilt_even_after_an_earlier_rebuild() {
        let files = [(STORE_FILE, 1u8)].map(|(path, byte)| (path.to_owned(), vec![byte]));
        let disk = MemDisk::from_files(files.into());
        assert_eq!(contradicted(&disk, "others differ").unwrap(), Contradicted::Rebuilt);
        let options = StoreOptions::small(holdfast_consensus::ClusterId(1), 1);
        let found = facts(&disk, &options).unwrap();
        assert_matches!(&found, StoreFacts::Untrusted(why) if why.contains("others differ"));
        let files = ["store/meta.redb", "store/stale-1.redb"].map(|p| (p.to_owned(), vec![1]));
        let disk = MemDisk::from_files(files.into());
        assert_eq!(contradicted(&disk, "again").unwrap(), Contradicted::Rebuilt);
        let found = facts(&disk, &options).unwrap();
        assert_matches!(&found, StoreFacts::Untrusted(why) if why.contains("again"));
    }
}
