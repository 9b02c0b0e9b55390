//! What a copy remembers of its moves, so that a repair need not guess after the metadata was rolled back.
//!
//! Invariant: a broker learns of a placement only after [`PartitionStorage::record`] has stored it. So a copy that is
//! still [arriving](Stage::Arriving) has never accepted a client's record, and a copy without a successor was never
//! handed over.
//!
//! The files are outside the copies, because a broker may send a whole directory to another node. A first placement
//! gets no file until it moves, so creating a topic costs nothing more.

use super::files::{self, Checksummed};
use super::layout::{DATA_DIR, HISTORY_DIR};
use super::{PartitionStorage, Place, PlaneError};
use crate::stamp::{CopyStamp, is_related};
use holdfast_consensus::ClusterId;
use holdfast_disk::tree::{exists, remove_file};
use holdfast_disk::{Disk, is_full};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How far a copy has come. A placement is named by its incarnation.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// It is the target of a move, and has a part of the records of the placement `source`.
    Arriving {
        /// The placement that it is copied from.
        source: u64,
    },
    /// It was opened for clients, with all records of the placements since the last forced move.
    Opened {
        /// The target of a move that may have been completed.
        successor: Option<u64>,
    },
}

/// The stored facts about a copy.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CopyHistory {
    /// How far it has come.
    pub stage: Stage,
    /// The last forced move up to its placement. Copies that agree in this descend from each other.
    pub forced_at: Option<u64>,
    /// The state epoch in which the stage was recorded.
    pub epoch: u64,
}

/// A placement as a node has read it.
#[derive(Copy, Clone, Debug)]
pub struct Sighting {
    /// What the metadata says about the copy.
    pub shown: CopyHistory,
    /// An index that was applied before the placement was read. Several threads read it, so they can be out of order.
    pub applied: u64,
}

impl CopyHistory {
    /// True if a history that a restore has lost went further than the metadata shows. The copy must then wait for a
    /// repair, because new records would conflict with those of that history.
    #[must_use]
    pub const fn contradicts(&self, shown: &Self) -> bool {
        let has_gone_further = matches!(
            (self.stage, shown.stage),
            (Stage::Opened { successor: Some(_) }, _)
                | (Stage::Opened { .. }, Stage::Arriving { .. })
        );
        has_gone_further && self.epoch != shown.epoch
    }

    /// The history after a sighting. `may_have_lost_history` is true for a directory from before a restore.
    #[must_use]
    pub fn after(
        stored: Option<Self>,
        Sighting { shown, applied }: Sighting,
        may_have_lost_history: bool,
    ) -> Option<Self> {
        let is_outdated = match (stored.map(|it| it.stage), shown.stage) {
            _ if stored.is_some_and(|it| it.contradicts(&shown)) => true,
            // An earlier release may have opened it without a record.
            (None, Stage::Arriving { .. }) => may_have_lost_history,
            (None, Stage::Opened { successor }) => successor.or(shown.forced_at).is_none(),
            (Some(_), Stage::Arriving { .. }) => true,
            (Some(Stage::Arriving { .. }), Stage::Opened { .. }) => false,
            (Some(Stage::Opened { successor: known }), Stage::Opened { successor }) => {
                known == successor || known > Some(applied).max(successor)
            }
        };
        if is_outdated { stored } else { Some(shown) }
    }
}

/// The content of a file. The disk of another cluster can have the same numbers.
#[derive(Serialize, Deserialize)]
struct Stored {
    cluster: ClusterId,
    history: CopyHistory,
}

impl Checksummed for Stored {
    const MAGIC: [u8; 8] = *b"HFCOPYHI";
    const WHAT: &'static str = "copy history";
}

/// It has no epoch, because a copy can be given the current one.
fn file_name(copy: &CopyStamp) -> String {
    format!("{:x}-{}-{:x}", copy.topic.incarnation, copy.partition, copy.placed.incarnation)
}

fn path(copy: &CopyStamp) -> String {
    format!("{HISTORY_DIR}/{}", file_name(copy))
}

impl<D: Disk> PartitionStorage<D> {
    /// The history of a copy. It is unknown if its file is corrupt, so a repair then asks the operator.
    #[doc(hidden)]
    pub fn history(&self, copy: &CopyStamp) -> Result<Option<CopyHistory>, PlaneError> {
        let stored = files::read(&self.disk, &path(copy))?;
        let stored = stored.and_then(|bytes| Stored::decode(&bytes).ok());
        Ok(stored.filter(|it| is_related(it.cluster, copy.cluster())).map(|it| it.history))
    }

    /// Durably records a placement. Returns false if the copy [contradicts](CopyHistory::contradicts) it.
    #[doc(hidden)]
    pub fn record(&self, copy: &CopyStamp, sighting: Sighting) -> Result<bool, PlaneError> {
        self.locked(&copy.topic.name, || {
            let stored = self.history(copy)?;
            let is_inherited = copy.placed.epoch != sighting.shown.epoch
                && exists(&self.disk, &Place::of(copy).dir())?;
            let next = CopyHistory::after(stored, sighting, is_inherited);
            if let Some(history) = next.filter(|_| next != stored) {
                let was_open = stored.is_none_or(|it| matches!(it.stage, Stage::Opened { .. }));
                let is_open = matches!(history.stage, Stage::Opened { .. });
                match self
                    .store_history(copy, &Stored { cluster: copy.cluster(), history }.encode()?)
                {
                    // A partition must be able to leave a full disk. The move is recorded once there is space.
                    Err(error) if is_full(&error) && was_open && is_open => {}
                    written => written?,
                }
            }
            Ok(!stored.is_some_and(|it| it.contradicts(&sighting.shown)))
        })
    }

    /// Records that the placement `successor` has taken over from a copy, unless the start of its move was recorded. That
    /// is not so after a forced move, or on a full disk. Without a record, a restore could serve the copy again.
    pub(crate) fn record_departure(
        &self,
        copy: &CopyStamp,
        successor: &CopyStamp,
    ) -> Result<(), PlaneError> {
        let stored = self.history(copy)?;
        if stored.is_some_and(|it| it.stage != Stage::Opened { successor: None }) {
            return Ok(());
        }
        let applied = successor.placed.incarnation;
        let shown = CopyHistory {
            stage: Stage::Opened { successor: Some(applied) },
            forced_at: stored.and_then(|it| it.forced_at),
            epoch: successor.placed.epoch,
        };
        self.record(copy, Sighting { shown, applied }).map(drop)
    }

    fn store_history(&self, copy: &CopyStamp, bytes: &[u8]) -> std::io::Result<()> {
        self.disk.make_dir(HISTORY_DIR)?;
        self.disk.sync_dir(DATA_DIR)?;
        let written = self.replace(HISTORY_DIR, &path(copy), bytes);
        // A file whose rename is not durable must not be taken for a record by the next call.
        written.or_else(|error| self.disk.sync_dir(HISTORY_DIR).and(Err(error)))
    }

    /// Removes the history of each copy that is neither `wanted` nor on the disk.
    #[doc(hidden)]
    pub fn forget_histories<'a>(
        &self,
        wanted: impl Iterator<Item = &'a CopyStamp>,
    ) -> Result<(), PlaneError> {
        let mut unused = BTreeSet::from_iter(files::names(&self.disk, HISTORY_DIR)?);
        for copy in wanted {
            unused.remove(&file_name(copy));
        }
        if unused.is_empty() {
            return Ok(());
        }
        let live = self.list()?.into_iter().map(|found| found.stamp);
        for stamp in live.chain(self.trashed()?.into_iter().filter_map(|it| it.copy)) {
            // A directory whose stamp cannot be read may be any of these copies.
            let Ok(copy) = stamp else { return Ok(()) };
            unused.remove(&file_name(&copy));
        }
        Ok(unused
            .iter()
            .try_for_each(|name| remove_file(&self.disk, &format!("{HISTORY_DIR}/{name}")))?)
    }
}
