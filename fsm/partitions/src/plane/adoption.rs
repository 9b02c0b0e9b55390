//! Gives an existing copy the stamp of another placement or cluster. This destroys no record, and needs no permit.

use super::files::Checksummed;
use super::layout::{LENGTH_FILES, TOPICS_DIR, TRASH_DIR, stamp_file};
use super::{PartitionStorage, Place, disk};
use crate::guard::Keep;
use crate::stamp::CopyStamp;
use holdfast_disk::Disk;
use holdfast_disk::tree::{exists, remove_file};

impl CopyStamp {
    /// True if this is `other` or an earlier copy of its partition. An operator may have brought an earlier copy from
    /// another volume.
    pub(crate) fn has_partition_of(&self, other: &Self) -> bool {
        self.is_of_partition(other) && (self.volume == other.volume || self.age() < other.age())
    }
}

impl<D: Disk> PartitionStorage<D> {
    /// Turns the directory at `from` into the copy `new`. The directory must have the partition
    /// of `new` or of `origin`, which differ for a revived topic.
    ///
    /// The stamp changes last. After a crash the directory is at either place with its old stamp, and the call can be
    /// repeated from there.
    pub(crate) fn adopt(&self, from: &Place, [origin, new]: [&CopyStamp; 2]) -> Result<(), Keep> {
        let (to, exists) =
            (Place::of(new).dir(), |path: &str| exists(&self.disk, path).map_err(disk));
        self.locked(&new.topic.name, || {
            let is_trashed = !exists(&from.dir())?;
            let dir = if is_trashed { from.trash_dir() } else { from.dir() };
            let found = self.stamp_in(&dir)?;
            let is_same = found.has_partition_of(new) || found.has_partition_of(origin);
            if !is_same || dir != to && exists(&to)? {
                return Err(Keep::Occupied);
            }
            if dir != to {
                self.gates.close(from)?;
                self.count_return();
                self.disk.rename(&dir, &to).map_err(disk)?;
                self.gates.forget(from);
                self.forget(&from.to_string());
                self.sync_rename([TOPICS_DIR, TRASH_DIR]).map_err(disk)?;
            }
            // After a rollback, release 0.2.0 would take these for the length of a copy that has grown since.
            for name in LENGTH_FILES {
                remove_file(&self.disk, &format!("{to}/{name}")).map_err(disk)?;
            }
            self.restamp_cursors(new)?;
            self.replace(&to, &stamp_file(&to), &new.encode().map_err(disk)?).map_err(disk)?;
            if is_trashed { self.remove_reason(from) } else { Ok(()) }
        })
    }
}
