//! Decides when a tombstone may be removed. The leader selects candidates by the same rule that
//! every replica checks.

use crate::apply::ApplyContext;
use crate::header::Header;
use crate::records::{self, KvValue, TableId, Tombstone, tombstone_key};
use holdfast_command::reap::{self, PATIENCE_MS, Reap, ReapAnswer};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Index, Micros};

/// The inputs of that decision at one entry.
pub(crate) struct Horizon {
    /// No member needs a tombstone of an entry up to this one.
    cleared: Index,
    keep_ms: u64,
    now: Micros,
}

impl Horizon {
    /// Reads the reports of all members, including learners. A member without a report has cleared
    /// nothing.
    pub(crate) fn read(
        header: &Header,
        (keep_ms, now): (u64, Micros),
        get: impl Fn(&[u8]) -> Result<Option<KvValue>, StoreFault>,
    ) -> Result<Self, StoreFault> {
        let mut reports = Vec::new();
        for member in header.membership.names.keys() {
            let report = get(&records::key(TableId::Kv, &reap::report_key(*member)))?;
            reports.push(report.map_or(Index(0), |row| reap::reported(&row.value)));
        }
        Ok(Self { cleared: reports.into_iter().min().unwrap_or_default(), keep_ms, now })
    }

    pub(crate) const fn allows_removal(&self, tombstone: &Tombstone) -> bool {
        let age_ms = self.now.saturating_sub(tombstone.time) / 1000;
        let is_cleared = tombstone.deleted_at <= self.cleared.0;
        age_ms >= self.keep_ms && (is_cleared || age_ms >= PATIENCE_MS)
    }
}

/// Removes those of the listed tombstones that are still eligible at this entry. A member may have
/// joined since the leader selected them.
pub(crate) fn reap(
    context: &mut ApplyContext<'_, '_>,
    command: &Reap,
) -> Result<ReapAnswer, StoreFault> {
    let ApplyContext { rows, header, entry } = context;
    let horizon = Horizon::read(header, (command.keep_ms, entry.time), |key| rows.get(key))?;
    let mut removed = 0;
    for stamp in &command.stamps {
        let key = tombstone_key(stamp);
        let found = rows.get::<Tombstone>(&key)?;
        if found.is_some_and(|found| found.stamp == *stamp && horizon.allows_removal(&found)) {
            removed += u32::from(rows.remove::<Tombstone>(&key)?);
        }
    }
    Ok(ReapAnswer::Deleted(removed))
}
