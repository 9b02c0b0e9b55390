//! Inspects the directory of a partition copy, without knowing the broker's record format.

use holdfast_env as env;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_fsm::{ReadError, View};
use holdfast_log::{Disk, RealDisk};
use holdfast_partitions::plane::{
    CopyHistory, PartitionStorage, Place, PlaneError, STAMP_FILE, Sighting, Stage,
};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Weak;

/// The number of placements read at a time.
const PAGE: usize = 1000;

/// Returns the number of records in a directory.
pub(crate) type Length = dyn Fn(&Path) -> io::Result<u64> + Send + Sync;

/// Counts records with the code of a broker in this process.
pub(crate) struct RecordCounter {
    /// The broker may hold the node.
    pub(crate) length: Weak<Length>,
    /// Selects the broker's topics.
    pub(crate) serves: fn(&str) -> bool,
}

/// Returns the copies of a partition that `me` should have, as its owner or as the target of a
/// move.
pub fn wanted<'a>(row: &'a Assignment, me: &'a Owner) -> impl Iterator<Item = CopyStamp> + 'a {
    let owned = (row.owner == *me).then_some(&row.stamp);
    let target = row.target.as_ref().filter(|target| target.owner == *me);
    owned.into_iter().chain(target.map(|target| &target.stamp)).map(|placed| CopyStamp {
        volume: me.volume,
        topic: row.topic.clone(),
        partition: row.partition,
        placed: placed.clone(),
    })
}

/// All copies that `me` should have, with their placements.
pub(crate) fn placements(
    view: &View,
    me: &Owner,
) -> Result<BTreeMap<CopyStamp, Assignment>, ReadError> {
    let (mut all, mut after) = (BTreeMap::new(), None::<(String, u32)>);
    loop {
        let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
        let rows = view.assignments_of(me, from, PAGE)?.value;
        for row in &rows {
            all.extend(wanted(row, me).map(|copy| (copy, row.clone())));
        }
        after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
        if after.is_none() {
            return Ok(all);
        }
    }
}

/// True if the directory of a copy, below this data directory, holds its stamp and no file of a broker.
pub fn is_empty(data_dir: &Path, place: &Place) -> io::Result<bool> {
    let disk = env::open_disk(&data_dir.join(place.dir()))?;
    // The count includes files with non-UTF-8 names, which may hold records too.
    Ok(disk.list("")? == [STAMP_FILE] && disk.count("")? == 1)
}

/// True if the directory of a copy exists.
pub fn exists(data_dir: &Path, place: &Place) -> bool {
    has_file(data_dir, place, STAMP_FILE)
}

/// The state of the metadata before some placements were read.
#[derive(Copy, Clone, Debug)]
pub struct ReadAt {
    /// The index of the last applied entry.
    pub applied: u64,
    /// The state epoch.
    pub epoch: u64,
}

impl ReadAt {
    /// The state now.
    pub fn of(view: &View) -> Result<Self, ReadError> {
        Ok(Self { applied: view.applied()?.0.index.0, epoch: view.held()?.state_epoch })
    }
}

/// See [`Partitions::record`](super::Partitions::record).
pub(super) fn record(
    storage: &PartitionStorage<RealDisk>,
    copy: &CopyStamp,
    row: &Assignment,
    ReadAt { applied, epoch }: ReadAt,
) -> Result<bool, PlaneError> {
    let stage = match row.stamp == copy.placed {
        true => Stage::Opened { successor: row.target.as_ref().map(|it| it.stamp.incarnation) },
        false => Stage::Arriving { source: row.stamp.incarnation },
    };
    let shown = CopyHistory { stage, forced_at: row.forced_at, epoch };
    storage.record(copy, Sighting { shown, applied })
}

/// True if the directory of a copy contains this regular file.
pub(crate) fn has_file(data_dir: &Path, place: &Place, name: &str) -> bool {
    env::open_disk(&data_dir.join(place.dir())).and_then(|disk| disk.inode(name)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::ClusterId;
    use holdfast_partitions::stamp::{ResourceKind, Stamp, VolumeId, move_name};

    #[test]
    fn a_copy_is_empty_only_with_nothing_but_its_stamp() {
        let dir = tempfile::tempdir().expect("a directory");
        let stamp = |kind, name: String| {
            let (cluster, epoch, group, incarnation) = (ClusterId(1), 0, 0, 2);
            Stamp { cluster, epoch, group, kind, name, incarnation }
        };
        let place = Place::of(&CopyStamp {
            volume: VolumeId(1),
            topic: stamp(ResourceKind::Topic, "t".to_owned()),
            partition: 0,
            placed: stamp(ResourceKind::Move, move_name("t", 0)),
        });
        assert!(is_empty(dir.path(), &place).is_err());
        let path = dir.path().join(place.dir());
        std::fs::create_dir_all(&path).expect("made");
        assert!(
            !is_empty(dir.path(), &place).expect("listed"),
            "a directory without a stamp is not a copy"
        );
        std::fs::write(path.join(STAMP_FILE), "").expect("written");
        assert!(is_empty(dir.path(), &place).expect("listed"));
        std::fs::write(path.join("records"), "").expect("written");
        assert!(!is_empty(dir.path(), &place).expect("listed"));
    }
}
