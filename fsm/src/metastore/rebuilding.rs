//! Replaces a store that is found corrupt while the replica runs.
//!
//! Invariant: the corrupt file is replaced only if the snapshot and the log cover every entry, or a peer can send a
//! snapshot. It is kept at least until the new store has applied the whole log.

use super::{Metastore, list_store_dir, store_exists};
use crate::startup::open::set_aside;
use crate::store::{OpenError, STORE_DIR, disk_fault};
use holdfast_consensus::Index;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{LogReader, SnapshotStore, StateMachine};
use holdfast_log::disk::{Disk, DiskFile, Mode};

impl<D: Disk> Metastore<D> {
    /// A corrupt store reopens empty, and the driver then restores the snapshot and replays the log. This happens once in
    /// a run, because a failing disk would otherwise fill up with old stores.
    pub(super) fn reopen_or_rebuild(&mut self) -> Result<(), OpenError> {
        match self.open_file(None) {
            Err(OpenError::Untrusted(_)) if !self.has_rebuilt && self.is_covered() => {
                // The file is gone if an earlier attempt has failed after renaming it.
                if store_exists(&self.disk)? {
                    set_aside(&self.disk)?;
                }
                (self.has_rebuilt, self.must_recreate, self.restoring) = (true, true, None);
                self.mark_rebuilt();
                self.open_file(None)
            }
            result => result,
        }
    }

    /// Empties the stores that were set aside if their space is needed. Their names stay as a record.
    pub(super) fn release_stale_stores(&self) -> Result<(), StoreFault> {
        let (next, log) =
            (self.header.last.index.next(), self.space.as_ref().and_then(|it| it.log.as_ref()));
        // The log rejects a read beyond its end.
        if !self.low()
            || !log.is_some_and(|it| matches!(it.0.read(next, next, 0), Err(LogFault::Refused(_))))
        {
            return Ok(());
        }
        for name in list_store_dir(&self.disk)?.iter().filter(|name| name.starts_with("stale-")) {
            (self.disk.open(&format!("{STORE_DIR}/{name}"), Mode::Write))
                .and_then(|file| if file.is_empty()? { Ok(()) } else { file.set_len(0) })
                .map_err(|e| disk_fault("empty a store that was set aside", &e))?;
        }
        Ok(())
    }

    fn is_covered(&self) -> bool {
        self.space.as_ref().and_then(|space| space.log.as_ref()).is_some_and(|(log, snapshots)| {
            let next = snapshots.newest().map_or(Index(1), |meta| meta.last.index.next());
            self.header.membership.members().len() > 1
                || !matches!(log.read(next, next, 0), Err(LogFault::Compacted { .. }))
        })
    }
}
