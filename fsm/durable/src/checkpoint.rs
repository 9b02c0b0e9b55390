//! The checkpoint file.

use crate::App;
use crate::state::{LoadError, State};
use holdfast_consensus::fault::StoreFault;
use holdfast_disk::{Disk, DiskFile, Mode, atomic_file, is_full, remedy};
use std::io;

const DIRECTORY: &str = "store";
const FILE: &str = "store/checkpoint";
const TEMPORARY: &str = "store/checkpoint.tmp";

fn fault(action: &str, error: &io::Error) -> StoreFault {
    let detail = format!("cannot {action} {FILE}: {error}");
    match is_full(error) {
        true => StoreFault::Full { detail },
        false => StoreFault::Poisoned { detail: format!("{detail}; {}", remedy(error.kind())) },
    }
}

/// Loads the checkpoint, or returns the initial state if there is none. It changes no file, because
/// the member may turn out to be fenced.
pub(crate) fn load<A: App>(disk: &impl Disk) -> Result<State<A>, StoreFault> {
    let bytes = atomic_file::read(disk, FILE, u64::MAX).map_err(|error| fault("read", &error))?;
    let Some(bytes) = bytes else { return Ok(State::default()) };
    // A process that was killed may have renamed the file without syncing the directory.
    disk.sync_dir(DIRECTORY).map_err(|error| fault("sync the directory of", &error))?;
    State::load(&bytes).map_err(|error| {
        StoreFault::Untrusted(match error {
            LoadError::Corrupt(_) => format!(
                "{FILE} {error}; move this file out of the directory and restart, and the replica \
                 rebuilds its state from the snapshot and the log"
            ),
            LoadError::Version(_) | LoadError::Type(_) => format!("{FILE} {error}"),
        })
    })
}

/// Replaces the checkpoint. A crash or an error leaves either the old or the new one.
pub(crate) fn store(disk: &impl Disk, bytes: &[u8]) -> Result<(), StoreFault> {
    let write = || {
        disk.make_dir(DIRECTORY)?;
        disk.sync_dir("")?;
        remove_temporary(disk)?;
        let file = disk.open(TEMPORARY, Mode::CreateNew)?;
        file.write_at(0, bytes)?;
        file.sync()?;
        disk.rename(TEMPORARY, FILE)?;
        disk.sync_dir(DIRECTORY)
    };
    write().map_err(|error| {
        // A partial file would occupy space that the log needs.
        match remove_temporary(disk) {
            Ok(()) => fault("write", &error),
            Err(cleanup) => fault(&format!("remove {TEMPORARY} ({cleanup}) or write"), &error),
        }
    })
}

fn remove_temporary(disk: &impl Disk) -> io::Result<()> {
    match disk.unlink(TEMPORARY) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
