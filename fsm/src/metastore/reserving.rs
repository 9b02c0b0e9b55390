//! Tells the [space](crate::storage::space) of a group what its store needs.

use super::Metastore;
use crate::complete_copy::verify_rows;
use crate::storage::ROW_BYTES;
use crate::storage::ballast::SpareSpace;
use crate::storage::budget::{DiskBudget, HALF_EMPTY_FACTOR};
use crate::storage::space::Space;
use crate::store::Store;
use holdfast_consensus::SnapshotMeta;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{LogStore, SnapshotStore};
use holdfast_log::Log;
use holdfast_log::disk::Disk;
use std::sync::Arc;

impl<D: Disk> Metastore<D> {
    /// Shares a budget with the node's other groups. Without it, the store may use its whole volume.
    pub fn share_disk(&mut self, budget: Arc<DiskBudget>) {
        self.configure_space(|space| space.budget = budget);
    }

    /// Lets checkpoints release the log while the group has enough voters. A corrupt store then needs a peer.
    pub fn allow_snapshots_on_demand(&mut self) {
        self.configure_space(|space| space.may_omit_snapshots = true);
    }

    /// Includes the log and its snapshots in the store's budget and reserve.
    pub(crate) fn attach_log(&mut self, log: &Log<D>) {
        self.log = Some((log.reader(), log.snapshots()));
        self.configure_space(|space| space.log = Some((log.reader(), log.snapshots())));
    }

    /// It allocates nothing, because the budget may not be known yet. A fault closes the store.
    pub(super) fn configure_space(&mut self, change: impl FnOnce(&mut Space<D>)) {
        let Some(space) = &mut self.space else { return };
        change(space);
        space.resurvey();
        self.slot.manage_space(space.status, space.spooler());
        let was_lent = std::mem::replace(&mut self.is_ballast_lent, true);
        self.maintain(|_, _| Ok(()));
        self.is_ballast_lent = was_lent;
        self.space.iter_mut().for_each(Space::invalidate);
    }

    pub(super) fn ballast(&self) -> Option<Arc<dyn SpareSpace>> {
        self.space.as_ref().map(|space| Arc::clone(&space.ballast) as _)
    }

    pub(super) fn set_low(&mut self, why: &str) {
        self.space.iter_mut().for_each(|space| space.low = Some(why.to_owned()));
    }

    /// The size of the state with and without its revision history.
    fn sizes(&self, store: &Store) -> (u64, u64) {
        let state = store.read();
        // An imported image can claim any size for its history.
        let rows = ROW_BYTES.saturating_mul(self.history.rows);
        let history = self.history.bytes.saturating_add(state.marker_bytes).saturating_add(rows);
        (state.state_bytes(), state.state_bytes().saturating_sub(history))
    }

    /// Runs `first`, and updates the space. A fault closes the store, which reports it on its next use.
    pub(super) fn maintain(
        &mut self,
        first: impl FnOnce(&mut Self, &Arc<Store>) -> Result<(), StoreFault>,
    ) {
        if self.space.is_some() {
            self.with_store(|this, store| {
                first(this, store).and_then(|()| this.update_space(store))
            })
            .ok();
        }
    }

    pub(super) fn update_space(&mut self, store: &Store) -> Result<(), StoreFault> {
        let (sizes, mut borrowed) = (self.sizes(store), self.compacting.borrowed()?);
        borrowed.reserve |= self.is_ballast_lent || self.restoring.is_some();
        let Some(space) = &mut self.space else { return Ok(()) };
        if store.is_blocked() && space.low.is_none() {
            space.low = Some("a checkpoint waits for space".to_owned());
            space.invalidate();
        }
        space.applied = self.header.last.index;
        space.choose_snapshots(&self.header.membership);
        space.update(store, sizes, borrowed)?;
        let (status, is_compacting) = (space.status, self.review_compaction(store)?);
        self.slot.publish_space(status, is_compacting);
        Ok(())
    }

    /// Continues a checkpoint that waits for space. Returns false if it still does.
    pub(super) fn unblock(&mut self, store: &Arc<Store>) -> Result<bool, StoreFault> {
        if !store.is_blocked() {
            return Ok(true);
        }
        if store.unblock()?.is_some() {
            // Without a checkpoint, no snapshot can release any log.
            self.space.iter().try_for_each(Space::release_spare)?;
            if let Some(why) = store.unblock()? {
                self.set_low(&why.to_string());
                return Ok(false);
            }
        }
        self.checkpointing.dispatch(store);
        Ok(true)
    }

    /// Releases the reserve if the store that replaces this one may need it. If `bytes` fit only in place of this store,
    /// it fails, and the store reopens empty.
    ///
    /// Invariant: the store is discarded only for a newer snapshot that is verified and durable on this disk.
    pub(super) fn make_room_for_restore(
        &mut self,
        meta: &SnapshotMeta,
        bytes: u64,
    ) -> Result<(), StoreFault> {
        let Some(space) = &mut self.space else { return Ok(()) };
        if space.room()? / 3 < meta.bytes.max(bytes / 2) {
            space.release_ballast().and_then(|()| space.release_spare())?;
        }
        let wanted = bytes.max(HALF_EMPTY_FACTOR * meta.bytes);
        if space.room()? < wanted {
            if self.doubt.is_some() && self.has_local_successor() {
                self.give_up_file()?;
            }
            self.release_stale_stores(true);
        }
        let Some(space) = &mut self.space else { return Ok(()) };
        let (room, file) = (space.room()?, space.status.usage.file);
        let newest = space.log.as_ref().and_then(|(_, snapshots)| snapshots.newest());
        let is_superseded =
            newest.as_ref() == Some(meta) && meta.last.index > self.header.last.index;
        let helps = room < wanted && bytes <= room + file && file > bytes / 4;
        if is_superseded && helps && !self.header.is_empty() {
            space.log.iter().try_for_each(|(_, snapshots)| verify_rows(snapshots, meta))?;
            self.must_recreate = true;
            return Err(StoreFault::Full {
                detail: "a snapshot needs the space of the old store".to_owned(),
            });
        }
        Ok(())
    }
}
