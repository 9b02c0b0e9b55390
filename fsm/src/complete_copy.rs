//! Verifies that a snapshot and a log have the whole state, before another copy of it is given up.

use crate::backup::Checker;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{LogReader, SnapshotSource, SnapshotStore};
use holdfast_consensus::{Index, SnapshotMeta};

/// The most entries and bytes that are read at a time.
const STEP_ENTRIES: u64 = 1024;
const STEP_BYTES: usize = 4 << 20;

/// True if a store that has applied `applied` can reach the end of the log. See [`verify_copy`].
pub(crate) fn has_complete_copy(
    log: &impl LogReader,
    snapshots: &impl SnapshotStore,
    applied: Index,
) -> bool {
    verify_copy(log, snapshots, applied).is_ok()
}

/// Checks that a store that has applied `applied` can reach the end of the log, with the newest snapshot if that is ahead
/// of it. This reads everything that the store would.
pub(crate) fn verify_copy(
    log: &impl LogReader,
    snapshots: &impl SnapshotStore,
    applied: Index,
) -> Result<(), StoreFault> {
    match snapshots.newest().filter(|snapshot| snapshot.last.index > applied) {
        Some(snapshot) => {
            read_after(log, snapshot.last.index)?;
            verify_rows(snapshots, &snapshot)
        }
        None => Ok(read_after(log, applied)?),
    }
}

fn read_after(log: &impl LogReader, mut last: Index) -> Result<(), LogFault> {
    let mut count = STEP_ENTRIES;
    while count > 0 {
        match log.read(last.next(), Index(last.0 + count), STEP_BYTES) {
            // The log rejects a read beyond its end.
            Err(LogFault::Refused(_)) => count /= 2,
            entries => last = Index(last.0 + entries?.len() as u64),
        }
    }
    Ok(())
}

/// Checks the rows of a snapshot against its digest. Its CRCs do not prove that the sender's rows were intact.
pub(crate) fn verify_rows(
    snapshots: &impl SnapshotStore,
    meta: &SnapshotMeta,
) -> Result<(), StoreFault> {
    let mut file = snapshots.open(meta, 0)?;
    let mut checker = Checker::default();
    while let Some(chunk) = file.next_chunk()? {
        checker.take(&chunk).map_err(|why| StoreFault::Snapshot(why.to_string()))?;
    }
    checker.finish().map(drop).map_err(|why| StoreFault::Snapshot(why.to_string()))
}
