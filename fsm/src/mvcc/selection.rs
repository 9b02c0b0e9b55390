//! Filters, sorts and limits the records of a range. They may arrive in any order, and only the best so far are kept.

use super::layout::Version;
use super::{KeyValue, Range, RangeResult, Select, SortBy};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The fields that a record can be sorted by: key, version, created, modified and value.
type Fields<'a> = (&'a [u8], u64, u64, u64, &'a [u8]);

fn compare(range: &Range, a: Fields<'_>, b: Fields<'_>) -> Ordering {
    let order = match range.sort_by {
        SortBy::Key => a.0.cmp(b.0),
        SortBy::Version => a.1.cmp(&b.1),
        SortBy::Created => a.2.cmp(&b.2),
        SortBy::Modified => a.3.cmp(&b.3),
        SortBy::Value => a.4.cmp(b.4),
    };
    (if range.descending { order.reverse() } else { order }).then_with(|| a.0.cmp(b.0))
}

/// A record in the order that a request asks for.
#[derive(PartialEq, Eq)]
struct Ranked<'a> {
    record: KeyValue,
    /// The length of the value, if it has not been read yet.
    omitted: usize,
    range: &'a Range,
}

impl Ranked<'_> {
    fn fields(&self) -> Fields<'_> {
        let KeyValue { key, value, created, modified, version, .. } = &self.record;
        (key, *version, *created, *modified, value)
    }

    fn size(&self) -> usize {
        self.record.size() + self.omitted
    }
}

impl Ord for Ranked<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.range, self.fields(), other.fields())
    }
}

impl PartialOrd for Ranked<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

pub(super) struct Selection<'a> {
    range: &'a Range,
    best: BinaryHeap<Ranked<'a>>,
    /// The size of the records in `best`, with their omitted values.
    pub(super) bytes: usize,
    /// `bytes` exceeds this only for a single record.
    max_bytes: usize,
    /// The best record that did not fit into `max_bytes`. A page has no gaps, so it ends before this one.
    overflow: Option<Ranked<'a>>,
    /// The number, the total size and the largest size of the records that passed the filters.
    matched: u64,
    matched_bytes: usize,
    largest: usize,
    pub(super) count: u64,
    more: bool,
}

impl<'a> Selection<'a> {
    pub(super) fn new(range: &'a Range, max_bytes: usize) -> Self {
        let (best, overflow, more) = (BinaryHeap::new(), None, false);
        let (bytes, matched, matched_bytes, largest, count) = (0, 0, 0, 0, 0);
        Self {
            range,
            best,
            bytes,
            max_bytes,
            overflow,
            matched,
            matched_bytes,
            largest,
            count,
            more,
        }
    }

    /// `omitted` is the length of the value if `version` lacks it. It must be zero if the records are sorted by value.
    pub(super) fn offer(&mut self, key: &[u8], mut version: Version<'_>, mut omitted: usize) {
        let range = self.range;
        self.count += 1;
        if range.select == Select::Count
            || !range.modified.contains(&version.id.revision)
            || !range.created.contains(&version.created)
        {
            return;
        }
        if !self.keeps_values() {
            (version.value, omitted) = (&[], 0);
        }
        self.measure(key, version.value.len() + omitted);
        self.more |= self.is_full();
        let fields = (key, version.number, version.created, version.id.revision, version.value);
        if self.is_after_page(fields) {
            return;
        }
        if self.is_full() {
            self.bytes -= self.best.pop().map_or(0, |worst| worst.size());
        }
        let record =
            Ranked { record: version.to_record(Bytes::copy_from_slice(key)), omitted, range };
        self.bytes += record.size();
        self.best.push(record);
        while self.bytes > self.max_bytes && self.best.len() > 1 {
            self.overflow = self.best.pop();
            self.bytes -= self.overflow.as_ref().map_or(0, Ranked::size);
            self.more = true;
        }
    }

    /// True if this key affects only the count, whatever its record is.
    pub(super) fn excludes(&self, key: &[u8]) -> bool {
        let Range { select, limit, sort_by, .. } = *self.range;
        let is_decided = limit.is_some() && sort_by == SortBy::Key && self.more;
        select == Select::Count || is_decided && self.is_after_page((key, 0, 0, 0, &[]))
    }

    /// True if this key and all larger ones affect only the count, and enough records were measured to size the page.
    pub(super) fn is_complete_at(&self, key: &[u8]) -> bool {
        let is_measured = self.range.limit.is_some_and(|limit| self.matched >= limit);
        is_measured && !self.range.descending && self.excludes(key)
    }

    /// Counts a key that it [excludes](Self::excludes). `length` estimates that of its value.
    pub(super) fn skip(&mut self, key: &[u8], length: usize) {
        self.count += 1;
        self.measure(key, if self.keeps_values() { length } else { 0 });
    }

    fn keeps_values(&self) -> bool {
        self.range.select == Select::Records || self.range.sort_by == SortBy::Value
    }

    fn measure(&mut self, key: &[u8], length: usize) {
        let size = KeyValue::default().size() + key.len() + length;
        self.matched += 1;
        self.matched_bytes += size;
        self.largest = self.largest.max(size);
    }

    fn is_full(&self) -> bool {
        self.range.limit == Some(self.best.len() as u64)
    }

    fn is_after_page(&self, fields: Fields<'_>) -> bool {
        let is_after = |last: &Ranked<'_>| compare(self.range, fields, last.fields()).is_ge();
        match self.is_full() {
            true => self.best.peek().is_none_or(is_after),
            false => self.overflow.as_ref().is_some_and(is_after),
        }
    }

    /// The size that the result would have without `max_bytes`. It is an estimate if that has shortened a page.
    pub(super) fn unshortened_bytes(&self) -> usize {
        let Some(overflow) = self.overflow.as_ref().filter(|_| !self.is_full()) else {
            return self.bytes;
        };
        let limit = self.range.limit.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
        self.matched_bytes.min(self.largest.saturating_mul(limit)).max(self.bytes + overflow.size())
    }

    /// `load` returns the omitted value of a key.
    pub(super) fn finish(
        self,
        revision: u64,
        load: impl Fn(&[u8]) -> Result<Bytes, StoreFault>,
    ) -> Result<RangeResult, StoreFault> {
        let complete = |Ranked { mut record, omitted, range }: Ranked<'_>| {
            if range.select == Select::Keys {
                record.value = Bytes::new();
            } else if omitted > 0 {
                record.value = load(&record.key)?;
            }
            Ok(record)
        };
        let records = self.best.into_sorted_vec().into_iter().map(complete);
        let records = records.collect::<Result<_, StoreFault>>()?;
        Ok(RangeResult { revision, records, more: self.more, count: self.count })
    }
}
