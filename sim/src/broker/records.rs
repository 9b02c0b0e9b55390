//! Files of fixed-size records, which the broker uses as partition logs.
//!
//! A record is acknowledged only after it is synced. A torn tail is detected by its checksum and
//! overwritten by the next append. Earlier records are never rewritten. Reading works on plain
//! bytes, so that the ledger can read the disk of a stopped node.

use bytes::{Buf, BufMut};
use holdfast_consensus::Micros;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::MemDisk;
use std::io;

/// Size of a record in bytes: id, time and checksum.
pub const RECORD: usize = 24;

/// A broker record. It has no payload, because only its presence is checked.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    /// The record's id, which is unique within a run.
    pub id: u64,
    /// When it was accepted, in true virtual time.
    pub time: Micros,
}

impl Record {
    /// Encodes the record.
    #[must_use]
    pub fn encode(self) -> [u8; RECORD] {
        let mut out = [0; RECORD];
        (&mut out[0..8]).put_u64_le(self.id);
        (&mut out[8..16]).put_u64_le(self.time);
        let sum = sum(&out[..16]);
        (&mut out[16..24]).put_u64_le(sum);
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut id, mut time, mut found) = (&bytes[0..8], &bytes[8..16], &bytes[16..24]);
        (found.get_u64_le() == sum(&bytes[..16]))
            .then(|| Self { id: id.get_u64_le(), time: time.get_u64_le() })
    }
}

/// The checksum is never zero, so that a zeroed range after a crash is not a valid record.
fn sum(bytes: &[u8]) -> u64 {
    crate::hash::of_bytes(bytes) | 1
}

/// Parses records up to the first invalid one.
#[must_use]
pub fn parse(bytes: &[u8]) -> Vec<Record> {
    bytes.as_chunks::<RECORD>().0.iter().map_while(|record| Record::decode(record)).collect()
}

/// Reads a file's records. A missing file has none.
///
/// # Errors
/// A disk operation failed.
pub fn read(disk: &MemDisk, path: &str) -> io::Result<Vec<Record>> {
    match disk.open(path, Mode::Read) {
        Ok(file) => Ok(parse(&whole(&file)?)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(e),
    }
}

/// The bytes of a file.
///
/// # Errors
/// A disk operation failed.
pub fn whole(file: &impl DiskFile) -> io::Result<Vec<u8>> {
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}

/// Appends records after the last valid one, syncs, and returns the offset of the first. The
/// directory must exist.
///
/// # Errors
/// A disk operation failed. None of the records may be acknowledged.
pub fn append(disk: &MemDisk, path: &str, records: &[Record]) -> io::Result<u64> {
    let (file, created) = match disk.open(path, Mode::Write) {
        Ok(file) => (file, false),
        Err(e) if e.kind() == io::ErrorKind::NotFound => (disk.open(path, Mode::CreateNew)?, true),
        Err(e) => return Err(e),
    };
    let existing = parse(&whole(&file)?).len();
    let bytes: Vec<u8> = records.iter().flat_map(|record| record.encode()).collect();
    file.write_at((existing * RECORD) as u64, &bytes)?;
    file.sync()?;
    if created {
        let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        disk.sync_dir(dir)?;
    }
    Ok(existing as u64)
}

/// Atomically and durably replaces a small file.
///
/// # Errors
/// A disk operation failed. The file has either its old or its new contents.
pub fn replace(disk: &MemDisk, path: &str, content: &[u8]) -> io::Result<()> {
    let temporary = format!("{path}.new");
    match disk.unlink(&temporary) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let file = disk.open(&temporary, Mode::CreateNew)?;
    file.write_at(0, content)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(path.rsplit_once('/').map_or("", |(dir, _)| dir))
}

/// Reads a small file, or returns `None` if it does not exist.
///
/// # Errors
/// A disk operation failed.
pub fn content(disk: &MemDisk, path: &str) -> io::Result<Option<Vec<u8>>> {
    match disk.open(path, Mode::Read) {
        Ok(file) => whole(&file).map(Some),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::mem_disk::LoseAll;

    fn record(id: u64) -> Record {
        Record { id, time: id * 10 }
    }

    #[test]
    fn append_overwrites_a_torn_tail() {
        let disk = MemDisk::new();
        disk.make_dir("d").expect("made");
        assert_eq!(append(&disk, "d/log", &[record(1), record(2)]).expect("appended"), 0);
        let file = disk.open("d/log", Mode::Write).expect("there");
        file.write_at(2 * RECORD as u64, &[7; 10]).expect("torn");
        drop(file);
        assert_eq!(read(&disk, "d/log").expect("read"), [record(1), record(2)]);
        assert_eq!(append(&disk, "d/log", &[record(3)]).expect("appended"), 2);
        assert_eq!(read(&disk, "d/log").expect("read"), [record(1), record(2), record(3)]);
        assert_eq!(read(&disk, "d/none").expect("read"), []);
    }

    #[test]
    fn records_survive_power_loss_and_zeros_are_invalid() {
        let disk = MemDisk::new();
        disk.make_dir("d").expect("made");
        disk.sync_dir("").expect("synced");
        append(&disk, "d/log", &[record(1)]).expect("appended");
        let disk = disk.crash(&mut LoseAll);
        assert_eq!(read(&disk, "d/log").expect("read"), [record(1)]);
        assert_eq!(parse(&[0; 3 * RECORD]), []);
    }

    #[test]
    fn replace_overwrites_the_file() {
        let disk = MemDisk::new();
        assert_eq!(content(&disk, "f").expect("read"), None);
        replace(&disk, "f", b"one").expect("replaced");
        replace(&disk, "f", b"two").expect("replaced");
        assert_eq!(content(&disk, "f").expect("read").as_deref(), Some(&b"two"[..]));
    }
}
