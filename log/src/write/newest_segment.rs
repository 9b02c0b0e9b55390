//! A marker file with the id of the newest segment. Without it, a log that lost its newest segment
//! would look like a valid, shorter log. With it, recovery fences the member (rows S11, S13).
//!
//! The file `newest` has two blocks that are written alternately, so one survives a torn write.
//! Each contains: magic 8, version u32, CRC-32C u32 of the segment id, segment id u64.
//!
//! The marker is never ahead of the segments. It is written after a segment's name is durable and
//! before any of its records is acknowledged. A stale, corrupt or missing marker only disables the
//! check.

use crate::disk::{Disk, DiskFile, Mode};
use crate::fault::{is_full, poison};
use crate::format::position::{BLOCK, BLOCK_BYTES, LOG_DIR};
use crate::format::record::{u32_at, u64_at};
use holdfast_consensus::fault::LogFault;
use std::io;

const PATH: &str = "log/newest";
const MAGIC: [u8; 8] = *b"HFNEWEST";
const FORMAT: u32 = 1;
const LEN: usize = 24;

/// The marker file, open for writing.
#[derive(Debug)]
pub(crate) struct NewestMarker<F> {
    file: F,
    /// The block that is written next.
    slot: u64,
}

/// Returns the segment id in a block, or zero if the block is invalid.
fn decode_block(bytes: &[u8; LEN]) -> u64 {
    let unique = u64_at(bytes, 16);
    let valid = bytes[..8] == MAGIC
        && u32_at(bytes, 8) == FORMAT
        && u32_at(bytes, 12) == crc32c::crc32c(&unique.to_le_bytes());
    if valid { unique } else { 0 }
}

fn blocks<F: DiskFile>(file: &F) -> io::Result<[u64; 2]> {
    let mut found = [0; 2];
    for (slot, offset) in found.iter_mut().zip([0, BLOCK]) {
        let mut bytes = [0; LEN];
        if file.len()? >= offset + BLOCK {
            file.read_at(offset, &mut bytes)?;
        }
        *slot = decode_block(&bytes);
    }
    Ok(found)
}

/// Returns the highest recorded segment id, or zero if there is none.
pub(crate) fn read<D: Disk>(disk: &D) -> io::Result<u64> {
    match disk.open(PATH, Mode::Read) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
        file => blocks(&file?).map(|[a, b]| a.max(b)),
    }
}

impl<F: DiskFile> NewestMarker<F> {
    /// Opens or creates the marker. Returns `None` if there is no space, because a log must open on
    /// a full disk.
    pub(crate) fn open<D: Disk<File = F>>(disk: &D) -> Result<Option<Self>, LogFault> {
        match Self::try_open(disk) {
            Ok(marker) => Ok(Some(marker)),
            Err(e) if is_full(&e) => Ok(None),
            Err(e) => Err(poison("open the newest-segment marker", e)),
        }
    }

    /// Opens the marker and records a segment in it.
    pub(crate) fn open_and_record<D: Disk<File = F>>(
        disk: &D,
        unique: u64,
    ) -> Result<Option<Self>, LogFault> {
        let mut newest = Self::open(disk)?;
        newest.as_mut().map_or(Ok(()), |newest| newest.record(unique))?;
        Ok(newest)
    }

    fn try_open<D: Disk<File = F>>(disk: &D) -> io::Result<Self> {
        let file = match disk.open(PATH, Mode::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => disk.open(PATH, Mode::CreateNew)?,
            file => file?,
        };
        let len = file.len()?;
        if len < 2 * BLOCK {
            crate::write::spare::fill(&file, len, 2 * BLOCK)?;
            file.sync()?;
            disk.sync_dir(LOG_DIR)?;
        }
        let [first, second] = blocks(&file)?;
        let slot = u64::from(first > second);
        Ok(Self { file, slot })
    }

    /// Records a segment whose name is durable.
    pub(crate) fn record(&mut self, unique: u64) -> Result<(), LogFault> {
        let mut block = vec![0; BLOCK_BYTES];
        let id = unique.to_le_bytes();
        block[..8].copy_from_slice(&MAGIC);
        block[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        block[12..16].copy_from_slice(&crc32c::crc32c(&id).to_le_bytes());
        block[16..24].copy_from_slice(&id);
        (self.file.write_at(self.slot * BLOCK, &block))
            .and_then(|()| self.file.sync())
            .map_err(|e| poison("write the newest-segment marker", e))?;
        self.slot = 1 - self.slot;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem_disk::{LoseAll, MemDisk};

    #[test]
    fn marker_survives_torn_block_and_is_optional() {
        let mut disk = MemDisk::new();
        disk.make_dir(LOG_DIR).unwrap();
        disk.sync_dir("").unwrap();
        assert_eq!(read(&disk).unwrap(), 0);
        for unique in [3, 4, 9] {
            let mut marker = NewestMarker::open(&disk).unwrap().unwrap();
            marker.record(unique).unwrap();
            disk = disk.crash(&mut LoseAll);
            assert_eq!(read(&disk).unwrap(), unique);
        }
        let file = disk.open(PATH, Mode::Write).unwrap();
        let newest = blocks(&file).unwrap().iter().position(|id| *id == 9).unwrap() as u64;
        file.write_at(newest * BLOCK + 17, &[1]).unwrap();
        assert_eq!(read(&disk).unwrap(), 4, "the block before is still there");
        NewestMarker::open(&disk).unwrap().unwrap().record(10).unwrap();
        assert_eq!(blocks(&file).unwrap().iter().max(), Some(&10));
        assert!(blocks(&file).unwrap().contains(&4), "the corrupt block was overwritten");
        let full = MemDisk::new();
        full.make_dir(LOG_DIR).unwrap();
        full.set_budget(Some(0));
        assert!(NewestMarker::open(&full).unwrap().is_none());
    }
}
