//! Replaces a file atomically, and leaves nothing behind if the process is killed.
//!
//! The new file has no name until it is complete. A file system that cannot do that, such as NFS, gets a temporary
//! name. Its writer holds a lock on it, so the next replacement in that directory can tell that it was abandoned.

use holdfast_host::clock::random_u64;
use holdfast_node::stderr::say;
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Follows the final name in a temporary name, and is followed by 16 hex digits.
const PARTIAL: &str = ".partial-";

/// A new file that only its owner can read. It is discarded unless it is committed.
pub(super) struct Replacement {
    to: PathBuf,
    partial: PathBuf,
    /// Whether the file has the name `partial`.
    is_named: bool,
    file: File,
}

impl Replacement {
    pub(super) fn create(to: &Path) -> io::Result<Self> {
        remove_abandoned(parent(to));
        let mut partial = to.as_os_str().to_owned();
        // Another process may be replacing the same file.
        partial.push(format!("{PARTIAL}{:016x}", random_u64()?));
        let partial = PathBuf::from(partial);
        let (file, is_named) = match unnamed(parent(to)) {
            Some(file) => (file, false),
            None => (named(&partial)?, true),
        };
        Ok(Self { to: to.to_owned(), partial, is_named, file })
    }

    pub(super) const fn file(&self) -> &File {
        &self.file
    }

    /// Gives the file its final name, durably.
    pub(super) fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        if !self.is_named {
            // A link cannot replace a file.
            linkat(CWD, descriptor(&self.file), CWD, &self.partial, AtFlags::SYMLINK_FOLLOW)?;
            self.is_named = true;
        }
        fs::rename(&self.partial, &self.to)?;
        self.is_named = false;
        File::open(parent(&self.to))?.sync_all()
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if self.is_named {
            remove(&self.partial);
        }
    }
}

fn parent(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."))
}

fn descriptor(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// A locked file without a name, if the system can create one and name it later.
#[cfg(target_os = "linux")]
fn unnamed(dir: &Path) -> Option<File> {
    use rustix::fs::{Mode, OFlags, open};
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = File::from(open(dir, flags, Mode::RUSR | Mode::WUSR).ok()?);
    (descriptor(&file).exists() && file.lock().is_ok()).then_some(file)
}

#[cfg(not(target_os = "linux"))]
fn unnamed(_: &Path) -> Option<File> {
    None
}

/// Creates and locks a file.
fn named(path: &Path) -> io::Result<File> {
    loop {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        if let Err(e) = file.lock() {
            // Then no other process can lock the file either, and none removes it.
            tracing::debug!("cannot lock {}: {e}", path.display());
        }
        // Until it was locked, another process could take it for abandoned.
        if file.metadata()?.nlink() > 0 && path.exists() {
            return Ok(file);
        }
    }
}

fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            say(format_args!("cannot remove {}: {e}", path.display()));
        }
        _ => {}
    }
}

/// Removes the temporary files of killed processes, whatever they were to replace: backups often have dated names.
fn remove_abandoned(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let suffix = name.rsplit_once(PARTIAL).map(|(_, suffix)| suffix);
        if suffix.is_some_and(|hex| hex.len() == 16 && hex.bytes().all(|it| it.is_ascii_hexdigit()))
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            // NFS grants an exclusive lock only on a file that is open for writing.
            && let Ok(file) = OpenOptions::new().write(true).open(entry.path())
            && file.try_lock().is_ok()
        {
            remove(&entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_a_temporary_name_is_removed_only_after_its_writer_has_ended() {
        let dir = tempfile::tempdir().expect("a directory");
        let partial = dir.path().join("monday.partial-0123456789abcdef");
        let file = named(&partial).expect("created");
        remove_abandoned(dir.path());
        assert!(partial.exists());
        file.unlock().expect("unlocked");
        remove_abandoned(dir.path());
        assert!(!partial.exists());
    }
}
