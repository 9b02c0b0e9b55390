//! Disaster recovery: starts a new history from an image, or from the directory of a surviving member.

mod cluster;
mod comparison;
pub mod etcd_file;
mod expected;
pub(crate) mod former;
mod import;
pub(crate) mod init;
mod inventory;
pub mod offline;
pub mod recover;
mod space;
mod undo;

pub use cluster::{Restored, restore_member};
pub use comparison::{Comparison, Doubt, Replaced, ReturningAccess, compare};
pub(crate) use expected::Expected;
pub use import::{import, import_named};
pub use init::init;
pub use inventory::{Item, Named};
pub use undo::undo;

use holdfast_consensus::fault::{HasRemedy, Problem, Remedy};
use holdfast_consensus::rivals::descendant;
use holdfast_consensus::{ClusterId, MemberId};
use holdfast_env as env;
use holdfast_fsm::backup::{self, BackupError, Contents, RestoredIdentity, Verifier};
use holdfast_fsm::header::Header;
use holdfast_host::restore::files;
use holdfast_host::{HostError, clock, rivals};
use holdfast_log::disk::tree::{self, exists};
use holdfast_log::home::group_dir;
use holdfast_log::layout::{GROUPS, IDENTITY};
use holdfast_log::{HomeError, HomeOptions, LogOptions, RealDisk};
use space::{Redundant, remove_files};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Why a state was not read or restored.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RestoreError {
    /// The disk or the system failed. Another attempt may succeed.
    #[error("{0}")]
    Environment(Problem),
    /// The data does not allow it, or the operator has not confirmed it.
    #[error("{0}")]
    Rejected(Problem),
}

impl RestoreError {
    /// The same kind of error with another message.
    #[must_use]
    pub fn map(self, message: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Environment(why) => Self::Environment(why.map(message)),
            Self::Rejected(why) => Self::Rejected(why.map(message)),
        }
    }
}

impl HasRemedy for RestoreError {
    fn remedy(&self) -> Option<Remedy> {
        let (Self::Environment(problem) | Self::Rejected(problem)) = self;
        problem.remedy()
    }
}

impl From<BackupError> for RestoreError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Read(e) if e.kind() == io::ErrorKind::InvalidData => {
                Self::Rejected(Problem::of(&BackupError::Image(e.to_string())))
            }
            BackupError::Read(_)
            | BackupError::Store(_)
            | BackupError::Log(_)
            | BackupError::Home(HomeError::Disk(_)) => Self::Environment(Problem::of(&error)),
            BackupError::Image(_) | BackupError::Home(_) | BackupError::Refused(_) => {
                Self::Rejected(Problem::of(&error))
            }
        }
    }
}

impl From<HostError> for RestoreError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Directory(HomeError::Refused(why)) => Self::Rejected(why),
            HostError::Disk { dir, error } => recover::undone(dir.as_ref(), &error),
            other => Self::Environment(Problem::of(&other)),
        }
    }
}

/// Moves the Raft state of every group of a stopped node into a numbered folder. Partition records stay in place.
/// Of a group whose state verifies, only a snapshot and the log are kept.
/// Returns the name of the folder, or `None` if there was no state. After an interruption, call it again.
pub fn set_aside(dir: &Path) -> Result<Option<String>, RestoreError> {
    let (_lock, disk) = files::lock(&open_owned(dir)?)?;
    set_aside_without(&disk, &redundant_files(&disk))
}

/// The files of a locked directory that need not be set aside.
fn redundant_files(disk: &RealDisk) -> Redundant {
    let find = || match exists(disk, IDENTITY)? {
        true => Redundant::of(disk, group_numbers(disk)?),
        false => Ok(Redundant::default()),
    };
    let found = find().inspect_err(|why| {
        tracing::warn!("every file is set aside, because none was verified: {why}")
    });
    found.unwrap_or_default()
}

fn set_aside_without(
    disk: &RealDisk,
    redundant: &Redundant,
) -> Result<Option<String>, RestoreError> {
    remove_files(disk, &redundant.reserves)
        .and_then(|()| redundant.remove_stores(disk))
        .map_err(|error| recover::undone(disk.root(), &error))?;
    Ok(files::set_aside(disk)?)
}

/// The metadata group, and the groups that have a folder.
fn group_numbers(disk: &RealDisk) -> io::Result<Vec<u64>> {
    let names = tree::names(disk, GROUPS)?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).chain([0]).collect())
}

fn open_owned(dir: &Path) -> Result<RealDisk, RestoreError> {
    owned(dir)?;
    env::open_disk(dir).map_err(|e| unusable(dir, &e))
}

fn unusable(dir: &Path, error: &dyn std::fmt::Display) -> RestoreError {
    RestoreError::Environment(format!("data directory {}: {error}", dir.display()).into())
}

/// Converts an error, and names the image if that is the cause.
fn of_image(name: impl std::fmt::Display, error: BackupError) -> RestoreError {
    match error {
        BackupError::Image(_) | BackupError::Read(_) => {
            RestoreError::from(error).map(|why| format!("{name}: {why}"))
        }
        other => other.into(),
    }
}

/// The identity of the history that a restored member starts.
#[derive(Copy, Clone, Debug)]
pub struct History {
    /// The random bits of a new cluster id. `None` keeps the id of the image.
    pub cluster: Option<ClusterId>,
    /// The recovery epoch.
    pub epoch: u64,
}

/// Restores every group of an image into `dir`, as the only member `name`.
pub fn restore(
    image: &mut dyn Read,
    dir: &Path,
    name: &str,
    new: History,
) -> Result<Contents, BackupError> {
    let disk = env::create_disk(dir).map_err(|e| HomeError::Disk(e.to_string()))?;
    let mut verifier = Verifier::default();
    restore_on(&mut verifier, image, &disk, name, new)?;
    verifier.finish()
}

/// Like [`restore`], on a disk that may be locked already. The caller finishes the verifier.
fn restore_on(
    verifier: &mut Verifier,
    image: &mut dyn Read,
    root: &RealDisk,
    name: &str,
    new: History,
) -> Result<(), BackupError> {
    let dir = root.root();
    let unusable = |e: io::Error| BackupError::Home(HomeError::Disk(e.to_string()));
    backup::restore_through(verifier, image, |header: &Header| {
        let epoch = match header.group {
            0 => former::remember(root, name, &header.membership)
                .and_then(|()| rivals::mark(root, header.cluster, header.epoch))
                .map(|()| new.epoch),
            _ => nonzero(),
        };
        let epoch = epoch.map_err(unusable)?;
        // The log stays empty until the node starts, and the node then uses segments of its own size.
        let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
        let options = HomeOptions { log, ..home(name.to_owned()).map_err(unusable)? };
        let disk = match header.group {
            0 => root.clone(),
            group => env::create_disk(&dir.join(group_dir(group))).map_err(unusable)?,
        };
        let cluster =
            new.cluster.map_or(header.cluster, |random| descendant(header.cluster, random));
        Ok((disk, options, RestoredIdentity { cluster, epoch, state_epoch: clock::wall_millis() }))
    })
}

/// Fails unless this user owns the directory. Files that another user creates there keep its node from starting.
pub fn owned(dir: &Path) -> Result<(), RestoreError> {
    // A simulated disk has no owner.
    if env::simulation().is_some() {
        return Ok(());
    }
    let about = std::fs::metadata(dir);
    let about =
        about.map_err(|e| RestoreError::Environment(format!("{}: {e}", dir.display()).into()))?;
    if about.uid() == rustix::process::geteuid().as_raw() {
        return Ok(());
    }
    let why =
        "belongs to another user: run this command as the user that the node runs as (`sudo -u`)";
    Err(RestoreError::Rejected(format!("{} {why}", dir.display()).into()))
}

fn home(name: String) -> io::Result<HomeOptions> {
    Ok(HomeOptions { name, fresh_member: MemberId(nonzero()?), log: LogOptions::default() })
}

/// Zero means "no member" and "no epoch".
fn nonzero() -> io::Result<u64> {
    clock::random_u64().map(|number| number.max(1))
}

/// A random number that is not zero.
pub fn random() -> Result<u64, RestoreError> {
    nonzero().map_err(|e| RestoreError::Environment(format!("no random numbers: {e}").into()))
}
