//! Runs read-only transactions within the memory that the caller has reserved.
//!
//! A transaction in the log must have the same outcome on every release, so it is rejected if its response is too
//! large. A read on a view returns a shorter page instead, and uses the [index](crate::store::index) to skip values.

use super::evaluate::evaluate_read;
use super::layout::{self, Head, Section, Version};
use super::selection::Selection;
use super::source::{Budget, Source};
use super::{
    Abort, KeyRange, Op, Range, RangeResult, ReadLimits, Rejection, Select, SortBy, Txn, TxnResult,
};
use crate::reader::Flow;
use crate::records::TableId;

const BYTES_MAX: usize = ReadLimits::READ_ONLY.bytes;
const TOO_LARGE: Rejection = Rejection::ResponseTooLarge { max: BYTES_MAX };

/// The total [size](super::KeyValue::size) of the records that a read may return.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Room {
    /// The caller can reserve more, up to [`ReadLimits::READ_ONLY`]. Only at that size are pages shortened.
    Reserved(usize),
    /// Pages are shortened to this size, and their `count` is undefined.
    Page(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Queried {
    Done(TxnResult),
    /// The response was not built, because it takes about this many bytes.
    Needs(usize),
}

impl Room {
    pub(crate) const ALL: Self = Self::Reserved(BYTES_MAX);

    fn bytes(self) -> usize {
        let (Self::Reserved(bytes) | Self::Page(bytes)) = self;
        bytes.min(BYTES_MAX)
    }

    fn shortens_pages(self) -> bool {
        matches!(self, Self::Page(_)) || self.bytes() == BYTES_MAX
    }

    /// True if reading this range visits keys whose values it does not need.
    pub(crate) fn skips_values(self, range: &Range) -> bool {
        let is_partial = range.limit.is_some() || range.select != Select::Records;
        matches!(self, Self::Reserved(_)) && is_partial && range.sort_by != SortBy::Value
    }
}

/// The operations of all branches and levels, except the nested transactions themselves.
#[must_use]
pub fn operations(txn: &Txn) -> Vec<&Op> {
    let mut all = Vec::new();
    for op in txn.ops() {
        match op {
            Op::Txn(nested) => all.extend(operations(nested)),
            other => all.push(other),
        }
    }
    all
}

/// Runs a valid read-only transaction.
pub(crate) fn query(
    source: Source<'_>,
    head: Head,
    txn: &Txn,
    room: Room,
) -> Result<Queried, Abort> {
    let run = |page_max| {
        let mut response = Response { room, page_max, bytes: 0 };
        let result = evaluate_read(source, head, txn, &mut response)?;
        let fits = response.bytes <= room.bytes();
        Ok(if fits { Queried::Done(result) } else { Queried::Needs(response.bytes) })
    };
    let has_limit = || txn.any(&|op| matches!(op, Op::Range(range) if range.limit.is_some()));
    match run(BYTES_MAX) {
        Err(Abort::Rejected(TOO_LARGE)) if has_limit() => match room.shortens_pages() {
            // The first pages have left no room for the other ranges.
            true => run(BYTES_MAX / operations(txn).len()),
            false => Ok(Queried::Needs(BYTES_MAX)),
        },
        outcome => outcome,
    }
}

/// Estimates the size of the records that a transaction in the log returns, whichever branches it takes.
pub(crate) fn estimate(source: Source<'_>, reads: &[Range]) -> Result<usize, Abort> {
    let ReadLimits { rows, bytes } = ReadLimits::WRITING;
    let mut response = Response { room: Room::Reserved(0), page_max: 0, bytes: 0 };
    let mut budget = Budget { used: 0, max: rows };
    for range in reads {
        let read = Abort::split(response.range(source, (range, None), &mut budget))?;
        if read.is_err() || response.bytes > bytes {
            return Ok(bytes);
        }
    }
    Ok(response.bytes)
}

/// The memory of a response that is being built.
pub(super) struct Response {
    room: Room,
    /// The size of a page of one range with a limit.
    page_max: usize,
    /// The bytes that the ranges so far need. Once this exceeds `room`, further ranges are only
    /// measured.
    bytes: usize,
}

impl Response {
    /// Reads a range as it was at `past`. The caller sets the revision of the result.
    pub(super) fn range(
        &mut self,
        source: Source<'_>,
        (range, past): (&Range, Option<u64>),
        budget: &mut Budget,
    ) -> Result<RangeResult, Abort> {
        let left = self.room.bytes().saturating_sub(self.bytes);
        let is_page = range.limit.is_some() && self.room.shortens_pages();
        let selection = Selection::new(range, if is_page { left.min(self.page_max) } else { left });
        let mut scan = Scan { source, range, past, room: self.room, budget, selection };
        scan.current_keys()?;
        scan.deleted_keys()?;
        let Scan { selection, .. } = scan;
        self.bytes += if is_page { selection.bytes } else { selection.unshortened_bytes() };
        if self.bytes > BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        if self.bytes > self.room.bytes() {
            return Ok(RangeResult::default());
        }
        Ok(selection.finish(0, |key| source.value(key))?)
    }
}

/// Offers the keys of one range to its selection.
struct Scan<'a> {
    source: Source<'a>,
    range: &'a Range,
    past: Option<u64>,
    room: Room,
    budget: &'a mut Budget,
    selection: Selection<'a>,
}

impl Scan<'_> {
    fn current_keys(&mut self) -> Result<(), Abort> {
        let (source, range) = (self.source, self.range);
        let mut unindexed: Option<KeyRange> = Some(range.keys.clone());
        if self.room.skips_values(range)
            && let Some((runs, rest)) = source.reader.index.lookup(&range.keys)
        {
            let mut only_counts = range.select == Select::Count;
            for run in runs {
                if let Some(keys) = only_counts.then(|| run.count_at(self.past)).flatten() {
                    self.budget.spend_rows(keys)?;
                    self.selection.count += keys as u64;
                    continue;
                }
                for (key, current, omitted) in run.summaries() {
                    self.budget.spend(&[])?;
                    self.visit(key, current, omitted)?;
                    only_counts = only_counts || self.selection.is_complete_at(key);
                }
            }
            unindexed = rest;
        }
        let Some(keys) = unindexed else { return Ok(()) };
        source.visible(&[TableId::Kv as u8], &keys, |key, row| {
            self.budget.spend(row)?;
            self.visit(key, Version::decode(row)?, 0)?;
            Ok(self.flow_after(key))
        })
    }

    fn deleted_keys(&mut self) -> Result<(), Abort> {
        let (source, range, Some(past)) = (self.source, self.range, self.past) else {
            return Ok(());
        };
        source.visible(&Section::Deleted.prefix(), &range.keys, |key, marker| {
            self.budget.spend(marker)?;
            self.undo(layout::decode(marker)?, past)?;
            Ok(self.flow_after(key))
        })
    }

    /// `omitted` is the length of the value if `current` lacks it.
    fn visit(&mut self, key: &[u8], current: Version<'_>, omitted: usize) -> Result<(), Abort> {
        match self.past.filter(|past| *past < current.id.revision) {
            None => self.selection.offer(key, current, omitted),
            // The key existed then, which is all that the count needs.
            Some(past) if current.created <= past && self.selection.excludes(key) => {
                self.selection.skip(key, current.value.len() + omitted);
            }
            Some(past) => self.undo(current.id, past)?,
        }
        match self.range.limit.is_none() && self.selection.unshortened_bytes() > BYTES_MAX {
            true => Err(TOO_LARGE.into()),
            false => Ok(()),
        }
    }

    fn undo(&mut self, last: layout::ChangeId, past: u64) -> Result<(), Abort> {
        self.source.undo(last, past, self.budget, &mut |key, version| {
            self.selection.offer(key, version, 0);
            Ok(())
        })
    }

    /// A page that needs no count ends its scan as soon as it is full.
    fn flow_after(&self, key: &[u8]) -> Flow {
        let stops = matches!(self.room, Room::Page(_)) && !self.range.descending;
        if stops && self.selection.excludes(key) { Flow::Stop } else { Flow::Continue }
    }
}
