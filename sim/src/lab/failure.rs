//! The report of a failed simulation, and its files.
#![expect(clippy::disallowed_methods, reason = "writes files after the deterministic run")]

use crate::check::Violation;
use crate::tape::Tape;
use crate::trace::{Recording, html};
use std::path::{Path, PathBuf};
use std::{env, fmt, fs, io, thread};

/// A violated property, with the means to reproduce it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The seed that failed, or `None` for a tape.
    pub seed: Option<u64>,
    /// The violation of the shrunk run.
    pub violation: Violation,
    /// The number of operations and faults, before and after shrinking.
    pub events: (u64, u64),
    /// The paths of the shrunk tape and of its trace page, or why they could not be written.
    pub files: io::Result<(PathBuf, PathBuf)>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = self.seed.map_or_else(|| "the tape".to_owned(), |seed| format!("seed {seed}"));
        writeln!(f, "{source} violates {}\n", self.violation)?;
        if let Some(seed) = self.seed {
            writeln!(f, "repeat the run:  HOLDFAST_SEEDS={seed} cargo test")?;
        }
        match &self.files {
            Ok((tape, page)) => {
                let (before, after) = self.events;
                writeln!(
                    f,
                    "shrunk run:      HOLDFAST_SEEDS={tape:?} cargo test  ({after} of {before} events)"
                )?;
                write!(f, "trace page:      {}", page.display())
            }
            Err(error) => write!(f, "no trace page: {error}; choose a directory with `output`"),
        }
    }
}

impl std::error::Error for Failure {}

/// Writes the tape and the trace page. Their names contain the test's, since tests run in parallel.
pub(super) fn write_files(
    output: Option<&Path>,
    tape: &Tape,
    trace: &Recording,
) -> io::Result<(PathBuf, PathBuf)> {
    let directory = output.map_or_else(default_directory, Path::to_path_buf);
    let name = format!("{}-{}", thread::current().name().unwrap_or("simulation"), trace.title);
    let name = name.replace(|c: char| !c.is_alphanumeric() && c != '_', "-");
    let paths = (directory.join(format!("{name}.tape")), directory.join(format!("{name}.html")));
    let written = fs::create_dir_all(&directory)
        .and_then(|()| fs::write(&paths.0, tape.render()))
        .and_then(|()| fs::write(&paths.1, html::write(trace)));
    let explained = |e: io::Error| {
        io::Error::new(e.kind(), format!("cannot write to {}: {e}", directory.display()))
    };
    written.map(|()| paths).map_err(explained)
}

/// Cargo marks its build directory with `CACHEDIR.TAG`.
fn default_directory() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    let target = program.ancestors().find(|directory| directory.join("CACHEDIR.TAG").exists());
    target.map_or_else(env::temp_dir, Path::to_path_buf).join("holdfast-sim")
}
