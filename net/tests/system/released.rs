//! What each release left to its users: data directories and the `holdfast` binary.
//!
//! The directories are under `fixtures`. The binaries are too large for the repository; see [`Release::program`].
#![allow(dead_code, reason = "each test file uses its own part of this module")]

use super::common::{get_raw, http};
use super::prerequisite;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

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
    /// 0.1.5
    R2a709471,
    /// 0.1.6
    R299a92fb,
    /// 0.2.0
    R1440af85,
}

impl Release {
    const fn commit(self) -> &'static str {
        match self {
            Self::R8d5372e => "8d5372e",
            Self::R01fa7c2 => "01fa7c2",
            Self::Rc6d99715 => "c6d99715",
            Self::R83bf8634 => "83bf8634",
            Self::R92cee12f => "92cee12f",
            Self::R2a709471 => "2a709471",
            Self::R299a92fb => "299a92fb",
            Self::R1440af85 => "1440af85",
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

    /// The binary that `.ci/released/build` made. Without it, the test is [skipped or fails](prerequisite::missing).
    pub(crate) fn program(self) -> Option<PathBuf> {
        let commit = self.commit();
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/releases");
        let program = releases.join(commit).join("holdfast");
        if program.exists() {
            return Some(program);
        }
        let remedy = format!("run .ci/released/build {commit}");
        prerequisite::missing(&format!("the binary of release {commit}"), &remedy);
        None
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
    let (head, body) = get_raw(port, &format!("/v1/kv/{key}?level=local"));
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
