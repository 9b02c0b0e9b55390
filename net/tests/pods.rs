//! What the Helm chart relies on: readiness as a voter, draining, local access and token rotation.

use crate::common::streams::said;
use crate::common::{
    Cluster, Testbed, binary, disk, done, eventually, holdfast, http, stderr, wait_for_owner,
};
use std::fs;
use std::process::Output;

/// Runs a command as `kubectl exec` does: with the node's data directory, and without a login.
fn exec(trio: &Cluster, node: u16, words: &str) -> Output {
    let mut command = binary();
    let in_dir =
        |word: &str| if word.ends_with(".image") { trio.dir.join(word) } else { word.into() };
    command.args(words.split(' ').map(in_dir)).env("XDG_CONFIG_HOME", &trio.dir);
    command.env("HOLDFAST_DATA_DIR", trio.data(node)).output().expect("it runs")
}

fn wait_for_probe(port: u16, status: u16, text: &str) {
    eventually(&format!("the probe reports {text}"), || {
        let response = http(port, "GET", "/readyz?voter", b"");
        (response.0 == status && response.1.contains(text)).then_some(())
    });
}

#[test]
fn the_voter_probe_needs_a_vote_in_every_group() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create orders");
    trio.start_seeded(3, &[]);
    trio.cluster(0, &["join", "n4", "--learner"]);
    trio.ready(3);
    wait_for_probe(trio.port + 3, 503, "not a voter");
    trio.cluster(0, &["promote", "n4"]);
    wait_for_probe(trio.port + 3, 200, "ready");
    trio.stop(3);
    disk::write(trio.data(3).join("groups/1000/identity"), "?").expect("written");
    trio.start_seeded(3, &[]);
    trio.ready(3);
    wait_for_probe(trio.port + 3, 503, "group 1000");
}

#[test]
fn leave_with_drain_moves_the_partitions_first_and_can_be_repeated() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["topic", "create", "orders", "--partitions", "3", "--timeout", "60"]);
    let owns = |trio: &Cluster| trio.must(&["partition", "list"]).contains("n3");
    eventually("n3 owns a partition", || {
        trio.run(&["node", "rebalance", "--yes"]);
        owns(&trio).then_some(())
    });
    trio.cluster(0, &["leave", "n3", "--drain"]);
    trio.has_left(2);
    eventually("n3 owns nothing", || (!owns(&trio)).then_some(()));
    trio.cluster(0, &["leave", "n3", "--drain"]);
}

#[test]
fn the_data_directory_gives_access_without_a_quorum_even_after_a_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create orders");
    done(&trio.run_at(0, &["stream", "append", "orders", "a", "--timeout", "60"]));
    wait_for_owner(&trio.data(0));
    done(&exec(&trio, 0, "user add alice --admin --no-password --timeout 60"));
    let named = exec(&trio, 0, &format!("status --endpoint http://127.0.0.1:{}", trio.port));
    assert!(stderr(&named).contains("requires credentials"), "only the local node gets the secret");
    (1..3).for_each(|node| trio.kill(node));
    let data = trio.data(0).display().to_string();
    for _ in 0..2 {
        eventually("health sees the outage", || {
            stderr(&exec(&trio, 0, "health")).contains("no leader").then_some(())
        });
        done(&holdfast(&["status", "--data-dir", &data]));
        eventually("the export succeeds", || {
            exec(&trio, 0, "export --local last.image").status.success().then_some(())
        });
        let summary = done(&exec(&trio, 0, "verify last.image"));
        assert!(summary.contains("stream"), "{summary}");
        trio.stop(0);
        trio.start(0, binary(), &[]);
    }
}

#[test]
fn the_peer_token_rotates_node_by_node() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (file, [old, new]) = (dir.path().join("token"), ["a", "b"].map(|it| it.repeat(32)));
    let flags = ["--peer-token-file", file.to_str().expect("UTF-8")];
    fs::write(&file, &old).expect("written");
    let mut trio = Cluster::of_three(dir.path(), &flags);
    for text in [format!("{old}\naccept {new}\n"), format!("{new}\naccept {old}\n"), new] {
        fs::write(&file, text).expect("written");
        for node in 0..3 {
            trio.stop(node);
            trio.start(node, binary(), &flags);
            trio.ready(node);
            done(&trio.run_at(node, &["health", "--wait", "--timeout", "60"]));
        }
    }
    fs::write(&file, old).expect("written");
    trio.stop(0);
    let outdated = trio.start(0, binary(), &flags);
    outdated.wait_for_line("the rejection", |line| line.contains("the peer token differs"));
}
