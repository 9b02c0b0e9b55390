//! A TTL ends on time whatever happens to leaders, and an outage does not end it early.

use crate::common::watches::lines;
use crate::common::{Cluster, Testbed, eventually, http, kill, metric, single, sleep, until_ok};
use holdfast_env::clock;
use rustix::process::Signal;
use serde_json::Value;
use std::time::Duration;

#[test]
fn a_key_expires_on_an_idle_cluster_whose_leader_keeps_changing_and_never_early() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let before = clock::instant();
    until_ok("the key is written", trio.port, "PUT", "/v1/kv/k?ttl_ms=3000", b"v");
    let mut leader = 0;
    // No leader lasts for the whole TTL, so the key would live forever if each one restarted it.
    eventually("the key expires", || {
        sleep(Duration::from_millis(500));
        leader = leader % 3 + 1;
        trio.run(&["cluster", "transfer", &format!("n{leader}")]);
        (http(trio.port, "GET", "/v1/kv/k?level=linearizable", b"").0 == 404).then_some(())
    });
    assert!(clock::since(before) >= Duration::from_secs(3), "it expired early");
}

/// The survivor is first a leader that keeps its role throughout, and then a follower.
#[test]
fn time_without_a_quorum_does_not_count_against_a_ttl() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &["--election-min-ms", "4000"]);
    let port = trio.port;
    let write = |path: &str| until_ok("a write", port, "PUT", path, b"v");
    for leader in ["n1", "n2"] {
        eventually("the transfer", || {
            trio.run(&["cluster", "transfer", leader]).status.success().then_some(())
        });
        let before = clock::instant();
        write("/v1/kv/k?ttl_ms=600000");
        let signal = |signal| [1, 2].map(|node| kill(trio.node(node).pid(), signal));
        signal(Signal::STOP);
        sleep(Duration::from_secs(3));
        signal(Signal::CONT);
        write("/v1/kv/other");
        eventually("the outage is added to the TTL", || {
            let left = Duration::from_millis(remaining_ms(port, "k")?);
            (clock::since(before) + left > Duration::from_secs(602)).then_some(())
        });
    }
}

fn remaining_ms(port: u16, key: &str) -> Option<u64> {
    let mut head = lines(port, &format!("GET /v1/kv/{key}"), "").take_while(|it| !it.is_empty());
    head.find_map(|line| line.to_lowercase().strip_prefix("holdfast-ttl-ms: ")?.parse().ok())
}

/// A restarted node counts log time from its last entry.
#[test]
fn an_idle_leader_records_log_time_while_a_key_has_a_ttl() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    let (_, written) = http(port, "PUT", "/v1/kv/k?ttl_ms=3600000", b"v");
    let written: Value = serde_json::from_str(&written).expect("JSON");
    let index = written["index"].as_u64().expect("an index");
    eventually("two more entries", || {
        (metric(port, "holdfast_last_applied_index") >= index + 2).then_some(())
    });
    assert_eq!(http(port, "GET", "/v1/kv/k", b""), (200, "v".to_owned()));
}
