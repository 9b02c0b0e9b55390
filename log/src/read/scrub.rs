//! The background scrub rereads and verifies sealed segments. It finds corruption while peers can
//! still repair it, before a failover or restart needs the entry. In a large fleet, scrubs found
//! most latent sector errors (Bairavasundaram et al., SIGMETRICS 2007).
//!
//! A pass verifies both header copies and every record of each segment that is sealed and not
//! compacted when the pass reaches it. Between an invalid record and the next batch, it verifies
//! only entries. It skips the active segment, which the next startup or a later pass verifies.
//!
//! The scrub never writes and has no thread or clock, so the caller sets the pace. It shares only
//! the readers' table with the writer. It references a segment for at most one step. If compaction
//! releases the segment during that step, the file is deleted instead of recycled.
//!
//! It reads from the device, because the page cache would hide corruption until the next boot.

use crate::disk::{Disk, DiskFile};
use crate::format::position::align_up;
use crate::format::record::Header;
use crate::format::segment::{
    Cursor, FIRST_BATCH, HEADER_COPY, HEADER_LEN, Scanner, Segment, SegmentHeader, Step,
};
use crate::read::reader::{Reader, Table};
use crate::state::EntryLocation;
use holdfast_consensus::Index;
use holdfast_consensus::fault::LogFault;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

/// The number of table entries to examine per lock acquisition.
const ENTRIES_PER_LOCK: usize = 4096;

/// A background pass that repeatedly verifies a log's sealed segments in bounded steps.
#[derive(Debug)]
pub struct Scrub<D: Disk> {
    reader: Reader<D>,
    /// The current or last finished segment. Zero at the start of a pass.
    segment: u64,
    stage: Stage,
    /// The segment and offset of each reported finding. Compacted segments are pruned after each
    /// pass.
    reported: BTreeSet<(u64, u64)>,
}

/// The progress within the current segment.
#[derive(Debug)]
enum Stage {
    /// The header is next.
    Header,
    /// The records before the cursor are done.
    Records(Cursor),
    /// Searching for the next batch after an invalid record.
    Resync(Resync),
    Done,
}

/// The state of the search after an invalid record.
#[derive(Debug)]
struct Resync {
    /// The offset of the invalid record.
    start: u64,
    /// Where the search continues. It equals `start` or is aligned to a block.
    from: u64,
    /// Why the record is invalid.
    why: String,
    /// True if the search found corrupt live entries.
    entries: bool,
}

/// What one step of a [`Scrub`] did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Bytes that were verified, or found not to verify.
    pub bytes: u64,
    /// The corrupt positions found.
    pub found: Vec<Finding>,
    /// True if this step finished a pass over all sealed segments (at least one). The next step
    /// starts a new pass.
    pub passed: bool,
}

/// A corrupt position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file, relative to the data directory.
    pub file: String,
    /// Offset in it, in bytes.
    pub offset: u64,
    /// What was found.
    pub why: String,
    /// The first and last live entry that became unreadable. `None` if no entry is affected. There
    /// is then nothing to repair, and the next startup classifies the position.
    pub entries: Option<(Index, Index)>,
    /// False if this scrub reported it in an earlier pass.
    pub news: bool,
}

impl Finding {
    /// Returns the fault that reading the affected entries would give, if there are any. Handle it
    /// like corruption found by a read.
    #[must_use]
    pub fn fault(&self) -> Option<LogFault> {
        let (first, last) = self.entries?;
        let detail = format!("{} offset {}: {}", self.file, self.offset, self.why);
        Some(LogFault::Damaged { first, last, detail })
    }
}

impl<D: Disk> Reader<D> {
    /// A scrub of the log that this reader reads, at the beginning of a pass.
    #[must_use]
    pub fn scrub(&self) -> Scrub<D> {
        let (reader, reported) = (self.clone(), BTreeSet::new());
        Scrub { reader, segment: 0, stage: Stage::Done, reported }
    }
}

impl<D: Disk> Scrub<D> {
    /// Verifies about `max_bytes` more of one segment: at least one record, and always whole
    /// records. It never fails, because unreadable data is reported as a finding.
    pub fn step(&mut self, max_bytes: u64) -> Scrubbed {
        let mut done = Scrubbed::default();
        let Some(segment) = self.sealed() else {
            done.passed = self.segment != 0;
            self.start_pass();
            return done;
        };
        loop {
            let budget = max_bytes.saturating_sub(done.bytes).max(1);
            self.stage = match std::mem::replace(&mut self.stage, Stage::Done) {
                Stage::Header => self.header(&segment, &mut done),
                Stage::Records(cursor) => records(&segment, cursor, budget, &mut done),
                Stage::Resync(search) => self.resync(&segment, search, budget, &mut done),
                Stage::Done => Stage::Done,
            };
            if done.bytes >= max_bytes || matches!(self.stage, Stage::Done) {
                return done;
            }
        }
    }

    /// Returns the segment to verify next. It skips the highest id, which may be the active
    /// segment.
    fn sealed(&mut self) -> Option<Arc<Segment<D::File>>> {
        let from = self.segment + u64::from(matches!(self.stage, Stage::Done));
        let segment = self.with_table(|table| {
            let (newest, _) = table.segments.last_key_value()?;
            let (_, next) = table.segments.range(from.min(*newest)..*newest).next()?;
            Some(Arc::clone(next))
        })?;
        let unique = segment.header.unique;
        if unique != self.segment || matches!(self.stage, Stage::Done) {
            (self.segment, self.stage) = (unique, Stage::Header);
        }
        Some(segment)
    }

    /// Starts a new pass and forgets the findings in compacted segments.
    fn start_pass(&mut self) {
        (self.segment, self.stage) = (0, Stage::Done);
        let oldest = self.with_table(|table| table.segments.keys().next().copied());
        self.reported = self.reported.split_off(&(oldest.unwrap_or(0), 0));
    }

    /// Runs `read` under the table's lock. It must not perform I/O.
    fn with_table<T>(&self, read: impl FnOnce(&Table<D::File>) -> T) -> T {
        read(&self.reader.table.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Verifies both copies of the header, although recovery needs only one.
    fn header(&mut self, segment: &Segment<D::File>, done: &mut Scrubbed) -> Stage {
        for offset in [0, HEADER_COPY] {
            let mut head = [0; HEADER_LEN];
            let why = match segment.file.read_from_device(offset, &mut head) {
                Err(e) => e.to_string(),
                Ok(()) if SegmentHeader::decode(&head) == Ok(segment.header) => continue,
                Ok(()) => "this copy of the segment's header does not verify".to_owned(),
            };
            let finding = self.finding(segment, offset, why, None);
            done.found.push(finding);
        }
        done.bytes += FIRST_BATCH;
        Stage::Records(Cursor::start(&segment.header))
    }

    /// Searches for the next batch after an invalid record, and verifies the entries in between.
    fn resync(
        &mut self,
        segment: &Segment<D::File>,
        mut search: Resync,
        budget: u64,
        done: &mut Scrubbed,
    ) -> Stage {
        let end = segment.published();
        let to = align_up(search.from.saturating_add(budget)).min(end);
        let before = if search.from == search.start { search.start } else { search.from - 1 };
        let cursor = Cursor { offset: before, chain: 0, batch_end: before };
        let mut scanner =
            Scanner::new(&segment.file, segment.header.unique, cursor, to).on_device();
        // Treat a read error as no batch found.
        let next = scanner.resync().unwrap_or(false).then_some(scanner.cursor);
        let upto = next.map_or(to, |cursor| cursor.offset);
        done.bytes += upto.saturating_sub(search.from);
        search.entries |= self.entries(segment, search.from, upto, done);
        search.from = upto;
        if next.is_none() && to < end {
            return Stage::Resync(search);
        }
        // If corrupt entries were reported, only remember this position. It must not appear as a
        // new finding after they are repaired.
        let finding = self.finding(segment, search.start, search.why, None);
        if !search.entries {
            done.found.push(finding);
        }
        next.map_or(Stage::Done, Stage::Records)
    }

    /// Verifies the live entries whose records begin in `from..to`, one by one. True if any of
    /// them does not verify.
    fn entries(
        &mut self,
        segment: &Segment<D::File>,
        from: u64,
        to: u64,
        done: &mut Scrubbed,
    ) -> bool {
        let live = self.live(segment.header.unique, from, to);
        let bad = |(index, at): (Index, EntryLocation)| {
            Some((index, at, entry_error(segment, index, &at)?))
        };
        let mut bad: Vec<_> = live.into_iter().filter_map(bad).collect();
        // Ignore entries that were truncated, repaired or compacted meanwhile.
        self.with_table(|table| bad.retain(|(index, at, _)| table.entry(*index) == Some(at)));
        let any = !bad.is_empty();
        for (index, at, why) in bad {
            let next = self.finding(segment, at.offset, why, Some((index, index)));
            let run = done.found.last_mut().filter(|run| run.news == next.news);
            match run.and_then(|run| run.entries.as_mut()) {
                Some((_, last)) if last.next() == index => *last = index,
                _ => done.found.push(next),
            }
        }
        any
    }

    /// Returns the live entries that start in `from..to` of a segment. This scans the entire table,
    /// but runs only after corruption is found.
    fn live(&self, segment: u64, from: u64, to: u64) -> Vec<(Index, EntryLocation)> {
        let (mut found, mut next) = (Vec::new(), Index(0));
        loop {
            let piece = self.with_table(|table| {
                next = next.max(table.first);
                let piece = table.entries_from(next).take(ENTRIES_PER_LOCK);
                let mut count = 0;
                for (index, at) in (next.0..).map(Index).zip(piece) {
                    count += 1;
                    let here = at.segment == segment && (from..to).contains(&at.offset);
                    if here && !at.is_corrupt() {
                        found.push((index, *at));
                    }
                }
                count
            });
            if piece == 0 {
                return found;
            }
            next = Index(next.0 + piece);
        }
    }

    /// Creates a finding and marks its position as reported.
    fn finding(
        &mut self,
        segment: &Segment<D::File>,
        offset: u64,
        why: String,
        entries: Option<(Index, Index)>,
    ) -> Finding {
        let news = self.reported.insert((segment.header.unique, offset));
        Finding { file: segment.path.clone(), offset, why, entries, news }
    }
}

/// Verifies records from `cursor` on.
fn records<F: DiskFile>(
    segment: &Segment<F>,
    cursor: Cursor,
    budget: u64,
    done: &mut Scrubbed,
) -> Stage {
    let end = segment.published();
    let mut scanner = Scanner::new(&segment.file, segment.header.unique, cursor, end).on_device();
    let next = loop {
        if scanner.cursor.offset - cursor.offset >= budget {
            break Stage::Records(scanner.cursor);
        }
        let at = scanner.cursor;
        let (start, why) = match scanner.step() {
            Ok(Step::Record(_)) => continue,
            Ok(Step::End(_)) => break Stage::Done,
            Ok(Step::Blank(offset)) => (offset, "nothing is there".to_owned()),
            Ok(Step::Bad(offset, why)) => (offset, why),
            Ok(Step::Unchained(offset)) => {
                (offset, "the record does not follow its predecessor".to_owned())
            }
            Err(e) if at.offset == at.batch_end => (align_up(at.offset), e.to_string()),
            Err(e) => (at.offset, e.to_string()),
        };
        break Stage::Resync(Resync { start, from: start, why, entries: false });
    };
    done.bytes += scanner.cursor.offset - cursor.offset;
    next
}

/// Why the record of an entry does not verify, if it does not.
fn entry_error<F: DiskFile>(
    segment: &Segment<F>,
    index: Index,
    at: &EntryLocation,
) -> Option<String> {
    let mut record = vec![0; usize::try_from(at.size).unwrap_or_default()];
    if let Err(e) = segment.file.read_from_device(at.offset, &mut record) {
        return Some(e.to_string());
    }
    let same = |header: Header| {
        header.verifies(segment.header.unique, at.offset, &record)
            && (header.id.term, header.id.index) == (at.term, index)
    };
    let valid = Header::parse(&record).is_ok_and(same);
    (!valid).then(|| "the record does not verify".to_owned())
}

#[cfg(test)]
#[path = "scrub_tests.rs"]
mod tests;
