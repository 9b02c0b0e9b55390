//! Gives an existing copy the stamp of another placement or cluster. This destroys no record, and needs no permit.

use super::files::{self, Checksummed};
use super::layout::{CLOSED_FILE, HANDOVER_FILE, TOPICS_DIR, TRASH_DIR, stamp_file};
use super::{PartitionStorage, Place, disk};
use crate::guard::Keep;
use crate::stamp::{CopyStamp, Stamp, is_related};
use holdfast_disk::tree::exists;
use holdfast_disk::{Disk, DiskFile, Mode};

impl CopyStamp {
    /// True if this is `other` or an earlier copy of its partition. An import changes the cluster id within its lineage, and an operator may
    /// have brought an earlier copy from another volume.
    pub(crate) fn has_partition_of(&self, other: &Self) -> bool {
        let [mine, theirs] = [self, other].map(|it| (it.placed.epoch, it.placed.incarnation));
        self.partition == other.partition
            && is_related(self.cluster(), other.cluster())
            && (self.volume == other.volume || mine < theirs)
            && Stamp { cluster: other.cluster(), ..self.topic.clone() } == other.topic
    }
}

impl<D: Disk> PartitionStorage<D> {
    /// True if the broker's files in a copy, which may be in the trash, are certainly all empty.
    #[doc(hidden)]
    pub fn is_unused(&self, place: &Place) -> bool {
        let is_own = |name: &str| {
            ["stamp", CLOSED_FILE, HANDOVER_FILE].contains(&name) || name.starts_with("cursor-")
        };
        let is_empty = |path: String| {
            matches!(self.disk.open(&path, Mode::Read).and_then(|it| it.len()), Ok(0))
        };
        [place.dir(), place.trash_dir()].iter().all(|dir| {
            let names = files::names(&self.disk, dir);
            names.is_ok_and(|names| {
                names.iter().all(|it| is_own(it) || is_empty(format!("{dir}/{it}")))
            })
        })
    }

    /// Turns the directory at `from` into the copy `new`. With `reopens`, it may get more records. The directory must
    /// have the partition of `new` or of `origin`, which differ for a revived topic.
    ///
    /// The stamp changes last. After a crash the directory is at either place with its old stamp, and the call can be
    /// repeated from there.
    pub(crate) fn adopt(
        &self,
        from: &Place,
        [origin, new]: [&CopyStamp; 2],
        reopens: bool,
    ) -> Result<(), Keep> {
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
                self.disk.rename(&dir, &to).map_err(disk)?;
                self.gates.forget(from);
                self.forget(&from.to_string());
                self.sync_rename([TOPICS_DIR, TRASH_DIR]).map_err(disk)?;
            }
            let closed = format!("{to}/{CLOSED_FILE}");
            if reopens && exists(&closed)? {
                self.disk.unlink(&closed).and_then(|()| self.disk.sync_dir(&to)).map_err(disk)?;
            }
            self.restamp_cursors(new)?;
            self.replace(&to, &stamp_file(&to), &new.encode().map_err(disk)?).map_err(disk)?;
            if is_trashed { self.remove_reason(from) } else { Ok(()) }
        })
    }
}
