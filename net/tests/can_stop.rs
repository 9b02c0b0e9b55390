//! `cluster can-stop`, and the alarm for a missing link.

use crate::common::status::{labelled, last_words};
use crate::common::streams::said;
use crate::common::{Cluster, Testbed, binary, done, eventually, get_json, sleep, stderr, stdout};
use std::path::Path;
use std::process::Output;
use std::time::Duration;

/// Longer than any check waits before it takes a fault for a lasting one.
const LASTING: Duration = Duration::from_secs(8);

fn led_by_n1(dir: &Path) -> Cluster {
    let trio = Cluster::of_three(dir, &[]);
    trio.cluster(0, &["transfer", "n1"]);
    eventually("n1 can stop", || can_stop(&trio, 0, "n1").status.success().then_some(()));
    trio
}

fn can_stop(cluster: &Cluster, asked: u16, name: &str) -> Output {
    cluster.run_at(asked, &["cluster", "can-stop", name])
}

#[track_caller]
fn assert_needed(cluster: &Cluster, asked: u16, name: &str, reason: &str) {
    let why = last_words(&can_stop(cluster, asked, name), 1);
    assert!(why.contains(&format!("needs {name}")) && why.contains(reason), "{why}");
}

#[test]
fn a_member_cannot_stop_while_another_is_down_with_or_without_a_leader() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = led_by_n1(dir.path());
    trio.kill(2);
    assert_needed(&trio, 0, "n1", "n3 is unhealthy");
    done(&can_stop(&trio, 0, "n3"));
    last_words(&can_stop(&trio, 0, "n9"), 2);
    trio.set_apart(0, 1, true);
    eventually("no leader", || get_json(trio.port, "/v1/status")["leader"].is_null().then_some(()));
    assert_needed(&trio, 0, "n1", "n3 is down");
}

#[test]
fn the_only_member_can_stop_but_neither_of_two_voters() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    done(&can_stop(&cluster, 0, "n1"));
    cluster.start_seeded(1, &[]);
    cluster.cluster(0, &["join", "n2"]);
    done(&cluster.run_at(0, &["health", "--wait"]));
    assert_needed(&cluster, 0, "n1", "too few voters");
    assert_needed(&cluster, 0, "n2", "too few voters");
}

#[test]
fn the_leader_cannot_stop_while_its_followers_are_apart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path());
    // One direction is enough, because responses use the connections that the other side opens.
    trio.set_blocked(1, 2, true);
    sleep(Duration::from_secs(1));
    (0..3).for_each(|asked| assert_needed(&trio, asked, "n1", "n2 and n3 have no link"));
    done(&can_stop(&trio, 0, "n2"));
    trio.set_blocked(1, 2, false);
    eventually("n1 can stop", || can_stop(&trio, 0, "n1").status.success().then_some(()));
}

#[test]
fn a_voter_that_lags_in_any_group_does_not_count() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path());
    said(&trio, "create orders");
    done(&trio.run(&["health", "--wait"]));
    let status = get_json(trio.port, "/v1/status");
    let slow = if status["raft_groups"][1]["leader"] == "n3" { 1 } else { 2 };
    trio.delay_syncs(slow, LASTING);
    done(&trio.run_at(0, &["stream", "append", "orders", "a"]));
    sleep(Duration::from_secs(1));
    let name = Cluster::name(slow);
    assert_needed(&trio, 0, "n1", &format!("{name} does not keep up"));
    done(&can_stop(&trio, 0, &name));
}

#[test]
fn a_lasting_missing_link_raises_an_alarm_at_every_member() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path());
    let strict = |asked| trio.run_at(asked, &["health", "--strict"]);
    trio.set_apart(1, 2, true);
    sleep(Duration::from_secs(1));
    done(&strict(0));
    sleep(LASTING);
    for output in [0, 1, 2].map(strict) {
        let report = stdout(&output);
        assert_eq!(output.status.code(), Some(1), "{report}{}", stderr(&output));
        assert_eq!(
            report.matches("\nalarm on n2: it has had no link with n3").count(),
            1,
            "{report}"
        );
    }
    assert_eq!(get_json(trio.port, "/v1/status")["alarm_kinds"][0], "missing_link");
    assert_eq!(labelled(trio.port + 1, "holdfast_member_linked", "member=\"n3\""), Some(0));
    trio.set_apart(1, 2, false);
    done(&trio.run_at(0, &["health", "--strict", "--wait"]));
}

#[test]
fn a_restart_or_a_join_raises_no_alarm() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = led_by_n1(dir.path());
    let assert_quiet = |trio: &Cluster| {
        for _ in 0..40 {
            let status = get_json(trio.port, "/v1/status");
            assert!(status["alarms"].is_null(), "{status}");
            sleep(Duration::from_millis(50));
        }
    };
    trio.stop(2);
    sleep(LASTING);
    assert_quiet(&trio);
    // Its links come up later than its API.
    trio.set_blocked(1, 2, true);
    trio.start(2, binary(), &[]);
    assert_quiet(&trio);
    trio.set_blocked(1, 2, false);
    trio.start_seeded(3, &[]);
    trio.cluster(0, &["join", "n4"]);
    assert_quiet(&trio);
}
