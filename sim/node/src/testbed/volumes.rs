//! The data directories. Each has a disk of its own, because killing a process invalidates all handles of a disk.

use crate::world::ProcessId;
use holdfast_log::{Disk, MemDisk};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The name of a data directory on its disk.
pub(super) const ROOT: &str = "volume";

#[derive(Default)]
struct Volume {
    disk: MemDisk,
    /// The first of the running children that has used it.
    owner: Option<ProcessId>,
}

/// The volumes by the paths of their directories.
#[derive(Default)]
pub(super) struct Volumes(BTreeMap<PathBuf, Volume>);

impl Volumes {
    /// The disk that has this path, and the path on it. Outside the existing directories, a path gets a new disk.
    pub(super) fn locate(&mut self, path: &Path, by: ProcessId) -> (MemDisk, String) {
        let exists =
            |dir: &&Path| self.0.get(*dir).is_some_and(|volume| volume.disk.is_dir(ROOT).is_ok());
        let dir = path.ancestors().find(exists).unwrap_or(path);
        let volume = self.0.entry(dir.to_owned()).or_default();
        if by != ProcessId::OUTSIDE {
            volume.owner.get_or_insert(by);
        }
        let mut on_disk = PathBuf::from(ROOT);
        on_disk.extend(path.strip_prefix(dir).expect("it is an ancestor"));
        (volume.disk.clone(), on_disk.to_string_lossy().into_owned())
    }

    /// Replaces the disk of a data directory that no process uses.
    pub(super) fn mount(&mut self, dir: &Path, disk: MemDisk) {
        self.0.insert(dir.to_owned(), Volume { disk, owner: None });
    }

    /// Invalidates the handles and locks of a process that has ended.
    pub(super) fn release(&mut self, process: ProcessId) {
        for volume in self.0.values_mut().filter(|volume| volume.owner == Some(process)) {
            *volume = Volume { disk: volume.disk.kill(), owner: None };
        }
    }
}
