//! This build opens data directories of version 8d5372e with every acknowledged write.

use crate::common;
use crate::common::{
    Cluster, contents, flip, get_json, holdfast, http, json, metric, stdout, text,
};
use crate::released::{acknowledged, holds, unpack};
use serde_json::Value;
use std::path::Path;

/// The last entry of each log in `cluster.tar.xz`.
const LAST: u64 = 355;

/// Asserts that the log verifies and that a node could start from it.
fn opens(data: &Path) {
    let log = json(&["log", "verify", text(data), "--json"]);
    assert_eq!((&log["healthy"], &log["last_index"]), (&true.into(), &LAST.into()), "{log}");
    let told = json(&["explain-restart", text(data), "--json"]);
    assert_eq!((&told["end"], &told["plan"]["kind"]), (&"runs".into(), &"replay".into()), "{told}");
}

fn topics(port: u16) -> Vec<(String, u64, u64)> {
    let body = get_json(port, "/v1/topics?level=linearizable");
    let topic = |topic: &Value| {
        let number = |key: &str| topic[key].as_u64().expect("a number");
        let name = topic["name"].as_str().expect("a name").to_owned();
        (name, number("incarnation"), number("partitions"))
    };
    body["topics"].as_array().expect("topics").iter().map(topic).collect()
}

#[test]
fn every_acknowledged_write_of_the_released_cluster_is_preserved() {
    let dir = tempfile::tempdir().expect("a directory");
    unpack("cluster.tar.xz", dir.path());
    let ledger = dir.path().join("acked.jsonl");
    let demands = acknowledged(&ledger);
    assert_eq!(std::fs::read_to_string(&ledger).expect("a ledger").lines().count(), 342);
    let mut trio = Cluster::over(dir.path());
    (0..3).for_each(|node| opens(&trio.data(node)));
    trio.start_all();
    trio.all_ready();
    let everything = |trio: &Cluster| {
        for port in trio.port..trio.port + 3 {
            holds(port, &demands);
            let kept = [("orders".to_owned(), 3, 3), ("payments".to_owned(), 353, 1)];
            assert_eq!(topics(port), kept);
            assert_eq!(http(port, "GET", "/v1/kv/greeting", b"").1, "hello");
        }
        let check = trio.run(&["bench", "--check", text(&ledger)]);
        assert_eq!(check.status.code(), Some(0), "{}", stdout(&check));
    };
    everything(&trio);

    // Write until every node has taken a new snapshot and compacted all old segments.
    let mut written = 0;
    while (0..3).any(|node| metric(trio.port + node, "holdfast_first_log_index") <= LAST) {
        assert!(written < 2000, "no log was compacted");
        for _ in 0..100 {
            written += 1;
            let key = format!("/v1/kv/after-{}", written % 50);
            assert_eq!(http(trio.port, "PUT", &key, b"today").0, 200);
        }
    }
    assert!((0..3).all(|node| metric(trio.port + node, "holdfast_snapshot_index") > LAST));
    everything(&trio);
    trio.stop_all();
    trio.start_all();
    trio.all_ready();
    everything(&trio);
    assert_eq!(http(trio.port, "GET", "/v1/kv/after-1", b"").1, "today");
    trio.stop_all();
}

/// A state from `lone.tar.xz` or a corrupted `cluster.tar.xz`, and its expected recovery.
struct Lone {
    state: &'static str,
    /// The last verified entry of the log.
    last: u64,
    /// The startup action for the store, and the entry or snapshot from which it resumes.
    plan: (&'static str, &'static str, u64),
}

/// `fixtures/8d5372e/make.sh` says how each came about.
const LONE: [Lone; 3] = [
    Lone { state: "torn", last: 195, plan: ("replay", "from", 101) },
    Lone { state: "behind", last: 295, plan: ("install", "snapshot_index", 201) },
    Lone { state: "full", last: 373, plan: ("replay", "from", 303) },
];

#[test]
fn a_single_node_recovers_from_a_torn_tail_an_old_store_and_a_full_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    unpack("lone.tar.xz", dir.path());
    for Lone { state, last, plan: (kind, key, at) } in LONE {
        let data = dir.path().join(state).join("n1");
        let told = json(&["explain-restart", text(&data), "--json"]);
        assert_eq!(
            (&told["end"], &told["plan"]["kind"]),
            (&"runs".into(), &kind.into()),
            "{state}"
        );
        assert_eq!(told["plan"][key], at, "{state}: {told}");
        assert_eq!(told["log"]["last_index"], last, "{state}: {told}");
        let demands = acknowledged(&dir.path().join(state).join("acked.jsonl"));
        // The second start finds what the first one wrote.
        for start in 1..=2 {
            let (mut node, port) = crate::common::lone(&data);
            holds(port, &demands);
            let key = format!("/v1/kv/start-{start}");
            assert_eq!(http(port, "PUT", &key, state.as_bytes()).0, 200, "{state}");
            assert_eq!(metric(port, "holdfast_disk_full"), 0, "{state}");
            assert_eq!(http(port, "GET", "/v1/kv/start-1", b"").1, state);
            common::kill(node.pid(), rustix::process::Signal::TERM);
            assert_eq!(node.ended(), Some(0), "{state}: {}", node.text());
        }
    }
}

#[test]
fn peers_repair_corrupt_entries_of_a_released_log() {
    let dir = tempfile::tempdir().expect("a directory");
    unpack("cluster.tar.xz", dir.path());
    let demands = acknowledged(&dir.path().join("acked.jsonl"));
    let mut trio = Cluster::over(dir.path());
    let second = trio.data(1);
    // Within the entries 343, 345 and 347.
    let file = second.join("log/00000000000000000343-0000000020");
    flip(&file, &[8632 + 70, 12800 + 70, 16592 + 70]);
    trio.start(1, common::binary(), &[]);
    let status = common::eventually("it says that it is damaged", || {
        trio.local_status(1).filter(|status| !status["damaged"].is_null())
    });
    let damaged = serde_json::json!({ "first": 343, "last": 347, "count": 3 });
    assert_eq!((&status["damaged"], &status["held"]), (&damaged, &Value::Null), "{status}");
    trio.start(0, common::binary(), &[]);
    trio.start(2, common::binary(), &[]);
    trio.all_ready();
    common::eventually("everything is back", || {
        trio.local_status(1).filter(|status| status["damaged"].is_null())
    });
    assert_eq!(metric(trio.port + 1, "holdfast_repaired_entries_total"), 3);
    (trio.port..trio.port + 3).for_each(|port| holds(port, &demands));
    trio.stop_all();
    // The corrupt records stay in place, and the repaired entries follow them.
    let log = holdfast(&["log", "verify", text(&second), "--json"]);
    let log: Value = serde_json::from_slice(&log.stdout).expect("JSON");
    assert_eq!(
        (log["damage"].as_array().map(Vec::len), &log["holes"]),
        (Some(3), &Value::Array(vec![]))
    );
}

#[test]
fn an_unverifiable_released_log_fences_its_member_and_is_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    unpack("cluster.tar.xz", dir.path());
    let demands = acknowledged(&dir.path().join("acked.jsonl"));
    let mut trio = Cluster::over(dir.path());
    let third = trio.data(2);
    // Corrupt both header copies of the newest segment, so the position of its records is unknown.
    let newest = third.join("log/00000000000000000340-0000000020");
    flip(&newest, &[48, 4096 + 48]);
    let told = holdfast(&["explain-restart", text(&third), "--json"]);
    assert_eq!(told.status.code(), Some(1));
    let told: Value = serde_json::from_slice(&told.stdout).expect("JSON");
    assert_eq!(told["plan"]["kind"], "look", "{told}");
    let evidence = contents(&third);
    trio.start_all();
    common::eventually("it says that it is held", || {
        trio.local_status(2).filter(|status| !status["held"].is_null())
    });
    assert_eq!(metric(trio.port + 2, "holdfast_held"), 1);
    (0..2).for_each(|node| trio.ready(node));
    (trio.port..trio.port + 2).for_each(|port| holds(port, &demands));
    assert_eq!(http(trio.port, "PUT", "/v1/kv/after", b"x").0, 200);
    trio.stop_all();
    let after = contents(&third);
    let paths = after.keys().chain(evidence.keys());
    let changed: Vec<_> = paths.filter(|path| after.get(*path) != evidence.get(*path)).collect();
    assert!(changed.is_empty(), "a fenced member changed {changed:?}");
}
