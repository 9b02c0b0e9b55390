//! Finds the files that a stopped member can do without, so that setting it aside keeps one copy of its state.
//!
//! Invariant: a file with any part of the state is listed only if the directory has opened without it, and its snapshot
//! and log have been read in full. What remains is still a member's directory, which rebuilds its store when it starts.

use crate::complete_copy::has_complete_copy;
use crate::metastore::RESTORE_PREFIX;
use crate::startup::decision::{Plan, decide};
use crate::startup::{Directory, Partitions};
use crate::storage::STALE_PREFIX;
use crate::storage::ballast::BALLAST_FILE;
use crate::storage::corruption_marker::DISTRUST_FILE;
use crate::storage::space::SPOOL_PREFIX;
use crate::storage::summary::SUMMARY_FILE;
use crate::store::{NEW_FILE, STORE_FILE, is_numbered_store};
use crate::store::{STORE_DIR, StoreOptions};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Index, MemberId};
use holdfast_log::disk::Disk;
use holdfast_log::disk::tree;
use holdfast_log::{HomeOptions, IdentityState, LogOptions, Overlay, inspect};
use std::io;

/// Paths in the directory of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct RedundantFiles {
    /// Reserved space, older snapshots and temporary files. The state can be read without them.
    pub reserves: Vec<String>,
    /// The store, and the other files in its folder.
    pub store: Vec<String>,
}

fn paths(disk: &impl Disk, folder: &str) -> io::Result<Vec<String>> {
    let names = tree::names(disk, folder)?;
    Ok(names.iter().map(|name| format!("{folder}/{name}")).collect())
}

impl RedundantFiles {
    /// Examines a preview of a locked directory. Unless one copy verifies, only files without data are redundant.
    ///
    /// # Errors
    /// A folder cannot be listed.
    pub fn of<D: Disk>(preview: Overlay<D>, group: u64) -> io::Result<Self> {
        let (mut reserves, mut store): (Vec<_>, Vec<_>) =
            paths(&preview, STORE_DIR)?.into_iter().partition(|path| path == BALLAST_FILE);
        let leftovers = Vec::from_iter(store.iter().filter(|path| is_leftover(path)).cloned());
        // A file that Holdfast has not written is not ours to remove.
        store.retain(|path| is_store_file(path));
        let mut snapshots = paths(&preview, "snap")?;
        reserves.extend(snapshots.iter().filter(|path| path.ends_with(".spare")).cloned());
        let mut older =
            Vec::from_iter(snapshots.iter().filter(|it| it.ends_with(".partial")).cloned());
        snapshots.retain(|path| path.ends_with(".snap"));
        snapshots.pop();
        older.append(&mut snapshots);
        older.extend(paths(&preview, "log")?.into_iter().filter(|it| it.starts_with("log/spare-")));
        older.iter().try_for_each(|path| preview.unlink(path))?;
        if !verifies(preview, group) {
            return Ok(Self { reserves, store: Vec::new() });
        }
        reserves.append(&mut older);
        reserves.extend(leftovers);
        Ok(Self { reserves, store })
    }
}

fn is_store_file(path: &str) -> bool {
    let Some((_, name)) = path.split_once('/') else { return false };
    [STORE_FILE, SUMMARY_FILE, DISTRUST_FILE].contains(&path)
        || is_numbered_store(name, STALE_PREFIX)
}

/// The file of an interrupted compaction, snapshot install or export.
fn is_leftover(path: &str) -> bool {
    let Some((_, name)) = path.split_once('/') else { return false };
    path == NEW_FILE || is_numbered_store(name, RESTORE_PREFIX) || name.starts_with(SPOOL_PREFIX)
}

/// True if the member would start, and its snapshot and log have everything that its store has.
fn verifies(preview: impl Disk, group: u64) -> bool {
    let Ok(Some(identity)) = inspect::identity(&preview) else { return false };
    if identity.state != IdentityState::Formed {
        return false;
    }
    // Opening the log prepares spare segments in the preview.
    let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
    let options = HomeOptions { name: identity.name, fresh_member: MemberId(1), log };
    let opened =
        Directory::open_group(preview, group, &options, StoreOptions::small, Partitions::Elsewhere);
    let Ok(mut directory) = opened else { return false };
    let recovered = directory.log().recovered();
    let log_matches_store =
        !matches!(decide(&recovered, directory.store()), Plan::Look { .. } | Plan::Refuse(_));
    let log = directory.log();
    log_matches_store && has_complete_copy(&log.reader(), &log.snapshots(), Index(0))
}
