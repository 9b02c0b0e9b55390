//! The file with the members from before a restore or a recovery.
//!
//! The node adds them to the cluster's [record](holdfast_controller::records::FormerMembers). It keeps each name for as
//! long as the cluster expects it, so that a second restore finds the name in the state that it sets aside.

use holdfast_consensus::Membership;
use holdfast_env as env;
use holdfast_host::restore::files::last_member_set_aside;
use holdfast_log::disk::tree::remove_file;
use holdfast_log::layout::FORMER_MEMBERS;
use holdfast_log::{Disk, RealDisk, disk::atomic_file, inspect};
use std::collections::BTreeSet;
use std::io;

const BYTES_MAX: u64 = 64 << 10;

/// Returns no names if there is no file.
pub(crate) fn read(disk: &RealDisk) -> io::Result<BTreeSet<String>> {
    let text = atomic_file::read(disk, FORMER_MEMBERS, BYTES_MAX)?;
    Ok(text.as_deref().map(serde_json::from_slice).transpose()?.unwrap_or_default())
}

/// Removes the file if there are no names.
pub(crate) fn write(disk: &RealDisk, names: &BTreeSet<String>) -> io::Result<()> {
    match names.is_empty() {
        true => remove_file(disk, FORMER_MEMBERS).and_then(|_| disk.sync_dir("")),
        false => disk.replace_private(FORMER_MEMBERS, &serde_json::to_vec(names)?),
    }
}

/// Stores the members of an image and those of the state that was last set aside, except the node `name` itself.
pub(super) fn remember(disk: &RealDisk, name: &str, of_image: &Membership) -> io::Result<()> {
    let mut names = BTreeSet::from_iter(of_image.names.values().cloned());
    if let Some(folder) = last_member_set_aside(disk)? {
        let old = env::open_disk(&disk.root().join(&folder))?;
        let sources = [read(&old).map_err(|why| why.to_string()), members_in_log(&old)];
        for source in sources {
            match source {
                Ok(found) => names.extend(found),
                // A corrupt state is a reason to restore, so it must not prevent that.
                Err(why) => tracing::warn!("some members of {folder} may be unknown: {why}"),
            }
        }
    }
    names.remove(name);
    write(disk, &names)
}

/// The members of the log's last configuration.
fn members_in_log(disk: &RealDisk) -> Result<BTreeSet<String>, String> {
    let last = inspect::proved(disk).map_err(|why| why.to_string())?.memberships.pop();
    Ok(last.into_iter().flat_map(|(_, membership)| membership.names.into_values()).collect())
}
