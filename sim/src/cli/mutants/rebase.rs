//! `mutants --rebase`: regenerates the patches after the sources have changed.
//!
//! Each patch is applied to its original commit, and the result is merged with `HEAD` as `git
//! merge` would. This keeps nearby changes and follows renamed files. The diff from `HEAD` to the
//! merge is the new patch. If adjacent changes conflict, the patch is located by the lines that it
//! removes, provided that they occur exactly once. Otherwise it is listed for manual repair and
//! left unchanged.
//!
//! Only the patch files change. The index and the rest of the working tree are untouched, and
//! temporary objects go to a separate directory. Uncommitted changes to the sources are ignored.

use super::files::PatchFile;
use crate::cli::{Exit, passed};
use holdfast_sim::mutants::{Mutant, split};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The mode of a file that a patch creates.
const NEW_FILE_MODE: &str = "100644";

/// The result of rebasing a patch.
enum Outcome {
    /// The patch is unchanged.
    Same,
    /// The regenerated file.
    New(String),
    /// The reason why the patch could not be rebased.
    Left(String),
}

/// Regenerates each patch for `HEAD`. `from` is a commit to which they all applied.
pub(super) fn rebase(root: &Path, from: &str, files: &[PatchFile]) -> Result<Exit, String> {
    let scratch = std::env::temp_dir().join(format!("holdfast-rebase-{}", std::process::id()));
    let git = Git::new(root, scratch)?;
    let tree_of =
        |commit: &str| git.line(&["rev-parse", "--verify", &format!("{commit}^{{tree}}")]);
    let (from, to) = (tree_of(from)?, tree_of("HEAD")?);
    let (mut new, mut left) = (0, 0);
    for file in files {
        match git.carry_over(file, &from, &to)? {
            Outcome::Same => {}
            Outcome::New(text) => {
                new += 1;
                fs::write(&file.path, text).map_err(|e| format!("{}: {e}", file.path.display()))?;
            }
            Outcome::Left(why) => {
                left += 1;
                eprintln!("{}: {why}", file.mutant.name);
            }
        }
    }
    println!("{} of {} patches apply, {new} of them regenerated", files.len() - left, files.len());
    Ok(passed(left == 0))
}

/// Runs `git` in a repository, with a private index and object directory.
struct Git {
    root: PathBuf,
    scratch: PathBuf,
    /// Where the objects of the repository are.
    objects: String,
}

impl Drop for Git {
    fn drop(&mut self) {
        if let Err(e) = fs::remove_dir_all(&self.scratch) {
            eprintln!("{}: {e}", self.scratch.display());
        }
    }
}

impl Git {
    fn new(root: &Path, scratch: PathBuf) -> Result<Self, String> {
        fs::create_dir_all(scratch.join("objects"))
            .map_err(|e| format!("{}: {e}", scratch.display()))?;
        let mut git = Self { root: root.to_owned(), scratch, objects: String::new() };
        git.objects =
            git.line(&["rev-parse", "--path-format=absolute", "--git-path", "objects"])?;
        Ok(git)
    }

    /// Exit status and output of a command that may fail.
    fn try_run(&self, words: &[&str], input: &str) -> Result<(Option<i32>, String), String> {
        let failed = |e: std::io::Error| format!("git {}: {e}", words.join(" "));
        let mut command = Command::new("git");
        command.current_dir(&self.root).args(words);
        command.env("GIT_INDEX_FILE", self.scratch.join("index"));
        if !self.objects.is_empty() {
            command.env("GIT_OBJECT_DIRECTORY", self.scratch.join("objects"));
            command.env("GIT_ALTERNATE_OBJECT_DIRECTORIES", &self.objects);
        }
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .map_err(failed)?;
        // This cannot deadlock. Only `hash-object` takes input, and it reads all of it before it
        // writes.
        let mut pipe = child.stdin.take().ok_or("cannot open a pipe to git")?;
        pipe.write_all(input.as_bytes()).map_err(failed)?;
        drop(pipe);
        let output = child.wait_with_output().map_err(failed)?;
        let text = String::from_utf8(output.stdout)
            .map_err(|e| format!("git {}: {e}", words.join(" ")))?;
        Ok((output.status.code(), text))
    }

    /// Output of a command that must not fail.
    fn run(&self, words: &[&str], input: &str) -> Result<String, String> {
        match self.try_run(words, input)? {
            (Some(0), text) => Ok(text),
            (code, _) => Err(format!("git {} exited with {code:?}", words.join(" "))),
        }
    }

    /// The one line that a command prints.
    fn line(&self, words: &[&str]) -> Result<String, String> {
        Ok(self.run(words, "")?.trim_end().to_owned())
    }

    fn carry_over(&self, file: &PatchFile, from: &str, to: &str) -> Result<Outcome, String> {
        let read_from = |path: &str| self.run(&["cat-file", "blob", &format!("{from}:{path}")], "");
        let mutated = match file.mutant.patch.apply(&read_from) {
            Ok(mutated) => mutated,
            Err(e) => return Ok(Outcome::Left(format!("does not apply to that commit: {e}"))),
        };
        let mutated = self.tree_with(from, &mutated)?;
        // `merge-tree` takes trees and an explicit base only in newer versions of Git than Debian 12 has.
        let base = self.commit(from, &[])?;
        let ours = self.commit(to, &["-p", &base])?;
        let theirs = self.commit(&mutated, &["-p", &base])?;
        let words = ["merge-tree", "--write-tree", "--name-only", "--no-messages", &ours, &theirs];
        let (code, output) = self.try_run(&words, "")?;
        let mut output = output.lines();
        let merged = output.next().unwrap_or_default();
        match code {
            Some(0) => self.patch_between(file, to, merged),
            Some(1) => match self.transplanted(file, from, to)? {
                Ok(tree) => self.patch_between(file, to, &tree),
                Err(why) => {
                    let files: Vec<&str> = output.filter(|line| !line.is_empty()).collect();
                    Ok(Outcome::Left(format!("conflicts in {} ({why})", files.join(", "))))
                }
            },
            code => Err(format!("git merge-tree exited with {code:?}")),
        }
    }

    /// Returns a temporary commit of `tree`.
    fn commit(&self, tree: &str, options: &[&str]) -> Result<String, String> {
        let identity = ["-c", "user.name=holdfast-sim", "-c", "user.email=sim@holdfast.invalid"];
        let words = ["commit-tree", "--no-gpg-sign", "-m", "rebase", tree];
        self.line(&[&identity, &words[..], options].concat())
    }

    /// Returns `tree` with the contents of these files replaced.
    fn tree_with(&self, tree: &str, texts: &BTreeMap<String, String>) -> Result<String, String> {
        self.run(&["read-tree", tree], "")?;
        for (path, text) in texts {
            let staged = self.line(&["ls-files", "--stage", "--", path])?;
            let mode = staged.split_once(' ').map_or(NEW_FILE_MODE, |(mode, _)| mode);
            let blob = self.run(&["hash-object", "-w", "--stdin"], text)?;
            let entry = format!("{mode},{},{path}", blob.trim_end());
            self.run(&["update-index", "--add", "--cacheinfo", &entry], "")?;
        }
        self.line(&["write-tree"])
    }

    /// Applies a patch to the current tree by its removed lines. The inner error says why that
    /// failed.
    fn transplanted(
        &self,
        file: &PatchFile,
        from: &str,
        to: &str,
    ) -> Result<Result<String, String>, String> {
        let words = ["diff-tree", "-r", "-M", "--diff-filter=R", "--name-status", from, to];
        let renamed = self.run(&words, "")?;
        let renamed: BTreeMap<&str, &str> =
            renamed.lines().filter_map(|line| line.split_once('\t')?.1.split_once('\t')).collect();
        let present = |path: &str| renamed.get(path).map_or(path, |new| *new).to_owned();
        let read =
            |path: &str| self.run(&["cat-file", "blob", &format!("{to}:{}", present(path))], "");
        match file.mutant.patch.transplant(&read) {
            Ok(texts) => {
                let texts = texts.into_iter().map(|(path, text)| (present(&path), text)).collect();
                self.tree_with(to, &texts).map(Ok)
            }
            Err(why) => Ok(Err(why)),
        }
    }

    /// Builds a patch file from its old header and the diff of the merge.
    fn patch_between(&self, file: &PatchFile, to: &str, merged: &str) -> Result<Outcome, String> {
        let words =
            ["diff-tree", "-p", "--no-renames", "--no-color", "--no-ext-diff", "--no-textconv"];
        let paths = ["--src-prefix=a/", "--dst-prefix=b/", "--unified=3", to, merged];
        let diff = self.run(&[&words[..], &paths].concat(), "")?;
        if diff.is_empty() {
            return Ok(Outcome::Left("the sources already contain this change".to_owned()));
        }
        // It changes only files that its base creates, and no commit has those.
        if file.mutant.base.is_some() {
            return Ok(Outcome::Same);
        }
        let (header, _) = split(&file.text)?;
        let text = header.to_owned() + &bare(&diff);
        let read_to = |path: &str| self.run(&["cat-file", "blob", &format!("{to}:{path}")], "");
        let mutant = Mutant::read(&file.mutant.name, &text)?;
        mutant.patch.apply(&read_to).map_err(|e| format!("{}: {e}", file.mutant.name))?;
        Ok(if text == file.text { Outcome::Same } else { Outcome::New(text) })
    }
}

/// Strips object ids and hunk function names from a diff, because they change even if the patch
/// does not.
fn bare(diff: &str) -> String {
    let mut text = String::new();
    for line in diff.lines() {
        if ["diff --git ", "new file mode ", "index "].iter().any(|it| line.starts_with(it)) {
            continue;
        }
        let end = line.strip_prefix("@@ ").and_then(|rest| rest.find(" @@")).map(|at| at + 6);
        text += end.map_or(line, |end| &line[..end]);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volatile_parts_of_a_diff_are_stripped() {
        let diff = "diff --git a/x b/x\nindex 1..2 100644\n--- a/x\n+++ b/x\n\
            @@ -1,2 +1,2 @@ fn before() {\n index of it\n-@@ a @@ b\n+c\n";
        let text = "--- a/x\n+++ b/x\n@@ -1,2 +1,2 @@\n index of it\n-@@ a @@ b\n+c\n";
        assert_eq!(bare(diff), text);
    }
}
