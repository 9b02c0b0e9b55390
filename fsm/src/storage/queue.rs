//! The rows of the revision history, which are written once, in order, and removed from the front.
//!
//! A row of the map costs a search in each layer and in the file, and the same again when it is removed. The rows of the
//! *queue* are therefore packed into [chunks](chunk). A transaction adds each of its chunks to the overlay as one row,
//! and a checkpoint repacks them into [a table of their own](table). A removal only advances the [`Extent`].
//!
//! Readers see the queue's rows under their keys, among those of the map. The digest and the snapshots therefore do not
//! depend on where a row is. Changes that a release before 0.2.0 has stored remain rows of the map, until they are trimmed
//! or a compaction copies them.
//!
//! Invariants:
//! - The queue of a state has the rows within its extent, first from the file's chunks and then from the overlay's.
//! - The extent is staged with the header, so a durable commit has the extent of its entry and exactly the chunks up to it.

pub(super) mod chunk;
pub(super) mod table;

use super::draft::Draft;
use super::overlay::{CHUNKS, NOTES, Order, Row, merged};
use super::reader::{Flow, State};
use super::scanned;
use bytes::{Buf, BufMut};
use chunk::Chunk;
use holdfast_consensus::fault::StoreFault;
use std::ops::Range;

/// The start of the full key of each row. The rest is its [`Id`].
pub(crate) const PREFIX: &[u8] = b"\x05_holdfast/mvcc/change/";
const ID_BYTES: usize = 12;
const KEY_BYTES: usize = PREFIX.len() + ID_BYTES;

/// The last twelve bytes of a key, as a big-endian number.
pub(crate) type Id = u128;
pub(crate) type Key = [u8; KEY_BYTES];

/// Larger than every id.
pub(super) const END: Id = 1 << (8 * ID_BYTES);

pub(crate) fn key_of(id: Id) -> Key {
    let mut key = [0; KEY_BYTES];
    key[..PREFIX.len()].copy_from_slice(PREFIX);
    key[PREFIX.len()..].copy_from_slice(&id.to_be_bytes()[size_of::<Id>() - ID_BYTES..]);
    key
}

/// The id in a key, if it has the shape of the queue's keys.
pub(super) fn id_of(key: &[u8]) -> Option<Id> {
    (key.len() == KEY_BYTES && key.starts_with(PREFIX)).then(|| lower_bound(key))
}

/// The id of a row that belongs in the queue.
///
/// While history is off, a client can write a key of the same shape, and later change or delete it. Its row starts with
/// the index of its entry, whereas that of a change starts with zero.
pub(super) fn id_of_row(key: &[u8], value: &[u8]) -> Option<Id> {
    id_of(key).filter(|_| value.starts_with(&[0; 8]))
}

/// The smallest id whose key does not sort before this one.
pub(super) fn lower_bound(key: &[u8]) -> Id {
    let Some(rest) = key.strip_prefix(PREFIX) else { return if key < PREFIX { 0 } else { END } };
    let known = &rest[..rest.len().min(ID_BYTES)];
    let mut id = [0; size_of::<Id>()];
    id[size_of::<Id>() - ID_BYTES..][..known.len()].copy_from_slice(known);
    Id::from_be_bytes(id) + Id::from(rest.len() > ID_BYTES)
}

/// The overlay's key for the chunk that ends with this id.
pub(super) fn chunk_key(last: Id) -> [u8; 1 + size_of::<Id>()] {
    let mut key = [CHUNKS; 1 + size_of::<Id>()];
    key[1..].copy_from_slice(&last.to_be_bytes());
    key
}

/// The bounds and the size of the queue.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The rows before this id have been removed.
    pub(super) front: Id,
    /// The id after that of the last row that was appended.
    pub(super) end: Id,
    pub(crate) rows: u64,
    /// The size of their keys and values.
    pub(crate) bytes: u64,
}

impl Extent {
    /// The key of its row in the overlay. It sorts before the chunks.
    const KEY: [u8; 1] = [CHUNKS];

    /// False if no row was ever appended. The file then has none of the queue's tables.
    pub(super) const fn is_used(&self) -> bool {
        self.end > 0
    }

    pub(super) const fn contains(&self, id: Id) -> bool {
        self.front <= id && id < self.end
    }

    /// Counts a new last row whose value has this length.
    pub(super) const fn push(&mut self, id: Id, length: usize) {
        if self.rows == 0 {
            self.front = id;
        }
        self.end = id + 1;
        self.rows += 1;
        self.bytes += (KEY_BYTES + length) as u64;
    }

    /// The extent without its first row, whose key and value have this size. `None` if it has no such row.
    pub(super) fn without_first(self, id: Id, bytes: u64) -> Option<Self> {
        let rows = self.rows.checked_sub(1)?;
        Some(Self { front: id + 1, rows, bytes: self.bytes.checked_sub(bytes)?, ..self })
    }

    /// Its row has the four fields in order, in little-endian.
    pub(super) fn row(&self) -> Row {
        let mut value = Vec::new();
        value.put_u128_le(self.front);
        value.put_u128_le(self.end);
        value.put_u64_le(self.rows);
        value.put_u64_le(self.bytes);
        Row::new(&Self::KEY, Some(&value))
    }

    fn decode(mut value: &[u8]) -> Option<Self> {
        let extent = Self {
            front: value.try_get_u128_le().ok()?,
            end: value.try_get_u128_le().ok()?,
            rows: value.try_get_u64_le().ok()?,
            bytes: value.try_get_u64_le().ok()?,
        };
        (value.is_empty() && extent.front <= extent.end && extent.end <= END).then_some(extent)
    }
}

impl<M> State<M> {
    /// The extent after the changes of `newer`.
    pub(super) fn extent_with(&self, newer: &Draft) -> Extent {
        newer.extent().unwrap_or(self.queue)
    }

    /// Visits the chunks in order, from the first one that does not end before this id.
    fn chunks(
        &self,
        newer: &Draft,
        from: Id,
        mut visit: impl FnMut(Chunk<'_>) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        if let Some(stored) = &self.base.chunks
            && stored.visit_from(from, &mut visit)? == Flow::Stop
        {
            return Ok(());
        }
        let layers = [newer.layer(), &self.active, &self.frozen];
        for row in merged(layers, (&chunk_key(from), &[NOTES]), Order::Ascending) {
            if visit(Chunk::decode(row.value().unwrap_or_default())?)? == Flow::Stop {
                return Ok(());
            }
        }
        visit(newer.open_chunk()).map(drop)
    }

    /// Passes the value of the row with this id to `take`. The id must be within the extent.
    pub(super) fn with_queued<T>(
        &self,
        newer: &Draft,
        id: Id,
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        let mut take = Some(take);
        let mut taken = None;
        self.chunks(newer, id, |chunk| {
            let row = chunk.rows_from(id).next().transpose()?;
            let value = row.filter(|(found, _)| *found == id).map(|(_, value)| value);
            taken = take.take().zip(value).map(|(take, value)| take(value));
            Ok(Flow::Stop)
        })?;
        Ok(taken)
    }

    /// Visits the rows with these ids, which must be within the extent. Returns [`Flow::Stop`] if `visit` has stopped.
    pub(super) fn scan_queue(
        &self,
        newer: &Draft,
        ids: Range<Id>,
        visit: &mut impl FnMut(&[u8], &[u8]) -> Result<Flow, StoreFault>,
    ) -> Result<Flow, StoreFault> {
        let mut flow = Flow::Continue;
        self.chunks(newer, ids.start, |chunk| {
            for row in chunk.rows_from(ids.start) {
                let (id, value) = row?;
                if id >= ids.end {
                    return Ok(Flow::Stop);
                }
                scanned::count_row();
                flow = visit(&key_of(id), value)?;
                if flow == Flow::Stop {
                    break;
                }
            }
            Ok(flow)
        })?;
        Ok(flow)
    }
}

#[cfg(test)]
mod tests;
