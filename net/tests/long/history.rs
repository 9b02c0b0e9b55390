//! The largest values in snapshots, backups and recoveries.

use crate::common::history::{base64, call, cli, enable, parsed, put, record};
use crate::common::watches::write;
use crate::common::{
    Cluster, Testbed, binary, done, eventually, http, json, lone, metric, single, text,
};
use holdfast_fsm::mvcc::REQUEST_BYTES_MAX;
use serde_json::{Value, json};

#[test]
fn the_largest_value_is_forwarded_and_survives_a_snapshot_transfer_and_a_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    enable(trio.port);
    trio.stop(2);
    put(trio.port, "elected", "");
    let running = [trio.port, trio.port + 1];
    let is_follower = |port: &u16| metric(*port, "holdfast_is_leader") == 0;
    let follower = eventually("a follower", || running.into_iter().find(is_follower));
    let [old, new] = [1, 2].map(|byte| vec![byte; REQUEST_BYTES_MAX - 1]);
    let revision = put(follower, "k", &old);
    let [old, new] = [old, new].map(base64);
    let request = json!({ "key": base64("k"), "value": new, "prev_kv": true });
    let previous = call(follower, "kv/put", &request)["prev_kv"].take();
    // If an attempt timed out but committed, the retry replaced the new value.
    let is_retry = previous["mod_revision"] != json!(revision.to_string());
    assert!(previous["value"] == *if is_retry { &new } else { &old });

    let written = metric(follower, "holdfast_last_applied_index");
    eventually("the logs are compacted", || {
        (0..20).for_each(|_| _ = write(follower, "PUT", "/v1/kv/filler", b""));
        running.iter().all(|port| metric(*port, "holdfast_first_log_index") > written).then_some(())
    });
    let has_both = |port| {
        assert!(record(port, "k", revision)["value"] == old);
        assert!(record(port, "k", 0)["value"] == new);
    };
    trio.start(2, binary(), &[]);
    trio.ready(2);
    has_both(trio.port + 2);
    (0..3).for_each(|node| trio.kill(node));
    trio.start_all();
    trio.all_ready();
    (trio.port..trio.port + 3).for_each(has_both);
}

#[test]
fn export_import_and_recover_carry_history_and_leases() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let [data, image, copy] = ["n1", "image", "copy"].map(|name| dir.path().join(name));
    let (node, port) = single(&data, &[]);
    enable(port);
    // With a topic, an import writes every row again.
    done(&cli(port, &["topic", "create", "orders"]));
    let large = vec![7; REQUEST_BYTES_MAX - 1];
    let revision = put(port, "k", &large);
    put(port, "k", &large);
    call(port, "lease/grant", &json!({ "ID": 7, "TTL": 3600 }));
    call(port, "kv/put", &json!({ "key": base64("k"), "value": base64("new"), "lease": 7 }));
    let state = |port| {
        let records = [0, revision].map(|at| record(port, "k", at));
        let mut history = parsed(http(port, "GET", "/v1/status", b""))["history"].take();
        (history["revision"].take().as_u64().expect("a revision"), (history, records))
    };
    let (last_revision, before) = state(port);
    assert_eq!((&before.0["leases"], &before.1[0]["version"]), (&json!(1), &json!("3")));
    done(&cli(port, &["export", text(&image)]));
    drop(node);
    assert_eq!(json(&["verify", text(&image), "--json"])["keys"], 1);
    json(&["import", text(&image), "--name", "n1", "--data-dir", text(&copy), "--json"]);
    json(&["recover", text(&data), "--others-are-lost", "--json"]);
    for data in [copy, data] {
        let (_node, port) = lone(&data);
        let (revision, after) = state(port);
        assert!(revision > last_revision && after == before, "{}: {}", data.display(), after.0);
        assert_eq!(call(port, "lease/timetolive", &json!({ "ID": 7 }))["grantedTTL"], "3600");
        call(port, "lease/revoke", &json!({ "ID": 7 }));
        assert_eq!(record(port, "k", 0), Value::Null);
    }
}
