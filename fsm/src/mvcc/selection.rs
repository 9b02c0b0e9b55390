//! Filters, sorts and limits the records of a range. They may arrive in any order, and only the best so far are kept.

use super::layout::Version;
use super::{KeyValue, Range, RangeResult, Select, SortBy};
use bytes::Bytes;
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
struct Ranked<'a>(KeyValue, &'a Range);

impl Ranked<'_> {
    fn fields(&self) -> Fields<'_> {
        (&self.0.key, self.0.version, self.0.created, self.0.modified, &self.0.value)
    }
}

impl Ord for Ranked<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.1, self.fields(), other.fields())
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
    /// The size of the records in `best`.
    pub(super) bytes: usize,
    count: u64,
    more: bool,
}

impl<'a> Selection<'a> {
    pub(super) const fn new(range: &'a Range) -> Self {
        Self { range, best: BinaryHeap::new(), bytes: 0, count: 0, more: false }
    }

    pub(super) fn offer(&mut self, key: &[u8], mut version: Version<'_>) {
        let range = self.range;
        self.count += 1;
        if range.select == Select::Count
            || !range.modified.contains(&version.id.revision)
            || !range.created.contains(&version.created)
        {
            return;
        }
        if range.limit == Some(self.best.len() as u64) {
            self.more = true;
            let fields = (key, version.number, version.created, version.id.revision, version.value);
            if self.best.peek().is_none_or(|worst| compare(range, fields, worst.fields()).is_gt()) {
                return;
            }
            self.bytes -= self.best.pop().map_or(0, |worst| worst.0.size());
        }
        if range.select == Select::Keys && range.sort_by != SortBy::Value {
            version.value = &[];
        }
        let record = version.to_record(Bytes::copy_from_slice(key));
        self.bytes += record.size();
        self.best.push(Ranked(record, range));
    }

    pub(super) fn finish(self, revision: u64) -> RangeResult {
        let mut records: Vec<_> = self.best.into_sorted_vec().into_iter().map(|it| it.0).collect();
        if self.range.select == Select::Keys {
            records.iter_mut().for_each(|record| record.value = Bytes::new());
        }
        RangeResult { revision, records, more: self.more, count: self.count }
    }
}
