//! The startup check that the log, the snapshot and the state machine are consistent.

use crate::fault::StopReason;
use crate::fault::{Problem, Remedy};
use crate::reconcile::Mismatch;
use crate::traits::{Applied, LogStore};
use crate::types::Recovered;

/// Checks consistency with [`Recovered::reconcile`]. If a crash interrupted a snapshot install
/// before the log was reset, this resets the log.
///
/// Invariant: a failed check changes nothing.
pub(super) fn reconcile<L: LogStore>(
    log: &mut L,
    applied: Applied,
) -> Result<Recovered, StopReason> {
    let recovered = log.recovered();
    if recovered.fenced.is_some() {
        // A fenced log may be incomplete, so it cannot be checked. It must not be modified.
        return Ok(recovered);
    }
    match recovered.reconcile(applied.last) {
        Err(Mismatch::Gap { .. }) if recovered.has_peers() => {}
        Err(mismatch) => return Err(mismatch.into()),
        Ok(_) => {}
    }
    match recovered.snapshot.clone() {
        Some(meta) if recovered.needs_reset_to(meta.last) => {
            log.reset(&meta).map_err(StopReason::Log)?;
            Ok(Recovered { snapshot: Some(meta), ..log.recovered() })
        }
        _ => Ok(recovered),
    }
}

impl From<Mismatch> for StopReason {
    fn from(mismatch: Mismatch) -> Self {
        let detail = mismatch.to_string();
        match mismatch {
            Mismatch::StateDiverged { state, .. } => Self::Diverged { at: state.index, detail },
            _ => Self::NeedsOperator(Problem::new(detail, Remedy::Replace)),
        }
    }
}
