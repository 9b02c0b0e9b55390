//! The files of a simulated broker. A record is its id in eight bytes, and each segment holds a fixed range of offsets.
//!
//! A segment only grows, so a correct move leaves the same bytes on both nodes. Each write replaces the file atomically
//! from outside the copy, so that a crash leaves neither a torn record nor a temporary file there.

use crate::check::acknowledged::Id;
use holdfast_log::disk::{atomic_file, tree};
use holdfast_log::{Disk, DiskFile, MemDisk, Mode};
use std::collections::BTreeMap;
use std::io;

const RECORDS_PER_SEGMENT: u64 = 4;
const RECORD_BYTES: usize = size_of::<Id>();
const SEGMENT_PREFIX: &str = "segment-";
const DECLARATION: &str = "holdfast-ignore";
const TEMPORARY: &str = "broker.tmp";
/// No file of a broker is longer.
const FILE_MAX: u64 = 4096;

/// The segments in the directory of one copy.
pub(crate) struct Segments {
    disk: MemDisk,
    dir: String,
}

const fn segment_of(offset: u64) -> u64 {
    offset - offset % RECORDS_PER_SEGMENT
}

fn name(segment: u64) -> String {
    format!("{SEGMENT_PREFIX}{segment:06}")
}

impl Segments {
    /// Returns `None` if the directory does not exist.
    pub(crate) fn open(disk: MemDisk, dir: String) -> Option<Self> {
        disk.is_dir(&dir).is_ok().then_some(Self { disk, dir })
    }

    fn path(&self, segment: u64) -> String {
        format!("{}/{}", self.dir, name(segment))
    }

    /// The first offset of each segment, in order.
    fn list(&self) -> io::Result<Vec<u64>> {
        let names = self.disk.list(&self.dir)?;
        Ok(names.iter().filter_map(|it| it.strip_prefix(SEGMENT_PREFIX)?.parse().ok()).collect())
    }

    fn bytes(&self, path: &str) -> io::Result<Vec<u8>> {
        Ok(atomic_file::read(&self.disk, path, FILE_MAX)?.unwrap_or_default())
    }

    /// True once the broker has stored a record here.
    pub(crate) fn is_written(&self) -> bool {
        self.list().is_ok_and(|all| !all.is_empty())
    }

    /// The records by their offsets.
    pub(crate) fn read(&self) -> io::Result<BTreeMap<u64, Id>> {
        let mut records = BTreeMap::new();
        for segment in self.list()? {
            let bytes = self.bytes(&self.path(segment))?;
            let ids = bytes.as_chunks().0.iter().map(|it| Id::from_le_bytes(*it));
            records.extend((segment..).zip(ids));
        }
        Ok(records)
    }

    /// The offset before which retention has removed the records.
    pub(super) fn start(&self) -> io::Result<u64> {
        let bytes = self.bytes(&format!("{}/{DECLARATION}", self.dir))?;
        let text = String::from_utf8_lossy(&bytes);
        let declared = text.split_once(SEGMENT_PREFIX);
        declared.map_or(Ok(0), |(_, number)| number.trim().parse().map_err(io::Error::other))
    }

    /// The offset of the next record.
    pub(crate) fn end(&self) -> io::Result<u64> {
        let last = self.read()?.into_keys().next_back();
        Ok(self.start()?.max(last.map_or(0, |offset| offset + 1)))
    }

    /// Like [`Segments::end`], but everything before that offset is durable.
    pub(super) fn durable_end(&self) -> io::Result<u64> {
        let end = self.end()?;
        // The last write may have failed before this sync.
        if end > 0 {
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(end)
    }

    fn replace(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        tree::remove_file(&self.disk, TEMPORARY)?;
        let file = self.disk.open(TEMPORARY, Mode::CreateNew)?;
        file.write_at(0, bytes)?;
        file.sync()?;
        self.disk.rename(TEMPORARY, path)?;
        self.disk.sync_dir(&self.dir)
    }

    /// Durably appends records, each to the segment of its offset.
    pub(super) fn append(&self, records: &[(u64, Id)]) -> io::Result<()> {
        for chunk in records.chunk_by(|a, b| segment_of(a.0) == segment_of(b.0)) {
            let path = self.path(segment_of(chunk[0].0));
            let mut bytes = self.bytes(&path)?;
            bytes.extend(chunk.iter().flat_map(|(_, id)| id.to_le_bytes()));
            self.replace(&path, &bytes)?;
        }
        Ok(())
    }

    /// The start that keeps this many full segments before the last one.
    pub(super) fn start_keeping(&self, segments: u64) -> io::Result<u64> {
        Ok(segment_of(self.end()?).saturating_sub(segments * RECORDS_PER_SEGMENT))
    }

    /// Declares that the records before `start` have expired, and then deletes their segments.
    pub(super) fn expire(&self, start: u64) -> io::Result<()> {
        if start <= self.start()? {
            return Ok(());
        }
        let declaration = format!("before {}\n", name(start));
        self.replace(&format!("{}/{DECLARATION}", self.dir), declaration.as_bytes())?;
        for segment in self.list()?.into_iter().filter(|it| *it < start) {
            self.disk.unlink(&self.path(segment))?;
        }
        self.disk.sync_dir(&self.dir)
    }

    /// The disk truncates a segment before the record at this offset.
    pub(super) fn truncate(&self, offset: u64) -> io::Result<()> {
        let file = self.disk.open(&self.path(segment_of(offset)), Mode::Write)?;
        file.set_len(offset % RECORDS_PER_SEGMENT * RECORD_BYTES as u64)?;
        file.sync()
    }

    /// The disk overwrites the record at this offset with zeros, which are no id.
    pub(super) fn zero(&self, offset: u64) -> io::Result<()> {
        let first = offset % RECORDS_PER_SEGMENT * RECORD_BYTES as u64;
        self.disk.zero(&self.path(segment_of(offset)), first..first + RECORD_BYTES as u64)
    }
}
