//! Where an image is written: a file that is replaced atomically, or standard output.

use super::{Failure, Progress, failed, unwritten};
use holdfast_consensus::traits::SnapshotSource;
use holdfast_fsm::Image;
use holdfast_fsm::backup::{Contents, Verifier};
use holdfast_node::restore::random;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Follows the name of the image in the name of its temporary file, and is followed by 16 hex digits.
const PARTIAL: &str = ".partial-";

/// An image that is being written and verified. A file gets its name only once it is complete and synced.
pub(super) struct Written {
    to: PathBuf,
    /// The temporary file; `None` for standard output.
    partial: Option<PathBuf>,
    file: BufWriter<File>,
    verifier: Verifier,
    progress: Progress,
}

impl Written {
    /// `-` means standard output.
    pub(super) fn create(to: &Path) -> Result<Self, Failure> {
        if to == Path::new("-") {
            return Self::stdout();
        }
        // The target of a link is replaced, not the link.
        let to = fs::canonicalize(to).unwrap_or_else(|_| to.to_owned());
        if fs::metadata(&to).is_ok_and(|about| !about.is_file()) {
            let why = "is not a regular file; name a file, or `-` for standard output";
            return Err(Failure::usage(format!("{} {why}", to.display())));
        }
        remove_abandoned(&to);
        let mut partial = to.as_os_str().to_owned();
        // Another export to the same name may be running.
        partial.push(format!("{PARTIAL}{:016x}", random()?));
        let partial = PathBuf::from(partial);
        // The state contains password hashes.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial);
        let file = file.map_err(|e| unwritten(&to, &e))?;
        if let Err(e) = file.lock() {
            // Then no other export can lock the file either, and none removes it.
            tracing::debug!("cannot lock {}: {e}", partial.display());
        }
        Ok(Self::new(to, Some(partial), file))
    }

    fn stdout() -> Result<Self, Failure> {
        if io::stdout().is_terminal() {
            let why = "an image is binary: redirect standard output, or name a file";
            return Err(Failure::usage(why));
        }
        let name = PathBuf::from("standard output");
        let file = io::stdout().as_fd().try_clone_to_owned().map_err(|e| unwritten(&name, &e))?;
        Ok(Self::new(name, None, file.into()))
    }

    fn new(to: PathBuf, partial: Option<PathBuf>, file: File) -> Self {
        let (file, progress) = (BufWriter::new(file), Progress::new("written"));
        Self { to, partial, file, verifier: Verifier::default(), progress }
    }

    /// False once bytes have gone to standard output, where they cannot be taken back.
    pub(super) fn can_restart(&self) -> bool {
        self.partial.is_some() || self.progress.bytes == 0
    }

    pub(super) fn take(&mut self, part: &[u8]) -> Result<(), Failure> {
        self.verifier.take(part).map_err(failed)?;
        self.file.write_all(part).map_err(|e| unwritten(&self.to, &e))?;
        self.progress.add(part.len());
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Contents, Failure> {
        let contents = std::mem::take(&mut self.verifier).finish().map_err(failed)?;
        let mut done = || -> io::Result<()> {
            self.file.flush()?;
            if self.file.get_ref().metadata()?.is_file() {
                self.file.get_ref().sync_all()?;
            }
            let Some(partial) = &self.partial else { return Ok(()) };
            fs::rename(partial, &self.to)?;
            File::open(parent(&self.to))?.sync_all()
        };
        done().map_err(|e| unwritten(&self.to, &e))?;
        Ok(contents)
    }

    /// Writes these states, of which the metadata group's must be the last.
    pub(super) fn all<'a>(
        mut self,
        states: impl IntoIterator<Item = &'a mut Image>,
    ) -> Result<Contents, Failure> {
        for state in states {
            while let Some(part) = state.next_chunk().map_err(|e| failed(e.into()))? {
                self.take(&part)?;
            }
        }
        self.finish()
    }
}

impl Drop for Written {
    fn drop(&mut self) {
        // After a success the file has another name.
        if let Some(partial) = &self.partial {
            fs::remove_file(partial).ok();
        }
    }
}

fn parent(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Removes the temporary files of killed exports to this name, which could fill the disk. A running export has locked
/// its file before the first write.
fn remove_abandoned(to: &Path) {
    let mut prefix = to.file_name().map(OsString::from).unwrap_or_default();
    prefix.push(PARTIAL);
    for entry in fs::read_dir(parent(to)).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let suffix = name.as_encoded_bytes().strip_prefix(prefix.as_encoded_bytes());
        if suffix.is_some_and(|hex| hex.len() == 16 && hex.iter().all(u8::is_ascii_hexdigit))
            && entry.metadata().is_ok_and(|about| about.is_file() && about.len() > 0)
            && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok())
            && let Err(e) = fs::remove_file(entry.path())
        {
            holdfast_node::stderr::say(format_args!(
                "cannot remove {}: {e}",
                entry.path().display()
            ));
        }
    }
}
