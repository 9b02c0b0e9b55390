//! Computes the latest state of a stopped node from its data directory.

use super::BackupError;
use crate::image::Image;
use crate::metastore::Metastore;
use crate::startup::decision::Refused;
use crate::startup::decision::{Plan, decide};
use crate::startup::explain::Stage;
use crate::startup::open::{StartError, Started};
use crate::startup::preflight::Preflight;
use crate::startup::{Directory, Partitions, StoreSettings};
use crate::storage::summary::SUMMARY_FILE;
use crate::store::{OpenError, disk_fault};
use holdfast_consensus::fault::{Problem, StoreFault};
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{Index, LogId, Membership};
use holdfast_log::disk::Disk;
use holdfast_log::disk::tree::remove_file;
use holdfast_log::restore::catch_up;
use holdfast_log::{HomeError, HomeOptions, Identity};

/// The last state of a stopped member, and how it was derived.
pub struct LastState<D: Disk> {
    /// The identity of the member.
    pub identity: Identity,
    /// The state, as an image.
    pub image: Image,
    /// Its last entry.
    pub last: LogId,
    /// The last entry that is known to be committed. Later ones may or may not have been acknowledged: the state
    /// has them.
    pub committed: Index,
    /// The entries missing from the state: from the first corrupt one to the end of the log.
    pub lost: Option<(Index, Index)>,
    /// The last configuration in the log.
    pub membership: Membership,
    /// Why the member is fenced, if it is.
    pub fenced: Option<String>,
    /// The lock of the directory.
    pub lock: Box<dyn Send + Sync>,
    _store: Metastore<D>,
}

/// Opens the directory as a node would, and applies every entry of its log, committed or not. Any of them may have
/// been acknowledged, and there is no quorum left to ask. With `force`, this also opens a member that is fenced or
/// has corrupt entries that no peer can repair. `disk` is the directory of `group`, which runs a [`Metastore`].
///
/// # Errors
/// [`BackupError`]. The directory changes as it would at the start of a member that is not fenced. An
/// [`Overlay`](holdfast_log::Overlay) prevents that.
pub fn last_state_of<D: Disk>(
    disk: D,
    group: u64,
    options: &HomeOptions,
    settings: StoreSettings,
    force: bool,
) -> Result<LastState<D>, BackupError> {
    // The state does not depend on the partition records.
    let mut checks = Preflight::new(group, settings, Partitions::Elsewhere);
    checks.accepts_unrepairable_log = force;
    let directory = Directory::open_after(&mut checks, disk.clone(), options);
    // Only a caller that accepts a loss must tell a failing disk from a bad directory.
    let typed = |error: BackupError| match force {
        true => error,
        false => BackupError::Refused(Problem::of(&error)),
    };
    let directory = directory.map_err(|why| typed(open_error(&checks, why)))?;
    require_scan(&disk)?;
    let Started { lock, identity, log, mut store, plan } =
        directory.open_store(decide, None).map_err(|why| typed(start_error(why)))?;
    // Invariant: no consent to a loss covers a store that the next attempt may read.
    if let Some(fault) = store.failed_read() {
        return Err(typed(fault.clone().into()));
    }
    let fenced = match plan {
        Plan::Look { fenced } if !force => {
            return Err(BackupError::Refused(
                format!("this member is fenced: {fenced}; another member may have newer data")
                    .into(),
            ));
        }
        Plan::Look { fenced } => Some(fenced),
        _ => None,
    };
    let lost = catch_up::<BackupError>(&log, &mut store)?;
    let (label, image) = store.pin()?;
    let (last, membership) = (label.last, label.membership);
    // Everything in a snapshot or the store is committed, even if the log's commit index is lower.
    let committed = log.recovered().commit.max(store.applied().durable.index);
    Ok(LastState {
        identity,
        image,
        last,
        committed,
        lost,
        membership,
        fenced,
        lock,
        _store: store,
    })
}

/// Without its summary, every page of the store is verified when it opens. A corrupt store is then rebuilt, instead of
/// failing in the middle of the image.
fn require_scan(disk: &impl Disk) -> Result<(), BackupError> {
    let removed = remove_file(disk, SUMMARY_FILE);
    Ok(removed.map_err(|e| disk_fault(&format!("remove {SUMMARY_FILE}"), &e))?)
}

/// A disk error keeps its type: unlike a rejected directory, it may be gone at the next attempt.
fn open_error(checks: &Preflight, error: HomeError) -> BackupError {
    match (checks.has_disk_failed, checks.rejected_by, &error) {
        (true, ..) => HomeError::Disk(error.to_string()).into(),
        (false, Stage::Home, HomeError::Disk(_) | HomeError::Log(_) | HomeError::Locked { .. }) => {
            error.into()
        }
        _ => BackupError::Refused(Problem::of(&error)),
    }
}

/// As [`open_error`], for the store.
fn start_error(error: StartError) -> BackupError {
    match error {
        StartError::Open(OpenError::Disk(fault)) => BackupError::Store(fault),
        StartError::Refused(Refused::Unreadable { why }) => {
            BackupError::Store(StoreFault::Unreadable { detail: why })
        }
        other => BackupError::Refused(Problem::of(&other)),
    }
}
