//! Two members that hold different states, while the third is down or lost.

use crate::common::streams::group;
use crate::common::{
    Cluster, Testbed, binary, disk, eventually, http, listens, sleep, stderr, wait_not_ready,
};
use crate::disputed_pair::{disputed, give_wrong_store};
use std::time::Duration;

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

#[test]
fn a_verdict_ends_the_dispute_of_the_member_that_it_contradicts() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = disputed(dir.path());
    wait_not_ready(trio.port, &["replicas hold different states"]);
    sleep(Duration::from_secs(1));
    trio.start(2, binary(), &[]);
    eventually("n1 stops", || trio.node(0).has_ended().then_some(()));
    assert!(disk::exists(trio.data(0).join("store/disputed")));
    trio.stop(2);
    trio.stop(1);
    // Without a peer, nothing but its own files can end the dispute.
    trio.start(0, binary(), &[]);
    sleep(Duration::from_secs(5));
    let why = wait_not_ready(trio.port, &[]);
    assert!(!why.contains("different states"), "{why}");
    assert!(!disk::exists(trio.data(0).join("store/disputed")));
}

#[test]
fn a_contradicted_member_does_not_rebuild_from_a_snapshot_of_its_wrong_state() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let flags = |entries| {
        ["--segment-bytes", "65536", "--kept-entries", "1", "--snapshot-entries", entries]
    };
    let mut trio = Cluster::of_three(dir.path(), &flags("20"));
    for _ in 0..44 {
        assert_eq!(http(trio.port, "PUT", "/v1/kv/bulk", &[b'x'; 16_000]).0, 200);
    }
    sleep(Duration::from_secs(10));
    give_wrong_store(&mut trio, dir.path(), &flags("1000"));
    let snapshots = |trio: &Cluster| disk::list(trio.data(0).join("snap")).expect("it exists");
    let before = snapshots(&trio);
    trio.start(0, binary(), &flags("1"));
    sleep(Duration::from_secs(10));
    assert_ne!(snapshots(&trio), before, "n1 has no snapshot of the wrong state");
    (1..3).for_each(|node| _ = trio.start(node, binary(), &flags("1000")));
    eventually("n1 stops", || trio.node(0).has_ended().then_some(()));

    let port = trio.port;
    let read = || http(port, "GET", "/v1/kv/account?level=local", b"");
    // The second start finds whatever the first one has left of that snapshot.
    for _ in 0..2 {
        let process = trio.start(0, binary(), &flags("1000"));
        let found = eventually("a read", || {
            assert!(!process.has_ended(), "{}", process.text());
            listens(port).then(read).filter(|(status, _)| *status != 503)
        });
        assert_eq!(found, (200, "right".to_owned()));
        sleep(Duration::from_secs(10));
        assert!(!process.has_ended(), "{}", process.text());
        trio.stop(0);
        disk::remove_dir_all(trio.data(0).join("store")).expect("it exists");
    }
}
