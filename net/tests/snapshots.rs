//! With three voters, a checkpoint releases the log, and the peers replace a member's standing snapshot.

use crate::common::status::labelled;
use crate::common::streams::said;
use crate::common::{Cluster, Testbed, binary, disk, done, eventually, flip, http, sleep, text};
use crate::recovery::run;
use std::path::Path;
use std::time::Duration;

/// Forty of these fill a segment of the log.
const VALUE: [u8; 1500] = [b'v'; 1500];
const KEYS: usize = 120;
/// Longer than the time until a checkpoint, and the measurement of the disk after it.
const CHECKPOINTED: Duration = Duration::from_secs(8);

fn write(trio: &Cluster, node: u16, prefix: &str) {
    for n in 0..KEYS {
        assert_eq!(http(trio.port + node, "PUT", &format!("/v1/kv/{prefix}{n}"), &VALUE).0, 200);
    }
    sleep(CHECKPOINTED);
}

fn has_keys(trio: &Cluster, node: u16, prefix: &str) {
    for n in [0, KEYS - 1] {
        let read =
            || http(trio.port + node, "GET", &format!("/v1/kv/{prefix}{n}?level=local"), b"");
        eventually("the key", || (read().1.as_bytes() == VALUE).then_some(()));
    }
}

fn snapshots(dir: &Path) -> usize {
    let files = disk::list(dir.join("snap")).expect("a directory");
    files.iter().filter(|file| file.extension().is_some_and(|it| it == "snap")).count()
}

fn events(trio: &Cluster, node: u16, kind: &str) -> u64 {
    labelled(trio.port + node, "holdfast_events_total", &format!("\"{kind}\"")).unwrap_or(0)
}

/// Three nodes whose logs no longer reach their first keys. The first one leads.
fn compacted(dir: &Path) -> Cluster {
    let trio = Cluster::without_snapshots(dir);
    trio.must(&["cluster", "transfer", "n1"]);
    write(&trio, 0, "old");
    for node in 0..3 {
        assert!(events(&trio, node, "compacted") > 0);
        assert_eq!(events(&trio, node, "snapshot_taken"), 0);
    }
    trio
}

fn corrupt_store(trio: &Cluster, node: u16) {
    flip(&trio.data(node).join("store/meta.redb"), &[0]);
}

#[test]
fn a_snapshot_is_written_for_a_new_member_and_removed_once_the_log_has_passed_it() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    trio.start_seeded(3, &["--segment-bytes", "65536", "--kept-entries", "1"]);
    done(&run(&trio, "cluster join n4"));
    has_keys(&trio, 3, "old");
    assert_eq!([0, 1, 2].map(|node| events(&trio, node, "snapshot_taken")), [1, 0, 0]);
    write(&trio, 0, "new");
    assert_eq!([0, 3].map(|node| snapshots(&trio.data(node))), [0, 0]);
    assert_eq!([0, 3].map(|node| events(&trio, node, "snapshot_failed")), [0, 0]);
}

#[test]
fn a_leader_whose_snapshot_folder_was_removed_sends_a_snapshot() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    disk::remove_dir_all(trio.data(0).join("snap")).expect("removed");
    trio.start_seeded(3, &["--segment-bytes", "65536", "--kept-entries", "1"]);
    done(&run(&trio, "cluster join n4"));
    has_keys(&trio, 3, "old");
    assert_eq!(events(&trio, 0, "headroom_low"), 0);
    assert_eq!(events(&trio, 0, "snapshot_failed"), 0);
}

#[test]
fn a_follower_that_was_away_needs_no_snapshot() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    trio.stop(2);
    write(&trio, 0, "new");
    trio.start(2, binary(), &[]);
    has_keys(&trio, 2, "new");
    assert_eq!(events(&trio, 0, "snapshot_taken"), 0);
}

#[test]
fn the_intact_store_with_the_shortest_log_rebuilds_the_others() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    trio.stop(2);
    write(&trio, 0, "new");
    for node in [1, 0] {
        trio.kill(node);
        corrupt_store(&trio, node);
    }
    trio.start_all();
    trio.all_ready();
    for node in 0..3 {
        has_keys(&trio, node, "old");
        has_keys(&trio, node, "new");
    }
}

#[test]
fn corrupt_stores_are_kept_if_no_member_has_an_intact_one() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    trio.stop_all();
    (0..3).for_each(|node| corrupt_store(&trio, node));
    let store = disk::read(trio.data(0).join("store/meta.redb")).unwrap();
    trio.start_all();
    sleep(CHECKPOINTED);
    assert_eq!(http(trio.port, "GET", "/v1/kv/old0?level=local", b"").0, 503);
    assert_eq!(disk::read(trio.data(0).join("store/meta.redb")).unwrap(), store);
}

#[test]
fn stores_that_all_fail_for_a_while_are_used_again() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    (0..3).for_each(|node| trio.kill(node));
    (0..3).for_each(|node| corrupt_store(&trio, node));
    trio.start_all();
    sleep(CHECKPOINTED);
    // The storage returns the right bytes again.
    (0..3).for_each(|node| corrupt_store(&trio, node));
    trio.all_ready();
    for node in 0..3 {
        has_keys(&trio, node, "old");
        assert_eq!(events(&trio, node, "snapshot_installed"), 0);
    }
}

#[test]
fn a_corrupt_store_is_restored_once_an_entry_after_its_snapshot_is_repaired() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    write(&trio, 0, "old");
    trio.must(&["kv", "put", "account", "balance=1000"]);
    trio.must(&["kv", "put", "later", "value"]);
    sleep(CHECKPOINTED);
    assert!(snapshots(&trio.data(2)) > 0);
    trio.stop(2);
    corrupt_store(&trio, 2);
    let corrupt_entry = |file: &std::path::PathBuf| {
        let bytes = disk::read(file).expect("a file");
        let offset = (0..).zip(bytes.windows(12)).find(|(_, it)| it == b"balance=1000")?.0;
        flip(file, &[offset]);
        Some(())
    };
    let segments = disk::list(trio.data(2).join("log")).expect("a directory");
    segments.iter().find_map(corrupt_entry).expect("the entry is in the log");
    trio.start(2, binary(), &[]);
    trio.ready(2);
    has_keys(&trio, 2, "old");
    let read = || http(trio.port + 2, "GET", "/v1/kv/account?level=local", b"").1;
    eventually("the repaired entry is applied", || (read() == "balance=1000").then_some(()));
}

#[test]
fn bits_that_rot_on_every_member_in_turn_are_found_while_the_peers_are_intact() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    trio.must(&["kv", "put", "account", "balance=1000"]);
    write(&trio, 0, "new");
    for node in 0..3 {
        let file = trio.data(node).join("store/meta.redb");
        let bytes = disk::read(&file).expect("a store");
        let copies = (0..).zip(bytes.windows(12)).filter(|(_, it)| it == b"balance=1000");
        flip(&file, &Vec::from_iter(copies.map(|(offset, _)| offset)));
        // No client reads the key.
        (0..4).for_each(|_| write(&trio, (node + 1) % 3, "new"));
        assert!(events(&trio, node, "store_reopened") > 0, "n{} has found its bit", node + 1);
    }
    trio.stop_all();
    trio.start_all();
    trio.all_ready();
    for node in 0..3 {
        assert_eq!(http(trio.port + node, "GET", "/v1/kv/account", b"").1, "balance=1000");
    }
}

#[test]
fn a_sync_that_fails_on_every_member_loses_nothing() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = compacted(dir.path());
    (0..3).for_each(|node| disk::fail_next_sync(trio.data(node).join("store/meta.redb")));
    trio.must(&["kv", "put", "key", "value"]);
    sleep(CHECKPOINTED);
    for node in 0..3 {
        assert_eq!(events(&trio, node, "store_reopened"), 1);
        has_keys(&trio, node, "old");
    }
}

#[test]
fn a_cluster_that_shrinks_to_two_voters_has_standing_snapshots_again() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = compacted(dir.path());
    done(&run(&trio, "cluster leave n3 --yes"));
    eventually("the snapshots", || {
        (0..2).all(|node| snapshots(&trio.data(node)) == 1).then_some(())
    });
}

#[test]
fn a_state_that_is_set_aside_is_one_snapshot_and_the_log() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = compacted(dir.path());
    said(&trio, "create orders");
    trio.stop(2);
    done(&crate::common::holdfast(&["recover", text(&trio.data(2)), "--set-aside"]));
    let folder = trio.data(2).join("before-recovery-1");
    assert_eq!(snapshots(&folder), 1);
    assert!(!disk::exists(folder.join("store/meta.redb")));
    done(&crate::common::holdfast(&["restore", "--undo", "--data-dir", text(&trio.data(2))]));
    trio.start(2, binary(), &[]);
    has_keys(&trio, 2, "old");
    assert_eq!(events(&trio, 0, "snapshot_taken"), 0);
}
