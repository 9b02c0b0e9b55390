//! Restores a whole cluster with the same command on every node.
//!
//! Each node verifies the image, checks its space and sets its old state aside. The first of the members imports the
//! image, and adds the others once they run. Invariant: the restored state comes from one file, whatever the other
//! members were given.

use super::import::{Occupant, Origin, clear_unless_member, import_into, take_rest};
use super::space::{Room, lacks_space};
use super::{RestoreError, of_image, open_owned, redundant_files, set_aside_without, unusable};
use crate::config::check_name;
use holdfast_env as env;
use holdfast_fsm::backup::{Contents, Verifier};
use holdfast_host::restore::files;
use holdfast_log::layout::EXPECTED_MEMBERS;
use holdfast_log::{Disk, DiskFile, RealDisk, inspect, whole};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::Path;

const EXPECTED_BYTES_MAX: u64 = 64 << 10;

/// The content of [`EXPECTED_MEMBERS`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Expected {
    /// The nodes to add.
    pub(crate) members: Vec<String>,
}

impl Expected {
    pub(crate) fn read(disk: &RealDisk) -> io::Result<Option<Self>> {
        let text = whole::read(disk, EXPECTED_MEMBERS, EXPECTED_BYTES_MAX)?;
        Ok(text.as_deref().map(serde_json::from_slice).transpose()?)
    }

    pub(super) fn write(&self, disk: &RealDisk) -> io::Result<()> {
        let file = disk.create_private(EXPECTED_MEMBERS)?;
        file.write_at(0, &serde_json::to_vec(self)?)?;
        file.sync().and_then(|()| disk.sync_dir(""))
    }

    pub(crate) fn remove(disk: &RealDisk) -> io::Result<()> {
        disk.unlink(EXPECTED_MEMBERS).and_then(|()| disk.sync_dir(""))
    }
}

/// The result on one node.
#[derive(Debug)]
pub struct Restored {
    /// What the image contains.
    pub contents: Contents,
    /// The folder with the node's previous state, if it had any.
    pub kept: Option<String>,
}

/// Prepares the stopped node `name` to be one of the `members` of a restored cluster. `image` has two readers of the
/// same file. After an interruption, call it again.
pub fn restore_member(
    [for_checking, for_import]: [&mut dyn Read; 2],
    image_name: &str,
    dir: &Path,
    name: &str,
    members: &[String],
) -> Result<Restored, RestoreError> {
    let failed = |error: io::Error| unusable(dir, &error);
    let (first, others) = check_members(name, members)?;
    let mut verifier = Verifier::default();
    take_rest(&mut verifier, for_checking).map_err(|error| of_image(image_name, error))?;
    let footprint = verifier.footprint();
    let contents = verifier.finish().map_err(|error| of_image(image_name, error))?;

    env::create_disk(dir).map_err(failed)?;
    let (_lock, disk) = files::lock(&open_owned(dir)?)?;
    let occupant = Occupant::of_own_directory(&disk)?;
    if matches!(occupant, Occupant::Member | Occupant::UnusedRestore) {
        check_owner(&disk, name)?;
    }
    let redundant = (occupant == Occupant::Member).then(|| redundant_files(&disk));
    let room = Room::of(&disk, redundant.as_deref()).map_err(failed)?;
    if let missing @ 1.. = room.missing(footprint, &contents) {
        return Err(lacks_space(&disk, missing, "move the data directory to a larger disk"));
    }

    if let Some(redundant) = redundant {
        set_aside_without(&disk, &redundant)?;
    }
    if name == first {
        let expected = Expected { members: others.to_vec() };
        import_into((for_import, image_name), &disk, name, Origin::Restore(&expected))?;
    } else {
        clear_unless_member(&disk)?;
    }
    // An interrupted call may not have synced its last change.
    disk.sync_dir("").map_err(failed)?;
    Ok(Restored { contents, kept: files::last_member_set_aside(&disk).map_err(failed)? })
}

/// A wrong name could make two nodes the first member, or none. A corrupt identity does not prevent a restore.
fn check_owner(disk: &RealDisk, name: &str) -> Result<(), RestoreError> {
    match inspect::identity(disk) {
        Ok(Some(owner)) if owner.name != name => Err(RestoreError::Rejected(format!(
            "{} belongs to {} and not to {name}, so nothing was changed. To rename the node, first run \
             `holdfast recover DIR --set-aside`",
            disk.root().display(),
            owner.name
        ))),
        _ => Ok(()),
    }
}

/// Returns the first member and the others.
fn check_members<'a>(
    name: &str,
    members: &'a [String],
) -> Result<(&'a String, &'a [String]), RestoreError> {
    for member in members {
        check_name("members", member).map_err(|why| RestoreError::Rejected(why.to_string()))?;
    }
    members.split_first().filter(|_| members.iter().any(|member| member == name)).ok_or_else(|| {
        RestoreError::Rejected(format!(
            "{name} is not among the members to restore ({}); give every node the same list with --members",
            members.join(", ")
        ))
    })
}
