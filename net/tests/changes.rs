//! Automatic joins, replacements, and directories that were rolled back.

use crate::common::nodes::formed;
use crate::common::{Cluster, Testbed, disk, eventually, http, kill, listens, sleep, stderr};
use rustix::process::Signal;
use std::time::Duration;

#[test]
fn empty_nodes_join_automatically_if_the_rules_allow_it() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    cluster.start_seeded(1, &[]);
    eventually("n2 waits", || {
        let said = cluster.cluster(0, &["status"]);
        (said["waiting"][0]["name"] == "n2").then_some(())
    });
    // Longer than the leader's polling interval.
    sleep(Duration::from_millis(1500));
    assert_eq!(cluster.voters(0), ["n1"], "nobody has allowed it");
    let rules = cluster.cluster(0, &["rules", "--join", "voter", "--replace-after", "600"]);
    assert_eq!((&rules["join"], &rules["replace_after_s"]), (&"voter".into(), &600.into()));
    cluster.ready(1);
    cluster.start_seeded(2, &[]);
    cluster.ready(2);
    eventually("both vote", || (cluster.voters(2) == ["n1", "n2", "n3"]).then_some(()));
    let kept = cluster.cluster(2, &["rules", "--join", "ask"]);
    assert_eq!((&kept["join"], &kept["replace_after_s"]), (&"ask".into(), &600.into()));
    let leased = |node: u16| {
        let (_, metrics) = http(cluster.port + node, "GET", "/metrics", b"");
        metrics.contains("\nholdfast_lease 1\n")
    };
    assert!(!(0..3).any(leased), "nobody has allowed it");
    let rules = cluster.cluster(0, &["rules", "--lease-reads", "250ms"]);
    assert_eq!((&rules["join"], &rules["lease_reads_ms"]), (&"ask".into(), &250.into()));
    eventually("the leader reads alone", || (0..3).any(leased).then_some(()));
    let path = "/v1/kv/_holdfast%2Fmembers?level=linearizable";
    assert!((0..3).all(|node| http(cluster.port + node, "GET", path, b"").0 == 200));
    cluster.cluster(1, &["rules", "--lease-reads", "off"]);
    eventually("it asks the others again", || (!(0..3).any(leased)).then_some(()));
}

/// A partitioned follower has a recent state, but cannot confirm that it is current.
#[test]
fn a_bounded_staleness_read_needs_a_quorum_only_when_too_stale() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::grown(dir.path());
    let read = |level: &str| {
        let path = format!("/v1/kv/colour?timeout_ms=500&{level}");
        http(cluster.port + 2, "GET", &path, b"")
    };
    assert_eq!(http(cluster.port, "PUT", "/v1/kv/colour", b"blue").0, 200);
    let fresh = eventually("a quorum read", || Some(read("max_age_ms=0")).filter(|it| it.0 < 500));
    assert_eq!(fresh, (200, "blue".to_owned()), "as a linearizable read");
    for node in [0, 1] {
        kill(cluster.nodes[node].as_ref().expect("it runs").pid(), Signal::STOP);
    }
    assert_eq!(read("max_age_ms=60000"), (200, "blue".to_owned()));
    assert_eq!(read("level=local").0, 200);
    assert_eq!(read("max_age_ms=1").0, 503);
    assert_eq!(read("level=linearizable&max_age_ms=60000").0, 503);
}

/// The membership is still the initial one, and the leader has never connected to the lost member.
#[test]
fn a_lost_member_of_a_cluster_that_never_changed_is_replaced_after_a_restart_of_the_others() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = formed(dir.path());
    let list = cluster.list();
    (0..3).for_each(|node| cluster.stop(node));
    disk::remove_dir_all(dir.path().join("n3")).expect("removed");
    (0..2).for_each(|node| cluster.serve(node, &["--initial-members", &list]));
    cluster.ready(0);
    cluster.start_seeded(2, &[]);
    cluster.cluster(1, &["replace", "n3"]);
    cluster.ready(2);
    assert_eq!(cluster.voters(2), ["n1", "n2", "n3"]);
    // A mistyped name changes nothing and is reported.
    let output = cluster.run_at(0, &["cluster", "leave", "n22"]);
    assert_eq!(output.status.code(), Some(1), "{}", crate::common::stdout(&output));
    assert!(stderr(&output).contains("no member is called n22"), "{}", stderr(&output));
    // The leader receives the request to remove itself.
    cluster.cluster(0, &["transfer", "n2"]);
    cluster.cluster(1, &["leave", "n2"]);
    cluster.has_left(1);
    assert_eq!(cluster.voters(0), ["n1", "n3"]);
}

/// Since the copy, the leader has neither voted for another node nor acknowledged an append. It has
/// counted itself in each commit quorum.
#[test]
fn a_leader_rollback_within_its_own_term_is_detected() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    cluster.cluster(0, &["transfer", "n1"]);
    let (data, backup) = (dir.path().join("n1"), dir.path().join("backup"));
    let mut leader = cluster.nodes[0].take().expect("it was started");
    // Pause all nodes, so that the copy is consistent and no election happens.
    let all: Vec<_> = [&leader]
        .into_iter()
        .chain(cluster.nodes.iter().flatten())
        .map(|node| node.pid())
        .collect();
    all.iter().for_each(|pid| kill(*pid, Signal::STOP));
    disk::copy(&data, &backup).expect("copied");
    all.iter().for_each(|pid| kill(*pid, Signal::CONT));
    for _ in 0..10 {
        eventually("a write", || {
            (http(cluster.port, "PUT", "/v1/kv/k", b"v").0 / 100 == 2).then_some(())
        });
        sleep(Duration::from_millis(50));
    }
    kill(leader.pid(), Signal::KILL);
    leader.ended();
    disk::remove_dir_all(&data).expect("removed");
    disk::copy(&backup, &data).expect("copied");
    cluster.start_seeded(0, &[]);
    eventually("it is held", || {
        let (status, why) =
            listens(cluster.port).then(|| http(cluster.port, "GET", "/readyz", b""))?;
        assert_ne!(status, 200, "it takes part with less than it had");
        why.contains("others remember more").then_some(())
    });
}

/// It was the only voter when the copy was made, so it could elect itself immediately.
#[test]
fn a_rolled_back_bootstrap_node_does_not_lead_its_own_cluster() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    let (data, backup) = (dir.path().join("n1"), dir.path().join("backup"));
    cluster.stop(0);
    disk::copy(&data, &backup).expect("copied");
    cluster.start_seeded(0, &[]);
    cluster.grow_to_three();
    cluster.stop(0);
    disk::remove_dir_all(&data).expect("removed");
    disk::copy(&backup, &data).expect("copied");
    cluster.start_seeded(0, &[]);
    let mut old = cluster.nodes[0].take().expect("it was started");
    assert_eq!(old.ended(), Some(3), "{}", old.text());
    let text = old.text();
    assert!(text.contains("others remember more") && !text.contains("is leader"), "{text}");
    assert!(!text.contains("a copy that was made before"), "no older copy helps: {text}");
}
