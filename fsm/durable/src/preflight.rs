//! Checks at startup that this build can read what the checkpoint does not cover.
//!
//! Invariant: a member neither votes nor serves with a build that its own directory proves incompatible.

use crate::View;
use crate::entry::Operation;
use crate::format::incompatible;
use crate::format::{LoadError, RUN_COMPATIBLE};
use crate::replicated::Replicated;
use crate::state::{State, check_conversion};
use crate::trial::{TrialError, pending};
use bytes::{Buf, Bytes};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::traits::{LogReader, LogStore, SnapshotSource, SnapshotStore};
use holdfast_consensus::{Body, Index};
use std::io::{self, Read};

const STEP_BYTES: usize = 1 << 20;

/// Decodes the snapshot and the entries after the state of `view`. Corruption is left to the replica, which repairs it.
///
/// It also tries the pending migrations, so that a rolling upgrade fails at its first member.
///
/// # Errors
/// The cause and the remedy.
pub fn check_log<A: Replicated>(view: &View<A>, log: &impl LogStore) -> Result<(), Problem> {
    let (recovered, summary) = (log.recovered(), view.summary());
    if recovered.fenced.is_some() {
        return Ok(());
    }
    let (mut applied, mut has_names) =
        (view.metadata(|it| it.applied.index), summary.recorded.is_some());
    let mut snapshot = None;
    let mut is_upgraded = false;
    if let Some(meta) =
        recovered.snapshot.as_ref().filter(|_| applied < recovered.base.index.max(Index(1)))
    {
        let source = log.snapshots().open(meta, 0).map_err(|fault| fault.to_string())?;
        match A::load_snapshot(&mut Chunks { source, rest: Bytes::new() }) {
            Ok(state) => {
                (applied, has_names) = (meta.last.index, state.types.recorded.is_some());
                snapshot = Some(state);
            }
            Err(LoadError::Foreign | LoadError::Corrupt(_)) => return Ok(()),
            Err(error) => return Err(error.problem(|error| format!("the snapshot {error}"))),
        }
    }
    while (recovered.base.index..recovered.last.index).contains(&applied) {
        let entries = match log.reader().read(applied.next(), recovered.last.index, STEP_BYTES) {
            Err(LogFault::Damaged { .. }) => return Ok(()),
            entries => entries.map_err(|fault| fault.to_string())?,
        };
        for entry in entries.iter() {
            applied = entry.id.index;
            let Body::Command(bytes) = &entry.body else { continue };
            let checked = Operation::<A>::decode(bytes).1.and_then(|operation| {
                if let (Operation::Upgrade(schema), false) = (&operation, has_names) {
                    check_conversion(&summary.own, schema)?;
                }
                is_upgraded |= matches!(operation, Operation::Upgrade(_));
                has_names |=
                    matches!(operation, Operation::Upgrade(_) | Operation::Initial(Some(_), _));
                Ok(())
            });
            checked.map_err(|why| {
                incompatible(format!(
                    "cannot apply entry {applied}: {why}. The data is intact; {RUN_COMPATIBLE}"
                ))
            })?;
        }
    }
    // After the upgrade, it is too late for a rollback. Its migration has also seen a later state.
    if is_upgraded {
        return Ok(());
    }
    match &snapshot {
        Some(state) => try_migrations(view, state),
        None => try_migrations(view, &*view.lock().map_err(|poisoned| poisoned.to_string())?),
    }
}

fn try_migrations<A: Replicated>(view: &View<A>, state: &State<A>) -> Result<(), Problem> {
    if state.metadata.newest_type == 0 || pending::<A>(&state.metadata).is_empty() {
        return Ok(());
    }
    match A::trial(state, &view.examiner().leases.take()) {
        // The member can serve at the old version. The cluster's own trial withholds the upgrade, and says why.
        Ok(()) | Err(TrialError::Unavailable(_)) => Ok(()),
        Err(TrialError::Failed(why)) => {
            Err(incompatible(format!("{why}. The data is intact; fix that, or roll back")))
        }
    }
}

/// Reads a snapshot as a stream.
struct Chunks<S> {
    source: S,
    rest: Bytes,
}

impl<S: SnapshotSource> Read for Chunks<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            self.rest = self.source.next_chunk().map_err(io::Error::other)?.unwrap_or_default();
        }
        (&mut self.rest).reader().read(into)
    }
}
