//! Permissions of the directories that hold replicated state, which includes password hashes and secrets.
//!
//! Other directories follow the umask, because a broker that runs as another user may share the partition data.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

/// The log, the snapshots and the store, relative to the root of a disk.
const PRIVATE: [&str; 3] = ["log", "snap", "store"];
/// The permission bits of group and others.
const NOT_OWNER: u32 = 0o077;

/// Creates the directory `path`, whose path relative to the root is `relative`.
pub(super) fn create_dir(relative: &str, path: &Path) -> io::Result<()> {
    let mode = if PRIVATE.contains(&relative) { 0o777 & !NOT_OWNER } else { 0o777 };
    DirBuilder::new().mode(mode).create(path)
}

impl super::RealDisk {
    /// Restricts existing `log`, `snap` and `store` directories to their owner. New ones are created that way.
    /// No file is modified.
    ///
    /// # Errors
    /// The first directory whose mode could not be changed. The others are still restricted.
    pub fn restrict_to_owner(&self) -> io::Result<()> {
        let results = PRIVATE.map(|name| {
            let path = self.root.join(name);
            restrict(&path).map_err(|e| super::named("restrict access to", &path, &e))
        });
        results.into_iter().collect()
    }
}

fn restrict(path: &Path) -> io::Result<()> {
    let mode = match fs::metadata(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?.permissions().mode(),
    };
    if mode & NOT_OWNER == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !NOT_OWNER))
}
