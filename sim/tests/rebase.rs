//! `holdfast-sim mutants --rebase`, on a repository that the test makes.

#![expect(clippy::disallowed_methods, reason = "the command works on files, and so does its test")]

use std::fs;
use std::process::{Command, Output};
use tempfile::TempDir;

const BEFORE: &str = "fn majority(n: usize) -> usize {
    // Half of them are no majority (rule 7).
    n / 2 + 1
}

fn is_newer(a: u64, b: u64) -> bool {
    a > b
}

fn limit() -> usize {
    100
}
";
const HEADER: &str =
    "source: nobody\nproperty: safety\ndetect: run default 10\nwhat: it is wrong\n\n";

/// A patch of `src/rules.rs` as it is at first.
fn patch(at: usize, lines: &str) -> String {
    let old = lines.lines().filter(|line| !line.starts_with('+')).count();
    let new = lines.lines().filter(|line| !line.starts_with('-')).count();
    let hunk = format!("@@ -{at},{old} +{at},{new} @@\n{lines}");
    format!("{HEADER}--- a/src/rules.rs\n+++ b/src/rules.rs\n{hunk}")
}

struct Repository(TempDir);

impl Repository {
    fn new() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(root.path().join("sim/mutants")).expect("a directory");
        let repository = Self(root);
        repository.git(&["init", "-q"]);
        repository.write("src/rules.rs", BEFORE);
        let half = " fn majority(n: usize) -> usize {\n     // Half of them are no majority (rule 7).\n\
            -    n / 2 + 1\n+    n / 2\n }\n";
        repository.write("sim/mutants/half.patch", &patch(1, half));
        let clash = " fn is_newer(a: u64, b: u64) -> bool {\n-    a > b\n+    a >= b\n }\n";
        repository.write("sim/mutants/clash.patch", &patch(6, clash));
        let limit = " fn limit() -> usize {\n-    100\n+    101\n }\n";
        repository.write("sim/mutants/limit.patch", &patch(10, limit));
        repository.commit("first");
        repository
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().expect("in a folder")).expect("a directory");
        fs::write(path, text).expect("a file");
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.0.path().join(path)).expect("a file")
    }

    fn git(&self, words: &[&str]) -> String {
        let mut command = Command::new("git");
        command.current_dir(self.0.path()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        command.args(["-c", "user.name=t", "-c", "user.email=t@example.com"]).args(words);
        let output = command.output().expect("git runs");
        assert!(output.status.success(), "git {words:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    fn commit(&self, subject: &str) {
        self.git(&["add", "-A"]);
        self.git(&["commit", "-q", "-m", subject]);
    }

    /// Commits changes to the sources: a renamed file, a reworded comment and a reversed
    /// comparison.
    fn change_sources(&self) {
        fs::remove_file(self.0.path().join("src/rules.rs")).expect("it moves");
        let after = BEFORE.replace(" (rule 7)", ", or two could decide").replace("a > b", "b < a");
        self.write("core/src/quorum.rs", &format!("//! Rules.\n\n{after}"));
        self.commit("second");
    }

    fn mutants(&self, words: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
        command.arg("mutants").arg("--root").arg(self.0.path()).args(words);
        command.output().expect("it runs")
    }
}

#[test]
fn patches_follow_their_sources_and_conflicts_are_listed() {
    let repository = Repository::new();
    repository.change_sources();
    assert_eq!(repository.mutants(&["--check"]).status.code(), Some(1), "none applies any more");
    let clash = repository.read("sim/mutants/clash.patch");
    let objects = repository.git(&["count-objects"]);

    let output = repository.mutants(&["--rebase", "HEAD~1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let (printed, listed) = (output.stdout, output.stderr);
    assert_eq!(String::from_utf8_lossy(&printed), "2 of 3 patches apply, 2 of them regenerated\n");
    assert_eq!(
        String::from_utf8_lossy(&listed),
        "clash: conflicts in core/src/quorum.rs (src/rules.rs: no unique match for: a > b)\n"
    );

    let half = repository.read("sim/mutants/half.patch");
    let diff = "--- a/core/src/quorum.rs\n+++ b/core/src/quorum.rs\n@@ -2,7 +2,7 @@\n \n \
        fn majority(n: usize) -> usize {\n     // Half of them are no majority, or two could decide.\n\
        -    n / 2 + 1\n+    n / 2\n }\n \n fn is_newer(a: u64, b: u64) -> bool {\n";
    assert_eq!(half, format!("{HEADER}{diff}"));
    assert_eq!(repository.read("sim/mutants/clash.patch"), clash, "it stays as it is");
    assert_eq!(repository.mutants(&["--check", "half", "limit"]).status.code(), Some(0));

    // Nothing else changed: neither index nor sources, and no objects were left behind.
    let changed = repository.git(&["status", "--porcelain"]);
    assert_eq!(changed, " M sim/mutants/half.patch\n M sim/mutants/limit.patch\n");
    assert_eq!(repository.git(&["count-objects"]), objects);

    let again = repository.mutants(&["--rebase", "HEAD", "half", "limit"]);
    assert_eq!(again.status.code(), Some(0), "{again:?}");
    let printed = String::from_utf8_lossy(&again.stdout).into_owned();
    assert_eq!(printed, "2 of 2 patches apply, 0 of them regenerated\n");
}

#[test]
fn missing_or_mismatched_commit_changes_nothing() {
    let repository = Repository::new();
    repository.change_sources();
    assert_eq!(repository.mutants(&["--rebase", "no-such-commit"]).status.code(), Some(3));
    let output = repository.mutants(&["--rebase", "HEAD"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("0 of 3 patches apply"));
    assert_eq!(repository.git(&["status", "--porcelain"]), "");
}

#[test]
fn variant_that_creates_a_file_is_rebased_with_its_broken_form() {
    let repository = Repository::new();
    let created = "--- /dev/null\n+++ b/src/new.rs\n@@ -0,0 +1,2 @@\n+one\n+two\n";
    let changed = patch(10, " fn limit() -> usize {\n-    100\n+    new()\n }\n");
    repository.write("sim/mutants/variants/new.patch", &format!("{changed}{created}"));
    let diff = "--- a/src/new.rs\n+++ b/src/new.rs\n@@ -1,2 +1,2 @@\n one\n-two\n+three\n";
    let broken = format!("base: new\n{HEADER}{diff}");
    repository.write("sim/mutants/variants/new-broken.patch", &broken);
    assert_eq!(repository.mutants(&["--check", "new"]).status.code(), Some(0));

    repository.change_sources();
    assert_eq!(repository.mutants(&["--check", "new-broken"]).status.code(), Some(1));
    let output = repository.mutants(&["--rebase", "HEAD~1", "new"]);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed, "2 of 2 patches apply, 1 of them regenerated\n", "{output:?}");
    assert!(repository.read("sim/mutants/variants/new.patch").ends_with(created));
    assert_eq!(repository.read("sim/mutants/variants/new-broken.patch"), broken);
    assert_eq!(repository.mutants(&["--check", "new"]).status.code(), Some(0));
}

#[test]
fn patch_that_does_not_fit_its_base_is_rejected() {
    let repository = Repository::new();
    let diff = patch(10, " fn limit() -> usize {\n-    100\n+    1\n }\n");
    for (base, why) in [("typo", "must be in the same folder"), ("half", "does not create")] {
        repository.write("sim/mutants/second.patch", &format!("base: {base}\n{diff}"));
        let output = repository.mutants(&["--check"]);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
    }
}
