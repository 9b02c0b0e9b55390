//! A marker file that records that the store was found corrupt while it was in use.
//!
//! No later start trusts a marked file, even if it passes the quick checks or the corruption
//! crashed the process. Startup sets the file aside and rebuilds the store from the snapshot and
//! the log. The marker is removed only after the file has been replaced.
//!
//! Code that detects corruption must call [`distrust`]. If the marker cannot be written, the next
//! start has to detect the corruption again.

use super::{STORE_DIR, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use std::io;

/// The marker file for a corrupt store. It contains the reason as text.
pub const DISTRUST_FILE: &str = "store/untrusted";
/// A fault that the marker has recorded starts with this text.
pub(crate) const EARLIER_RUN: &str = "in an earlier run";
/// Longest reason that is kept, in bytes.
const REASON_MAX: usize = 1024;

/// Durably marks the store on a disk as corrupt. An existing marker keeps its reason.
///
/// # Errors
/// Any I/O error.
pub fn distrust<D: Disk>(disk: &D, why: &str) -> io::Result<()> {
    let file = match disk.open(DISTRUST_FILE, Mode::CreateNew) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        Err(e) => return Err(e),
    };
    // Sync the directory entry first. The marker is valid even without its text.
    disk.sync_dir(STORE_DIR)?;
    file.write_at(0, &why.as_bytes()[..why.len().min(REASON_MAX)])?;
    file.sync()
}

/// Returns the reason if the store is marked as corrupt.
pub(crate) fn read_marker<D: Disk>(disk: &D) -> Result<Option<String>, StoreFault> {
    let read = |e| disk_fault(&format!("read {DISTRUST_FILE}"), &e);
    let file = match disk.open(DISTRUST_FILE, Mode::Read) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(read(e)),
    };
    let len = usize::try_from(file.len().map_err(read)?).unwrap_or(REASON_MAX).min(REASON_MAX);
    let mut text = vec![0; len];
    file.read_at(0, &mut text).map_err(read)?;
    Ok(Some(match text.is_empty() {
        true => "it was found to be corrupt in an earlier run".to_owned(),
        false => format!("{EARLIER_RUN}: {}", String::from_utf8_lossy(&text)),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::MemDisk;
    use holdfast_log::mem_disk::LoseAll;

    #[test]
    fn marker_survives_power_loss_and_keeps_first_reason() {
        let disk = MemDisk::from_files([("store/meta.redb".to_owned(), vec![1])].into());
        assert_eq!(read_marker(&disk), Ok(None));
        distrust(&disk, "page 9 is invalid").unwrap();
        distrust(&disk, "another").unwrap();
        let disk = disk.crash(&mut LoseAll);
        let why = read_marker(&disk).unwrap().unwrap();
        assert!(why.ends_with("page 9 is invalid"), "{why}");
    }

    #[test]
    fn empty_marker_is_valid_and_long_reason_is_truncated() {
        let disk = MemDisk::from_files([(DISTRUST_FILE.to_owned(), Vec::new())].into());
        assert!(read_marker(&disk).unwrap().is_some());
        let disk = MemDisk::from_files([("store/meta.redb".to_owned(), vec![1])].into());
        distrust(&disk, &"long ".repeat(1000)).unwrap();
        assert!(read_marker(&disk).unwrap().unwrap().len() < 1100);
    }
}
