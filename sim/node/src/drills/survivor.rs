//! What a member's disk has after a disaster: a part of the committed log, and perhaps entries that were in flight.

use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::quorum::GROUPS;
use crate::world::machine::Machine;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Entry, LogId, MemberId};
use holdfast_log::{DataDir, HomeOptions, LogOptions};

/// The log of one group on one disk.
pub(super) struct Survivor {
    pub(super) last: LogId,
    entries: Vec<Entry>,
}

impl Survivor {
    /// Reads a copy of the files.
    pub(super) fn read(machine: &Machine, group: usize) -> Result<Self, String> {
        let copy = machine.synced(group, &[""]).map_err(|why| why.to_string())?;
        let log = LogOptions { segment_bytes: 64 << 10 };
        let options = HomeOptions { name: machine.name.clone(), fresh_member: MemberId(1), log };
        let mut home =
            DataDir::open_group(copy, GROUPS[group], &options).map_err(|why| why.to_string())?;
        let (found, mut entries) = (home.log().recovered(), Vec::<Entry>::new());
        loop {
            let next = entries.last().map_or(found.first, |it| it.id.index.next());
            if next > found.last.index {
                let last = found.last.max(found.snapshot.map(|it| it.last).unwrap_or_default());
                return Ok(Self { last, entries });
            }
            let read = home.log().reader().read(next, found.last.index, 1 << 30);
            entries.extend(read.map_err(|why| why.to_string())?.iter().cloned());
        }
    }

    /// The history that ends with this entry. A recovery must not end before the log does.
    pub(super) fn history(&self, committed: &Log, through: LogId) -> Result<Log, String> {
        let is_committed = committed.step(through.index.0).is_some_and(|it| it.entry.id == through);
        ensure!(through >= self.last, "a recovery ends at {through}, but the log at {}", self.last);
        ensure!(
            is_committed || through == self.last,
            "a recovery ends at the unknown entry {through}"
        );
        replay(committed, if is_committed { &[] } else { &self.entries }, through.index.0)
    }
}

/// Applies the entries through an index. Those of `own` take precedence.
pub(super) fn replay(committed: &Log, own: &[Entry], through: u64) -> Result<Log, String> {
    let mut log = Log::default();
    for index in 1..=through {
        let entry = own
            .iter()
            .find(|it| it.id.index.0 == index)
            .or(committed.step(index).map(|it| &it.entry));
        log.append(entry.ok_or_else(|| format!("no log has the entry {index}"))?, 0)?;
    }
    Ok(log)
}
