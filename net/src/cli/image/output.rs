//! Where an image is written: a file that is replaced atomically, or standard output.

use super::{Failure, Progress, failed, unwritten};
use crate::cli::replacement::Replacement;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_env::process;
use holdfast_fsm::Image;
use holdfast_fsm::backup::{Contents, Verifier};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// An image that is being written and verified. A file gets its name only once it is complete and synced.
pub(super) struct Written {
    to: PathBuf,
    /// `None` for standard output.
    replacement: Option<Replacement>,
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
        let replacement = Replacement::create(&to).map_err(|e| unwritten(&to, &e))?;
        let file = replacement.file().try_clone().map_err(|e| unwritten(&to, &e))?;
        Ok(Self::new(to, Some(replacement), file))
    }

    fn stdout() -> Result<Self, Failure> {
        if process::is_terminal(&io::stdout()) {
            let why = "an image is binary: redirect standard output, or name a file";
            return Err(Failure::usage(why));
        }
        let name = PathBuf::from("standard output");
        let file = io::stdout().as_fd().try_clone_to_owned().map_err(|e| unwritten(&name, &e))?;
        Ok(Self::new(name, None, file.into()))
    }

    fn new(to: PathBuf, replacement: Option<Replacement>, file: File) -> Self {
        let (file, progress) = (BufWriter::new(file), Progress::new("written"));
        Self { to, replacement, file, verifier: Verifier::default(), progress }
    }

    /// False once bytes have gone to standard output, where they cannot be taken back.
    pub(super) fn can_restart(&self) -> bool {
        self.replacement.is_some() || self.progress.bytes == 0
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
            match self.replacement.take() {
                Some(replacement) => replacement.commit(),
                None if self.file.get_ref().metadata()?.is_file() => self.file.get_ref().sync_all(),
                None => Ok(()),
            }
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
