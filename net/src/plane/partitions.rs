//! The directories of a node's partitions, as a broker in the same process uses them.

use super::copy::{CLOSED, wanted};
use super::worker::NodeKeeper;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_log::RealDisk;
use holdfast_partitions::guard::{Claim, Keep, Permit};
use holdfast_partitions::plane::{Place, Plane};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

/// The node makes these directories, and removes them when the guard permits it. The broker keeps its records in
/// them, and ceases to write before it stops the node. Cheap to clone.
#[derive(Clone)]
pub struct Partitions {
    pub(super) keeper: Arc<NodeKeeper>,
    pub(super) me: Owner,
}

impl Partitions {
    /// This node with its disk, as placements name it.
    #[must_use]
    pub const fn owner(&self) -> &Owner {
        &self.me
    }

    /// Leases for writers, cursors, and what else takes a permit.
    #[must_use]
    pub fn plane(&self) -> &Plane<RealDisk> {
        self.keeper.plane()
    }

    /// The copy that this node has of a partition, or is to have when it has moved here.
    #[must_use]
    pub fn copy_of(&self, row: &Assignment) -> Option<CopyStamp> {
        wanted(row, &self.me).next()
    }

    /// Where the records of a copy belong.
    #[must_use]
    pub fn directory(&self, copy: &CopyStamp) -> PathBuf {
        self.keeper.host().data_dir().join(Place::of(copy).dir())
    }

    /// Says that nobody writes into a copy any more whose partition has moved away, and how many records it holds.
    /// It goes to the trash if the new owner has as many.
    ///
    /// # Errors
    /// What the disk says.
    pub fn close(&self, copy: &CopyStamp, records: u64) -> io::Result<()> {
        // Whole or not at all: the first digits of a length would let a longer copy go.
        let directory = self.directory(copy);
        let unfinished = directory.join("closing");
        let mut file = File::create(&unfinished)?;
        file.write_all(records.to_string().as_bytes())?;
        file.sync_all()?;
        fs::rename(unfinished, directory.join(CLOSED))
    }

    /// True once [`Partitions::close`] was called for this copy.
    #[must_use]
    pub fn is_closed(&self, copy: &CopyStamp) -> bool {
        self.directory(copy).join(CLOSED).exists()
    }

    /// Asks the guard.
    ///
    /// # Errors
    /// [`Keep`]: keep the data, and ask again later.
    ///
    /// # Panics
    /// In a task of the runtime, since it may wait for the leader: call it from a thread.
    pub fn permit(&self, claim: Claim) -> Result<Permit, Keep> {
        self.keeper.ask_permit(claim)
    }
}
