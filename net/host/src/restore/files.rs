//! The files of restores and recoveries. The metadata node uses the public items too.

use crate::clock;
use crate::error::HostError;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{LogStore, SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotStore};
use holdfast_consensus::{ClusterId, Membership};
use holdfast_durable::internal::Backup;
use holdfast_log::disk::tree::{exists, if_present};
use holdfast_log::home::SET_ASIDE_PREFIX as FOLDER;
use holdfast_log::layout::{self, EVIDENCE, IDENTITY, IMAGE, LOCK, RECOVERY, Role};
use holdfast_log::restore::restored_index;
use holdfast_log::{
    DataDir, Disk, HomeError, IdentityState, Overlay, RealDisk, RealFile, inspect, remedy,
};
use std::io;
use std::path::{Path, PathBuf};

/// The size limit for reading the record of a recovery.
pub(super) const RECORD_MAX: u64 = 1 << 20;
/// The changes to one file that a preview keeps in memory.
const PREVIEW_BYTES: usize = 16 << 20;

/// A view of a locked directory whose changes never reach it.
pub fn preview(disk: &RealDisk) -> io::Result<Overlay<RealDisk>> {
    Overlay::with_scratch(disk.clone(), PREVIEW_BYTES, disk.root().to_owned(), temporary_file)
}

/// Creates a file without a name. `/tmp` may use memory, and in a container only `data_dir` may be writable.
fn temporary_file(data_dir: &Path) -> io::Result<RealFile> {
    let name = format!("holdfast-{:016x}.tmp", clock::random_u64()?);
    let create = |dir: PathBuf| {
        let disk = holdfast_env::open_disk(&dir)?;
        disk.create_private(&name).and_then(|file| disk.unlink(&name).map(|()| file))
    };
    match holdfast_env::process::var_os("TMPDIR") {
        Some(dir) => create(dir.into()),
        None => create("/var/tmp".into())
            .or_else(|_| create("/tmp".into()))
            .or_else(|_| create(data_dir.into())),
    }
}

/// True if a member has used this directory.
pub fn is_data_dir(disk: &RealDisk) -> io::Result<bool> {
    let is_file = |name: &&str| match disk.is_dir(name) {
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(false)
        }
        found => found.map(|is_dir| !is_dir),
    };
    let found: Vec<bool> = EVIDENCE.iter().map(is_file).collect::<io::Result<_>>()?;
    Ok(last_folder(disk)? > 0 || found.contains(&true))
}

/// Those of the names that exist.
fn existing<'a>(disk: &RealDisk, names: impl Iterator<Item = &'a str>) -> io::Result<Vec<&'a str>> {
    names.filter_map(|name| exists(disk, name).map(|it| it.then_some(name)).transpose()).collect()
}

/// The files and folders that [`set_aside`] would move, in that order.
pub fn raft_state(disk: &RealDisk) -> io::Result<Vec<&'static str>> {
    existing(disk, layout::names(&[Role::Member, Role::Node]))
}

/// The files of group 0 in the order in which they are moved, with the directory of another group.
pub(super) fn member_files<'a>(
    disk: &RealDisk,
    group: Option<&'a str>,
) -> io::Result<Vec<&'a str>> {
    let mut names = Vec::from_iter(layout::names(&[Role::Member]));
    names.splice(1..1, group);
    existing(disk, names.into_iter())
}

/// Returns the highest folder number, or zero. An operator may have removed older folders.
fn last_folder(disk: &RealDisk) -> io::Result<u32> {
    let number = |name: &String| name.strip_prefix(FOLDER)?.parse().ok();
    Ok(disk.list("")?.iter().filter_map(number).max().unwrap_or(0))
}

/// The folder into which files were last set aside, if any.
pub fn last_set_aside(disk: &RealDisk) -> io::Result<Option<String>> {
    Ok(Some(last_folder(disk)?).filter(|number| *number > 0).map(|it| format!("{FOLDER}{it}")))
}

/// Moves `name` into the folder `aside` if it exists, and makes that durable.
fn move_into(disk: &RealDisk, name: &str, aside: &str) -> io::Result<()> {
    let parent = name.rsplit_once('/').map_or("", |(parent, _)| parent);
    let target = if parent.is_empty() { aside.to_owned() } else { format!("{aside}/{parent}") };
    if !parent.is_empty() {
        disk.make_private_dir(&target)?;
        disk.sync_dir(aside)?;
    }
    match if_present(disk.rename(name, &format!("{aside}/{name}")))? {
        Some(()) => disk.sync_dir(&target).and_then(|()| disk.sync_dir(parent)),
        None => Ok(()),
    }
}

/// Moves these files into a numbered folder. Returns it, unless there were none.
pub(super) fn move_old_files(disk: &RealDisk, names: &[&str]) -> io::Result<Option<String>> {
    let last = last_folder(disk)?;
    if names.is_empty() {
        // An interrupted call may not have synced its last move.
        return disk.sync_dir("").map(|()| None);
    }
    // An interrupted call is continued in its folder, so that a member's files stay together.
    let mut is_new = last == 0 || names.contains(&IDENTITY);
    for name in names.iter().chain(&["log"]) {
        is_new |= exists(disk, &format!("{FOLDER}{last}/{name}"))?;
    }
    let aside = format!("{FOLDER}{}", last.saturating_add(is_new.into()));
    disk.make_private_dir(&aside)?;
    disk.sync_dir("")?;
    names.iter().try_for_each(|name| move_into(disk, name, &aside))?;
    Ok(Some(aside))
}

/// Moves the Raft state of every group of a stopped member into a numbered folder, without reading it. Other files stay.
/// Returns the folder, or `None` if there was no state. After an interruption, call it again.
pub fn set_aside(disk: &RealDisk) -> Result<Option<String>, HostError> {
    let (_lock, failed) = (lock(disk)?, failed(disk));
    let names = raft_state(disk).map_err(&failed)?;
    if !is_data_dir(disk).map_err(&failed)? && !names.is_empty() {
        return Err(rejected(disk, "holds no member; check the path"));
    }
    move_old_files(disk, &names).map_err(failed)
}

/// The newest folder with the state of a member. Others may be of a node that only waited for a cluster.
pub fn last_member_set_aside(disk: &RealDisk) -> io::Result<Option<String>> {
    let number = |name: &String| name.strip_prefix(FOLDER)?.parse::<u32>().ok();
    let mut folders = disk.list("")?;
    folders.retain(|name| number(name).is_some());
    folders.sort_by_key(number);
    for folder in folders.into_iter().rev() {
        match inspect::identity(&holdfast_env::open_disk(&disk.root().join(&folder))?) {
            Ok(None) => {}
            Ok(Some(identity)) if identity.state == IdentityState::Empty => {}
            // An unreadable identity may be that of a member.
            _ => return Ok(Some(folder)),
        }
    }
    Ok(None)
}

/// Undoes [`set_aside`] in a locked directory. The identity moves last, so after an interruption no member starts, and
/// the call can be repeated.
pub fn put_back(disk: &RealDisk, folder: &str) -> Result<(), HostError> {
    let failed = failed(disk);
    let aside = holdfast_env::open_disk(&disk.root().join(folder)).map_err(&failed)?;
    let mut names = raft_state(&aside).map_err(&failed)?;
    if !names.contains(&IMAGE) {
        // This is the record of a recovery that has finished.
        names.retain(|name| *name != RECOVERY);
    }
    if let Some(name) = raft_state(disk).map_err(&failed)?.iter().find(|name| names.contains(name))
    {
        return Err(rejected(
            disk,
            format!(
                "already has `{name}`, so {folder} was not put back; finish setting that aside first"
            ),
        ));
    }
    // If the files are set aside again after an interruption, they go into the last folder.
    let mut folder = folder.to_owned();
    let last = last_folder(disk).map_err(&failed)?;
    if folder != format!("{FOLDER}{last}") {
        let old = std::mem::replace(&mut folder, format!("{FOLDER}{}", last.saturating_add(1)));
        disk.rename(&old, &folder).and_then(|()| disk.sync_dir("")).map_err(&failed)?;
    }
    let folder = &folder;
    for name in names.iter().rev() {
        disk.rename(&format!("{folder}/{name}"), name).map_err(&failed)?;
        disk.sync_dir("").and_then(|()| disk.sync_dir(folder)).map_err(&failed)?;
    }
    if disk.list(folder).map_err(&failed)?.is_empty() {
        disk.remove_dir(folder).and_then(|()| disk.sync_dir("")).map_err(&failed)?;
    }
    Ok(())
}

/// Moves more files to those that were last set aside, and returns their folder.
pub fn add_to_old_files(disk: &RealDisk, names: &[&str]) -> io::Result<String> {
    let aside = format!("{FOLDER}{}", last_folder(disk)?.max(1));
    disk.make_private_dir(&aside)?;
    names.iter().try_for_each(|name| move_into(disk, name, &aside))?;
    Ok(aside)
}

/// Makes an empty member the first of a cluster that starts with the state of `backup`.
pub(super) fn seed(
    home: &mut DataDir<RealDisk>,
    backup: Backup,
    (cluster, epoch): (ClusterId, u64),
    membership: Membership,
    now_ms: u64,
) -> Result<(), HostError> {
    let (index, files) = (restored_index(backup.last.index, now_ms), home.log().snapshots());
    let publish = || {
        let (meta, write) = backup.into_snapshot(index, membership);
        let mut chunks = Chunks { file: files.create(&meta)?, fault: None };
        let written = write(&mut chunks).map_err(|error| StoreFault::Snapshot(error.to_string()));
        chunks.fault.map_or(written, Err)?;
        files.publish(chunks.file)
    };
    let snapshot = publish()
        .map_err(|fault| HomeError::Disk(format!("cannot store the restored state: {fault}")))?;
    Ok(home.bootstrap_from_snapshot(cluster, epoch, &snapshot)?)
}

/// Writes a stream to a snapshot.
struct Chunks<F> {
    file: F,
    fault: Option<StoreFault>,
}

impl<F: SnapshotSink> io::Write for Chunks<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(SNAPSHOT_CHUNK_MAX)];
        match self.file.put_chunk(self.file.offset(), chunk) {
            Ok(()) => Ok(chunk.len()),
            Err(fault) => Err(io::Error::other(self.fault.get_or_insert(fault).clone())),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Locks the directory without writing. See [`RealDisk::exclusive`].
pub fn lock(disk: &RealDisk) -> Result<(Box<dyn Send + Sync>, RealDisk), HostError> {
    disk.exclusive(LOCK).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => {
            rejected(disk, "is in use by another process; stop its member first")
        }
        _ => failed(disk)(error),
    })
}

pub(super) fn failed(disk: &RealDisk) -> impl Fn(io::Error) -> HostError {
    |error| HostError::Disk {
        dir: disk.root().display().to_string(),
        error: io::Error::new(error.kind(), format!("{error}; {}", remedy(error.kind()))),
    }
}

pub(super) fn rejected(disk: &RealDisk, why: impl Into<Problem>) -> HostError {
    let with_path = |why| format!("the data directory {} {why}", disk.root().display());
    HomeError::Refused(why.into().map(with_path)).into()
}
