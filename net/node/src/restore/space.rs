//! Makes room for a restore or a recovery, and checks that it fits.

use super::RestoreError;
use holdfast_consensus::fault::StoreFault;
use holdfast_env as env;
use holdfast_fsm::DiskSurvey;
use holdfast_fsm::backup::{Contents, Footprint, OnlyCopy, RedundantFiles, write_snapshot};
use holdfast_host::restore::files::preview;
use holdfast_log::home::group_dir;
use holdfast_log::{Disk, DiskFile, LogOptions, Mode, RealDisk};
use std::collections::BTreeMap;
use std::io;

/// A new log has an active segment and two spares.
const NEW_LOG_SEGMENTS: u64 = 3;
/// The default segment shrinks on a small disk, to a power of two that is at most this fraction of the other files.
const SEGMENT_DIVISOR: u64 = 45;
/// A node accepts writes only while this fraction of its state is free.
const FREE_DIVISOR: u64 = 32;

/// The [redundant files](RedundantFiles) of several groups, by their paths in the data directory.
#[derive(Default)]
pub(super) struct Redundant {
    pub(super) reserves: Vec<String>,
    stores: Vec<String>,
    /// The groups whose store is redundant once they have a snapshot, which fits.
    only_copies: BTreeMap<u64, OnlyCopy>,
}

fn prefix_of(group: u64) -> String {
    if group == 0 { String::new() } else { group_dir(group) + "/" }
}

impl Redundant {
    /// Examines these groups of a locked directory.
    pub(super) fn of(disk: &RealDisk, groups: impl IntoIterator<Item = u64>) -> io::Result<Self> {
        let mut all = Self::default();
        for group in groups {
            let prefix = prefix_of(group);
            let folder = match env::open_disk(&disk.root().join(&prefix)) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                folder => folder?,
            };
            let (found, only_copy) = RedundantFiles::of(preview(&folder)?, group)?;
            let paths = |paths: Vec<String>| paths.into_iter().map(|path| prefix.clone() + &path);
            all.reserves.extend(paths(found.reserves));
            all.stores.extend(paths(found.store));
            if let Some(copy) = only_copy {
                let files = paths(copy.files).collect();
                all.only_copies.insert(group, OnlyCopy { files, ..copy });
            }
        }
        let free = disk.available().unwrap_or(u64::MAX);
        if all.snapshot_bytes() > free.saturating_add(size_of_files(disk, &all.reserves)?) {
            all.only_copies.clear();
        }
        Ok(all)
    }

    /// The size of the snapshots that [`Self::remove_stores`] writes.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.only_copies.values().map(|copy| copy.snapshot_bytes).sum()
    }

    /// The space that [`Self::remove_stores`] frees.
    pub(super) fn freed_by_stores(&self, disk: &RealDisk) -> io::Result<u64> {
        let replaced = self.only_copies.values().map(|copy| size_of_files(disk, &copy.files));
        let gain = replaced.sum::<io::Result<u64>>()?.saturating_sub(self.snapshot_bytes());
        Ok(size_of_files(disk, &self.stores)? + gain)
    }

    /// Removes the redundant stores, and replaces each only copy with a snapshot. The reserves must be gone.
    ///
    /// Invariant: such a store is removed only after the new snapshot has been read back with the log.
    pub(super) fn remove_stores(&self, disk: &RealDisk) -> io::Result<()> {
        remove_files(disk, &self.stores)?;
        for &group in self.only_copies.keys() {
            match write_snapshot(&env::open_disk(&disk.root().join(prefix_of(group)))?, group) {
                Err(why @ StoreFault::Full { .. }) => {
                    tracing::warn!(
                        "the store of group {group} is kept in place of a snapshot: {why}"
                    );
                }
                written => written.map_err(io::Error::other)?,
            }
            let Self { reserves, stores, .. } = Self::of(disk, [group])?;
            remove_files(disk, &reserves)?;
            remove_files(disk, &stores)?;
        }
        Ok(())
    }
}

/// The disk space of these files.
pub(super) fn size_of_files(disk: &RealDisk, paths: &[String]) -> io::Result<u64> {
    paths.iter().map(|path| disk.open(path, Mode::Read)?.allocated()).sum()
}

/// Removes files durably and in order. The names that stay are durable first, in case the node was killed.
pub(super) fn remove_files(disk: &RealDisk, paths: &[String]) -> io::Result<()> {
    for path in paths {
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        disk.sync_dir(folder)?;
        disk.unlink(path)?;
        disk.sync_dir(folder)?;
    }
    Ok(())
}

/// The space of a directory as it will be once its old state is cleared or set aside.
///
/// It is measured before the first change, because some file systems report removed files as free only later.
#[derive(Copy, Clone)]
pub(super) struct Room {
    free: u64,
    set_aside: u64,
}

impl Room {
    /// `redundant` has the files of a member that are not set aside. Without a member, no file is.
    pub(super) fn of(disk: &RealDisk, redundant: Option<&Redundant>) -> io::Result<Self> {
        let survey = DiskSurvey::of(disk)?;
        let freed = match redundant {
            Some(files) => size_of_files(disk, &files.reserves)? + files.freed_by_stores(disk)?,
            None => survey.own - survey.set_aside,
        };
        let free = survey.available.unwrap_or(u64::MAX).saturating_add(freed);
        Ok(Self { free, set_aside: survey.own.saturating_sub(freed) })
    }

    /// The space that a member with the state of an image would lack.
    pub(super) fn missing(self, footprint: Footprint, contents: &Contents) -> u64 {
        let groups = 1 + u64::from(contents.streams.is_some());
        needed_to_run(footprint, groups, self.set_aside).saturating_sub(self.free)
    }
}

/// The free space that a member with this state needs, in order to start and accept writes. A state that is `set_aside`
/// borrows the space of its second snapshot.
///
/// The result does not depend on the space that is free now, so freeing what is missing is enough.
pub(super) fn needed_to_run(footprint: Footprint, groups: u64, set_aside: u64) -> u64 {
    let image = footprint.image_bytes();
    let snapshots = image + image.saturating_sub(set_aside);
    let state = snapshots + footprint.store_bytes() + image / FREE_DIVISOR;
    let largest = LogOptions::default().segment_bytes;
    let segment = 1 << ((state + set_aside) / SEGMENT_DIVISOR).clamp(1, largest).ilog2();
    state + groups * NEW_LOG_SEGMENTS * segment
}

/// The error for a restore that lacks this much space. `elsewhere` says how to use another directory.
pub(super) fn lacks_space(disk: &RealDisk, missing: u64, elsewhere: &str) -> RestoreError {
    // The advice is still correct without this part.
    let set_aside = DiskSurvey::of(disk).map_or(0, |survey| survey.set_aside) >> 20;
    let move_old = match set_aside {
        0 => String::new(),
        mib => format!(" Moving its folders `before-recovery-*` to another disk frees {mib} MiB."),
    };
    RestoreError::Environment(format!(
        "{} needs {} MiB more free space, so the state was not restored.{move_old} Free that space or enlarge the volume, \
         and run the command again, or {elsewhere}",
        disk.root().display(),
        missing.div_ceil(1 << 20),
    ).into())
}
