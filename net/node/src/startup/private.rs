//! Restricts access to state that an earlier release created world-readable.

use holdfast_env as env;
use holdfast_log::RealDisk;
use std::io;
use std::path::{Path, PathBuf};

/// Restricts the state of every Raft group, and the state that `recover` set aside, to its owner.
///
/// A failure is only logged: some file systems have no modes, and the node works without them.
pub(super) fn restrict(data_dir: &Path) {
    // A simulated disk has no modes.
    if env::simulation().is_none()
        && let Err(e) = restrict_below(data_dir)
    {
        tracing::warn!(
            "other users may be able to read password hashes and secrets in {}: {e}; make the node's user the \
             owner of this directory and its content",
            data_dir.display()
        );
    }
}

fn restrict_below(dir: &Path) -> io::Result<()> {
    let mut nested = subdirectories(dir, "before-recovery-")?;
    nested.extend(subdirectories(&dir.join("groups"), "")?);
    let own = RealDisk::open(dir)?.restrict_to_owner();
    nested.iter().map(|dir| restrict_below(dir)).fold(own, Result::and)
}

/// The directories in `dir` whose names start with `prefix`. Symbolic links are not followed.
fn subdirectories(dir: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(dir) {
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
