//! Finds the files that a stopped member can do without, so that setting it aside keeps one copy of its state.
//!
//! Invariant: a file with any part of the state is listed only if the directory has opened without it, and its snapshot
//! and log have been read in full. What remains is still a member's directory, which rebuilds its store when it starts.
//!
//! A member without a standing snapshot gets one first, because its store takes several times the space.

use crate::complete_copy::has_complete_copy;
use crate::image::Image;
use crate::metastore::RESTORE_PREFIX;
use crate::startup::decision::{Plan, decide};
use crate::startup::{Directory, Partitions};
use crate::storage::STALE_PREFIX;
use crate::storage::ballast::BALLAST_FILE;
use crate::storage::corruption_marker::{DISTRUST_FILE, VERDICT_FILE};
use crate::storage::space::SPOOL_PREFIX;
use crate::storage::summary::SUMMARY_FILE;
use crate::store::{NEW_FILE, STORE_FILE, is_numbered_store};
use crate::store::{STORE_DIR, Store, StoreOptions};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotSource, SnapshotStore};
use holdfast_consensus::{Index, MemberId};
use holdfast_log::disk::Disk;
use holdfast_log::disk::tree;
use holdfast_log::{HomeOptions, IdentityState, LogOptions, Overlay, SnapshotFiles, inspect};
use std::io;
use std::sync::Arc;

/// Paths in the directory of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedundantFiles {
    /// Reserved space, older snapshots and temporary files. The state can be read without them.
    pub reserves: Vec<String>,
    /// The store, and the other files in its folder.
    pub store: Vec<String>,
}

/// A store that becomes redundant once [`write_snapshot`] has run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnlyCopy {
    /// The size of that snapshot.
    pub snapshot_bytes: u64,
    /// The files that are redundant then.
    pub files: Vec<String>,
}

/// The copy of its state that a member would start from.
enum Verified {
    Snapshot,
    /// A snapshot of it would have this size.
    Store(u64),
}

fn paths(disk: &impl Disk, folder: &str) -> io::Result<Vec<String>> {
    let names = tree::names(disk, folder)?;
    Ok(names.iter().map(|name| format!("{folder}/{name}")).collect())
}

impl RedundantFiles {
    /// Examines a preview of a locked directory. Unless one copy verifies, only files without data are redundant.
    /// Also returns the store if it verifies and is the only copy of the state.
    ///
    /// # Errors
    /// A folder cannot be listed.
    pub fn of<D: Disk>(preview: Overlay<D>, group: u64) -> io::Result<(Self, Option<OnlyCopy>)> {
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
        let Some(verified) = verify(preview, group) else {
            return Ok((Self { reserves, store: Vec::new() }, None));
        };
        reserves.append(&mut older);
        reserves.extend(leftovers);
        Ok(match verified {
            Verified::Snapshot => (Self { reserves, store }, None),
            Verified::Store(snapshot_bytes) => {
                let only_copy = Some(OnlyCopy { snapshot_bytes, files: store });
                (Self { reserves, store: Vec::new() }, only_copy)
            }
        })
    }
}

/// Publishes a snapshot of the store of a locked directory. Call it only for an [`OnlyCopy`].
///
/// # Errors
/// The store cannot be read, or the snapshot cannot be written.
pub fn write_snapshot<D: Disk>(disk: &D, group: u64) -> Result<(), StoreFault> {
    let mut image = image_of(disk, group)?;
    let snapshots = SnapshotFiles::of_stopped_member(disk.clone()).map_err(StoreFault::Log)?;
    let mut file = snapshots.create(&image.reader().header.label())?;
    // An interrupted attempt is resumed, because the same store gives the same chunks.
    let mut offset = 0;
    while let Some(chunk) = image.next_chunk()? {
        if offset >= file.offset() {
            file.put_chunk(offset, &chunk)?;
        }
        offset += chunk.len() as u64;
    }
    snapshots.publish(file).map(drop)
}

/// Reads the store without changing it. The image ends with an error unless its rows match their digest.
fn image_of(disk: &impl Disk, group: u64) -> Result<Image, StoreFault> {
    let identity = inspect::identity(disk).map_err(StoreFault::Log)?;
    let identity =
        identity.ok_or_else(|| StoreFault::Untrusted("it has no identity".to_owned()))?;
    let options = StoreOptions { group, ..StoreOptions::small(identity.cluster, identity.epoch) };
    let (store, _) = Store::open_read_only(disk, STORE_FILE, &options)?;
    Ok(Image::new(Arc::new(store)))
}

fn is_store_file(path: &str) -> bool {
    let Some((_, name)) = path.split_once('/') else { return false };
    [STORE_FILE, SUMMARY_FILE, DISTRUST_FILE, VERDICT_FILE].contains(&path)
        || is_numbered_store(name, STALE_PREFIX)
}

/// The file of an interrupted compaction, snapshot install or export.
fn is_leftover(path: &str) -> bool {
    let Some((_, name)) = path.split_once('/') else { return false };
    path == NEW_FILE || is_numbered_store(name, RESTORE_PREFIX) || name.starts_with(SPOOL_PREFIX)
}

/// Returns a copy that reaches the end of the log, if the member would start.
fn verify(preview: impl Disk, group: u64) -> Option<Verified> {
    let identity =
        inspect::identity(&preview).ok()?.filter(|it| it.state == IdentityState::Formed)?;
    // Opening the log prepares spare segments in the preview.
    let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
    let options = HomeOptions { name: identity.name, fresh_member: MemberId(1), log };
    let disk = preview.clone();
    let opened =
        Directory::open_group(disk, group, &options, StoreOptions::small, Partitions::Elsewhere);
    let mut directory = opened.ok()?;
    let recovered = directory.log().recovered();
    let plan = decide(&recovered, directory.store());
    let log = directory.log();
    let is_complete_after = |applied| has_complete_copy(&log.reader(), &log.snapshots(), applied);
    // A corrupt snapshot is evidence, so only a member that had none gets a new one.
    let has_no_snapshot = recovered.snapshot.is_none_or(|it| it.last.index < recovered.base.index)
        && log.snapshots().skipped().is_ok_and(|skipped| skipped.is_empty());
    match plan {
        Plan::Look { .. } | Plan::Refuse(_) => None,
        _ if is_complete_after(Index(0)) => Some(Verified::Snapshot),
        Plan::Replay { from } if has_no_snapshot && is_complete_after(from.prev()) => {
            snapshot_bytes(&preview, group).ok().map(Verified::Store)
        }
        _ => None,
    }
}

fn snapshot_bytes(disk: &impl Disk, group: u64) -> Result<u64, StoreFault> {
    let mut image = image_of(disk, group)?;
    std::iter::from_fn(|| image.next_chunk().transpose()).map(|chunk| Ok(chunk?.len() as u64)).sum()
}
