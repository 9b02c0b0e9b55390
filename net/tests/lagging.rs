//! Members that respond, but do not keep up.

use crate::common::nodes::led_by_n1;
use crate::common::status::last_words;
use crate::common::{Cluster, Testbed, eventually, http, kill, sleep};
use rustix::process::Signal;
use std::time::Duration;

/// Longer than any of these tests.
const STALL: Duration = Duration::from_secs(600);

fn put(cluster: &Cluster) -> (u16, String) {
    http(cluster.port, "PUT", "/v1/kv/k?timeout_ms=100", b"v")
}

/// Makes n3 lag, although it responds.
fn stall_n3(cluster: &Cluster) {
    cluster.delay_syncs(2, STALL);
    assert_eq!(put(cluster).0, 200);
    sleep(Duration::from_secs(1));
}

#[test]
fn a_transfer_to_a_lagging_member_is_rejected_and_says_why() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &[]);
    stall_n3(&trio);
    let (status, body) = http(trio.port, "POST", "/v1/members/n3/lead", b"");
    assert!(status == 503 && body.contains("n3 is down or lagging"), "{status} {body}");
    assert_eq!(put(&trio).0, 200);
}

#[test]
fn a_removal_beside_a_lagging_member_is_rejected_and_says_why() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &[]);
    stall_n3(&trio);
    let why = last_words(&trio.run_at(0, &["cluster", "leave", "n2", "--timeout", "3"]), 3);
    assert!(why.contains("no majority keeps up") && why.contains("lagging: n3"), "{why}");
}

#[test]
fn no_learner_is_promoted_by_rule_while_a_voter_lags() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = led_by_n1(dir.path(), &[]);
    trio.start_seeded(3, &[]);
    trio.cluster(0, &["join", "n4", "--learner"]);
    trio.delay_syncs(2, Duration::from_secs(7));
    assert_eq!(put(&trio).0, 200);
    sleep(Duration::from_secs(1));
    trio.cluster(0, &["rules", "--join", "voter"]);
    sleep(Duration::from_secs(4));
    assert_eq!(trio.voters(0), ["n1", "n2", "n3"]);
    trio.delay_syncs(2, Duration::ZERO);
    eventually("n4 votes", || (trio.voters(0).len() == 4).then_some(()));
}

#[test]
fn a_timeout_during_a_transfer_does_not_blame_the_quorum() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &["--election-min-ms", "1000"]);
    sleep(Duration::from_secs(1));
    kill(trio.node(2).pid(), Signal::STOP);
    // The caller times out, and the transfer continues for an election timeout.
    let (_, transfer) = http(trio.port, "POST", "/v1/members/n3/lead?timeout_ms=100", b"");
    let (status, write) = put(&trio);
    assert_eq!(status, 503, "{write}");
    for body in [transfer, write] {
        assert!(body.contains("deadline passed") && !body.contains("quorum"), "{body}");
    }
}
