//! Temporary files for exports.

use super::{Space, Status};
use crate::storage::STORE_DIR;
use crate::storage::budget::DiskBudget;
use holdfast_log::SnapshotFiles;
use holdfast_log::disk::layer::FileLayer;
use holdfast_log::disk::{Disk, DiskFile, Mode, grow_within};
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) const SPOOL_PREFIX: &str = "export-";

pub(crate) trait Spooler: Debug + Send + Sync {
    /// Returns a file with space for `bytes`, which is removed when it is dropped.
    fn create(self: Arc<Self>, bytes: u64, status: Status) -> io::Result<Box<dyn DiskFile>>;
}

#[derive(Debug)]
struct Spools<D: Disk> {
    disk: D,
    budget: Arc<DiskBudget>,
    snapshots: Option<SnapshotFiles<D>>,
    created: AtomicU64,
}

#[derive(Debug)]
struct Spool<D: Disk> {
    owner: Arc<Spools<D>>,
    path: String,
    file: D::File,
    bytes: u64,
}

impl<D: Disk> Space<D> {
    pub(crate) fn spooler(&self) -> Arc<dyn Spooler> {
        let (disk, budget) = (self.disk.clone(), Arc::clone(&self.budget));
        Arc::new(Spools { disk, budget, snapshots: self.snapshots().cloned(), created: 0.into() })
    }
}

impl<D: Disk> Spooler for Spools<D> {
    fn create(self: Arc<Self>, bytes: u64, status: Status) -> io::Result<Box<dyn DiskFile>> {
        let number = self.created.fetch_add(1, Ordering::Relaxed);
        let path = format!("{STORE_DIR}/{SPOOL_PREFIX}{number}");
        let file = self.disk.open(&path, Mode::CreateNew)?;
        // The status does not include the files that were created since its measurement.
        let exports = self.budget.exports.fetch_add(bytes, Ordering::Relaxed);
        let mut room = status.room.saturating_sub(exports.saturating_sub(status.exports));
        let spool = Spool { owner: self, path, file, bytes };
        // The log must be able to grow, or renewals would stop.
        room -= status.log_share.min(room / 2);
        // On a disk that another program has filled, the spare would never come back.
        if !status.is_low
            && room < bytes
            && exports == status.exports
            && let Some(snapshots) = &spool.owner.snapshots
        {
            room += snapshots.lend_space(bytes - room)?;
        }
        grow_within(&spool.file, bytes, &mut room)?;
        Ok(Box::new(spool))
    }
}

impl<D: Disk> FileLayer for Spool<D> {
    type Below = D::File;

    fn below(&self) -> &D::File {
        &self.file
    }
}

impl<D: Disk> Drop for Spool<D> {
    fn drop(&mut self) {
        // The next start removes a file that cannot be removed now.
        self.owner.disk.unlink(&self.path).ok();
        self.owner.budget.exports.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
