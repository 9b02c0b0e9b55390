//! The directories of a node's partitions, as a broker in the same process uses them.

use super::copy::{ReadAt, record, wanted};
use super::worker::NodeReconciler;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_log::RealDisk;
use holdfast_partitions::guard::{Claim, Keep, Permit};
use holdfast_partitions::plane::{PartitionStorage, Place, PlaneError};
use std::path::PathBuf;
use std::sync::Arc;

/// The node's partition directories, for a broker in the same process. The node creates them, and
/// removes them when the guard permits it. The broker stores its records in them and must stop
/// writing before it stops the node. Cheap to clone.
#[derive(Clone)]
pub struct Partitions {
    pub(crate) reconciler: Arc<NodeReconciler>,
    pub(crate) me: Owner,
}

impl Partitions {
    /// This node with its disk, as placements name it.
    #[must_use]
    pub const fn owner(&self) -> &Owner {
        &self.me
    }

    /// Returns the partition storage, for write leases, cursors and operations that take a permit.
    #[must_use]
    pub fn plane(&self) -> &PartitionStorage<RealDisk> {
        self.reconciler.plane()
    }

    /// Returns the stamp of this node's copy of a partition that it owns or that is moving to it.
    #[must_use]
    pub fn copy_of(&self, row: &Assignment) -> Option<CopyStamp> {
        wanted(row, &self.me).next()
    }

    /// Records the placement of a copy before a broker may learn of it. Returns false if the copy must not be used,
    /// because a history that a restore has lost went further.
    ///
    /// # Errors
    /// The copy's history cannot be read or written.
    #[doc(hidden)]
    pub fn record(
        &self,
        copy: &CopyStamp,
        row: &Assignment,
        at: ReadAt,
    ) -> Result<bool, PlaneError> {
        record(self.plane(), copy, row, at)
    }

    /// Returns the directory for a copy's records.
    #[must_use]
    pub fn directory(&self, copy: &CopyStamp) -> PathBuf {
        self.reconciler.host().data_dir().join(Place::of(copy).dir())
    }

    /// Requests a permit from the guard.
    ///
    /// # Errors
    /// [`Keep`], which means that the data must be kept. Try again later.
    ///
    /// # Panics
    /// If called from an async task. It may block on the leader, so call it from a thread.
    pub fn permit(&self, claim: Claim) -> Result<Permit, Keep> {
        self.reconciler.ask_permit(claim)
    }
}
