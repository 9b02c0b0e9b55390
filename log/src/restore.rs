//! The steps of a restore or a recovery that do not depend on the state machine.

use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{
    LogReader, LogStore, SnapshotSink, SnapshotSource, SnapshotStore, StateMachine,
};
use holdfast_consensus::{Index, SnapshotMeta};
use std::ops::Range;

/// Bytes of entries that are applied at a time.
const STEP_BYTES: usize = 4 << 20;
/// The times that a clock may show, in microseconds: from 2023 until JSON numbers lose precision in 2255.
const PLAUSIBLE: Range<u64> = 1_700_000_000_000_000..1 << 53;
/// The number of indexes that are skipped if the clock is wrong.
const SKIPPED_WITHOUT_CLOCK: u64 = 1 << 40;

/// The index at which a state is restored whose last entry is `last`. At least one index lies between them.
/// It is the time in microseconds, which exceeds every index of the lost history.
#[must_use]
pub fn restored_index(last: Index, now_ms: u64) -> Index {
    let now = now_ms.saturating_mul(1000);
    let is_usable = PLAUSIBLE.contains(&now) && now - 1 > last.0;
    Index(if is_usable { now } else { last.0.saturating_add(SKIPPED_WITHOUT_CLOCK) })
}

/// Installs a snapshot of the log in the state machine.
pub fn install_snapshot(
    log: &impl LogStore,
    meta: &SnapshotMeta,
    store: &mut impl StateMachine,
) -> Result<(), StoreFault> {
    let (mut from, mut to) = (log.snapshots().open(meta, 0)?, store.restore(meta)?);
    while let Some(chunk) = from.next_chunk()? {
        to.put_chunk(to.offset(), &chunk)?;
    }
    store.adopt(to)?;
    Ok(())
}

/// Applies the rest of the log up to the first corrupt entry. Returns the range of entries that
/// could not be applied.
pub fn replay<E: From<StoreFault> + From<LogFault>>(
    log: &impl LogStore,
    store: &mut impl StateMachine,
    last: Index,
) -> Result<Option<(Index, Index)>, E> {
    let (reader, mut replies) = (log.reader(), Vec::new());
    loop {
        let next = store.applied().last.index.next();
        if next > last {
            return Ok(None);
        }
        match reader.read(next, last, STEP_BYTES) {
            Ok(entries) => store.apply(&entries, &mut replies)?,
            Err(LogFault::Damaged { .. }) => return Ok(Some((next, last))),
            Err(fault) => return Err(fault.into()),
        };
        replies.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    #[test]
    fn later_restore_continues_after_all_earlier_indexes() {
        let first = restored_index(Index(7), NOW_MS);
        for last in [Index(7), Index(first.0 + 10)] {
            assert_eq!(restored_index(last, NOW_MS + 1000).0, first.0 + 1_000_000);
        }
    }

    #[test]
    fn wrong_clock_still_skips_indexes() {
        let restored = NOW_MS * 1000;
        for (last, now_ms) in
            [(7, 60_000), (7, u64::MAX), (restored, NOW_MS), (restored - 1, NOW_MS)]
        {
            assert_eq!(restored_index(Index(last), now_ms).0, last + SKIPPED_WITHOUT_CLOCK);
        }
    }
}
