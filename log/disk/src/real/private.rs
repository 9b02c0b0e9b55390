//! Permissions of a data directory.
//!
//! The replicated state includes password hashes and secrets, so only the owner may read it. A broker that runs as
//! another user may share the partition data, so the rest is also open to the directory's group.
//!
//! Invariant: other accounts cannot enter the folders at the top. Everything below them can therefore follow the umask.

use super::RealFile;
use crate::{Disk, DiskFile, Mode};
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The log, the snapshots and the store, relative to the root of a disk.
#[doc(hidden)]
pub const PRIVATE: [&str; 3] = ["store", "snap", "log"];
/// The permission bits of group and others.
const NOT_OWNER: u32 = 0o077;
/// The permission bits of others.
const OTHERS: u32 = 0o007;

/// Creates the root directory of a disk.
pub(super) fn create_root(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o750).create(path)
}

/// Creates the directory `path`, whose path relative to the root is `relative`.
pub(super) fn create_dir(relative: &str, path: &Path) -> io::Result<()> {
    let withheld = match relative {
        _ if PRIVATE.contains(&relative) => NOT_OWNER,
        _ if relative.contains('/') => 0,
        // The root may be open to everybody, as a mount point often is.
        _ => OTHERS,
    };
    DirBuilder::new().mode(0o777 & !withheld).create(path)
}

impl super::RealDisk {
    /// Restricts existing `log`, `snap` and `store` directories to their owner. New ones are created that way.
    /// No file is modified.
    ///
    /// # Errors
    /// The first directory whose mode could not be changed. The others are still restricted.
    pub fn restrict_to_owner(&self) -> io::Result<()> {
        if self.memory.is_some() {
            return Ok(());
        }
        let results = PRIVATE.map(|name| {
            let path = self.root.join(name);
            restrict(&path).map_err(|e| super::with_context("restrict access to", &path, &e))
        });
        results.into_iter().collect()
    }

    /// Creates a file that only its owner can read. An existing file is removed first, because it would keep its mode.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn create_private(&self, path: &str) -> io::Result<RealFile> {
        crate::tree::remove_file(self, path)?;
        if self.memory.is_some() {
            return self.open(path, Mode::CreateNew);
        }
        let path = self.path(path)?;
        let file =
            OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
        let file = file.map_err(|e| super::with_context("open", &path, &e))?;
        self.opened(file, path).map(RealFile::system)
    }

    /// Atomically and durably replaces a file with one that only its owner can read. The
    /// temporary name is `path.new`.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn replace_private(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let fresh = format!("{path}.new");
        let file = self.create_private(&fresh)?;
        file.write_at(0, bytes)?;
        file.sync()?;
        self.rename(&fresh, path)?;
        self.sync_dir(crate::disk::parent(path))
    }

    /// Creates a directory that only its owner can use, unless it exists.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn make_private_dir(&self, path: &str) -> io::Result<()> {
        if self.memory.is_some() {
            return self.make_dir(path);
        }
        let path = self.path(path)?;
        let created = DirBuilder::new().recursive(true).mode(0o777 & !NOT_OWNER).create(&path);
        created.map_err(|e| super::with_context("create directory", &path, &e))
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
