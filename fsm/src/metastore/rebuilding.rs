//! Replaces a store that is found corrupt while the replica runs, and releases the space of the old file.
//!
//! Invariants: the corrupt file is replaced only if the snapshot and the log cover every entry, or a peer can send a
//! snapshot. It is emptied only if this disk has [another complete copy](crate::complete_copy).

use super::{Metastore, list_store_dir, remove, store_exists};
use crate::complete_copy::has_complete_copy;
use crate::notice::Notice;
use crate::startup::open::set_aside;
use crate::storage::STALE_PREFIX;
use crate::storage::space::Space;
use crate::storage::summary::SUMMARY_FILE;
use crate::store::{OpenError, STORE_DIR, STORE_FILE, disk_fault, is_numbered_store};
use holdfast_consensus::Index;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{LogReader, SnapshotStore};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use std::io;

/// A block of the file system, which is either a hole or not.
const REWRITE_BYTES: usize = 4096;

impl<D: Disk> Metastore<D> {
    /// A corrupt store reopens empty, and the driver then restores the snapshot and replays the log. The driver also limits
    /// the attempts: it stops the replica if the work that failed does not succeed in time.
    pub(super) fn reopen_or_rebuild(&mut self) -> Result<(), OpenError> {
        match self.open_file(None) {
            Err(OpenError::Untrusted(_)) if self.is_covered() => {
                // The file is gone if an earlier attempt has failed after renaming it.
                if store_exists(&self.disk)? {
                    set_aside(&self.disk)?;
                }
                self.must_recreate = true;
                self.restoring = None;
                self.has_stale_stores = true;
                self.mark_rebuilt();
                if let Some(observer) = &self.observer {
                    observer(self.header.last.index, Notice::Rebuilding);
                }
                self.open_file(None)
            }
            result => result,
        }
    }

    /// Empties the stores that were set aside. The newest stays for inspection unless its space `is_needed`. Their names
    /// stay as a record.
    ///
    /// A failure does not concern the open store. The file then keeps its space, which the budget counts and `status`
    /// shows, and the next call tries again.
    pub(super) fn release_stale_stores(&mut self, is_needed: bool) {
        let Some(space) = self.space.as_mut().filter(|_| self.has_stale_stores) else { return };
        let Some((log, snapshots)) = &space.log else { return };
        let Ok(mut paths) = stale_stores(&self.disk) else { return };
        self.has_stale_stores = !paths.is_empty();
        if !is_needed {
            paths.pop();
        }
        let files = paths.iter().filter_map(|path| self.disk.open(path, Mode::Write).ok());
        let files = Vec::from_iter(files);
        if !files.is_empty() && has_complete_copy(log, snapshots, self.header.last.index) {
            let emptied = files.iter().filter(|file| file.set_len(0).is_ok()).count();
            if emptied > 0 {
                space.resurvey();
            }
        }
    }

    /// After a failed sync, the store is rebuilt if this disk has another copy of the state. Otherwise its file is
    /// written again, because the same fault may strike every member.
    pub(super) fn settle_failed_sync(&mut self) -> Result<(), StoreFault> {
        if !self.sync_failed || self.must_recreate || self.corruption.is_some() {
            return Ok(());
        }
        // With snapshots on demand, a compaction in progress may be about to release the log.
        let is_standing = self.space.as_ref().is_none_or(|it| !it.status.snapshots_on_demand);
        if self.log.is_none() || is_standing && self.is_covered_locally() {
            self.must_recreate = true;
            return Ok(());
        }
        // The summary may describe pages that the kernel has dropped.
        remove(&self.disk, SUMMARY_FILE)?;
        match rewrite(&self.disk) {
            Err(StoreFault::Untrusted(why)) => self.corruption = Some(why),
            Err(fault @ StoreFault::Full { .. }) => {
                let release =
                    |space: &Space<D>| space.release_ballast().and_then(|()| space.release_spare());
                return self.space.iter().try_for_each(release).and(Err(fault));
            }
            result => result?,
        }
        self.sync_failed = false;
        Ok(())
    }

    fn is_covered(&self) -> bool {
        let has_peers = self.log.is_some() && self.header.membership.members().len() > 1;
        has_peers || self.is_covered_locally()
    }

    /// True if the log starts at its first entry, or the newest snapshot reaches it.
    fn is_covered_locally(&self) -> bool {
        self.log.as_ref().is_some_and(|(log, snapshots)| {
            let next = snapshots.newest().map_or(Index(1), |meta| meta.last.index.next());
            !matches!(log.read(next, next, 0), Err(LogFault::Compacted { .. }))
        })
    }
}

/// Makes what the store's file reads as durable. Each block is either that of the last completed sync or a later one,
/// as after a power loss, so redb recovers a checkpoint from it.
fn rewrite(disk: &impl Disk) -> Result<(), StoreFault> {
    let failed = |error: io::Error| disk_fault("write the store again after a failed sync", &error);
    let file = disk.open(STORE_FILE, Mode::Write).map_err(failed)?;
    let length = file.len().map_err(failed)?;
    let mut buffer = vec![0; REWRITE_BYTES];
    for offset in (0..length).step_by(REWRITE_BYTES) {
        let left = usize::try_from(length - offset).unwrap_or(usize::MAX);
        let piece = &mut buffer[..left.min(REWRITE_BYTES)];
        file.read_at(offset, piece)
            .map_err(|why| StoreFault::Untrusted(format!("it cannot be read: {why}")))?;
        // Writing a hole would need space.
        let written = match piece.iter().all(|byte| *byte == 0) {
            true => file.punch_hole(offset, piece.len() as u64),
            false => file.write_at(offset, piece),
        };
        written.map_err(failed)?;
    }
    file.sync().map_err(failed)
}

/// The paths of the stores that were set aside and are not known to be empty, oldest first.
fn stale_stores(disk: &impl Disk) -> Result<Vec<String>, StoreFault> {
    let mut names = list_store_dir(disk)?;
    names.retain(|name| is_numbered_store(name, STALE_PREFIX));
    names.sort_by_key(String::len);
    let is_empty = |path: &str| disk.open(path, Mode::Read).and_then(|file| file.is_empty());
    let paths = names.iter().map(|name| format!("{STORE_DIR}/{name}"));
    Ok(paths.filter(|path| !matches!(is_empty(path), Ok(true))).collect())
}
