//! The scratch copy in which mutants are applied and built, so that the real sources are never
//! modified.

use holdfast_sim::mutants::patch::Patch;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Directories that are not copied. The build does not need them, and they may be large.
const LEFT_OUT: [&str; 6] = [".git", "target", "artifacts", "coverage", ".holdfast-dev", ".ci"];
/// The rendered book; its sources are copied, since tests look into them.
const RENDERED: &str = "book/book";
/// The Cargo profile for mutants, which balances rebuild time and speed.
const PROFILE: &str = "mutant";

/// The scratch copy.
pub(super) struct Scratch {
    source: PathBuf,
    build: PathBuf,
    /// The original contents of the mutated files. They come from the copy, because the workspace
    /// may be edited meanwhile. A file that the patch has created has none.
    originals: BTreeMap<String, Option<String>>,
}

impl Scratch {
    /// Creates or updates a copy of `root` under `at`. Writes only changed files, to keep builds
    /// incremental.
    pub(super) fn new(root: &Path, at: &Path) -> Result<Self, String> {
        let (source, build) = (at.join("source"), at.join("build"));
        let wanted = files(root)?;
        let present = if source.is_dir() { files(&source)? } else { BTreeSet::new() };
        for stale in present.difference(&wanted) {
            fs::remove_file(source.join(stale)).map_err(|e| at_path(stale, e))?;
        }
        for path in &wanted {
            let bytes = fs::read(root.join(path)).map_err(|e| at_path(path, e))?;
            write_if_changed(&source.join(path), &bytes)?;
        }
        Ok(Self { source, build, originals: BTreeMap::new() })
    }

    /// Reverts the previous patch and applies this one.
    pub(super) fn inject(&mut self, patch: &Patch) -> Result<(), String> {
        self.restore()?;
        let changed = patch.apply(&|path| read(&self.source, path))?;
        for (path, text) in changed {
            let original = self.source.join(&path).exists().then(|| read(&self.source, &path));
            self.originals.insert(path.clone(), original.transpose()?);
            write_if_changed(&self.source.join(&path), text.as_bytes())?;
        }
        Ok(())
    }

    /// Reverts the current patch.
    pub(super) fn restore(&mut self) -> Result<(), String> {
        for (path, text) in std::mem::take(&mut self.originals) {
            let path = self.source.join(path);
            match text {
                Some(text) => write_if_changed(&path, text.as_bytes())?,
                None => fs::remove_file(&path).map_err(|e| at_path(&path, e))?,
            }
        }
        Ok(())
    }

    /// Builds a simulator from the current copy, and saves the binary as `name` so that later
    /// builds do not overwrite it.
    pub(super) fn build_as(&self, package: &str, name: &str) -> Result<PathBuf, String> {
        self.cargo_on("build", package)?;
        let kept = self.build.join(name);
        fs::copy(self.build.join(PROFILE).join(package), &kept).map_err(|e| at_path(&kept, e))?;
        Ok(kept)
    }

    /// Runs `cargo check` on a package in the current copy.
    pub(super) fn compile(&self, package: &str) -> Result<(), String> {
        self.cargo_on("check", package)
    }

    fn cargo_on(&self, verb: &str, package: &str) -> Result<(), String> {
        let words = [verb, "--quiet", "--profile", PROFILE, "-p", package];
        let output = self.cargo(words.map(str::to_owned).to_vec())?;
        if output.status.success() { Ok(()) } else { Err(end_of(&output.stderr)) }
    }

    /// Runs tests in the current copy, and returns the names of those that fail.
    pub(super) fn test(&self, words: &[String]) -> Result<Vec<String>, String> {
        let mut all = ["test", "--profile", PROFILE, "-p"].map(str::to_owned).to_vec();
        all.extend(words.iter().cloned());
        let output = self.cargo(all)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let (failed, ran) = outcome_of(&text);
        match (output.status.success(), failed.is_empty()) {
            (true, true) if ran == 0 => Err(format!("no test matches {}", words.join(" "))),
            (true, true) | (false, false) => Ok(failed),
            _ => Err(end_of(&output.stderr)),
        }
    }

    fn cargo(&self, words: Vec<String>) -> Result<Output, String> {
        Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
            .args(words.first())
            .args(["--locked", "--target-dir"])
            .arg(&self.build)
            .args(words.iter().skip(1))
            .current_dir(&self.source)
            // Each build differs from the previous one by only a few lines.
            .env("CARGO_INCREMENTAL", "1")
            .env_remove("RUSTFLAGS")
            .output()
            .map_err(|e| format!("cargo: {e}"))
    }
}

/// Parses the output of `cargo test` into the failed tests and the number that ran.
fn outcome_of(text: &str) -> (Vec<String>, usize) {
    let (mut failed, mut ran) = (Vec::new(), 0);
    for line in text.lines() {
        let Some((name, how)) = line.strip_prefix("test ").and_then(|l| l.split_once(" ... "))
        else {
            continue;
        };
        ran += usize::from(how == "ok" || how == "FAILED");
        if how == "FAILED" {
            failed.push(name.to_owned());
        }
    }
    (failed, ran)
}

/// Returns the last lines of a build's error output.
fn end_of(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let end: Vec<&str> = text.lines().rev().take(12).collect();
    end.into_iter().rev().collect::<Vec<_>>().join("\n")
}

/// The text of a file of the workspace.
pub(super) fn read(root: &Path, path: &str) -> Result<String, String> {
    fs::read_to_string(root.join(path)).map_err(|e| at_path(Path::new(path), e))
}

/// Lists the workspace's files, without build output.
pub(super) fn files(root: &Path) -> Result<BTreeSet<PathBuf>, String> {
    let mut found = BTreeSet::new();
    list(root, Path::new(""), &mut found)?;
    Ok(found)
}

fn list(root: &Path, under: &Path, found: &mut BTreeSet<PathBuf>) -> Result<(), String> {
    for entry in fs::read_dir(root.join(under)).map_err(|e| at_path(under, e))? {
        let entry = entry.map_err(|e| at_path(under, e))?;
        let path = under.join(entry.file_name());
        let kind = entry.file_type().map_err(|e| at_path(&path, e))?;
        let left_out = LEFT_OUT.iter().any(|name| entry.file_name() == *name);
        if left_out || path == Path::new(RENDERED) {
            continue;
        }
        if kind.is_dir() {
            list(root, &path, found)?;
        } else if kind.is_file() {
            found.insert(path);
        }
    }
    Ok(())
}

fn write_if_changed(path: &Path, bytes: &[u8]) -> Result<(), String> {
    if fs::read(path).is_ok_and(|present| present == bytes) {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(|e| at_path(parent, e))?;
    }
    fs::write(path, bytes).map_err(|e| at_path(path, e))
}

fn at_path(path: &Path, error: std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_file_is_removed_with_its_patch() {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join("old"), "a\n").expect("a file");
        let mut scratch = Scratch::new(root.path(), &root.path().join("target")).expect("a copy");
        let patch = Patch::read("--- /dev/null\n+++ b/new\n@@ -0,0 +1 @@\n+b\n").expect("a patch");
        scratch.inject(&patch).expect("it applies");
        assert_eq!(read(&scratch.source, "new").as_deref(), Ok("b\n"));
        scratch.restore().expect("it is reverted");
        assert_eq!(files(&scratch.source), Ok(BTreeSet::from(["old".into()])));
    }

    #[test]
    fn test_output_yields_failures_and_count() {
        let text = "running 2 tests\ntest a_step ... FAILED\ntest tests::b ... ok\n\nfailures:\n\
            ---- a_step stdout ----\n\ntest result: FAILED. 1 passed; 1 failed\n";
        assert_eq!(outcome_of(text), (vec!["a_step".to_owned()], 2));
        assert_eq!(outcome_of("running 0 tests\n\ntest result: ok. 0 passed\n"), (vec![], 0));
    }
}
