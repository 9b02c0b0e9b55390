//! Restricts access to state that an earlier release created world-readable.

use holdfast_env as env;
use holdfast_log::RealDisk;
use holdfast_partitions::plane::{DATA_DIR, TOPICS_DIR};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Restricts the state of every Raft group, and the state that `recover` set aside, to its owner. Closes the
/// partition storage to other accounts.
///
/// A failure is only logged: some file systems have no modes, and the node works without them.
pub(super) fn restrict(data_dir: &Path) {
    // A simulated disk has no modes.
    if env::simulation().is_none()
        && let Err(e) = restrict_below(data_dir).and(restrict_partitions(data_dir))
    {
        tracing::warn!(
            "other users may be able to read records, password hashes and secrets in {}: {e}; make the node's user the \
             owner of this directory and its content",
            data_dir.display()
        );
    }
}

/// Leaves the storage as it is if another account may write the topics. That is a broker, which may not be in the group.
fn restrict_partitions(data_dir: &Path) -> io::Result<()> {
    const OTHERS: u32 = 0o007;
    const OTHERS_WRITE: u32 = 0o002;
    let topics = match fs::metadata(data_dir.join(TOPICS_DIR)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    let path = data_dir.join(DATA_DIR);
    let storage = fs::metadata(&path)?;
    let is_own = topics.uid() == rustix::process::geteuid().as_raw();
    // A broker in the storage's own group keeps its access.
    let is_shared = !is_own || topics.gid() != storage.gid() || topics.mode() & OTHERS_WRITE != 0;
    let mode = storage.mode();
    if is_shared || mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

fn restrict_below(dir: &Path) -> io::Result<()> {
    let mut nested = subdirectories(dir, "before-recovery-")?;
    nested.extend(subdirectories(&dir.join("groups"), "")?);
    let own = RealDisk::open(dir)?.restrict_to_owner();
    nested.iter().map(|dir| restrict_below(dir)).fold(own, Result::and)
}

/// The directories in `dir` whose names start with `prefix`. Symbolic links are not followed.
fn subdirectories(dir: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) && entry.file_type()?.is_dir() {
            found.push(entry.path());
        }
    }
    Ok(found)
}
