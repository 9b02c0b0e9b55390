//! Automatic joins, replacements, and directories that were rolled back.

use crate::common::nodes::formed;
use crate::common::streams::{group, said};
use crate::common::{
    Cluster, Testbed, binary, disk, eventually, http, kill, listens, sleep, stderr, wait_not_ready,
};
use rustix::process::Signal;
use std::path::Path;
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
    put_back(&cluster, 0, &backup);
    cluster.start_seeded(0, &[]);
    eventually("it is held", || {
        let (status, why) =
            listens(cluster.port).then(|| http(cluster.port, "GET", "/readyz", b""))?;
        assert_ne!(status, 200, "it takes part with less than it had");
        why.contains("others remember more").then_some(())
    });
}

/// Replaces a stopped node's directory by a copy of `from`.
fn put_back(cluster: &Cluster, node: u16, from: &Path) {
    disk::remove_dir_all(cluster.data(node)).expect("removed");
    disk::copy(from, cluster.data(node)).expect("copied");
}

/// n1 and n2 acknowledge a write, and `end_leader` ends n1. Then n3 and an older copy of n2 start.
fn with_outdated_copy(dir: &Path, end_leader: fn(&mut Cluster, u16)) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    let backup = dir.join("backup");
    trio.cluster(0, &["transfer", "n1"]);
    sleep(Duration::from_secs(1));
    trio.stop(2);
    // The copy has the term and the vote, so only the acknowledgement can reveal it.
    disk::copy(trio.data(1), &backup).expect("copied");
    assert_eq!(http(trio.port, "PUT", "/v1/kv/k", b"v").0, 200);
    end_leader(&mut trio, 0);
    trio.kill(1);
    put_back(&trio, 1, &backup);
    (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
    trio
}

fn serves_the_write(trio: &Cluster) {
    let read = || http(trio.port + 2, "GET", "/v1/kv/k?level=linearizable", b"");
    let answer = eventually("a read", || Some(read()).filter(|(status, _)| *status != 503));
    assert_eq!(answer, (200, "v".to_owned()));
}

#[test]
fn a_known_copy_waits_for_the_only_voter_that_knows_its_acknowledgements() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_outdated_copy(dir.path(), Cluster::stop);
    sleep(Duration::from_secs(60));
    assert_eq!(http(trio.port + 2, "PUT", "/v1/kv/other", b"v").0, 503);
    wait_not_ready(trio.port + 1, &["is a copy, and waits for n1 to"]);
    let report = crate::common::stdout(&trio.run_at(1, &["health"]));
    let step = report.lines().find(|line| line.starts_with("next step"));
    assert!(step.is_some_and(|step| step.contains("is a copy, and waits for n1")), "{report}");
    trio.start(0, binary(), &[]);
    wait_not_ready(trio.port + 1, &["others remember more"]);
    serves_the_write(&trio);
}

#[test]
fn a_known_copy_elects_no_shorter_log_than_that_of_a_leader_that_has_crashed() {
    // However the copy's process ends before it has caught up, the next one is as careful.
    for end_copy in [Cluster::stop, Cluster::kill] {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = with_outdated_copy(dir.path(), Cluster::kill);
        // It has forgotten the acknowledgement, and is the last to campaign.
        let slowly = ["--election-min-ms", "10000"];
        trio.start(0, binary(), &slowly);
        wait_not_ready(trio.port + 1, &["votes only for a member whose log reaches"]);
        trio.kill(0);
        sleep(Duration::from_secs(2));
        wait_not_ready(trio.port + 1, &["votes only for a member whose log reaches"]);
        end_copy(&mut trio, 1);
        trio.start(1, binary(), &[]);
        wait_not_ready(trio.port + 1, &["is a copy, and waits for n1"]);
        trio.start(0, binary(), &slowly);
        sleep(Duration::from_secs(20));
        serves_the_write(&trio);
        trio.all_ready();
    }
}

#[test]
fn a_copy_of_the_streams_elects_no_shorter_log_than_that_of_a_leader_that_has_crashed() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create orders");
    trio.cluster(0, &["rules", "--prefer-leaders", "n1"]);
    eventually("n1 leads the streams", || (group(&trio, 1)?["leader"] == "n1").then_some(()));
    sleep(Duration::from_secs(1));
    trio.stop(2);
    let backup = dir.path().join("backup");
    disk::copy(trio.data(1), &backup).expect("copied");
    said(&trio, "append orders acknowledged");
    trio.kill(0);
    trio.kill(1);
    put_back(&trio, 1, &backup);
    (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
    // It has forgotten the acknowledgement, and is the last to campaign.
    trio.start(0, binary(), &["--election-min-ms", "10000"]);
    sleep(Duration::from_secs(60));
    let events = said(&trio, "read orders");
    assert!(events.contains("acknowledged"), "{events}");
}

#[test]
fn a_member_whose_peers_file_reads_as_zeros_waits_only_until_the_disk_works() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    assert_eq!(http(trio.port, "PUT", "/v1/kv/k", b"v").0, 200);
    (0..2).for_each(|node| trio.stop(node));
    let peers = trio.data(1).join("peers");
    disk::read_zeros(&peers);
    trio.start(1, binary(), &[]);
    sleep(Duration::from_secs(30));
    wait_not_ready(trio.port + 1, &["is a copy, and waits for n1 to"]);
    disk::clear_failures(&peers);
    serves_the_write(&trio);
}

#[test]
fn moved_directories_start_together_or_with_consent() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let move_to_new_disk = |trio: &Cluster, node: u16| {
        let copy = dir.path().join("copy");
        disk::move_dir(trio.data(node), &copy).expect("moved");
        disk::move_dir(&copy, trio.data(node)).expect("moved");
    };
    sleep(Duration::from_secs(1));
    trio.stop_all();
    (0..3).for_each(|node| move_to_new_disk(&trio, node));
    trio.start_all();
    trio.all_ready();
    trio.stop_all();
    move_to_new_disk(&trio, 1);
    (0..2).for_each(|node| _ = trio.start(node, binary(), &[]));
    wait_not_ready(trio.port + 1, &["waits for n3 to", "remove the file `peers`"]);
    trio.stop(1);
    disk::remove_file(trio.data(1).join("peers")).expect("removed");
    trio.start(1, binary(), &[]);
    trio.ready(1);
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
    put_back(&cluster, 0, &backup);
    cluster.start_seeded(0, &[]);
    let mut old = cluster.nodes[0].take().expect("it was started");
    assert_eq!(old.ended(), Some(3), "{}", old.text());
    let text = old.text();
    assert!(text.contains("others remember more") && !text.contains("is leader"), "{text}");
    assert!(!text.contains("a copy that was made before"), "no older copy helps: {text}");
}
