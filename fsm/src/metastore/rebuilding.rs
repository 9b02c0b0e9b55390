//! Replaces a store whose file is corrupt or cannot be read, and releases the space of the old file.
//!
//! Invariant: a file is given up only for a verified successor, which is a restored snapshot or a
//! [complete copy](crate::complete_copy) on this disk. The same fault may have struck every member, and it may pass.
//!
//! Until then the file stays in place, and an empty store in memory *stands in* for it. That makes the driver restore a
//! snapshot, replay the log or ask its peers. Each reopen verifies the file again, and resumes on it if it passes.
//!
//! A failed read is not corruption: the store reopens, and verifies every page. The member does not
//! resume on a file if a majority has contradicted its state.
//!
//! After a failed sync, the kernel may hold pages that are not on the disk. The store is then
//! rebuilt from a standing snapshot, if that verifies. Otherwise its whole file is written again,
//! and verified as after a power loss.
//!
//! The newest corrupt file is kept for inspection until its space is needed. A corrupt file is
//! emptied only after the snapshot and the log have been read in full, and have proved to contain
//! its state.

use super::{Metastore, list_store_dir, remove, store_exists};
use crate::complete_copy::{has_complete_copy, verify_copy};
use crate::mvcc::Head;
use crate::notice::Notice;
use crate::startup::open::set_aside;
use crate::storage::STALE_PREFIX;
use crate::storage::corruption_marker::Marker;
use crate::storage::space::Space;
use crate::storage::summary::SUMMARY_FILE;
use crate::store::{
    OpenError, STORE_DIR, STORE_FILE, Store, StoreOptions, disk_fault, is_numbered_store,
};
use holdfast_consensus::Index;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{LogReader, SnapshotStore};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use std::io;

/// A block of the file system, which is either a hole or not.
const REWRITE_BYTES: usize = 4096;

/// A file that cannot be read is given up only after this many attempts, which take the driver at least
/// ten seconds. A short outage of the storage then costs no rebuild.
const READ_ATTEMPTS: u32 = 8;

/// Why the store's file is not in use.
pub(super) struct Doubt {
    /// [`StoreFault::Untrusted`] or [`StoreFault::Unreadable`], from the last attempt to open it.
    fault: StoreFault,
    attempts: u32,
}

impl Doubt {
    pub(super) const fn new(fault: StoreFault) -> Self {
        Self { fault, attempts: 1 }
    }

    const fn is_corruption(&self) -> bool {
        !matches!(self.fault, StoreFault::Unreadable { .. })
    }
}

impl<D: Disk> Metastore<D> {
    /// Like [`Self::open`], for a file that has failed its inspection with this fault.
    pub(crate) fn open_stand_in(
        disk: D,
        options: StoreOptions,
        fault: StoreFault,
    ) -> Result<Self, OpenError> {
        Self::open_with(disk, options, |machine| {
            machine.doubt = Some(Doubt::new(fault));
            machine.stand_in()
        })
    }

    /// The failed read because of which this store is empty, although its file may be intact.
    pub(crate) fn failed_read(&self) -> Option<&StoreFault> {
        self.doubt.as_ref().filter(|doubt| !doubt.is_corruption()).map(|doubt| &doubt.fault)
    }

    /// The marker that forbids opening the file now. A disk that has returned wrong bytes may do so again, so the first
    /// reopen prefers a successor to a second look.
    pub(super) fn binding_marker(&self) -> Option<&Marker> {
        self.corruption.as_ref().filter(|marker| marker.is_final || self.doubt.is_none())
    }

    /// Reopens the file, or else a stand-in if a successor can arrive. The driver limits the attempts: it stops the replica
    /// if the work that failed does not succeed in time.
    pub(super) fn reopen_or_stand_in(&mut self) -> Result<(), OpenError> {
        let Err(error) = self.open_file(None) else { return Ok(()) };
        if matches!(error, OpenError::Untrusted(_) | OpenError::Unreadable(_)) {
            self.record_doubt(error.clone().into());
        }
        // Once there is a doubt, any other error only means that the file has not passed yet.
        if self.doubt.is_some() && (self.is_standing_in || self.is_covered()) {
            self.stand_in()
        } else {
            Err(error)
        }
    }

    fn record_doubt(&mut self, fault: StoreFault) {
        let earlier = self.doubt.take();
        let attempts = earlier.as_ref().map_or(1, |doubt| doubt.attempts.saturating_add(1));
        let doubt = Doubt { fault, attempts };
        if doubt.is_corruption() && !earlier.is_some_and(|doubt| doubt.is_corruption()) {
            self.report_rebuild();
        }
        self.doubt = Some(doubt);
    }

    fn report_rebuild(&self) {
        if let Some(observer) = &self.observer {
            observer(self.header.last.index, Notice::Rebuilding);
        }
    }

    fn stand_in(&mut self) -> Result<(), OpenError> {
        let (store, header) = Store::in_memory(&self.options)?;
        self.history = Head::default();
        self.is_standing_in = true;
        self.install(store, header);
        Ok(())
    }

    /// Replaces a stand-in by an empty file, before the driver replays the log from its first entry.
    pub(super) fn end_stand_in(&mut self) -> Result<(), StoreFault> {
        if !self.is_standing_in {
            return Ok(());
        }
        self.check_successor(Index(0))?;
        self.give_up_file()?;
        let cause = StoreFault::Poisoned { detail: "it is being rebuilt".to_owned() };
        self.slot.close(self.header.last.index, cause);
        Ok(self.open_file(None)?)
    }

    /// Checks that a doubtful file may be replaced by the state at `start` and the log after it.
    pub(super) fn check_successor(&self, start: Index) -> Result<(), StoreFault> {
        let (Some(doubt), Some((log, snapshots))) = (&self.doubt, &self.log) else { return Ok(()) };
        if !doubt.is_corruption() && doubt.attempts < READ_ATTEMPTS {
            return Err(doubt.fault.clone());
        }
        verify_copy(log, snapshots, start)
    }

    /// Sets a doubtful file aside. The caller has verified its successor.
    pub(super) fn give_up_file(&mut self) -> Result<(), StoreFault> {
        let Some(doubt) = &self.doubt else { return Ok(()) };
        if self.is_rebuilt {
            // The file that is worth an inspection has been set aside already, and each attempt would add another.
            remove(&self.disk, STORE_FILE)?;
        } else if store_exists(&self.disk)? {
            // The file is gone if an earlier attempt has failed after renaming it.
            set_aside(&self.disk)?;
        }
        // Corruption was reported when it was found.
        if !doubt.is_corruption() {
            self.report_rebuild();
        }
        self.doubt = None;
        self.must_recreate = true;
        self.has_stale_stores = true;
        self.mark_rebuilt();
        Ok(())
    }

    /// True if the snapshot and the log on this disk hold the whole state. It reads both.
    pub(super) fn has_local_successor(&self) -> bool {
        let is_complete = |(log, snapshots): &(_, _)| has_complete_copy(log, snapshots, Index(0));
        self.log.as_ref().is_some_and(is_complete)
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
        if !self.sync_failed || self.must_recreate || self.binding_marker().is_some() {
            return Ok(());
        }
        // With snapshots on demand, a compaction in progress may be about to release the log.
        let is_standing = self.space.as_ref().is_none_or(|it| !it.status.snapshots_on_demand);
        let may_replace = is_standing && self.doubt.is_none() && !self.standing.is_evidence();
        if self.log.is_none() || may_replace && self.has_local_successor() {
            self.must_recreate = true;
            return Ok(());
        }
        // The summary may describe pages that the kernel has dropped.
        remove(&self.disk, SUMMARY_FILE)?;
        match rewrite(&self.disk) {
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

    /// True if a successor can come from a peer or from this disk.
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
        file.read_at(offset, piece).map_err(|why| StoreFault::Unreadable {
            detail: format!("read the store after a failed sync: {why}"),
        })?;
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
