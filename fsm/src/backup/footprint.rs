//! Estimates the disk space that a restored state takes, so that a restore can say beforehand whether it fits.

use crate::storage::ROW_BYTES;

const PAGE_BYTES: u64 = 4096;
/// A leaf of redb has a head, and the ends of the key and the value of each row.
const LEAF_HEAD_BYTES: u64 = 4;
const LEAF_ROW_BYTES: u64 = 8;
/// Branch pages and the smallest ballast add this fraction to the leaves.
const OVERHEAD_DIVISOR: u64 = 24;

/// The sizes of the rows of an image. A restore appends them in key order, which fills each leaf before the next.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    image: u64,
    full_leaves: u64,
    /// The content of the leaf that is being filled.
    leaf: u64,
}

/// A leaf with one large row takes a power of two of pages.
fn leaf_pages(content: u64) -> u64 {
    (LEAF_HEAD_BYTES + content).next_power_of_two().max(PAGE_BYTES)
}

impl Footprint {
    /// Adds a row whose full key and value have this many bytes.
    pub(crate) fn add(&mut self, bytes: usize) {
        let bytes = bytes as u64;
        self.image += ROW_BYTES + bytes;
        let row = LEAF_ROW_BYTES + bytes;
        if self.leaf > 0 && LEAF_HEAD_BYTES + self.leaf + row > PAGE_BYTES {
            self.full_leaves += leaf_pages(std::mem::take(&mut self.leaf));
        }
        self.leaf += row;
    }

    /// The size of the image, which is also that of its snapshots.
    #[must_use]
    pub const fn image_bytes(&self) -> u64 {
        self.image
    }

    /// The size of the stores.
    #[must_use]
    pub fn store_bytes(&self) -> u64 {
        let leaves = self.full_leaves + leaf_pages(self.leaf);
        leaves + leaves / OVERHEAD_DIVISOR
    }
}
