//! Restores a whole cluster with the same command on every node.
//!
//! Each node verifies the image, checks its space and sets its old state aside. The first of the members imports the
//! image, and adds the others once they run. Invariant: the restored state comes from one file. The other members
//! remember their image, and join only a cluster that was restored from the same one.

use super::import::{Occupant, Origin, clear_for, import_into, take_rest};
use super::inventory::Inventory;
use super::space::{Room, lacks_space};
use super::{Comparison, Expected, RestoreError, ReturningAccess, former};
use super::{of_image, open_owned, redundant_files, set_aside_without, unusable};
use crate::config::check_name;
use holdfast_env as env;
use holdfast_fsm::backup::Contents;
use holdfast_host::restore::files;
use holdfast_log::{Disk, RealDisk, inspect};
use std::io::{self, Read};
use std::path::Path;

/// The result on one node.
#[derive(Debug)]
pub struct Restored {
    /// What the image contains.
    pub contents: Contents,
    /// The folder with the node's previous state, if it had any.
    pub kept: Option<String>,
    /// How the image differs from that state.
    pub comparison: Comparison,
}

/// Prepares the stopped node `name` to be one of the `members` of a restored cluster. `image` has two readers of the
/// same file. After an interruption, call it again.
pub fn restore_member(
    [for_checking, for_import]: [&mut dyn Read; 2],
    image_name: &str,
    dir: &Path,
    name: &str,
    members: &[String],
    access: ReturningAccess,
) -> Result<Restored, RestoreError> {
    let failed = |error: io::Error| unusable(dir, &error);
    let first = check_members(name, members)?;
    let mut verifier = Inventory::verifier();
    take_rest(&mut verifier, for_checking).map_err(|error| of_image(image_name, error))?;
    let footprint = verifier.footprint();
    let image = Inventory::of(verifier).map_err(|error| of_image(image_name, error))?;

    env::create_disk(dir).map_err(failed)?;
    let (_lock, disk) = files::lock(&open_owned(dir)?)?;
    let occupant = Occupant::of_own_directory(&disk)?;
    check_owner(&disk, occupant, name)?;
    let comparison = Comparison::of(&image, &disk)?.permit(access)?;
    let contents = image.contents;
    let redundant = (occupant == Occupant::Member).then(|| redundant_files(&disk));
    let room = Room::of(&disk, redundant.as_ref()).map_err(failed)?;
    if let missing @ 1.. = room.missing(footprint, &contents) {
        return Err(lacks_space(&disk, missing, "move the data directory to a larger disk"));
    }

    if let Some(redundant) = redundant {
        set_aside_without(&disk, &redundant)?;
    }
    let expected = Expected::new(&contents, name, members);
    let remember = || {
        former::remember(&disk, name, &contents.metadata.membership)?;
        expected.write(&disk)
    };
    if name == first {
        import_into((for_import, image_name), &disk, name, Origin::Restore(&expected, &contents))?;
    } else if occupant == Occupant::Nobody && identity_name(&disk).is_some_and(|it| it == name) {
        // The node keeps its member id, which the restored cluster may have added already.
        remember().map_err(failed)?;
    } else {
        clear_for(&disk, remember)?;
    }
    // An interrupted call may not have synced its last change.
    disk.sync_dir("").map_err(failed)?;
    let kept = files::last_member_set_aside(&disk).map_err(failed)?;
    Ok(Restored { contents, kept, comparison })
}

fn identity_name(disk: &RealDisk) -> Option<String> {
    Some(inspect::identity(disk).ok()??.name)
}

/// A wrong name could make two nodes the first member, or none. A corrupt file does not prevent a restore.
fn check_owner(disk: &RealDisk, occupant: Occupant, name: &str) -> Result<(), RestoreError> {
    let owner = match occupant {
        Occupant::Member | Occupant::UnusedRestore => identity_name(disk),
        Occupant::Nobody => Expected::read(disk).ok().and_then(|it| Some(it?.restore?.name)),
        Occupant::UnfinishedImport => None,
    };
    match owner.filter(|owner| owner != name) {
        Some(owner) => Err(RestoreError::Rejected(format!(
            "{} belongs to {owner} and not to {name}, so nothing was changed. To rename the node, first run \
             `holdfast recover DIR --set-aside`",
            disk.root().display(),
        ).into())),
        None => Ok(()),
    }
}

/// Returns the first member.
fn check_members<'a>(name: &str, members: &'a [String]) -> Result<&'a String, RestoreError> {
    for member in members {
        check_name("members", member)
            .map_err(|why| RestoreError::Rejected(why.to_string().into()))?;
    }
    members.first().filter(|_| members.iter().any(|member| member == name)).ok_or_else(|| {
        RestoreError::Rejected(format!(
            "{name} is not among the members to restore ({}); give every node the same list with --members",
            members.join(", ")
        ).into())
    })
}
