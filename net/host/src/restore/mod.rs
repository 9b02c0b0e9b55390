//! Creates a cluster from the backup of an application, or from the directory of a surviving member.
//!
//! A restore is a bootstrap in which the bootstrap node writes a snapshot instead of a first entry. The other initial
//! members start with empty logs, so they cannot lead before they have received it. Invariant: the state of a restored
//! cluster comes from one file, whatever the other members were given.

mod export;
pub mod files;
mod recover;
pub mod sequence;
#[cfg(test)]
mod tests;

pub use export::{export, replace_with};
pub use recover::{OpenOptions, last_entry, recover};

use crate::clock;
use crate::error::HostError;
use files::{lock, seed};
use holdfast_consensus::fault::Problem;
use holdfast_consensus::{ClusterId, Membership, Recovered};
use holdfast_durable::internal::{Backup, Input};
use holdfast_log::disk::tree::{self, exists, if_present, remove_file};
use holdfast_log::layout::{self, INCOMPLETE, RECOVERY, Role};
use holdfast_log::startup::Directory;
use holdfast_log::{
    Admit, DataDir, Disk, HomeOptions, Identity, IdentityState, RealDisk, disk::atomic_file,
    inspect,
};
use std::io;
use std::path::PathBuf;

/// A backup that is read only if the directory is empty.
pub(crate) struct BackupFile {
    pub(crate) path: PathBuf,
    pub(crate) load: fn(Box<dyn Input>) -> Result<Backup, Problem>,
}

impl BackupFile {
    pub(crate) fn read(&self) -> Result<Backup, HostError> {
        let file = holdfast_env::open_file(&self.path).map_err(|error| {
            format!("cannot be read: {error}; correct the path, or remove the setting to join an existing cluster")
        });
        let backup = file.map_err(Problem::from).and_then(|file| (self.load)(Box::new(file)));
        let with_path = |why| format!("{} {why}", self.path.display());
        backup.map_err(|problem| HostError::Backup(problem.map(with_path)))
    }
}

/// The data directory of an embedded host. With a backup, it bootstraps from that state.
pub(crate) struct HostDirectory {
    pub(crate) home: DataDir<RealDisk>,
    pub(crate) backup: Option<Backup>,
    disk: RealDisk,
}

impl HostDirectory {
    /// Opens the directory, after undoing an interrupted restore. An interrupted recovery is an error.
    ///
    /// `open_state` runs after the log has passed its checks, and before it is opened for writing. So a failure of either
    /// leaves the other unchanged.
    pub(crate) fn open<M>(
        disk: &RealDisk,
        options: &HomeOptions,
        open_state: impl FnOnce(&Identity) -> Result<M, HostError>,
    ) -> Result<(Self, M), HostError> {
        let failed = files::failed(disk);
        if exists(disk, INCOMPLETE).map_err(&failed)? {
            let _lock = lock(disk)?;
            let is_formed =
                inspect::identity(disk)?.is_some_and(|it| it.state == IdentityState::Formed);
            clean_up(disk, is_formed).map_err(&failed)?;
        }
        let mut checks = Checks { open_state: Some(open_state), found: None };
        let home = DataDir::open_if(disk.clone(), options, Some(&mut checks));
        let (home, state) = match (home, checks.found, checks.open_state) {
            (_, Some(Err(error)), _) => return Err(error),
            (home, Some(Ok(state)), _) => (home?, state),
            // A fenced log is neither checked nor written.
            (home, None, open_state) => {
                let home = home?;
                let state = open_state.expect("it has not run")(home.identity())?;
                (home, state)
            }
        };
        Ok((Self { home, backup: None, disk: disk.clone() }, state))
    }
}

/// The checks of an embedded host's directory. They keep their typed result.
struct Checks<F, M> {
    open_state: Option<F>,
    found: Option<Result<M, HostError>>,
}

impl<F: FnOnce(&Identity) -> Result<M, HostError>, M> Admit<RealDisk> for Checks<F, M> {
    fn files(&mut self, disk: &RealDisk) -> Result<(), Problem> {
        let unfinished = "has an unfinished recovery; call `Builder::recover` again";
        self.found = match exists(disk, RECOVERY) {
            Ok(false) => None,
            Ok(true) => Some(Err(files::rejected(disk, unfinished))),
            Err(error) => Some(Err(files::failed(disk)(error))),
        };
        self.verdict()
    }

    fn member(&mut self, _: &RealDisk, _: &Identity) -> Result<(), Problem> {
        Ok(())
    }

    fn log(&mut self, _: &RealDisk, identity: &Identity, _: &Recovered) -> Result<(), Problem> {
        if let Some(open) = self.open_state.take() {
            self.found = Some(open(identity));
        }
        self.verdict()
    }
}

impl<F, M> Checks<F, M> {
    fn verdict(&self) -> Result<(), Problem> {
        match &self.found {
            Some(Err(error)) => Err(Problem::of(error)),
            _ => Ok(()),
        }
    }
}

/// Removes the marker of a restore, and the member too unless it is complete.
fn clean_up(disk: &RealDisk, is_formed: bool) -> io::Result<()> {
    if !is_formed {
        // The folders stay, because they may be mount points or links.
        for name in layout::names(&[Role::Restored]).filter(|it| !layout::has(it, Role::Node)) {
            if !layout::has(name, Role::Private) {
                remove_file(disk, name)?;
                continue;
            }
            for file in tree::names(disk, name)? {
                disk.unlink(&format!("{name}/{file}"))?;
            }
            if_present(disk.sync_dir(name))?;
        }
    }
    disk.sync_dir("")?;
    disk.unlink(INCOMPLETE)?;
    disk.sync_dir("")
}

impl Directory for HostDirectory {
    type Error = HostError;

    fn identity(&self) -> &Identity {
        self.home.identity()
    }

    fn recovered(&mut self) -> Recovered {
        self.home.recovered()
    }

    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), HostError> {
        let Some(backup) = self.backup.take() else {
            return Ok(self.home.create(id, epoch, first)?);
        };
        let failed = files::failed(&self.disk);
        atomic_file::replace(&self.disk, INCOMPLETE, &[]).map_err(&failed)?;
        // With the given epoch, the other members would write a first entry and could elect a leader without the state.
        seed(&mut self.home, backup, (id, !epoch), first, clock::wall_millis())?;
        clean_up(&self.disk, true).map_err(failed)
    }

    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), HostError> {
        self.backup = None;
        Ok(self.home.join(id, epoch, first)?)
    }

    fn fence(&mut self, why: &str) -> Result<(), HostError> {
        Ok(self.home.fence(why)?)
    }
}
