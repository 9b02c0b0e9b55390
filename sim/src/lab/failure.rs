//! The report of a failed simulation, and its files.
#![expect(clippy::disallowed_methods, reason = "writes files after the deterministic run")]

use crate::check::Violation;
use crate::tape::Tape;
use crate::trace::{Recording, html};
use std::path::{Path, PathBuf};
use std::{env, fmt, fs, io, process, thread};

/// The number of commands that a report prints.
const LISTED: usize = 40;

/// A violated property, with the means to reproduce it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The seed that failed, or `None` for a tape.
    pub seed: Option<u64>,
    /// The violation of the shrunk run.
    pub violation: Violation,
    /// The committed commands that lead to the violation, each with its index and its reply.
    pub commands: Vec<String>,
    /// The number of operations and faults, before and after shrinking.
    pub events: (u64, u64),
    /// The paths of the shrunk tape and of its trace page, or why they could not be written.
    pub files: io::Result<(PathBuf, PathBuf)>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = self.seed.map_or_else(|| "the tape".to_owned(), |seed| format!("seed {seed}"));
        writeln!(f, "{source} violates {}\n", self.violation)?;
        if !self.commands.is_empty() {
            let (all, hidden) = (self.commands.len(), self.commands.len().saturating_sub(LISTED));
            match hidden {
                0 => writeln!(f, "commands, by log index:")?,
                _ => writeln!(f, "the last {LISTED} of {all} commands, by log index:")?,
            }
            self.commands[hidden..].iter().try_for_each(|line| writeln!(f, "  {line}"))?;
            writeln!(f)?;
        }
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
    let program = env::current_exe().unwrap_or_default();
    let directory = output.map_or_else(|| default_directory(&program), Path::to_path_buf);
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

/// Returns `holdfast-sim` in the target directory that contains `program`. Outside one, returns a
/// temporary directory for this process, because another user or program may own a fixed name.
fn default_directory(program: &Path) -> PathBuf {
    // Cargo writes the tag only if it created the target directory itself.
    let is_target =
        |dir: &&Path| ["CACHEDIR.TAG", ".rustc_info.json"].iter().any(|it| dir.join(it).exists());
    match program.ancestors().find(is_target) {
        Some(target) => target.join("holdfast-sim"),
        None => env::temp_dir().join(format!("holdfast-sim-{}", process::id())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_go_to_a_target_directory_that_cargo_did_not_create() {
        let target = tempfile::tempdir().expect("a directory");
        let program = target.path().join("debug/deps/all");
        assert_ne!(default_directory(&program), env::temp_dir().join("holdfast-sim"));
        fs::write(target.path().join(".rustc_info.json"), "{}").expect("written");
        assert_eq!(default_directory(&program), target.path().join("holdfast-sim"));
    }
}
