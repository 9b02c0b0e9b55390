//! Step 2: find the segments that make up the log.
//!
//! Each header refers to the previous segment and repeats part of that segment's header. Recovery
//! can therefore follow the chain past an invalid header or a missing file.

use crate::disk::DiskFile;
use crate::fault::{fence_reason, read_fault};
use crate::format::position::Position;
use crate::format::segment::{Cursor, Previous, Record, Scanner, SegmentHeader};
use crate::options::LogOptions;
use crate::recovery::inventory::{Inventory, SegmentFile};
use crate::recovery::rules::{
    self, Age, HasRecords, HeaderState, KnownSynced, Length, Row, SegmentFacts, SegmentVerdict,
    TailCopy,
};
use holdfast_consensus::LogId;
use holdfast_consensus::fault::LogFault;

/// A corrupt byte range, as reported to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Corruption {
    pub(crate) row: &'static str,
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The entry's id and CRC, if the side index lists it.
    pub(crate) entry: Option<(LogId, u32)>,
    pub(crate) why: String,
}

/// A segment of the chain.
#[derive(Debug)]
pub(crate) struct Link {
    /// Its header, or the fields that the next segment repeats.
    pub(crate) header: SegmentHeader,
    pub(crate) header_state: HeaderState,
    /// The name of the segment rule that applied.
    pub(crate) row: &'static str,
    /// The path of its file, which may be missing.
    pub(crate) path: String,
    /// The records to replay, in order. Corrupt records appear as placeholders.
    pub(crate) records: Vec<Record>,
    /// The end of its content, aligned to a block.
    pub(crate) end: u64,
    pub(crate) corruption: Vec<Corruption>,
}

impl Link {
    fn new(
        header: SegmentHeader,
        header_state: HeaderState,
        row: &'static str,
        path: String,
    ) -> Self {
        let end = crate::format::segment::FIRST_BATCH;
        Self { header, header_state, row, path, records: Vec::new(), end, corruption: Vec::new() }
    }

    /// True if both header copies and all records are valid.
    pub(crate) fn is_intact(&self) -> bool {
        self.corruption.is_empty() && self.header_state == HeaderState::BothValid
    }
}

/// The segments of the log.
#[derive(Debug, Default)]
pub(crate) struct Chain {
    /// Oldest first.
    pub(crate) links: Vec<Link>,
    /// The ids of empty segments after the last link.
    unwritten: Vec<u64>,
    /// The reason to fence the member, if a segment rule requires it.
    pub(crate) fenced: Option<String>,
}

impl Chain {
    /// Builds the chain backwards from the newest segment whose id is less than `below`.
    pub(crate) fn below<F: DiskFile>(files: &Inventory<F>, below: u64) -> Result<Self, LogFault> {
        let mut chain = Self::default();
        // The marker may be stale, but only a segment with a header can have succeeded the one that it names.
        let mut from_marked = files.segments.range(files.newest..);
        let is_present = from_marked.any(|(id, file)| *id == files.newest || file.header.is_ok());
        if files.newest > 0 && !is_present {
            let row = rules::for_segment(facts(HeaderState::NoFile, Age::Newest, Length::Full));
            let why = format!("the newest segment, {}, is missing: {}", files.newest, row.why);
            chain.fence(fence_reason(crate::format::position::LOG_DIR, 0, row.name, &why));
        }
        for (unique, loaded) in files.segments.range(..below).rev() {
            // The marker is written after the header is synced, so this segment was never blank.
            let known_synced = match loaded.header_state {
                HeaderState::Zero if *unique == files.newest => KnownSynced::Yes,
                _ => KnownSynced::No,
            };
            let row = rule_for_newest(*unique, loaded, known_synced)?;
            match row.verdict {
                SegmentVerdict::RemoveEmpty => chain.unwritten.push(*unique),
                SegmentVerdict::Read | SegmentVerdict::ReadWithOneHeader => {}
                _ => chain.fence(fence_reason(&loaded.path, 0, row.name, row.why)),
            }
            if let Ok(header) = &loaded.header {
                let path = loaded.path.clone();
                chain.links.push(Link::new(*header, loaded.header_state, row.name, path));
                break;
            }
        }
        if chain.links.is_empty() {
            return match files.segments.values().next() {
                Some(loaded) => {
                    let none =
                        || fence_reason(&loaded.path, 0, "S9", "no segment of the log can be used");
                    Err(LogFault::Fenced { why: chain.fenced.unwrap_or_else(none) })
                }
                None => {
                    chain.fenced.map_or(Ok(Self::default()), |why| Err(LogFault::Fenced { why }))
                }
            };
        }
        loop {
            match chain.predecessor(files) {
                Ok(Some(link)) => chain.links.push(link),
                Ok(None) => break,
                Err(why) => {
                    chain.fence(why);
                    break;
                }
            }
        }
        chain.links.reverse();
        Ok(chain)
    }

    fn fence(&mut self, why: String) {
        self.fenced.get_or_insert(why);
    }

    /// Returns the predecessor of the most recently added link. An error is a reason to fence.
    fn predecessor<F: DiskFile>(&self, files: &Inventory<F>) -> Result<Option<Link>, String> {
        let Some(successor) = self.links.last() else { return Ok(None) };
        let (unique, end) = (successor.header.join.unique, successor.header.join.end);
        if unique == 0 {
            return Ok(None);
        }
        if unique >= successor.header.unique {
            return Err(fence_reason(&successor.path, 0, "S8", "it follows a later segment"));
        }
        let Some(loaded) = files.segments.get(&unique) else {
            // Compaction removes segments oldest first and syncs the directory after each. If no
            // older segment exists, the missing one was compacted.
            if files.segments.range(..unique).next_back().is_none() {
                return Ok(None);
            }
            let row = rules::for_segment(facts(HeaderState::NoFile, Age::Older, Length::Full));
            let header = header_from_successor(successor, unique, end, row.name)?;
            let path = crate::format::position::segment_name(header.first, unique).path();
            return Ok(Some(Link::new(header, HeaderState::NoFile, row.name, path)));
        };
        let row = rules::for_segment(facts(loaded.header_state, Age::Older, length(loaded)));
        let header = match (&loaded.header, row.verdict) {
            (Ok(header), SegmentVerdict::Read | SegmentVerdict::ReadWithOneHeader) => *header,
            (_, SegmentVerdict::ReadViaSuccessor) => {
                header_from_successor(successor, unique, end, row.name)?
            }
            _ => return Err(fence_reason(&loaded.path, 0, row.name, row.why)),
        };
        Ok(Some(Link::new(header, loaded.header_state, row.name, loaded.path.clone())))
    }

    /// Rechecks the segments that looked empty, now that D is known. Returns a reason to fence if
    /// one of them contained synced data.
    pub(crate) fn check_unwritten<F: DiskFile>(
        &self,
        files: &Inventory<F>,
        durable: Position,
    ) -> Result<Option<String>, LogFault> {
        for unique in &self.unwritten {
            let Some(loaded) = files.segments.get(unique) else { continue };
            if durable.segment >= *unique {
                let row = rule_for_newest(*unique, loaded, KnownSynced::Yes)?;
                return Ok(Some(fence_reason(&loaded.path, 0, row.name, row.why)));
            }
        }
        Ok(None)
    }
}

fn facts(header_state: HeaderState, age: Age, length: Length) -> SegmentFacts {
    let (has_records, known_synced, tail_copy) =
        (HasRecords::No, KnownSynced::Yes, TailCopy::Complete);
    SegmentFacts { header_state, age, has_records, known_synced, length, tail_copy }
}

/// A segment is preallocated before its header is written, so a short file has lost data.
fn length<F>(loaded: &SegmentFile<F>) -> Length {
    let expected = loaded.header.as_ref().map_or(LogOptions::SEGMENT_MIN, |header| header.bytes);
    if loaded.bytes < expected { Length::Short } else { Length::Full }
}

/// Returns the rule for the newest existing segment file.
fn rule_for_newest<F: DiskFile>(
    unique: u64,
    loaded: &SegmentFile<F>,
    known_synced: KnownSynced,
) -> Result<&'static Row<SegmentVerdict, 6>, LogFault> {
    let mut has_records = HasRecords::Yes;
    if loaded.header.is_err() {
        let start = Cursor { offset: 0, chain: 0, batch_end: 0 };
        let mut scanner = Scanner::new(&loaded.file, unique, start, loaded.bytes);
        if !scanner.resync().map_err(|e| read_fault("read a segment", &e))? {
            has_records = HasRecords::No;
        }
    }
    let facts = facts(loaded.header_state, Age::Newest, length(loaded));
    Ok(rules::for_segment(SegmentFacts { has_records, known_synced, ..facts }))
}

/// Reconstructs a segment's header from the fields that its successor repeats.
fn header_from_successor(
    successor: &Link,
    unique: u64,
    end: u64,
    row: &str,
) -> Result<SegmentHeader, String> {
    let Previous { first, prev, join } = successor.header.previous;
    if first.0 == 0 {
        let why = format!(
            "the previous segment, {unique}, cannot be read, and this header does not record \
             where it started"
        );
        return Err(fence_reason(&successor.path, 0, row, &why));
    }
    let owner = successor.header.owner;
    Ok(SegmentHeader { unique, owner, first, prev, join, bytes: end, ..SegmentHeader::default() })
}
