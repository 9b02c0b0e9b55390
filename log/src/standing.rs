//! Stores a member's [`Standing`] in files beside its state, because it is not replicated.
//!
//! The empty file `store/unconfirmed` marks a state as an unconfirmed copy. `store/disputed` has the index of a dispute
//! that has not ended, in decimal.

use holdfast_consensus::types::Index;
use holdfast_consensus::verdict::Standing;
use holdfast_disk::tree::{exists, remove_file};
use holdfast_disk::{Disk, atomic_file};
use std::io;

/// Names the files in an error.
pub const FILES: &str = "store/unconfirmed or store/disputed";

/// Stands for the index of a dispute whose file is corrupt. It is a dispute all the same.
pub const UNKNOWN: Index = Index(u64::MAX);

const DIRECTORY: &str = "store";
/// An empty file.
const COPY: &str = "store/unconfirmed";
/// It holds an index in decimal.
const DISPUTED: &str = "store/disputed";
const FILE_BYTES_MAX: u64 = 64;

/// Reads the standing. A directory without these files has a witness that knows of no dispute.
///
/// # Errors
/// Any I/O error.
pub fn load(disk: &impl Disk) -> io::Result<Standing> {
    let index = |text: Vec<u8>| String::from_utf8_lossy(&text).parse().map_or(UNKNOWN, Index);
    let is_copy = exists(disk, COPY)?;
    let disputed_at = atomic_file::read(disk, DISPUTED, FILE_BYTES_MAX)?.map(index);
    Ok(Standing { is_copy, disputed_at })
}

/// Stores the facts that differ from the `stored` ones, or all if those are unknown.
///
/// # Errors
/// Any I/O error. Each fact may or may not have been stored then.
pub fn store(disk: &impl Disk, standing: Standing, stored: Option<Standing>) -> io::Result<()> {
    if stored.is_none_or(|it| it.is_copy != standing.is_copy) {
        set(disk, COPY, standing.is_copy.then(String::new))?;
    }
    if stored.is_none_or(|it| it.disputed_at != standing.disputed_at) {
        set(disk, DISPUTED, standing.disputed_at.map(|at| at.0.to_string()))?;
    }
    Ok(())
}

fn set(disk: &impl Disk, path: &str, content: Option<String>) -> io::Result<()> {
    // A removal need not be durable. A file that returns only makes the member more careful until the next comparison.
    let Some(text) = content else { return remove_file(disk, path) };
    disk.make_dir(DIRECTORY)?;
    disk.sync_dir("")?;
    atomic_file::replace(disk, path, text.as_bytes())
}
