//! What the store's file is still to be given: a checkpoint that the apply lane does not wait for, and all behind it.
//!
//! Keeps: the file meets the same writes and syncs in the same order as if each had been waited for, so that a crash
//! leaves nothing that it could not have left then. A read sees the file as it will be.

use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Writes are found by the blocks of this length that they touch.
const BLOCK: u64 = 4096;

/// Something to do with the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    Write(u64, Bytes),
    Sync,
}

/// The queue. An operation leaves it when it has succeeded, and never otherwise.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    ops: VecDeque<Op>,
    /// How many have left: the number of the first one.
    done: u64,
    /// The writes, by block and number.
    writes: BTreeMap<(u64, u64), (u64, Bytes)>,
    bytes: usize,
}

fn blocks(offset: u64, length: usize) -> RangeInclusive<u64> {
    offset / BLOCK..=(offset + length.saturating_sub(1) as u64) / BLOCK
}

impl Backlog {
    pub(crate) fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Bytes that wait.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// How many operations were ever done, and how many taken in.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.done, self.done + self.ops.len() as u64)
    }

    pub(crate) fn push(&mut self, op: Op) {
        if let Op::Write(offset, data) = &op {
            let (_, number) = self.counts();
            let places = blocks(*offset, data.len()).map(|block| (block, number));
            self.writes.extend(places.map(|place| (place, (*offset, data.clone()))));
            self.bytes += data.len();
        }
        self.ops.push_back(op);
    }

    pub(crate) fn first(&self) -> Option<Op> {
        self.ops.front().cloned()
    }

    /// The first one has succeeded.
    pub(crate) fn pop(&mut self) {
        let Some(op) = self.ops.pop_front() else { return };
        if let Op::Write(offset, data) = op {
            for block in blocks(offset, data.len()) {
                self.writes.remove(&(block, self.done));
            }
            self.bytes -= data.len();
        }
        self.done += 1;
    }

    /// The writes that may lie over these bytes, the oldest first.
    pub(crate) fn over(&self, offset: u64, length: usize) -> Vec<(u64, Bytes)> {
        let (first, last) = blocks(offset, length).into_inner();
        let found = self.writes.range((first, 0)..=(last, u64::MAX));
        let by_number: BTreeMap<_, _> = found.map(|((_, number), write)| (number, write)).collect();
        by_number.into_values().cloned().collect()
    }
}

/// A file with a backlog.
pub(crate) trait Behind: Debug + Send + Sync {
    /// Does the next operation; true if there may be more.
    fn step(&self) -> bool;
}

/// A store's pending writes and syncs. Call [`Writeback::step`] until it returns false, on a thread
/// that may block.
#[derive(Clone, Debug)]
pub struct Writeback(pub(crate) Arc<dyn Behind>);

impl Writeback {
    /// Performs one write or sync, and returns true if there may be more. The store reports any
    /// failure on its next use.
    #[must_use]
    pub fn step(&self) -> bool {
        self.0.step()
    }

    /// Does all of them.
    pub fn finish(self) {
        while self.step() {}
    }
}

/// Who is told when a store has a [`Writeback`].
pub(crate) type Worker = Arc<dyn Fn(Writeback) + Send + Sync>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_found_in_their_order_until_they_are_done() {
        let write = |offset, length| (offset, Bytes::from(vec![1; length]));
        let (long, short, far) = (write(4000, 5000), write(0, 10), write(3 * BLOCK, 1));
        let mut backlog = Backlog::default();
        backlog.push(Op::Sync);
        for (offset, data) in [long.clone(), short.clone(), far.clone()] {
            backlog.push(Op::Write(offset, data));
        }
        assert_eq!(backlog.over(0, 3 * 4096), [long.clone(), short.clone()]);
        assert_eq!(backlog.over(2 * BLOCK, 4097), [long, far.clone()]);
        backlog.pop();
        backlog.pop();
        assert_eq!(backlog.over(0, 1 << 20), [short, far]);
        assert_eq!((backlog.counts(), backlog.bytes()), ((2, 4), 11));
    }
}
