//! A checksum in memory for each block of the store's file, because redb verifies none of its own on ordinary reads.
//!
//! Invariant: a page that is read has the content that it had when the file was verified, or that was written since.

use holdfast_log::disk::DiskFile;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// redb reads and writes whole blocks, except in the first one. That holds its header, which it verifies itself.
const BLOCK: usize = 4096;
/// The file is scanned in pieces of this many blocks.
const PIECE: usize = 64;
const UNKNOWN: u32 = 0;

/// A clone shares the checksums. A block that was neither scanned nor written has [`UNKNOWN`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Checksums(Arc<Mutex<Vec<u32>>>);

fn block_at(offset: u64) -> usize {
    usize::try_from(offset / BLOCK as u64).unwrap_or(usize::MAX)
}

/// The number and the checksum of each block in `data`, which starts at `offset`.
fn blocks(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, u32)> {
    (block_at(offset)..).zip(data.chunks(BLOCK).map(crc32c::crc32c)).filter(|it| it.0 > 0)
}

/// The checksums of a piece of zeros.
fn blank() -> [u32; PIECE] {
    [crc32c::crc32c(&[0; BLOCK]); PIECE]
}

impl Checksums {
    /// Reads the whole file in order. That also brings it into the kernel's cache for the verification that follows.
    pub(crate) fn of(file: &dyn DiskFile) -> io::Result<Self> {
        let (checksums, len, mut piece) = (Self::default(), file.len()?, vec![0; PIECE * BLOCK]);
        for offset in (0..len).step_by(piece.len()) {
            piece.truncate(usize::try_from(len - offset).unwrap_or(usize::MAX));
            file.read_at(offset, &mut piece)?;
            checksums.record(offset, &piece);
        }
        Ok(checksums)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, offset: u64, data: &[u8]) {
        for (block, checksum) in blocks(offset, data) {
            let mut all = self.lock();
            let len = all.len().max(block + 1);
            all.resize(len, UNKNOWN);
            all[block] = checksum;
        }
    }

    pub(super) fn truncate(&self, len: u64) {
        self.lock().truncate(block_at(len));
    }

    pub(super) fn verify(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let differs = |(block, found): &(usize, u32)| {
            self.lock().get(*block).is_some_and(|it| ![UNKNOWN, *found].contains(it))
        };
        blocks(offset, data).find(differs).map_or(Ok(()), |(block, _)| {
            let why = format!("the block at offset {} does not match its checksum", block * BLOCK);
            Err(io::Error::new(io::ErrorKind::InvalidData, why))
        })
    }

    /// The size of the pieces that are not all zeros.
    pub(super) fn nonzero_bytes(&self) -> u64 {
        let blank = blank();
        (self.lock().chunks(PIECE).filter(|it| *it != blank).count() * PIECE * BLOCK) as u64
    }

    /// Punches a hole for each piece of zeros. A checksum is no proof of that, so the piece is read too.
    pub(super) fn punch_zeros(&self, file: &dyn DiskFile) -> io::Result<()> {
        let (mut piece, zeros) = (vec![0; PIECE * BLOCK], vec![0; PIECE * BLOCK]);
        let blank = blank();
        for (offset, checksums) in (0..).step_by(piece.len()).zip(self.lock().chunks(PIECE)) {
            if checksums == blank && file.read_at(offset, &mut piece).map(|()| piece == zeros)? {
                file.punch_hole(offset, piece.len() as u64)?;
            }
        }
        Ok(())
    }
}
