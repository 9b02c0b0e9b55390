//! A marker file that records that the store was found corrupt while it was in use.
//!
//! No later start trusts a marked file on the quick checks, even if the corruption crashed the process. A suspicion ends
//! once the whole file has been verified again. A final marker is removed only after the file has been replaced.
//!
//! If the marker cannot be written, the next start has to detect the corruption again.

use super::{STORE_DIR, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use std::io;

/// The marker file for a corrupt store. It contains the reason as text.
pub const DISTRUST_FILE: &str = "store/untrusted";
/// Longest reason that is kept, in bytes.
const REASON_MAX: usize = 1024;

/// Starts the text of a marker that is not [final](Marker::is_final). Earlier releases never wrote it.
const SUSPECT: &str = "to be verified again: ";

/// The record that a store must not be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) why: String,
    /// No verification can clear the store. A state that has diverged, for example, is consistent in itself.
    pub(crate) is_final: bool,
}

/// Durably marks the store on a disk as wrong, so that it is never used again. An existing marker of this kind keeps its
/// reason.
///
/// # Errors
/// Any I/O error.
pub fn distrust<D: Disk>(disk: &D, why: &str) -> io::Result<()> {
    match read(disk)? {
        Some(marker) if marker.is_final => Ok(()),
        Some(_) => write(&disk.open(DISTRUST_FILE, Mode::Write)?, why),
        None => create(disk, why),
    }
}

/// Durably marks the store on a disk as corrupt, until all of it has been verified again.
pub(crate) fn suspect<D: Disk>(disk: &D, why: &str) -> io::Result<()> {
    match create(disk, &format!("{SUSPECT}{why}")) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn create<D: Disk>(disk: &D, text: &str) -> io::Result<()> {
    let file = disk.open(DISTRUST_FILE, Mode::CreateNew)?;
    // Sync the directory entry first. The marker is valid even without its text.
    disk.sync_dir(STORE_DIR)?;
    write(&file, text)
}

fn write(file: &impl DiskFile, text: &str) -> io::Result<()> {
    let kept = &text.as_bytes()[..text.len().min(REASON_MAX)];
    file.write_at(0, kept)?;
    file.set_len(kept.len() as u64)?;
    file.sync()
}

/// Returns the marker, if the store has one.
pub(crate) fn read_marker<D: Disk>(disk: &D) -> Result<Option<Marker>, StoreFault> {
    read(disk).map_err(|e| disk_fault(&format!("read {DISTRUST_FILE}"), &e))
}

fn read<D: Disk>(disk: &D) -> io::Result<Option<Marker>> {
    let file = match disk.open(DISTRUST_FILE, Mode::Read) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let len = usize::try_from(file.len()?).unwrap_or(REASON_MAX).min(REASON_MAX);
    let mut bytes = vec![0; len];
    file.read_at(0, &mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let suspicion = text.strip_prefix(SUSPECT);
    let why = match suspicion.unwrap_or(&text) {
        "" => "it was found to be corrupt in an earlier run".to_owned(),
        why => format!("in an earlier run: {why}"),
    };
    Ok(Some(Marker { why, is_final: suspicion.is_none() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::MemDisk;
    use holdfast_log::mem_disk::LoseAll;

    #[test]
    fn final_marker_overrides_a_suspicion() {
        let disk = MemDisk::from_files([("store/meta.redb".to_owned(), vec![1])].into());
        let is_final = || read_marker(&disk).unwrap().unwrap().is_final;
        suspect(&disk, "a block differs").unwrap();
        assert!(!is_final());
        distrust(&disk, "diverged").unwrap();
        suspect(&disk, "a block differs").unwrap();
        assert!(is_final());
    }

    #[test]
    fn marker_survives_power_loss_and_keeps_first_reason() {
        let disk = MemDisk::from_files([("store/meta.redb".to_owned(), vec![1])].into());
        assert_eq!(read_marker(&disk), Ok(None));
        distrust(&disk, "page 9 is invalid").unwrap();
        distrust(&disk, "another").unwrap();
        let disk = disk.crash(&mut LoseAll);
        let why = read_marker(&disk).unwrap().unwrap().why;
        assert!(why.ends_with("page 9 is invalid"), "{why}");
    }

    #[test]
    fn empty_marker_is_valid_and_long_reason_is_truncated() {
        let disk = MemDisk::from_files([(DISTRUST_FILE.to_owned(), Vec::new())].into());
        assert!(read_marker(&disk).unwrap().is_some());
        let disk = MemDisk::from_files([("store/meta.redb".to_owned(), vec![1])].into());
        distrust(&disk, &"long ".repeat(1000)).unwrap();
        assert!(read_marker(&disk).unwrap().unwrap().why.len() < 1100);
    }
}
