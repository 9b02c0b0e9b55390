//! Nodes of releases since 0.1.4 start with their own settings, and keep the records and the losses of their partitions.

use crate::common::{Cluster, address, binary, eventually, http_with};
use crate::released::Release::{self, R2a709471, R92cee12f, R299a92fb, R1440af85};
use crate::releases::serves;
use std::fs;
use std::path::{Path, PathBuf};

/// The ports of n1 in the fixture's configuration files. Those of the other nodes follow them.
const HTTP_BASE: u16 = 28_000;
const PEER_BASE: u16 = 28_100;
/// The last digit of a directory's number selects its ports.
const PORTS: u16 = 10;
const IMPORTED: u16 = 4;

/// Unpacks a release's fixture, and starts these nodes with its configuration files, on free ports.
pub(crate) fn start(release: Release, dir: &Path, nodes: &[u16]) -> Cluster {
    release.unpack("cluster.tar.xz", dir);
    let mut cluster = configure(dir, 0, nodes);
    start_configured(&mut cluster, nodes);
    cluster
}

/// Gives each node the configuration file of the fixture's node `first + node`, with free ports.
pub(crate) fn configure(dir: &Path, first: u16, nodes: &[u16]) -> Cluster {
    let cluster = Cluster::new(&dir.join("run"));
    let file = |node| cluster.data(node).with_extension("toml");
    for &node in nodes {
        let mut text = fs::read_to_string(file(first + node)).expect("the fixture has it");
        // The marker keeps a new address from being replaced again.
        text = text.replace("127.0.0.1:", "@").replace("@DIR@", &cluster.dir.to_string_lossy());
        for &member in nodes {
            text = text
                .replace(
                    &format!("@{}", HTTP_BASE + first % PORTS + member),
                    &address(cluster.port + member),
                )
                .replace(
                    &format!("@{}", PEER_BASE + first % PORTS + member),
                    &cluster.peer(member),
                );
        }
        if node == 0 {
            // Only the `accept` lines connect n1 with the others.
            text = text.replace("peer1.token", "peer0.token");
        }
        fs::write(file(node), text).expect("written");
    }
    cluster
}

pub(crate) fn start_configured(cluster: &mut Cluster, nodes: &[u16]) {
    for &node in nodes {
        cluster.start(node, binary(), &["--election-min-ms", "1000"]);
    }
    nodes.iter().for_each(|node| cluster.ready(*node));
}

/// The directory of a topic's only partition.
pub(crate) fn partition(data: &Path, topic: &str) -> Option<PathBuf> {
    copies(&data.join("data/topics"), topic).next()
}

/// The records of a topic's only partition, if the trash has a copy with records.
pub(crate) fn trashed(data: &Path, topic: &str) -> Option<String> {
    let mut files = copies(&data.join("data/trash"), topic).map(|copy| copy.join("records"));
    Some(fs::read_to_string(files.find(|file| file.exists())?).expect(topic))
}

fn copies(folder: &Path, topic: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let suffix = format!("-{topic}");
    let entries = fs::read_dir(folder).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(move |path| path.to_string_lossy().ends_with(&suffix))
}

pub(crate) fn records(data: &Path, topic: &str) -> String {
    fs::read_to_string(partition(data, topic).expect(topic).join("records")).expect(topic)
}

pub(crate) fn assert_record(data: &Path, topic: &str) {
    assert_eq!(records(data, topic), format!("of {topic}\n"));
}

fn wait_for_gauge(port: u16, authorization: &str, name: &str, is_expected: fn(u64) -> bool) {
    eventually(name, || {
        let (_, metrics) = http_with(port, "GET", "/metrics", &[authorization], b"");
        let (_, value) = metrics.lines().find(|line| line.starts_with(name))?.rsplit_once(' ')?;
        is_expected(value.parse().expect("a number")).then_some(())
    });
}

#[test]
fn the_partitions_of_0_1_4_keep_their_records_and_a_missing_one_is_not_recreated() {
    partitions_are_kept(R92cee12f);
}

#[test]
fn the_partitions_of_0_1_5_keep_their_records_and_a_missing_one_is_not_recreated() {
    partitions_are_kept(R2a709471);
}

#[test]
fn the_partitions_of_0_1_6_keep_their_records_and_a_missing_one_is_not_recreated() {
    partitions_are_kept(R299a92fb);
}

#[test]
fn the_partitions_of_0_2_0_keep_their_records_and_a_missing_one_is_not_recreated() {
    partitions_are_kept(R1440af85);
}

fn partitions_are_kept(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = start(release, dir.path(), &[0, 1, 2]);
    let authorization = serves(dir.path(), "reads.json", cluster.port + 1, |_| true);
    wait_for_gauge(cluster.port, &authorization, "holdfast_partitions_missing", |count| count == 1);
    cluster.stop_all();
    assert_record(&cluster.data(0), "intact");
    assert_record(&cluster.data(1), "carried");
    for (topic, exists) in [("emptied", true), ("late-lost", true), ("missing", false)] {
        assert_eq!(partition(&cluster.data(0), topic).is_some(), exists, "{topic}");
    }
}

#[test]
fn a_cluster_that_0_1_4_imported_keeps_its_content_and_its_quarantine() {
    imported_cluster_is_kept(R92cee12f);
}

#[test]
fn a_cluster_that_0_1_5_imported_keeps_its_content_and_its_quarantine() {
    imported_cluster_is_kept(R2a709471);
}

#[test]
fn a_cluster_that_0_1_6_imported_keeps_its_content_and_its_quarantine() {
    imported_cluster_is_kept(R299a92fb);
}

#[test]
fn a_cluster_that_0_2_0_imported_keeps_its_content_and_its_quarantine() {
    imported_cluster_is_kept(R1440af85);
}

fn imported_cluster_is_kept(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = start(release, dir.path(), &[IMPORTED]);
    let port = cluster.port + IMPORTED;
    let authorization = serves(dir.path(), "restored.json", port, |_| true);
    wait_for_gauge(port, &authorization, "holdfast_copies_quarantined", |count| count == 1);
    wait_for_gauge(port, &authorization, "holdfast_partitions_stranded", |count| count > 0);
    cluster.stop(IMPORTED);
    let data = cluster.data(IMPORTED);
    assert_record(&data, "intact");
    assert_record(&data, "newer");
    assert!(data.join("before-recovery-1/log").exists());
}
