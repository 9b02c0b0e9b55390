//! The mark with which `holdfast init` lets one data directory bootstrap a cluster.
//!
//! Invariant: the mark is in the directory, and is removed before its member serves. A node whose directory is lost,
//! unmounted or set aside therefore waits, whatever it did at its first start.
//!
//! No node sees a mark that was left beneath a mount point, or that was copied into a machine image. So a mark expires.

use super::import::Occupant;
use super::{Expected, RestoreError, open_owned, unusable};
use crate::config::{ClusterState, Config};
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_host::restore::files;
use holdfast_log::disk::tree::exists;
use holdfast_log::layout::{BOOTSTRAP, LOCK};
use holdfast_log::{Disk, RealDisk};
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// A node must start within this time after `holdfast init`. It then waits for the other members without a limit.
const MARK_LIFETIME: Duration = Duration::from_hours(1);

/// Marks the directory of a stopped node, and creates it if necessary. An earlier mark is renewed.
///
/// # Errors
/// [`RestoreError::Rejected`] if the directory belongs to another program, or has ever belonged to a cluster.
pub fn init(dir: &Path) -> Result<(), RestoreError> {
    let failed = |error: io::Error| unusable(dir, &error);
    env::create_disk(dir).map_err(failed)?;
    let disk = open_owned(dir)?;
    // The lock file would make another program's directory look like ours, so this check is first.
    check_unused(&disk)?;
    let _lock = disk.lock(LOCK).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => rejected(&disk, "is in use; stop the node, and try again"),
        _ => failed(error),
    })?;
    check_unused(&disk)?;
    disk.create_private(BOOTSTRAP).map_err(failed)?;
    disk.sync_dir("").map_err(failed)
}

fn check_unused(disk: &RealDisk) -> Result<(), RestoreError> {
    let failed = |error: io::Error| unusable(disk.root(), &error);
    if Occupant::of_own_directory(disk)? != Occupant::Nobody
        || Expected::read(disk).map_err(failed)?.is_some()
    {
        let why =
            "already belongs to a cluster or a restore. Start the node without `holdfast init`";
        return Err(rejected(disk, why));
    }
    let Some(folder) = files::last_member_set_aside(disk).map_err(failed)? else { return Ok(()) };
    let why = format!(
        "has the state of a former member in {folder}. To return to that cluster, start the node and run \
         `holdfast cluster replace`. For a new cluster, use another directory"
    );
    Err(rejected(disk, &why))
}

fn rejected(disk: &RealDisk, why: &str) -> RestoreError {
    RestoreError::Rejected(format!("{} {why}", disk.root().display()).into())
}

/// The configured state, or `new` for an initial member whose directory has a recent mark.
pub(crate) fn cluster_state(config: &Config) -> io::Result<ClusterState> {
    if !exists(&env::create_disk(&config.data_dir)?, BOOTSTRAP)? {
        return Ok(config.cluster_state);
    }
    if has_expired(&config.data_dir.join(BOOTSTRAP))? {
        tracing::warn!(
            "the mark of `holdfast init` has expired, because it lasts one hour; if this node had data, put its \
             directory back. For a new cluster, stop the node and run `holdfast init` again"
        );
        return Ok(config.cluster_state);
    }
    if config.members.iter().any(|member| member.name == config.name) {
        return Ok(ClusterState::New);
    }
    tracing::warn!(
        "`holdfast init` has no effect, because initial_members does not list {}; to bootstrap a cluster, list \
         every member on every node",
        config.name
    );
    Ok(config.cluster_state)
}

/// A mark from the future counts as expired too, because the clock then says nothing about its age.
fn has_expired(mark: &Path) -> io::Result<bool> {
    // A simulated disk has no times.
    if env::simulation().is_some() {
        return Ok(false);
    }
    let written = mark.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = Duration::from_millis(clock::wall_millis());
    Ok(now.abs_diff(written) > MARK_LIFETIME)
}

/// Removes the mark of a node that belongs to a cluster.
pub(crate) fn remove_mark(disk: &RealDisk) -> io::Result<()> {
    if !exists(disk, BOOTSTRAP)? {
        return Ok(());
    }
    disk.unlink(BOOTSTRAP).and_then(|()| disk.sync_dir(""))
}
