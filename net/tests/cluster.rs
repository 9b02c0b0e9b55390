//! Nodes that stop, crash or lose their quorum.

use crate::common;
use crate::common::status::agree;
use crate::common::{
    Cluster, Dev, Process, Testbed, binary, eventually, holdfast, http, kill, metric, put_keys,
    restart, serve_among, stderr, wait_ready,
};
use rustix::process::Signal;

#[test]
fn a_stopping_leader_transfers_leadership_first() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    eventually("all have it", || agree(&dev).then_some(()));
    let (name, pid, _) = dev.leader();
    let term = dev.status()["term"].as_u64().expect("a term");
    kill(pid, Signal::TERM);
    dev.restart_line(&name);
    let log = dev.node(&name).text();
    let to = log.split("hands leadership to ").nth(1).and_then(|rest| rest.lines().next());
    let to = to.unwrap_or_else(|| panic!("no handover in {log}")).trim();
    assert!(log.contains("leadership was handed over"), "the handover succeeds: {log}");
    let (leader, ..) = dev.leader();
    assert_eq!(leader, to, "whom the old leader chose leads");
    // There was only one election: no follower had to time out first.
    assert_eq!(dev.status()["term"].as_u64(), Some(term + 1));
    dev.json(&["kv", "put", "color", "red", "--json"]);
    dev.stop();
}

/// A follower can apply a write before its own log has synced it.
#[test]
fn a_stop_just_after_a_write_takes_a_checkpoint() {
    const STOPS: usize = 30;
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    for node in (0..3).cycle().take(STOPS) {
        assert_eq!(http(trio.port + node, "PUT", "/v1/kv/color", b"red").0, 200);
        let log = trio.stop_with_log(node);
        assert!(log.contains("the store is durable through"), "{log}");
        trio.start(node, binary(), &[]);
        trio.all_ready();
    }
}

#[test]
fn without_a_quorum_writes_time_out_and_local_reads_continue() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    eventually("all have it", || agree(&dev).then_some(()));
    dev.kill_all_but(0);
    eventually("the survivor is not ready", || {
        (http(dev.http, "GET", "/readyz", b"").0 == 503).then_some(())
    });
    let (status, body) = http(dev.http, "PUT", "/v1/kv/color?timeout_ms=300", b"red");
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("\"code\":\"unavailable\""), "{body}");
    assert_eq!(http(dev.http, "GET", "/livez", b"").0, 200);
    let (status, body) = http(dev.http, "GET", "/v1/kv/color?level=local", b"");
    assert_eq!((status, body.as_str()), (200, "green"));
    let (status, body) =
        http(dev.http, "GET", "/v1/kv/color?level=linearizable&timeout_ms=300", b"");
    assert_eq!(status, 503, "{body}");
    assert!(!body.contains("written"), "a read writes nothing anyway: {body}");
    let failed = dev.run(&["kv", "put", "color", "red", "--timeout", "1", "--json"]);
    assert_eq!(failed.status.code(), Some(3), "{}", stderr(&failed));
    let said: serde_json::Value = serde_json::from_slice(&failed.stdout).expect("JSON");
    assert_eq!(said["code"], "unavailable", "{said}");
    assert_eq!(said["may_commit"], false, "{said}");
    let (_, ready) = http(dev.http, "GET", "/readyz", b"");
    eventually("it says for whom it waits", || {
        let (_, text) = http(dev.http, "GET", "/readyz", b"");
        (text.contains("n2") && text.contains("n3")).then_some(())
    });
    assert!(ready.starts_with("not ready: "), "{ready}");
    dev.stop();
}

#[test]
fn every_acknowledged_write_of_a_single_node_was_synced() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let before = metric(dev.http, "holdfast_job_seconds_count{job=\"persist\"}");
    put_keys(dev.http, 10, b"v");
    let syncs = metric(dev.http, "holdfast_job_seconds_count{job=\"persist\"}") - before;
    assert!(syncs >= 10, "{syncs} syncs for 10 writes one after the other");
    let (_, pid, _) = dev.leader();
    kill(pid, Signal::KILL);
    let line = dev.restart_line("n1");
    let again = restart(&line);
    wait_ready(dev.http);
    for i in 0..10 {
        assert_eq!(http(dev.http, "GET", &format!("/v1/kv/k{i}"), b""), (200, "v".to_owned()));
    }
    // Check while the node runs, and after it is killed.
    let data = dir.path().join("n1");
    let data = data.to_str().expect("UTF-8");
    let report = common::json(&["log", "verify", data, "--json"]);
    assert_eq!(report["healthy"], true, "{report}");
    let cluster = report["cluster"].as_str().expect("an id");
    assert!(
        cluster.chars().any(|digit| digit != '0'),
        "the first segment does not know it: {report}"
    );
    assert!(report["last_index"].as_u64().expect("an index") >= 10, "{report}");
    drop(again);
    dev.stop();
    let dump = holdfast(&["log", "dump", data, "--json"]);
    let entries = common::stdout(&dump).matches("\"kind\":\"entry\"").count();
    assert!(entries >= 10, "{entries} entries");
    let none = holdfast(&["log", "verify", "/no/such/directory"]);
    assert_eq!(none.status.code(), Some(3), "{}", stderr(&none));
}

#[test]
fn an_empty_node_started_with_existing_waits_and_says_so() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let base = common::free_ports(2);
    let members = format!("n1=127.0.0.1:{}", base + 1);
    let mut node = Process::start(serve_among("n1", &members, base, &dir.path().join("n1"), &[]));
    node.wait_for_line("a log line", |line| line.contains("waiting to join a cluster"));
    common::wait_not_ready(base, &["waiting to join a cluster"]);
    let (status, body) = http(base, "GET", "/v1/kv/a?level=local", b"");
    assert!(status == 503 && body.contains("not_ready"), "{status} {body}");
    let (_, body) = http(base, "GET", "/v1/status", b"");
    assert!(body.contains("\"role\":\"waiting\""), "{body}");
    node.stop();
}
