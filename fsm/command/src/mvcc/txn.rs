//! Transactions over ranges of keys. A single read, put or delete is a transaction with one operation.

use super::LeaseId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeEnd {
    /// The range holds only its start.
    Single,
    /// The range is empty unless this key sorts after the start.
    Before(Bytes),
    Unbounded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    pub start: Bytes,
    pub end: RangeEnd,
}

impl KeyRange {
    pub fn single(key: impl Into<Bytes>) -> Self {
        Self { start: key.into(), end: RangeEnd::Single }
    }

    /// All keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start: Bytes = prefix.into();
        let end = match start.iter().rposition(|byte| *byte < u8::MAX) {
            Some(last) => RangeEnd::Before([&start[..last], &[start[last] + 1]].concat().into()),
            None => RangeEnd::Unbounded,
        };
        Self { start: if start.is_empty() { Bytes::from_static(&[0]) } else { start }, end }
    }

    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => *key == *self.start,
            RangeEnd::Before(end) => *key >= *self.start && *key < **end,
            RangeEnd::Unbounded => *key >= *self.start,
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.contains(&self.start)
    }

    /// The size of its bounds, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.start.len() + if let RangeEnd::Before(end) = &self.end { end.len() } else { 0 }
    }
}

/// How a key's field must relate to the operand.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// A field of a key, with the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    Version(i64),
    Created(i64),
    Modified(i64),
    Value(Bytes),
    Lease(LeaseId),
}

/// True if it holds for every key in the range. If there is none, numbers compare as zero and values never match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub keys: KeyRange,
    pub relation: Relation,
    pub operand: Operand,
}

/// Records that are equal in this field are in ascending key order.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortBy {
    Key,
    Version,
    Created,
    Modified,
    Value,
}

/// What a range returns in addition to its count.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Select {
    Records,
    /// Records with empty values.
    Keys,
    Count,
}

/// Reads keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    pub keys: KeyRange,
    /// `None` reads the current state, including earlier writes of the same transaction.
    pub revision: Option<u64>,
    pub limit: Option<u64>,
    pub sort_by: SortBy,
    pub descending: bool,
    pub select: Select,
    /// Only records whose revisions are within these two bounds are returned.
    pub modified: RangeInclusive<u64>,
    pub created: RangeInclusive<u64>,
}

impl Range {
    /// Reads all current records in key order.
    #[must_use]
    pub const fn of(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: None,
            limit: None,
            sort_by: SortBy::Key,
            descending: false,
            select: Select::Records,
            modified: 0..=u64::MAX,
            created: 0..=u64::MAX,
        }
    }
}

/// Writes a key. It must exist if its value or its lease is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: Bytes,
    /// `None` keeps the value.
    pub value: Option<Bytes>,
    /// `None` keeps the key's lease and its own TTL. Anything else ends both.
    pub lease: Option<LeaseId>,
    pub return_previous: bool,
}

impl Put {
    /// Writes a key that does not expire.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: Some(value.into()), lease: Some(0), return_previous: false }
    }
}

/// Deletes keys, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    pub keys: KeyRange,
    pub return_previous: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Range(Range),
    Put(Put),
    Delete(Delete),
    Txn(Txn),
}

/// Runs `success` if all comparisons are true, and `failure` otherwise. All comparisons, including nested ones, see the
/// state before the outermost transaction. The first operation that is rejected rejects all of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compare: Vec<Comparison>,
    pub success: Vec<Op>,
    pub failure: Vec<Op>,
}

impl Txn {
    /// Runs one operation unconditionally.
    #[must_use]
    pub fn of(op: Op) -> Self {
        Self { success: vec![op], ..Self::default() }
    }

    /// The operations of both branches.
    pub fn ops(&self) -> impl Iterator<Item = &Op> {
        self.success.iter().chain(&self.failure)
    }

    /// True if an operation at any level passes the test.
    pub fn any(&self, test: &impl Fn(&Op) -> bool) -> bool {
        self.ops().any(|op| test(op) || matches!(op, Op::Txn(nested) if nested.any(test)))
    }

    /// True if no branch writes, so that it needs no entry.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        !self.any(&|op| matches!(op, Op::Put(_) | Op::Delete(_)))
    }
}
