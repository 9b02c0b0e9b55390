//! The cluster without standing snapshots of each release since 0.1.6 works with this build: as it was, restored,
//! and repaired. The `README.md` in `fixtures/299a92fb` tells the history of each partition.

use crate::common::{Cluster, eventually, get_json, http, json, lone_with, stderr, text};
use crate::released::Release::{self, R299a92fb, R1440af85};
use crate::released_partitions::{configure, records, start_configured};
use crate::releases::repeats_reads;
use serde_json::Value;
use std::path::Path;

/// The members n1 to n3 are in the fixture's directories after these numbers.
const ORIGINAL: u16 = 10;
const RESTORED: u16 = 15;
const REPAIRED: u16 = 25;
const MEMBERS: [u16; 3] = [0, 1, 2];
/// Each topic, the member with its newest copy, and the records in that copy.
const NEWEST: [(&str, u16, &str); 5] = [
    ("stays", 1, "of stays\nbefore the backup\n"),
    ("hopped", 2, "of hopped\nsecond\nthird\n"),
    ("unfinished", 1, "of unfinished\nsecond\n"),
    ("forked", 1, "of the fork\n"),
    ("arriving", 0, "of arriving\n"),
];

fn configured(release: Release, dir: &Path, first: u16) -> Cluster {
    release.unpack("cluster.tar.xz", dir);
    configure(dir, first, &MEMBERS)
}

/// Asserts that the newest copy of each partition is its owner's, and still has its records. Stops the cluster.
fn assert_newest_copies(cluster: &mut Cluster, first: u16) {
    for (topic, member, _) in NEWEST {
        let found = get_json(cluster.port, &format!("/v1/topics/{topic}?level=linearizable"));
        assert_eq!(found["owners"][0]["node"], Cluster::name(member), "{found}");
    }
    cluster.stop_all();
    for (topic, member, expected) in NEWEST {
        assert_eq!(records(&cluster.data(first + member), topic), expected);
    }
    assert_eq!(records(&cluster.data(first), "forked"), "of forked\nleft behind\n");
}

/// The reads of `decided.json` whose results the backup already has.
fn is_in_backup(read: &Value) -> bool {
    let command = read["command"].as_str().unwrap_or_default();
    ["kv ", "stream "].iter().any(|start| command.starts_with(start))
}

fn opens(release: Release, first: u16, file: &str, count: usize) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = configured(release, dir.path(), first);
    // The second start reads what this build wrote during the first.
    for reader in [2, 0] {
        start_configured(&mut cluster, &MEMBERS);
        let port = cluster.port + reader;
        assert_eq!(repeats_reads(&dir.path().join(file), port, None, |_| true), count);
        assert_eq!(http(port, "PUT", "/v1/kv/today", b"v").0, 200);
        assert_newest_copies(&mut cluster, first);
    }
}

#[test]
fn a_cluster_of_0_1_6_without_snapshots_opens_with_all_its_content() {
    opens(R299a92fb, ORIGINAL, "plain.json", 9);
}

#[test]
fn a_cluster_that_0_1_6_repaired_keeps_its_decisions() {
    opens(R299a92fb, REPAIRED, "decided.json", 8);
}

#[test]
fn a_cluster_of_0_2_0_without_snapshots_opens_with_all_its_content() {
    opens(R1440af85, ORIGINAL, "plain.json", 10);
}

#[test]
fn a_cluster_that_0_2_0_repaired_keeps_its_decisions() {
    opens(R1440af85, REPAIRED, "decided.json", 9);
}

#[test]
fn a_restore_that_0_1_6_began_is_completed_and_repaired() {
    restore_is_completed(R299a92fb);
}

#[test]
fn a_restore_that_0_2_0_began_is_completed_and_repaired() {
    restore_is_completed(R1440af85);
}

fn restore_is_completed(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = configured(release, dir.path(), RESTORED);
    start_configured(&mut cluster, &MEMBERS);
    let reads = dir.path().join("decided.json");
    assert_eq!(repeats_reads(&reads, cluster.port + 2, None, is_in_backup), 2);
    // Only `former-members.json` names n4.
    eventually("the repair waits for n4", || {
        get_json(cluster.port, "/v1/repair")["silent"].get("n4").cloned()
    });
    let repair =
        cluster.run(&["partition", "repair", "--yes", "--without", "n4", "--use", "forked/0=n2"]);
    assert!(repair.status.success(), "{}", stderr(&repair));
    assert_newest_copies(&mut cluster, RESTORED);
}

#[test]
fn the_backup_of_a_cluster_of_0_1_6_without_snapshots_is_imported() {
    backup_is_imported(R299a92fb);
}

#[test]
fn the_backup_of_a_cluster_of_0_2_0_without_snapshots_is_imported() {
    backup_is_imported(R1440af85);
}

fn backup_is_imported(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    release.unpack("cluster.tar.xz", dir.path());
    let image = dir.path().join("plain.image");
    let data = dir.path().join("imported");
    json(&["import", text(&image), "--name", "n1", "--data-dir", text(&data), "--json"]);
    let (_node, port) = lone_with("n1", &data, &[]);
    assert_eq!(repeats_reads(&dir.path().join("decided.json"), port, None, is_in_backup), 2);
}
