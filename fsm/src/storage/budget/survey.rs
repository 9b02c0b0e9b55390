//! Measures a node's own files, and the volume that they are on. Partitions count as the files of another program.

use super::UNLIMITED;
use crate::storage::STALE_PREFIX;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::home::SET_ASIDE_PREFIX;
use holdfast_log::layout::{self, Role};
use std::io;

/// A set-aside folder has `groups/NUMBER/log/SEGMENT`. The limit also ends a loop of symbolic links.
const DEPTH_MAX: usize = 4;
/// A budget follows a measurement only if they differ by more than this fraction. The file system's own blocks, and
/// small files of other programs, therefore do not move the quota.
const STEP_DIVISOR: u64 = 64;

/// The disk space of the files in a data directory, and of its volume.
#[derive(Copy, Clone, Debug, Default)]
pub struct DiskSurvey {
    /// The size of the volume, if it is known.
    pub capacity: Option<u64>,
    /// Its free space, if that is known.
    pub available: Option<u64>,
    /// The logs, snapshots and stores of all groups, with everything that is set aside.
    pub own: u64,
    /// The part of it that an operator has set aside.
    pub set_aside: u64,
    /// The part of it that is corrupt stores, which the node empties when it needs their space.
    pub stale: u64,
}

impl DiskSurvey {
    /// Measures the data directory on this disk.
    ///
    /// # Errors
    /// Any I/O error. A file that disappears meanwhile is none.
    pub fn of(disk: &impl Disk) -> io::Result<Self> {
        let mut survey = Self::default();
        for name in disk.list("")? {
            if name.starts_with(SET_ASIDE_PREFIX) {
                visit_files(disk, &name, DEPTH_MAX, &mut |_, bytes| survey.set_aside += bytes)?;
            } else if layout::has(&name, Role::Budgeted) {
                visit_files(disk, &name, DEPTH_MAX, &mut |file, bytes| {
                    survey.own += bytes;
                    survey.stale += if file.starts_with(STALE_PREFIX) { bytes } else { 0 };
                })?;
            }
        }
        survey.own += survey.set_aside;
        Ok(Self { capacity: disk.capacity(), available: disk.available(), ..survey })
    }

    /// The budget if no other program used the volume.
    pub(super) fn ceiling(&self, setting: Option<u64>) -> u64 {
        setting.into_iter().chain(self.capacity).fold(UNLIMITED, u64::min)
    }

    /// The node's own files plus the free space, or `setting` if that is less.
    #[must_use]
    pub fn budget(&self, setting: Option<u64>) -> u64 {
        let available = self.available.filter(|_| self.capacity.is_some());
        self.own.saturating_add(available.unwrap_or(UNLIMITED)).min(self.ceiling(setting))
    }

    /// The budget that follows `earlier`.
    pub(super) fn steady_budget(&self, setting: Option<u64>, earlier: u64) -> u64 {
        let measured = self.budget(setting);
        let ceiling = self.ceiling(setting);
        let is_close = |budget: &u64| budget.abs_diff(measured) <= budget / STEP_DIVISOR;
        [ceiling, earlier].into_iter().find(is_close).unwrap_or(measured)
    }
}

/// Visits the name and the disk space of each file at or below `path`.
fn visit_files(
    disk: &impl Disk,
    path: &str,
    depth: usize,
    visit: &mut dyn FnMut(&str, u64),
) -> io::Result<()> {
    let mut descend = || {
        if !disk.is_dir(path)? {
            let name = path.rsplit('/').next().unwrap_or(path);
            visit(name, disk.open(path, Mode::Read)?.allocated()?);
        } else if depth > 0 {
            for name in disk.list(path)? {
                visit_files(disk, &format!("{path}/{name}"), depth - 1, visit)?;
            }
        }
        io::Result::Ok(())
    };
    match descend() {
        // A file that this user cannot open belongs to another program.
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
            Ok(())
        }
        result => result,
    }
}
