//! Marker files that record why the store must not be used as it is.
//!
//! `store/untrusted` means that the store was found corrupt while it was in use. No later start trusts it on the quick
//! checks. The suspicion ends once the whole file has been verified again, because the disk may have returned wrong bytes
//! only for a while.
//!
//! With `store/contradicted` beside it, a majority has another state. Only that verdict is final, because a state that has
//! diverged is consistent in itself. The markers are then removed only after the file has been replaced.
//!
//! Invariant: a marker whose text is lost neither becomes final nor ceases to be.
//!
//! If a marker cannot be written, the next start has to detect the problem again.

use super::{STORE_DIR, disk_fault};
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::tree::{exists, if_present, remove_file};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use std::io;

/// The marker file for a store that must not be used. It contains the reason as text.
pub const DISTRUST_FILE: &str = "store/untrusted";
/// An empty file that makes that marker final.
pub(crate) const VERDICT_FILE: &str = "store/contradicted";
/// Longest reason that is kept, in bytes.
const REASON_MAX: usize = 1024;

/// Starts the text of a suspicion. After a rollback, release 0.2.0 takes any other text for final.
const SUSPECT: &str = "to be verified again: ";
/// Starts the text of a verdict. Releases up to 0.2.0 recorded it in no other way.
const VERDICT: &str = "a majority of the voters holds another state";

/// The record that a store must not be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) why: String,
    /// No verification can clear the store.
    pub(crate) is_final: bool,
}

/// Durably marks the store on a disk for a rebuild, because a majority has a different state. The log is not modified, and
/// votes and acknowledgements depend only on the log.
///
/// # Errors
/// Any I/O error.
pub fn contradicted<D: Disk>(disk: &D, why: &str) -> io::Result<()> {
    open_durably(disk, VERDICT_FILE)?;
    write(&open_durably(disk, DISTRUST_FILE)?, why)
}

/// Durably marks the store on a disk as corrupt, until all of it has been verified again.
pub(crate) fn suspect<D: Disk>(disk: &D, why: &str) -> io::Result<()> {
    if exists(disk, DISTRUST_FILE)? {
        return Ok(());
    }
    // A crash or an earlier release may have left it, although the store has been replaced since.
    remove_file(disk, VERDICT_FILE)?;
    write(&open_durably(disk, DISTRUST_FILE)?, &format!("{SUSPECT}{why}"))
}

/// Removes the markers. If a crash brings them back, an intact store is only verified or rebuilt again.
pub(crate) fn clear<D: Disk>(disk: &D) -> Result<(), StoreFault> {
    let removed = [DISTRUST_FILE, VERDICT_FILE].iter().try_for_each(|it| remove_file(disk, it));
    removed.map_err(|e| disk_fault(&format!("remove {DISTRUST_FILE}"), &e))
}

/// Opens or creates a marker, and syncs its name. It is valid even without its text.
fn open_durably<D: Disk>(disk: &D, path: &str) -> io::Result<D::File> {
    let existing = if_present(disk.open(path, Mode::Write))?;
    let file = existing.map_or_else(|| disk.open(path, Mode::CreateNew), Ok)?;
    disk.sync_dir(STORE_DIR)?;
    Ok(file)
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
    let Some(file) = if_present(disk.open(DISTRUST_FILE, Mode::Read))? else { return Ok(None) };
    let len = usize::try_from(file.len()?).unwrap_or(REASON_MAX).min(REASON_MAX);
    let mut bytes = vec![0; len];
    file.read_at(0, &mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let why = match text.trim_prefix(SUSPECT).trim_matches('\0') {
        "" => "it was found to be corrupt in an earlier run".to_owned(),
        why => format!("in an earlier run: {why}"),
    };
    let is_final = exists(disk, VERDICT_FILE)? || text.starts_with(VERDICT);
    Ok(Some(Marker { why, is_final }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::MemDisk;
    use holdfast_log::mem_disk::LoseAll;

    fn disk_with(path: &str, content: &str) -> MemDisk {
        MemDisk::from_files([(path.to_owned(), content.into())].into())
    }

    fn is_final(disk: &MemDisk) -> bool {
        read_marker(disk).unwrap().expect("it is marked").is_final
    }

    #[test]
    fn a_verdict_overrides_a_suspicion_and_outlasts_a_power_loss_and_its_text() {
        let disk = disk_with("store/meta.redb", "pages");
        assert_eq!(read_marker(&disk), Ok(None));
        suspect(&disk, "a block differs").unwrap();
        assert!(!is_final(&disk));
        contradicted(&disk, "diverged").unwrap();
        suspect(&disk, "a block differs").unwrap();
        let disk = disk.crash(&mut LoseAll);
        assert!(read_marker(&disk).unwrap().unwrap().why.ends_with("diverged"));
        disk.read_zeros(DISTRUST_FILE, 0);
        assert!(is_final(&disk));
    }

    #[test]
    fn only_a_verdict_of_an_earlier_release_is_final() {
        let verdict = "a majority of the voters holds another state than this replica: at entry 9";
        assert!(is_final(&disk_with(DISTRUST_FILE, verdict)));
        for text in ["", "\0\0\0", "panicked at src/tree_store/btree.rs", SUSPECT] {
            assert!(!is_final(&disk_with(DISTRUST_FILE, text)), "{text:?}");
        }
    }

    #[test]
    fn a_leftover_verdict_does_not_condemn_the_next_store() {
        let disk = disk_with(VERDICT_FILE, "");
        assert_eq!(read_marker(&disk), Ok(None));
        suspect(&disk, &"long ".repeat(1000)).unwrap();
        assert!(!is_final(&disk));
        assert!(read_marker(&disk).unwrap().unwrap().why.len() < 1100);
    }
}
