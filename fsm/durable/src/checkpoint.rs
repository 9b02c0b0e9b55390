//! The checkpoint file.

use crate::application::App;
use crate::format::LoadError;
use crate::state::State;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::fault::{Problem, Remedy};
use holdfast_disk::tree::remove_file;
use holdfast_disk::{Disk, DiskFile, Mode, atomic_file, is_full, remedy};
use std::io;

pub(crate) const DIRECTORY: &str = "store";
pub(crate) const FILE: &str = "store/checkpoint";
pub(crate) const TEMPORARY: &str = "store/checkpoint.tmp";
/// Exists if a majority of the voters had another state. It holds the message for the operator.
const DIVERGED: &str = "store/diverged";

pub(crate) fn fault(action: &str, path: &str, error: &io::Error) -> StoreFault {
    let detail = format!("cannot {action} {path}: {error}");
    match error.kind() {
        _ if is_full(error) => StoreFault::Full { detail },
        io::ErrorKind::InvalidData => StoreFault::Poisoned { detail },
        kind => StoreFault::Poisoned { detail: format!("{detail}; {}", remedy(kind)) },
    }
}

/// Records that this state differs from the majority's, so that it is never served again. Returns the problem for the
/// operator.
pub fn mark_diverged(disk: &impl Disk, evidence: &str) -> Problem {
    let message = format!(
        "{evidence}. Check that `apply` uses no clock, randomness, local setting or order of a `HashMap`, and that \
         every version applies old commands alike. Keep this directory, because the majority can be wrong, for \
         example after an upgrade. If the others have the right state, deploy the fix, start this member with another, \
         empty directory, and replace it. If only this member has it, stop all members, move {DIVERGED} away, and \
         recover the cluster from this one, which loses every command that was committed after it stopped"
    );
    let written = make_directory(disk)
        .and_then(|()| atomic_file::replace(disk, DIVERGED, message.as_bytes()));
    let message = match written {
        Ok(()) => message,
        Err(error) => {
            format!("{message}. Do not restart it before: cannot write {DIVERGED}: {error}")
        }
    };
    Problem::new(message, Remedy::Replace)
}

/// Rejects a directory that [`mark_diverged`] has marked.
pub(crate) fn check_not_diverged(disk: &impl Disk) -> Result<(), StoreFault> {
    let marker = atomic_file::read(disk, DIVERGED, u64::MAX);
    let Some(message) = marker.map_err(|error| fault("read", DIVERGED, &error))? else {
        return Ok(());
    };
    Err(StoreFault::NeedsOperator(Problem::new(String::from_utf8_lossy(&message), Remedy::Replace)))
}

/// Loads the checkpoint, or returns the initial state if there is none. It changes no file, because
/// the member may turn out to be fenced.
/// The second value is the size of the file.
pub(crate) fn load<A: App>(disk: &impl Disk) -> Result<(State<A>, u64), StoreFault> {
    check_not_diverged(disk)?;
    let read = |path| atomic_file::read(disk, path, u64::MAX).map_err(|e| fault("read", path, &e));
    let initial = || Ok((State::new(A::default()), 0));
    let Some(bytes) = read(FILE)? else { return initial() };
    // A process that was killed may have renamed the file without syncing the directory.
    disk.sync_dir(DIRECTORY).map_err(|error| fault("sync the directory of", FILE, &error))?;
    let describe = |error: &LoadError| match error {
        LoadError::Foreign | LoadError::Corrupt(_) => format!(
            "{FILE} {error}; move this file out of the directory and restart, and the replica \
             rebuilds its state from the snapshot and the log"
        ),
        _ => format!("{FILE} {error}"),
    };
    match State::load(&bytes) {
        Ok(state) => Ok((state, bytes.len() as u64)),
        // The cluster's state is still this build's, so the snapshot and the log give it without any loss.
        Err(LoadError::RolledBack(_)) => initial(),
        Err(error) => Err(error.fault(describe)),
    }
}

/// Replaces the checkpoint. A crash or an error leaves either the old or the new one.
pub(crate) fn store(disk: &impl Disk, bytes: &[u8]) -> Result<(), StoreFault> {
    let file = create(disk, TEMPORARY);
    publish(disk, file.and_then(|file| file.write_at(0, bytes).and_then(|()| file.sync())))
}

/// Makes [`TEMPORARY`] the checkpoint if it was written and synced, and removes it otherwise.
pub(crate) fn publish<T>(disk: &impl Disk, synced: io::Result<T>) -> Result<T, StoreFault> {
    let rename = |value| {
        disk.rename(TEMPORARY, FILE)?;
        disk.sync_dir(DIRECTORY).map(|()| value)
    };
    synced.and_then(rename).map_err(|error| {
        // A partial file would occupy space that the log needs.
        match remove_file(disk, TEMPORARY) {
            Ok(()) => fault("write", FILE, &error),
            Err(cleanup) => {
                fault(&format!("remove {TEMPORARY} ({cleanup}) or write"), FILE, &error)
            }
        }
    })
}

pub(crate) fn make_directory(disk: &impl Disk) -> io::Result<()> {
    disk.make_dir(DIRECTORY)?;
    disk.sync_dir("")
}

/// Creates a temporary file in the store's directory, in place of any that a crash has left.
pub(crate) fn create<D: Disk>(disk: &D, path: &str) -> io::Result<D::File> {
    make_directory(disk)?;
    remove_file(disk, path)?;
    disk.open(path, Mode::CreateNew)
}
