//! A checksum in memory for each block of the store's file, because redb verifies none of its own on ordinary reads.
//!
//! Invariant: a page that is read has the content that it had when the file was verified, or that was written since.
//!
//! The checksums take 1 MiB of memory per GiB of the file. A scrub reads the file from the device,
//! past redb's cache and the kernel's, and compares each block with its checksum. It runs every
//! hour. With snapshots on demand, it also runs whenever the applied entries are as large as the
//! state or the log's share. So it finds a flipped bit while the peers are still intact.

use super::unreadable;
use holdfast_log::disk::DiskFile;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// redb reads and writes whole blocks, except in the first one. That holds its header, which it verifies itself.
pub(crate) const BLOCK: usize = 4096;
/// The file is scanned in pieces of this many blocks.
const PIECE: usize = 64;
const UNKNOWN: u32 = 0;

/// A clone shares the checksums.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checksums(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    /// The content of the first block, which identifies the last commit.
    first_block: Vec<u8>,
    /// A block that was neither scanned nor written has [`UNKNOWN`].
    blocks: Vec<u32>,
    /// The blocks that were read or written since the file was opened. The checksum of any other is from a summary, and a
    /// checkpoint that did not finish may have overwritten a free block since.
    is_confirmed: Vec<bool>,
}

impl Table {
    fn confirm(&mut self, block: usize) {
        self.is_confirmed.resize(self.is_confirmed.len().max(block + 1), false);
        self.is_confirmed[block] = true;
    }

    fn differs(&self, block: usize, found: u32) -> bool {
        self.blocks.get(block).is_some_and(|it| ![UNKNOWN, found].contains(it))
    }
}

fn mismatch(block: usize) -> io::Error {
    let why = format!("the block at offset {} does not match its checksum", block * BLOCK);
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn block_at(offset: u64) -> usize {
    usize::try_from(offset / BLOCK as u64).unwrap_or(usize::MAX)
}

/// The number and the checksum of each block in `data`, which starts at `offset`.
fn blocks(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, u32)> {
    (block_at(offset)..).zip(data.chunks(BLOCK).map(crc32c::crc32c)).filter(|it| it.0 > 0)
}

impl Checksums {
    /// Reads the whole file in order. That also brings it into the kernel's cache for the verification that follows.
    pub(crate) fn of(file: &dyn DiskFile) -> io::Result<Self> {
        let (checksums, len, mut piece) = (Self::default(), file.len()?, vec![0; PIECE * BLOCK]);
        for offset in (0..len).step_by(piece.len()) {
            piece.truncate(usize::try_from(len - offset).unwrap_or(usize::MAX));
            file.read_at(offset, &mut piece).map_err(unreadable)?;
            checksums.record(offset, &piece);
        }
        Ok(checksums)
    }

    /// The inverse of [`Self::encode`].
    pub(crate) fn decode(first_block: Vec<u8>, checksums: &[u8]) -> Self {
        let blocks = checksums.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
        Self(Arc::new(Mutex::new(Table { first_block, blocks, is_confirmed: Vec::new() })))
    }

    /// Returns the first block, and the checksums in little-endian order.
    pub(crate) fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        let table = self.lock();
        let checksums = Vec::from_iter(table.blocks.iter().copied().map(u32::to_le_bytes));
        (table.first_block.clone(), checksums.into_flattened())
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, offset: u64, data: &[u8]) {
        if offset == 0 {
            let first_block = &mut self.lock().first_block;
            let len = data.len().min(BLOCK);
            first_block.resize(BLOCK, 0);
            first_block[..len].copy_from_slice(&data[..len]);
        }
        for (block, checksum) in blocks(offset, data) {
            let mut table = self.lock();
            let all = &mut table.blocks;
            all.resize(all.len().max(block + 1), UNKNOWN);
            all[block] = checksum;
            table.confirm(block);
        }
    }

    pub(super) fn truncate(&self, len: u64) {
        self.lock().blocks.truncate(block_at(len));
    }

    /// Verifies what redb has read.
    pub(super) fn verify(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        for (block, found) in blocks(offset, data) {
            let mut table = self.lock();
            if table.differs(block, found) {
                return Err(mismatch(block));
            }
            table.confirm(block);
        }
        Ok(())
    }

    /// Verifies a part of the file that may contain free blocks.
    pub(super) fn verify_confirmed(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let is_corrupt = |(block, found): &(usize, u32)| {
            let table = self.lock();
            table.is_confirmed.get(*block) == Some(&true) && table.differs(*block, *found)
        };
        blocks(offset, data).find(is_corrupt).map_or(Ok(()), |(block, _)| Err(mismatch(block)))
    }

    /// Punches a hole for each piece of zeros. A checksum is no proof of that, so the piece is read too.
    pub(super) fn punch_zeros(&self, file: &dyn DiskFile) -> io::Result<()> {
        let zeros = vec![0; PIECE * BLOCK];
        let mut piece = zeros.clone();
        let blank = [UNKNOWN, crc32c::crc32c(&zeros[..BLOCK])];
        let piece_bytes = piece.len() as u64;
        let table = self.lock();
        for offset in (0..file.len()? / piece_bytes).map(|number| number * piece_bytes) {
            let mut checksums = table.blocks.iter().skip(block_at(offset)).take(PIECE);
            if checksums.all(|checksum| blank.contains(checksum)) {
                file.read_at(offset, &mut piece).map_err(unreadable)?;
                if piece == zeros {
                    file.punch_hole(offset, piece_bytes)?;
                }
            }
        }
        Ok(())
    }
}
