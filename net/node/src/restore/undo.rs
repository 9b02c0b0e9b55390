//! Puts back the state that was last set aside.
//!
//! Invariant: only the latest state of a member returns, and only if no other member has run on the directory since.
//! To its cluster, that member was merely down.

use super::import::clear_unless_member;
use super::{RestoreError, open_owned, unusable};
use holdfast_host::restore::files;
use holdfast_log::disk::tree::exists;
use holdfast_log::layout::{EXPECTED_MEMBERS, IDENTITY, RECOVERY};
use std::io;
use std::path::Path;

/// Returns the folder that had the state. After an interruption, call it again.
pub fn undo(dir: &Path) -> Result<String, RestoreError> {
    let failed = |error: io::Error| unusable(dir, &error);
    let rejected = |why: &str| {
        RestoreError::Rejected(format!("nothing was changed: {} {why}", dir.display()).into())
    };
    let (_lock, disk) = files::lock(&open_owned(dir)?)?;
    // The old member would return beside the record of the recovery, and could not start.
    if exists(&disk, RECOVERY).map_err(failed)? {
        return Err(rejected("has an unfinished recovery; run `holdfast recover` on it again"));
    }
    let folder = files::last_member_set_aside(&disk).map_err(failed)?;
    let Some(folder) = folder else {
        let remedy = match exists(&disk, EXPECTED_MEMBERS).map_err(failed)? {
            true => "; to abandon its restore, run `holdfast recover DIR --set-aside`",
            false => "",
        };
        return Err(rejected(&format!("has no state that was set aside{remedy}")));
    };
    // Files without an identity are those that an interrupted move has left.
    if !clear_unless_member(&disk)? && exists(&disk, IDENTITY).map_err(failed)? {
        return Err(rejected(&format!(
            "holds a member that is newer than {folder}. If the old cluster still has a quorum, replace this node there. \
             Otherwise `holdfast export --data-dir` reads such a folder; compare those of all nodes, and restore the newest"
        )));
    }
    files::put_back(&disk, &folder)?;
    Ok(folder)
}
