//! Metrics and log lines that alerts depend on.

use crate::common::status::{labelled, put_once, scrape};
use crate::common::{
    Cluster, Dev, Testbed, binary, disk, eventually, http, http_with, kill, metric,
};
use crate::levels::{start_older, with_older_n3};
use std::collections::BTreeSet;

const DUPLICATES: &str = "holdfast_deduplicated_proposals_total";
const UNSUPPORTED: &str = "holdfast_unsupported_commands_total";

#[test]
fn no_counter_appears_late_and_a_dead_member_is_reported() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let counters = |port| -> BTreeSet<String> {
        let is_counter =
            |it: &String| it.split('{').next().is_some_and(|it| it.ends_with("_total"));
        scrape(port).into_keys().filter(is_counter).collect()
    };
    let before = counters(trio.port);
    assert!(before.contains("holdfast_events_total{kind=\"log_reopened\"}"), "{before:?}");
    let port = trio.port;
    let up = |name: &str| labelled(port, "holdfast_member_up", &format!("member=\"{name}\""));
    eventually("n3 is up", || (up("n3") == Some(1)).then_some(()));
    kill(trio.node(2).pid(), rustix::process::Signal::STOP);
    let silent = |node| labelled(port + node, "holdfast_member_silent_seconds", "member=\"n3\"");
    eventually("the leader reports the hang", || (0..2).find(|node| silent(*node) >= Some(2)));
    trio.kill(2);
    eventually("n3 is down", || (up("n3") == Some(0)).then_some(()));
    assert_eq!(up("n1"), Some(1));
    trio.kill(1);
    let has_leader = || labelled(port, "holdfast_raft_has_leader", "group_name=\"metadata\"");
    eventually("there is no leader", || (has_leader() == Some(0)).then_some(()));
    assert_eq!(counters(port), before);
}

#[test]
fn a_retried_write_is_counted_and_a_first_attempt_is_not() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let count = || scrape(dev.http).get(DUPLICATES).copied();
    let first = put_once(dev.http, "a");
    assert_eq!((first.0, count()), (200, Some(0)));
    assert_eq!((put_once(dev.http, "a"), count()), (first, Some(1)));
    let reused = http_with(dev.http, "PUT", "/v1/kv/other", &["idempotency-key: a"], b"v");
    assert_eq!((reused.0, count()), (422, Some(1)), "another request is not a retry");
    // The handler finds the response of a conditional write before it proposes anything.
    let conditional =
        || http_with(dev.http, "PUT", "/v1/kv/a", &["idempotency-key: b", "if-match: *"], b"w");
    assert_eq!((conditional().0, conditional().0, count()), (200, 200, Some(2)));
    dev.json(&["stream", "create", "s", "--json"]);
    let event = br#"{"events": [{"value": "v"}]}"#;
    let append =
        || http_with(dev.http, "POST", "/v1/streams/s/events", &["idempotency-key: c"], event);
    assert_eq!((append().0, append().0, count()), (200, 200, Some(3)));
}

#[test]
fn an_older_member_shows_in_the_metrics_of_the_leader_only() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_older_n3(dir.path());
    let port = trio.port;
    let below = |node: u16, name: &str| {
        labelled(port + node, "holdfast_member_below_floor", &format!("member=\"{name}\""))
    };
    for leader in [0, 1] {
        eventually("only the leader reports n3", || {
            let path = format!("/v1/members/n{}/lead", leader + 1);
            let moved = http(port, "POST", &path, b"").0 == 200;
            let seen = [below(leader, "n3"), below(leader, "n1"), below(1 - leader, "n3")];
            (moved && seen == [Some(1), Some(0), Some(0)]).then_some(())
        });
    }
    assert_eq!(scrape(port).get(UNSUPPORTED), Some(&0));
    assert_eq!((put_once(port, "a").0, metric(port, UNSUPPORTED)), (503, 1));
    trio.kill(2);
    trio.start(2, binary(), &[]);
    eventually("the upgrade clears it", || {
        (below(0, "n3") == Some(0) && below(1, "n3") == Some(0)).then_some(())
    });
}

#[test]
fn a_stop_at_an_unknown_entry_type_logs_index_type_and_build() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    eventually("n1 knows the build of n3", || {
        (trio.local_status(0)?["entry_types"]["held_back_by"].as_array()?.is_empty()).then_some(())
    });
    trio.stop(2);
    let written = eventually("a write of a new type", || {
        Some(put_once(trio.port, "a")).filter(|(status, _)| *status == 200)
    });
    let written: serde_json::Value = serde_json::from_str(&written.1).expect("JSON");
    let older = start_older(&mut trio, 2);
    let line = older.wait_for_line("the fields", |line| line.contains("entry_type=1013"));
    for field in ["ERROR", &format!("index={}", written["index"]), env!("CARGO_PKG_VERSION")] {
        assert!(line.contains(field), "{field} is not in {line}");
    }
}

#[test]
fn failed_snapshots_are_counted_from_zero_in_every_group() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &["--snapshot-entries", "40"]);
    let port = trio.port;
    eventually("a stream", || {
        [201, 409].contains(&http(port, "PUT", "/v1/streams/s", b"{}").0).then_some(())
    });
    assert!(metric(port, "holdfast_store_bytes") > 0);
    let event = br#"{"events": [{"value": "v"}]}"#;
    for (name, snapshots, (method, path)) in [
        ("holdfast_group_events_total", "groups/1000/snap", ("POST", "/v1/streams/s/events")),
        ("holdfast_events_total", "snap", ("PUT", "/v1/kv/k")),
    ] {
        let failures = || labelled(port, name, "kind=\"snapshot_failed\"");
        assert_eq!(failures(), Some(0), "{name}");
        let snapshots = trio.data(0).join(snapshots);
        // Unlike a removal, this cannot fail because the node is adding a file.
        if disk::exists(&snapshots) {
            disk::move_dir(&snapshots, dir.path().join(name)).expect("it is moved");
        }
        disk::write(&snapshots, "not a directory").expect("it is written");
        eventually("a snapshot fails", || {
            http(port, method, path, event);
            failures().filter(|count| *count > 0)
        });
    }
    let logged = |line: &str| line.contains("ERROR") && line.contains("group 1000: a snapshot");
    trio.node(0).wait_for_line("the failure in the streams group", logged);
}

/// `promtool test rules` runs these cases; this test only checks that none is missing.
#[test]
fn every_alert_has_a_firing_and_a_quiet_case_and_stays_within_one_cluster() {
    let _testbed = Testbed::start();
    let rules = include_str!("../deploy/alerts.yml");
    let cases = include_str!("../deploy/alerts_test.yml");
    let manual = include_str!("../../book/src/metrics.md");
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().expect("a name");
        let start = format!("alertname: {name}, exp_alerts: [");
        let quiet: Vec<_> = cases.split(&start).skip(1).map(|it| it.starts_with(']')).collect();
        assert!(quiet.contains(&false), "{name} has no firing case");
        assert!(quiet.contains(&true), "{name} has no quiet case");
        assert!(manual.contains(&format!("| `{name}` |")), "{name} is not in the manual");
        let words: Vec<_> = rule.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let aggregates =
            words.iter().filter(|it| ["sum", "min", "max", "avg", "count"].contains(it));
        // This alert looks for the newest cluster in a job on purpose, because that has replaced the others.
        let across_clusters = usize::from(name == "HoldfastClusterDown");
        assert_eq!(
            aggregates.count(),
            rule.matches(" by (cluster_id").count() + across_clusters,
            "{name} mixes clusters"
        );
    }
}
