//! Two members that hold different states, while the third is lost.

use crate::common::streams::{group, said};
use crate::common::{Cluster, Testbed, binary, disk, eventually, http, stderr, wait_not_ready};
use std::path::Path;

/// Starts n1 and n2, writes these values, and stops them again.
fn run_pair(trio: &mut Cluster, key: &str, values: &[&str]) {
    (0..2).for_each(|node| _ = trio.start(node, binary(), &[]));
    (0..2).for_each(|node| trio.ready(node));
    for value in values {
        trio.must(&["kv", "put", key, value]);
    }
    (0..2).for_each(|node| trio.stop(node));
}

/// n1 gets a consistent store from another history of the same cluster, in which `account` has a wrong value.
fn disputed(dir: &Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    trio.must(&["topic", "create", "orders", "--partitions", "3"]);
    said(&trio, "create events");
    trio.must(&["kv", "put", "account", "right"]);
    trio.stop_all();
    let saved = |node: u16| dir.join(format!("saved-{node}"));
    (0..2).for_each(|node| disk::copy(trio.data(node), saved(node)).expect("copied"));
    run_pair(&mut trio, "account", &["wrong"]);
    let wrong = dir.join("wrong");
    disk::copy(trio.data(0).join("store"), &wrong).expect("copied");
    for node in 0..2 {
        disk::remove_dir_all(trio.data(node)).expect("removed");
        disk::copy(saved(node), trio.data(node)).expect("copied");
        disk::remove_file(trio.data(node).join("peers")).expect("removed");
    }
    run_pair(&mut trio, "other", &["1", "2", "3", "4", "5"]);
    disk::remove_dir_all(trio.data(0).join("store")).expect("removed");
    disk::copy(&wrong, trio.data(0).join("store")).expect("copied");
    (0..2).for_each(|node| _ = trio.start(node, binary(), &[]));
    trio
}

#[test]
fn a_dispute_stops_clients_until_the_wrong_member_is_removed() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = disputed(dir.path());
    for port in [trio.port, trio.port + 1] {
        wait_not_ready(port, &["replicas hold different states", "ends the dispute"]);
        assert_eq!(http(port, "PUT", "/v1/kv/other", b"6").0, 503);
        for level in ["linearizable", "local"] {
            assert_eq!(http(port, "GET", &format!("/v1/kv/account?level={level}"), b"").0, 503);
        }
    }
    eventually("the streams run", || group(&trio, 1).filter(|it| it["healthy"] == true));
    let image = dir.path().join("n2.image");
    let export = trio.run_at(1, &["export", "--local", image.to_str().expect("it is text")]);
    assert!(export.status.success(), "{}", stderr(&export));
    trio.cluster(1, &["forget", "n3"]);
    trio.cluster(1, &["leave", "n1"]);
    let read = || http(trio.port + 1, "GET", "/v1/kv/account", b"");
    let found = eventually("a read", || Some(read()).filter(|(status, _)| *status != 503));
    assert_eq!(found, (200, "right".to_owned()));
    assert_eq!(http(trio.port + 1, "PUT", "/v1/kv/other", b"7").0, 200);
}
