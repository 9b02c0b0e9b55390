//! Reads durable entries from any thread, concurrently with the writer.

use crate::disk::{Disk, DiskFile};
use crate::format::record::{EntryView, Header, shared_entry};
use crate::format::segment::Segment;
use crate::state::entry_table::EntryTable;
use crate::state::{EntryLocation, State};
use crate::sync::RwLock;
use bytes::Bytes;
use holdfast_consensus::damage::{CorruptEntry, Identity};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::traits::{LogReader, LogSpace};
use holdfast_consensus::{Body, Entries, Entry, Index, LogId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

/// The maximum size of one mapped view of a segment.
const VIEW_MAX: u64 = 1 << 20;

/// The readers' view of the log. It contains only acknowledged entries.
///
/// Invariant: `entries` covers `first..` without gaps. Each readable entry is within the published
/// length of a segment in `segments`.
#[derive(Debug)]
pub(crate) struct Table<F> {
    pub(crate) first: Index,
    pub(crate) entries: EntryTable,
    pub(crate) segments: BTreeMap<u64, Arc<Segment<F>>>,
    /// Corrupt entries whose term and CRC are unknown.
    pub(crate) unknown: BTreeSet<Index>,
    /// The free bytes on the disk, if the writer has measured them.
    pub(crate) available: Option<u64>,
    /// See [`Reader::limit_growth`].
    pub(crate) limit: Option<u64>,
}

/// Changes to published entries, which readers see after the next sync. Appends need no tracking,
/// because they are the writer's entries past the end of the [`Table`].
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The lowest truncated index.
    truncated_from: Option<Index>,
    /// The repaired indexes.
    repaired: Vec<Index>,
}

impl Changes {
    pub(crate) fn truncate(&mut self, from: Index) {
        self.truncated_from =
            Some(self.truncated_from.map_or(from, |truncated_from| truncated_from.min(from)));
    }

    pub(crate) fn repair(&mut self, index: Index) {
        self.repaired.push(index);
    }

    pub(crate) fn clear(&mut self) {
        (self.truncated_from, self.repaired) = (None, Vec::new());
    }
}

impl<F> Table<F> {
    pub(crate) fn of(state: &State, segments: &BTreeMap<u64, Arc<Segment<F>>>) -> Self {
        let unknown = state.corrupt.iter().filter(|(_, known)| !**known).map(|(index, _)| *index);
        Self {
            first: state.first(),
            entries: state.entries.clone(),
            segments: segments.clone(),
            unknown: unknown.collect(),
            available: None,
            limit: None,
        }
    }

    /// Publishes the writer's state, which must be durable, and consumes `changes`.
    pub(crate) fn catch_up(
        &mut self,
        state: &State,
        segments: &BTreeMap<u64, Arc<Segment<F>>>,
        changes: &mut Changes,
    ) {
        if state.first() != self.first {
            // The base moved, which shifts every slot in the table.
            *self = Self::of(state, segments);
            return changes.clear();
        }
        for (unique, segment) in segments {
            if !self.segments.contains_key(unique) {
                self.segments.insert(*unique, Arc::clone(segment));
            }
        }
        if let Some(from) = changes.truncated_from.take() {
            let keep = from.0.saturating_sub(self.first.0);
            self.entries.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
            self.unknown.split_off(&from);
        }
        for index in changes.repaired.drain(..) {
            let place = index.0.checked_sub(self.first.0).and_then(|n| usize::try_from(n).ok());
            if let Some((n, at)) = place.zip(state.entry(index))
                && let Some(entry) = self.entries.get_mut(n)
            {
                *entry = *at;
            }
            self.unknown.remove(&index);
        }
        self.entries.catch_up(&state.entries);
    }

    /// Removes the entries before `first`, and this segment.
    pub(crate) fn compact(&mut self, first: Index, segment: u64) {
        let gone = usize::try_from(first.0.saturating_sub(self.first.0)).unwrap_or(usize::MAX);
        self.entries.drop_front(gone);
        self.first = self.first.max(first);
        self.unknown = self.unknown.split_off(&first);
        self.segments.remove(&segment);
    }

    /// Returns the location of the entry at `index`.
    pub(crate) fn entry(&self, index: Index) -> Option<&EntryLocation> {
        let place = index.0.checked_sub(self.first.0)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// Iterates from `index`, which must be at least `first`.
    pub(crate) fn entries_from(&self, index: Index) -> impl Iterator<Item = &EntryLocation> {
        let skip = usize::try_from(index.0 - self.first.0).unwrap_or(usize::MAX);
        self.entries.from(skip)
    }

    fn end(&self) -> Index {
        Index(self.first.0 + self.entries.len() as u64)
    }
}

/// Reads durable entries. Payloads point into the segment's memory map and stay valid while they
/// are referenced, even if the log is compacted.
#[derive(Debug)]
pub struct Reader<D: Disk> {
    pub(crate) table: Arc<RwLock<Table<D::File>>>,
}

impl<D: Disk> Clone for Reader<D> {
    fn clone(&self) -> Self {
        Self { table: Arc::clone(&self.table) }
    }
}

/// Consecutive entries in one segment.
struct Run<F> {
    segment: Arc<Segment<F>>,
    /// Offset and size of each record.
    records: Vec<(u64, u64)>,
}

impl<D: Disk> Reader<D> {
    /// The log takes no more space while its sealed segments exceed `bytes`, as if its disk were full.
    #[doc(hidden)]
    pub fn limit_growth(&self, bytes: Option<u64>) {
        self.table.write().unwrap_or_else(PoisonError::into_inner).limit = bytes;
    }

    /// Looks up the entries' locations. The lock is released before any I/O.
    fn runs(
        &self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Run<D::File>>, LogFault> {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        if from < table.first {
            return Err(LogFault::Compacted { first: table.first });
        }
        if to >= table.end() {
            return Err(LogFault::Refused(format!(
                "entries {from}..={to} are not durable: the log holds {}..={}",
                table.first,
                table.end().prev(),
            )));
        }
        let skip = usize::try_from(from.0 - table.first.0).unwrap_or(usize::MAX);
        let count = usize::try_from((to.0 + 1).saturating_sub(from.0)).unwrap_or(usize::MAX);
        let (mut runs, mut sum): (Vec<Run<D::File>>, _) = (Vec::new(), 0usize);
        for at in table.entries.from(skip).take(count) {
            if at.is_corrupt() {
                if runs.is_empty() {
                    return Err(corrupt_run_fault(&table.entries, skip, from));
                }
                break;
            }
            sum = sum.saturating_add(at.weight as usize);
            if sum > max_bytes && !runs.is_empty() {
                break;
            }
            let record = (at.offset, at.size);
            match runs.last_mut() {
                Some(run) if run.can_include(at) => run.records.push(record),
                _ => {
                    let Some(segment) = table.segments.get(&at.segment) else { break };
                    runs.push(Run { segment: Arc::clone(segment), records: vec![record] });
                }
            }
        }
        Ok(runs)
    }
}

impl<F> Run<F> {
    /// True if one view can span this entry too.
    fn can_include(&self, at: &EntryLocation) -> bool {
        let Some((start, _)) = self.records.first() else { return false };
        self.segment.header.unique == at.segment
            && at.offset >= *start
            && at.offset + at.size - start <= VIEW_MAX
    }
}

impl<D: Disk> LogReader for Reader<D> {
    fn read(&self, from: Index, to: Index, max_bytes: usize) -> Result<Entries, LogFault> {
        let runs = self.runs(from, to, max_bytes)?;
        let mut entries = Vec::with_capacity(runs.iter().map(|run| run.records.len()).sum());
        for run in &runs {
            let first = Index(from.0 + entries.len() as u64);
            if let Err(fault) = read_run(run, first, &mut entries) {
                // Return the valid entries before the corrupt one.
                if entries.is_empty() {
                    return Err(fault);
                }
                break;
            }
        }
        Entries::new(entries).ok_or_else(|| LogFault::Damaged {
            first: from,
            last: to,
            detail: "the entries do not follow one another".into(),
        })
    }

    fn corrupt(&self, from: Index, to: Index) -> Vec<CorruptEntry> {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        let corrupt = |index: Index| {
            let place = index.0.checked_sub(table.first.0).and_then(|n| usize::try_from(n).ok());
            let at = place.and_then(|n| table.entries.get(n));
            let at = at.filter(|_| !table.unknown.contains(&index));
            CorruptEntry { index, known: at.map(|at| Identity { term: at.term, crc: at.crc }) }
        };
        (from.0..=to.0).map(Index).map(corrupt).collect()
    }

    fn space(&self) -> Option<LogSpace> {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        let mut space = LogSpace::default();
        space.available = table.available;
        // A segment's live entries end before the first index of every later segment.
        let mut later: Option<Index> = None;
        for header in table.segments.values().rev().map(|segment| &segment.header) {
            space.segments.extend(later.map(|first| (first.prev(), header.bytes)));
            later = Some(later.map_or(header.first, |first| first.min(header.first)));
        }
        space.segments.reverse();
        Some(space)
    }
}

/// The fault for reading a corrupt entry. It covers all consecutive corrupt entries.
fn corrupt_run_fault(entries: &EntryTable, skip: usize, from: Index) -> LogFault {
    let run = entries.from(skip).take_while(|at| at.is_corrupt()).count() as u64;
    LogFault::Damaged {
        first: from,
        last: Index(from.0 + run.saturating_sub(1)),
        detail: "corrupt on disk; waiting for repair from a peer".into(),
    }
}

fn read_run<F: DiskFile>(
    run: &Run<F>,
    first: Index,
    entries: &mut Vec<Entry>,
) -> Result<(), LogFault> {
    let (segment, records) = (&run.segment, run.records.as_slice());
    let Some((start, _)) = records.first() else { return Ok(()) };
    // A repaired entry may be stored after entries with higher indexes.
    let end = records.iter().map(|(offset, size)| offset + size).max().unwrap_or(*start);
    // Verify with positioned reads first. They return an I/O error, whereas a failed access to the
    // memory map kills the process.
    if segment.verify_to(end).is_err() {
        return read_individually(run, first, entries);
    }
    let len = usize::try_from(end - start).unwrap_or(usize::MAX);
    let view = segment
        .file
        .share(*start, len)
        .map_err(|e| LogFault::Poisoned { detail: format!("map {}: {e}", segment.path) })?;
    for (index, (offset, size)) in (first.0..).map(Index).zip(records) {
        let corrupt = |why: String| corruption_fault(segment, *offset, index, &why);
        let (at, record) = record_in(&view, offset - start, *size).map_err(corrupt)?;
        // Check on every read, because the mapped bytes may have changed since verification.
        let parts = EntryView::checked(record).map_err(corrupt)?;
        if parts.id.index != index {
            return Err(corrupt(misplaced(parts.id)));
        }
        let body = match parts.command() {
            Some(range) => Body::Command(view.slice(at + range.start..at + range.end)),
            None => parts.non_command_body().map_err(corrupt)?,
        };
        entries.push(Entry { id: parts.id, time: parts.time, body });
    }
    Ok(())
}

/// Returns a record's offset and bytes within a view.
#[inline]
fn record_in(view: &Bytes, offset: u64, size: u64) -> Result<(usize, &[u8]), String> {
    let short = || "the view is too short".to_owned();
    let range = usize::try_from(offset).ok().zip(usize::try_from(offset + size).ok());
    let (start, end) = range.ok_or_else(short)?;
    Ok((start, view.get(start..end).ok_or_else(short)?))
}

fn misplaced(id: LogId) -> String {
    format!("found entry {id} in place of the expected entry")
}

fn corruption_fault<F>(segment: &Segment<F>, offset: u64, index: Index, why: &str) -> LogFault {
    let detail = format!("{} offset {offset}: {why}", segment.path);
    LogFault::Damaged { first: index, last: index, detail }
}

/// Reads entries with positioned reads until one is invalid. This fallback keeps a corrupt record
/// from making the rest of its segment unreadable.
fn read_individually<F: DiskFile>(
    run: &Run<F>,
    first: Index,
    entries: &mut Vec<Entry>,
) -> Result<(), LogFault> {
    let segment = &run.segment;
    for (index, (offset, size)) in (first.0..).map(Index).zip(&run.records) {
        let read = || -> Result<Entry, String> {
            let mut record = vec![0; usize::try_from(*size).map_err(|e| e.to_string())?];
            segment.file.read_at(*offset, &mut record).map_err(|e| e.to_string())?;
            let header = Header::parse(&record)?;
            if !header.verifies(segment.header.unique, *offset, &record) {
                return Err("the record does not verify".into());
            }
            let entry = shared_entry(&record.into())?;
            if entry.id.index == index { Ok(entry) } else { Err(misplaced(entry.id)) }
        };
        entries.push(read().map_err(|why| corruption_fault(segment, *offset, index, &why))?);
    }
    Ok(())
}
