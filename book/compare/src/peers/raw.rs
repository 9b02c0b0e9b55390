//! The limit: positioned write and fdatasync of the bare payload to a file that was filled before.
//!
//! Durable by `File::sync_data` after every batch.

use super::Peer;
use crate::batch::Batch;
use crate::error::CompareError;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Length of the file; written from the front again when it is full, as over a recycled segment.
const FILE: u64 = 64 << 20;
/// Bytes of one write of the filling, as the log fills its own: the page cache keeps what came in one
/// write as one folio, and over folios of 4 KiB the same bytes take up to twice as long.
const FILL: usize = 64 << 10;

/// The bare disk.
#[derive(Debug)]
pub(crate) struct Raw {
    file: File,
    offset: u64,
}

impl Raw {
    /// Makes the file, filled with zeros and synced, so that no write allocates.
    pub(crate) fn create(dir: &Path) -> Result<Self, CompareError> {
        let path = dir.join("raw");
        let make = || {
            let file = File::create_new(&path)?;
            for offset in (0..FILE).step_by(FILL) {
                file.write_all_at(&[0; FILL], offset)?;
            }
            file.sync_all()?;
            Ok(file)
        };
        let file = make().map_err(|e| CompareError::disk("fill", &path, &e))?;
        Ok(Self { file, offset: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), CompareError> {
        let len = bytes.len() as u64;
        if self.offset + len > FILE {
            self.offset = 0;
        }
        (self.file.write_all_at(bytes, self.offset))
            .and_then(|()| self.file.sync_data())
            .map_err(|e| CompareError::peer("raw", "append", e))?;
        self.offset += len;
        Ok(())
    }
}

impl Peer for Raw {
    fn append(&mut self, batch: &Batch) -> Result<(), CompareError> {
        self.write(&batch.whole)
    }
}

/// The limit that the format of Holdfast's log leaves: as many bytes as it writes.
#[derive(Debug)]
pub(crate) struct Framed {
    raw: Raw,
    bytes: Vec<u8>,
    /// With the work that no writer of this format is spared: each payload is copied between the headers, and
    /// summed twice, as an entry and as a record.
    sums: bool,
}

impl Framed {
    /// What an entry has beside its payload: the record's header, time and checksum, and a line of the side index.
    const ENTRY: usize = 32 + 16 + 8;
    /// The headers of a batch and of its side index.
    const BATCH: usize = 104 + 72;
    /// No write touches a block that holds acknowledged bytes.
    const BLOCK: usize = 4096;

    pub(crate) fn create(dir: &Path, sums: bool) -> Result<Self, CompareError> {
        Raw::create(dir).map(|raw| Self { raw, bytes: Vec::new(), sums })
    }
}

impl Peer for Framed {
    fn append(&mut self, batch: &Batch) -> Result<(), CompareError> {
        let framed = Self::BATCH + batch.len() * (Self::ENTRY + batch.bytes);
        self.bytes.resize(framed.next_multiple_of(Self::BLOCK), 0xB7);
        if self.sums {
            let records = self.bytes.chunks_exact_mut(Self::ENTRY + batch.bytes);
            for (record, payload) in records.zip(batch.whole.chunks(batch.bytes)) {
                record[Self::ENTRY..].copy_from_slice(payload);
                let entry = crc32c::crc32c(&record[Self::ENTRY - 24..]);
                record[4..8].copy_from_slice(&entry.to_le_bytes());
                let whole = crc32c::crc32c(record);
                record[..4].copy_from_slice(&whole.to_le_bytes());
            }
        }
        self.raw.write(&self.bytes)
    }
}
