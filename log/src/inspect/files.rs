//! Opens a log's files while a running node may be changing them.

use crate::disk::{Disk, Mode};
use crate::fault::read_fault;
use crate::format::position::LOG_DIR;
use crate::recovery::inventory::{Inventory, inventory};
use holdfast_consensus::fault::LogFault;

/// The maximum number of attempts if the directory keeps changing.
const TRIES: u32 = 5;

/// Opens the log's files read-only.
pub(crate) fn open_files<D: Disk>(disk: &D) -> Result<Inventory<D::File>, LogFault> {
    let mut tries = 1;
    loop {
        match inventory(disk, Mode::Read) {
            // A running node may compact a segment after it was listed.
            Err(LogFault::Unopened { .. }) if tries < TRIES => tries += 1,
            files => return files,
        }
    }
}

/// Runs `read` on the log's files, and returns the open files and the result. Retries if a segment
/// was compacted meanwhile, because its file may have been recycled during the read.
pub(crate) fn with_stable_files<D: Disk, T>(
    disk: &D,
    read: impl Fn(&Inventory<D::File>) -> Result<T, LogFault>,
) -> Result<(Inventory<D::File>, T), LogFault> {
    let mut tries = 1;
    loop {
        let files = open_files(disk)?;
        let result = read(&files);
        let names = holdfast_disk::tree::names(disk, LOG_DIR)
            .map_err(|e| read_fault("list the log", &e))?;
        let exists = |path: &String| names.iter().any(|name| path.ends_with(&format!("/{name}")));
        if tries == TRIES || files.segments.values().all(|loaded| exists(&loaded.path)) {
            return result.map(|result| (files, result));
        }
        tries += 1;
    }
}
