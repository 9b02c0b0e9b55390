//! Bootstraps a cluster of one member from an image.
//!
//! The image is read once, so it may come from a pipe. A marker file is in the data directory from before the first
//! write until after the last. No node starts while it is there, and the next import discards what a killed one left.
//! Invariant: the marker is created only where no member has run, so no state of a member is ever removed.

use super::expected::fingerprint;
use super::inventory::Inventory;
use super::space::{Room, lacks_space};
use super::{Comparison, ReturningAccess};
use super::{Expected, History, RestoreError, of_image, owned, random, restore_on, unusable};
use crate::config::check_name;
use holdfast_consensus::ClusterId;
use holdfast_consensus::bootstrap::restored_epoch;
use holdfast_consensus::fault::{Problem, Remedy};
use holdfast_consensus::rivals::descendant;
use holdfast_env as env;
use holdfast_fsm::backup::{BackupError, Contents, Verifier};
use holdfast_host::restore::files::{is_data_dir, raft_state};
use holdfast_log::disk::tree::{exists, remove_tree};
use holdfast_log::layout::{
    self, ACCESS, BOOTSTRAP, EXPECTED_MEMBERS, FORMER_MEMBERS, IDENTITY, IMPORT, LOCK, RESTORED,
    Role,
};
use holdfast_log::{Disk, IdentityState, RealDisk, inspect};
use holdfast_partitions::plane::DATA_DIRS;
use std::io::{self, Read};
use std::path::Path;

const READ_BYTES: usize = 64 << 10;

/// Restores an image into `dir` as a new cluster, whose only member is `name`. Partition records stay in place.
/// A directory that holds a member is [`RestoreError::Rejected`]. So is an image that may bring back revoked access.
pub fn import(image: &mut dyn Read, dir: &Path, name: &str) -> Result<Contents, RestoreError> {
    import_named(image, "the backup", dir, name, ReturningAccess::Reject)
        .map(|(contents, _)| contents)
}

/// Like [`import()`], and also returns the new cluster id. Errors call the image `image_name`.
pub fn import_named(
    image: &mut dyn Read,
    image_name: &str,
    dir: &Path,
    name: &str,
    access: ReturningAccess,
) -> Result<(Contents, ClusterId), RestoreError> {
    check_name("name", name).map_err(|e| RestoreError::Rejected(e.to_string().into()))?;
    let failed = |e: io::Error| unusable(dir, &e);
    let disk = env::create_disk(dir).map_err(failed)?;
    owned(dir)?;
    let (_lock, disk) = disk.exclusive(LOCK).map_err(|e| match e.kind() {
        io::ErrorKind::WouldBlock => occupied(dir, "a node or another import is running on it"),
        _ => failed(e),
    })?;
    let room = Room::of(&disk, None).map_err(failed)?;
    import_into((image, image_name), &disk, name, Origin::Import(room, access))
}

/// The command that imports.
#[derive(Copy, Clone)]
pub(super) enum Origin<'a> {
    /// The image must fit in this room. The size of a piped image is known only at its end.
    Import(Room, ReturningAccess),
    /// It has verified these contents, and checked the space. The member adds the expected nodes after its start.
    Restore(&'a Expected, &'a Contents),
}

/// Imports into a locked directory.
pub(super) fn import_into(
    image: (&mut dyn Read, &str),
    disk: &RealDisk,
    name: &str,
    origin: Origin<'_>,
) -> Result<(Contents, ClusterId), RestoreError> {
    let failed = |e: io::Error| unusable(disk.root(), &e);
    let fresh = ClusterId(u128::from(random()?) << 64 | u128::from(random()?));
    let epoch = match origin {
        Origin::Import(..) => random()?,
        Origin::Restore(_, verified) => {
            restored_epoch(descendant(verified.metadata.cluster, fresh), fingerprint(verified))
        }
    };
    let new = History { cluster: Some(fresh), epoch };
    claim(disk, origin)?;
    let contents = restore_if_it_fits(image, disk, name, new, origin).map_err(|error| {
        // The remedy continues the message, so the cause comes last.
        error.map(|why| match discard(disk).and_then(|()| release(disk)) {
            Ok(()) => format!("nothing was imported: {why}"),
            Err(e) => {
                format!("cleaning up failed ({e}), so run the import again. It had stopped: {why}")
            }
        })
    })?;
    if let Origin::Restore(expected, _) = origin {
        expected.write(disk).map_err(failed)?;
    }
    release(disk).map_err(failed)?;
    let cluster = descendant(contents.metadata.cluster, fresh);
    Ok((contents, cluster))
}

/// Removes the marker.
fn release(disk: &RealDisk) -> io::Result<()> {
    disk.unlink(IMPORT).and_then(|()| disk.sync_dir(""))
}

/// Fails unless the node will also have the space to build its store.
fn restore_if_it_fits(
    (image, image_name): (&mut dyn Read, &str),
    disk: &RealDisk,
    name: &str,
    new: History,
    origin: Origin<'_>,
) -> Result<Contents, RestoreError> {
    let mut verifier = Inventory::verifier();
    let written = restore_on(&mut verifier, image, disk, name, new);
    let invalid = |error| of_image(image_name, error);
    if let Err(error @ (BackupError::Image(_) | BackupError::Read(_))) = written {
        return Err(invalid(error));
    }
    take_rest(&mut verifier, image).map_err(invalid)?;
    let footprint = verifier.footprint();
    let inventory = Inventory::of(verifier).map_err(invalid)?;
    if let Origin::Import(room, access) = origin {
        if let missing @ 1.. = room.missing(footprint, &inventory.contents) {
            return Err(lacks_space(
                disk,
                missing,
                "import into another directory with --data-dir",
            ));
        }
        Comparison::of(&inventory, disk)?.permit(access)?;
    }
    let contents = inventory.contents;
    if matches!(origin, Origin::Restore(_, verified) if *verified != contents) {
        return Err(RestoreError::Environment(
            format!("{image_name} changed while it was read").into(),
        ));
    }
    Ok(written.map(|()| contents)?)
}

pub(super) fn take_rest(verifier: &mut Verifier, image: &mut dyn Read) -> Result<(), BackupError> {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match image.read(&mut buffer)? {
            0 => return Ok(()),
            length => verifier.take(&buffer[..length])?,
        }
    }
}

fn occupied(dir: &Path, why: impl Into<Problem>) -> RestoreError {
    let with_path = |why| format!("{} is not empty, so nothing was changed: {why}", dir.display());
    RestoreError::Rejected(why.into().map(with_path))
}

/// Whose Raft state a directory holds.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Occupant {
    /// There is none, or only that of a node which waits for a cluster.
    Nobody,
    UnfinishedImport,
    /// The result of a restore, on which no node has run.
    UnusedRestore,
    Member,
}

impl Occupant {
    /// Fails if the directory belongs to another program.
    pub(super) fn of_own_directory(disk: &RealDisk) -> Result<Self, RestoreError> {
        let failed = |e: io::Error| unusable(disk.root(), &e);
        let is_foreign =
            |name: &String| name != "lost+found" && !DATA_DIRS.contains(&name.as_str());
        if !is_data_dir(disk).map_err(failed)?
            && let Some(name) = disk.list("").map_err(failed)?.into_iter().find(is_foreign)
        {
            return Err(occupied(disk.root(), format!("it contains `{name}`; check the path")));
        }
        Self::of(disk).map_err(failed)
    }

    fn of(disk: &RealDisk) -> io::Result<Self> {
        let mut state = raft_state(disk)?;
        state.retain(|name| ![ACCESS, BOOTSTRAP].contains(name));
        let is_imported =
            state.iter().all(|name| *name == IMPORT || layout::has(name, Role::Restored));
        // An unreadable identity may be that of a member.
        let only_waited = matches!(inspect::identity(disk), Ok(Some(found)) if found.state == IdentityState::Empty)
            && state.iter().all(|name| layout::has(name, Role::Waiting));
        let only_remembers =
            state.iter().all(|name| [EXPECTED_MEMBERS, FORMER_MEMBERS].contains(name));
        Ok(if is_imported && state.contains(&IMPORT) {
            Self::UnfinishedImport
        } else if is_imported
            && [IDENTITY, EXPECTED_MEMBERS, RESTORED].iter().all(|name| state.contains(name))
        {
            Self::UnusedRestore
        } else if only_remembers || only_waited {
            Self::Nobody
        } else {
            Self::Member
        })
    }
}

/// Removes Raft state that no member has used, so that it is never taken for a state that was set aside. Returns false
/// if the directory has the files of a member.
pub(super) fn clear_unless_member(disk: &RealDisk) -> Result<bool, RestoreError> {
    if Occupant::of_own_directory(disk)? == Occupant::Member {
        return Ok(false);
    }
    clear(disk).and_then(|()| release(disk)).map_err(|error| unusable(disk.root(), &error))?;
    Ok(true)
}

/// Replaces Raft state that no member has used with the files that `write` creates. No node starts in between.
pub(super) fn clear_for(
    disk: &RealDisk,
    write: impl FnOnce() -> io::Result<()>,
) -> Result<(), RestoreError> {
    if Occupant::of_own_directory(disk)? == Occupant::Member {
        return Err(occupied(disk.root(), "it holds a member"));
    }
    let written = clear(disk).and_then(|()| write()).and_then(|()| release(disk));
    written.map_err(|error| unusable(disk.root(), &error))
}

/// Clears the directory, unless it belongs to a member or to another program.
fn claim(disk: &RealDisk, origin: Origin<'_>) -> Result<(), RestoreError> {
    match (Occupant::of_own_directory(disk)?, origin) {
        (Occupant::Member, _) | (Occupant::UnusedRestore, Origin::Import(..)) => {
            let why = "it holds a member, which may be newer than the image. To import anyway, first set its \
                       Raft state aside";
            Err(occupied(disk.root(), Problem::new(why, Remedy::SetAside)))
        }
        _ => clear(disk).map_err(|error| unusable(disk.root(), &error)),
    }
}

/// Leaves the marker and no Raft state. No member may have run in the directory.
fn clear(disk: &RealDisk) -> io::Result<()> {
    // Beside the marker, these files would be taken for those of a member.
    layout::names(&[Role::Waiting])
        .filter(|name| !layout::has(name, Role::Restored))
        .try_for_each(|name| remove_tree(disk, name))?;
    disk.sync_dir("")?;
    if !exists(disk, IMPORT)? {
        disk.create_private(IMPORT)?;
    }
    disk.sync_dir("")?;
    discard(disk)
}

/// Removes what an import has written.
fn discard(disk: &RealDisk) -> io::Result<()> {
    layout::names(&[Role::Restored]).try_for_each(|name| remove_tree(disk, name))?;
    disk.sync_dir("")
}
