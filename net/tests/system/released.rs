//! What each release left to its users: data directories and the `holdfast` binary.
//!
//! The directories are under `fixtures`. The binaries are too large for the repository; see [`Release::program`].
#![allow(dead_code, reason = "each test file uses its own part of this module")]

use super::common::{command, eventually, get_raw, http};
use super::prerequisite;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// A released version, by the commit that names its fixtures. Older versions come first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Release {
    /// 0.1.0
    R8d5372e,
    /// 0.1.1
    R01fa7c2,
    /// 0.1.2
    Rc6d99715,
    /// 0.1.3
    R83bf8634,
    /// 0.1.4
    R92cee12f,
}

impl Release {
    const fn commit(self) -> &'static str {
        match self {
            Self::R8d5372e => "8d5372e",
            Self::R01fa7c2 => "01fa7c2",
            Self::Rc6d99715 => "c6d99715",
            Self::R83bf8634 => "83bf8634",
            Self::R92cee12f => "92cee12f",
        }
    }

    /// Unpacks one of its archives in `fixtures`. That needs `xz`, because an unoptimised library would take 20 seconds.
    pub(crate) fn unpack(self, archive: &str, into: &Path) {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
        let file = fs::File::open(fixtures.join(self.commit()).join(archive));
        let mut xz = Command::new("xz");
        xz.arg("--decompress").stdin(file.expect("the fixture exists"));
        let tar = xz.output().expect("the program xz is installed");
        assert!(tar.status.success(), "the archive is intact");
        tar::Archive::new(tar.stdout.as_slice()).unpack(into).expect("the archive is intact");
    }

    /// Its binary: the one that `.ci/released/build` made, or `COMMIT/holdfast.xz` in the directory that
    /// `RELEASED_BINARIES` names, which needs `xz`. Without either, the test is [skipped or fails](prerequisite::missing).
    pub(crate) fn program(self) -> Option<PathBuf> {
        static FOUND: [OnceLock<Option<PathBuf>>; 5] = [const { OnceLock::new() }; 5];
        let found = FOUND[self as usize].get_or_init(|| self.find_program()).clone();
        if found.is_none() {
            let commit = self.commit();
            let remedy = format!("run .ci/released/build {commit}");
            prerequisite::missing(&format!("the binary of release {commit}"), &remedy);
        }
        found
    }

    fn find_program(self) -> Option<PathBuf> {
        let (root, commit) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), self.commit());
        let built = root.join(format!("target/releases/{commit}/holdfast"));
        if built.exists() {
            return Some(built);
        }
        let archives = root.join(std::env::var_os("RELEASED_BINARIES")?);
        let packed = fs::File::open(archives.join(commit).join("holdfast.xz"));
        let (packed, dir) = (packed.ok()?, Path::new(env!("CARGO_TARGET_TMPDIR")));
        let file = tempfile::NamedTempFile::new_in(dir).expect("a file");
        let mut xz = Command::new("xz");
        xz.arg("--decompress").stdin(packed).stdout(file.reopen().expect("the file is ours"));
        assert!(xz.status().ok()?.success(), "the archive is intact");
        drop(xz);
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        fs::set_permissions(file.path(), mode).expect("the file is ours");
        let program = dir.join(format!("holdfast-{commit}"));
        drop(file.persist(&program).expect("renamed"));
        // A process that another test spawned meanwhile has the file open for writing until it calls exec.
        eventually("the binary runs", || command(&program).arg("--version").output().ok());
        Some(program)
    }
}

/// Unpacks an archive of the first release.
pub(crate) fn unpack(archive: &str, into: &Path) {
    Release::R8d5372e.unpack(archive, into);
}

/// The last acknowledged value and index of each key in a ledger of `holdfast bench --acked`.
pub(crate) fn acknowledged(ledger: &Path) -> BTreeMap<String, (u64, String)> {
    let mut demands = BTreeMap::<String, (u64, String)>::new();
    for line in fs::read_to_string(ledger).expect("a ledger").lines() {
        let line: Value = serde_json::from_str(line).expect("JSON lines");
        let Some(index) = line["index"].as_u64() else { continue };
        let text = |key: &str| line[key].as_str().expect("text").to_owned();
        let demand = demands.entry(text("key")).or_default();
        if index > demand.0 {
            *demand = (index, text("value"));
        }
    }
    demands
}

/// A key's value on a node, with the index that wrote it.
fn read(port: u16, key: &str) -> Option<(u64, String)> {
    let (head, body) = get_raw(port, &format!("/v1/kv/{key}"));
    let modified = head.lines().find_map(|line| line.strip_prefix("holdfast-modified: "));
    Some((modified?.parse().expect("an index"), body))
}

/// Asserts that a node has exactly the acknowledged values, once it has caught up.
pub(crate) fn holds(port: u16, demands: &BTreeMap<String, (u64, String)>) {
    let (status, body) = http(port, "GET", "/v1/topics?level=linearizable&timeout_ms=60000", b"");
    assert_eq!(status, 200, "{body}");
    for (key, demand) in demands {
        assert_eq!(read(port, key).as_ref(), Some(demand), "{key} at port {port}");
    }
}
