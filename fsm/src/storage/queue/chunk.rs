//! The encoding of consecutive rows of the queue. It is the same in the overlay and in the file, and it is frozen.
//!
//! ```text
//! values  of all rows, without separators
//! slots   a u128 for each row: its id, shifted left by 32 bits, plus the offset at which its value ends
//! count   a u32: the number of rows
//! ```
//!
//! Numbers are little-endian. The ids ascend.

use super::Id;
use holdfast_consensus::fault::StoreFault;

const SLOT_BYTES: usize = size_of::<u128>();
const COUNT_BYTES: usize = size_of::<u32>();

/// The size of the pages of chunks. Reading one row reads its whole page, so larger ones slow down reads of the past.
pub(crate) const PAGE_BYTES: usize = 16 << 10;

type Slot = [u8; SLOT_BYTES];

const fn id_in(slot: Slot) -> Id {
    u128::from_le_bytes(slot) >> u32::BITS
}

const fn end_in(slot: Slot) -> usize {
    u32::from_le_bytes([slot[0], slot[1], slot[2], slot[3]]) as usize
}

fn malformed() -> StoreFault {
    StoreFault::Untrusted("a chunk of its revision history is malformed".to_owned())
}

#[derive(Copy, Clone)]
pub(crate) struct Chunk<'a> {
    values: &'a [u8],
    slots: &'a [Slot],
}

impl<'a> Chunk<'a> {
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, StoreFault> {
        Self::parse(bytes).ok_or_else(malformed)
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (rest, count) = bytes.split_last_chunk::<COUNT_BYTES>()?;
        let slot_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(SLOT_BYTES)?;
        let (values, slots) = rest.split_at(rest.len().checked_sub(slot_bytes)?);
        Some(Self { values, slots: slots.as_chunks().0 })
    }

    /// The ids and values of the rows from this id on.
    pub(super) fn rows_from(
        self,
        from: Id,
    ) -> impl Iterator<Item = Result<(Id, &'a [u8]), StoreFault>> {
        let first = self.slots.partition_point(|slot| id_in(*slot) < from);
        (first..self.slots.len()).map(move |at| {
            let start = self.slots[..at].last().map_or(0, |slot| end_in(*slot));
            let value = self.values.get(start..end_in(self.slots[at])).ok_or_else(malformed)?;
            Ok((id_in(self.slots[at]), value))
        })
    }
}

/// A chunk that is being built. Its buffers are reused for the next one.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    values: Vec<u8>,
    slots: Vec<Slot>,
}

impl Packer {
    pub(crate) const EMPTY: Self = Self { values: Vec::new(), slots: Vec::new() };

    /// The size of the rows so far.
    pub(crate) const fn bytes(&self) -> usize {
        self.values.len() + SLOT_BYTES * self.slots.len()
    }

    /// The size of the encoding with one more row, whose value has this length.
    pub(super) const fn encoded_bytes_with(&self, length: usize) -> usize {
        self.bytes() + length + SLOT_BYTES + COUNT_BYTES
    }

    pub(crate) fn chunk(&self) -> Chunk<'_> {
        Chunk { values: &self.values, slots: &self.slots }
    }

    /// Adds a row, and returns its value. `encode` appends that value to its argument.
    pub(crate) fn push(&mut self, id: Id, encode: impl FnOnce(&mut Vec<u8>)) -> &[u8] {
        let start = self.values.len();
        encode(&mut self.values);
        let end = u32::try_from(self.values.len()).expect("a chunk ends after its first large row");
        self.slots.push((id << u32::BITS | u128::from(end)).to_le_bytes());
        &self.values[start..]
    }

    /// Passes the last id and the encoding to `take`, and starts a new chunk. Returns `None` if there is no row.
    pub(crate) fn finish<T>(&mut self, take: impl FnOnce(Id, &[u8]) -> T) -> Option<T> {
        let last = id_in(*self.slots.last()?);
        let count = u32::try_from(self.slots.len()).expect("a chunk ends at the size of a page");
        self.values.extend_from_slice(self.slots.as_flattened());
        self.values.extend_from_slice(&count.to_le_bytes());
        let taken = take(last, &self.values);
        self.values.clear();
        self.slots.clear();
        Some(taken)
    }
}
