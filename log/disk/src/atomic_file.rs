//! Atomic replacement of small files. A crash leaves either the old or the new content.

use crate::disk::parent;
use crate::{Disk, DiskFile, Mode};
use std::io;

/// Reads a file. Returns `None` if it does not exist.
///
/// # Errors
/// `InvalidData`, without reading, if the file is larger than `max_bytes` bytes. Otherwise any I/O
/// error.
pub fn read<D: Disk>(disk: &D, path: &str, max_bytes: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, Mode::Read) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let too_long = |len: u64| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("it has {len} bytes, but the limit is {max_bytes}"),
        )
    };
    let len = file.len()?;
    let fits = usize::try_from(len).ok().filter(|_| len <= max_bytes);
    let mut bytes = vec![0; fits.ok_or_else(|| too_long(len))?];
    file.read_at(0, &mut bytes)?;
    Ok(Some(bytes))
}

/// Atomically and durably replaces the file `path`. It removes any leftover `path.tmp`, writes and
/// syncs the content under that name, and renames it.
///
/// # Errors
/// Any I/O error. The old content remains, unless only the directory sync failed. In that case a
/// crash may leave either version.
pub fn replace<D: Disk>(disk: &D, path: &str, bytes: &[u8]) -> io::Result<()> {
    let tmp = format!("{path}.tmp");
    crate::tree::remove_file(disk, &tmp)?;
    let file = disk.open(&tmp, Mode::CreateNew)?;
    file.write_at(0, bytes)?;
    file.sync()?;
    disk.rename(&tmp, path)?;
    disk.sync_dir(parent(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemDisk;

    #[test]
    fn replace_is_atomic_across_crashes() {
        let mut seen = std::collections::BTreeSet::new();
        for left in 0..12 {
            let disk = MemDisk::new();
            replace(&disk, "small", b"old").unwrap();
            disk.set_fuse(Some(left));
            let done = replace(&disk, "small", b"new");
            let after = disk.synced(&[""]);
            let found = read(&after, "small", 8).unwrap().unwrap();
            assert!(found == b"old" || found == b"new", "after {left} operations: {found:?}");
            assert!(done.is_err() || found == b"new", "after {left} operations: it was done");
            // A leftover temporary file does not block the next replacement.
            replace(&after, "small", b"next").unwrap();
            assert_eq!(read(&after, "small", 8).unwrap().unwrap(), b"next");
            seen.insert(found);
        }
        assert_eq!(seen.len(), 2, "both outcomes occur");
    }

    #[test]
    fn replace_is_durable_in_a_subdirectory() {
        let disk = MemDisk::new();
        disk.within("store").unwrap();
        replace(&disk, "store/small", b"new").unwrap();
        assert_eq!(read(&disk.synced(&[""]), "store/small", 8).unwrap().unwrap(), b"new");
    }

    #[test]
    fn read_handles_missing_and_oversized_files() {
        let disk = MemDisk::new();
        assert_eq!(read(&disk, "small", 3).unwrap(), None);
        replace(&disk, "small", b"four").unwrap();
        assert_eq!(read(&disk, "small", 3).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(read(&disk, "small", 4).unwrap().unwrap(), b"four");
    }
}
