//! Builds a store whose state has diverged from the majority's, for tests.

use crate::metastore::Metastore;
use crate::store::{STORE_FILE, StoreOptions, disk_fault};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, Entry, Index};
use holdfast_log::MemDisk;
use std::io;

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
