//! Revision history in the life of a cluster: enabling it, large entries, compaction, backups and the offline tools.

use crate::common::{
    Cluster, binary, command, done, eventually, fed, holdfast, http, http_with, json, metric,
    single, stderr, stdout, text,
};
use crate::released::{self, Release, lone};
use crate::watch_faults::write;
use base64ct::{Base64, Encoding};
use holdfast_fsm::mvcc::REQUEST_BYTES_MAX;
use serde_json::{Value, json};
use std::process::Output;

/// Runs a command against one node.
pub(crate) fn cli(port: u16, args: &[&str]) -> Output {
    holdfast(&[args, &["--timeout", "60", "--endpoint", &format!("127.0.0.1:{port}")]].concat())
}

pub(crate) fn enable(port: u16) {
    done(&cli(port, &["cluster", "etcd"]));
}

pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    Base64::encode_string(bytes.as_ref())
}

pub(crate) fn parsed((status, body): (u16, String)) -> Value {
    assert_eq!(status, 200, "{body:.500}");
    // In a chunked response, lines with a length alternate with the JSON, which has no line breaks.
    let lines = body.split("\r\n").skip(usize::from(!body.starts_with('{')));
    serde_json::from_str(&lines.step_by(2).collect::<String>()).expect("JSON")
}

/// Calls the JSON gateway, again if there is no leader.
fn call(port: u16, method: &str, body: &Value) -> Value {
    let send = || http(port, "POST", &format!("/v3/{method}"), body.to_string().as_bytes());
    parsed(eventually(method, || Some(send()).filter(|(status, _)| *status != 503)))
}

/// Returns the revision.
pub(crate) fn put(port: u16, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> u64 {
    let response = call(port, "kv/put", &json!({ "key": base64(key), "value": base64(value) }));
    response["header"]["revision"].as_str().and_then(|it| it.parse().ok()).expect("a revision")
}

/// Revision 0 is the current one.
pub(crate) fn record(port: u16, key: impl AsRef<[u8]>, revision: u64) -> Value {
    call(port, "kv/range", &json!({ "key": base64(key), "revision": revision }))["kvs"][0].clone()
}

#[test]
fn the_largest_value_is_forwarded_and_survives_a_snapshot_transfer_and_a_restart() {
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

fn history_starts_on_the_data_of(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    release.unpack("cluster.tar.xz", dir.path());
    let mut trio = Cluster::over(dir.path());
    trio.start_all();
    trio.all_ready();
    let (port, url) = (trio.port, format!("127.0.0.1:{}", trio.port));
    let authorization = (release == Release::R01fa7c2).then(|| {
        assert_eq!(http(port, "POST", "/v1/cluster/etcd", b"").0, 401);
        let login = ["login", "alice", "--print", "--endpoint", &url, "--timeout", "60"];
        format!("authorization: Bearer {}", done(&fed(dir.path(), &login, "not-a-secret-1\n")))
    });
    let send = |method, path, body: &str| {
        let once =
            || http_with(port, method, path, authorization.as_deref().as_slice(), body.as_bytes());
        parsed(eventually(path, || Some(once()).filter(|(status, _)| *status != 503)))
    };
    let revision = send("POST", "/v1/cluster/etcd", "")["revision"].take();
    let read = |key: &str, revision: &Value| {
        let request = json!({ "key": base64(key), "revision": revision });
        send("POST", "/v3/kv/range", &request.to_string())["kvs"][0].take()
    };
    let old = read("greeting", &json!(0));
    assert_eq!((&old["version"], &old["create_revision"]), (&json!("1"), &old["mod_revision"]));
    send("PUT", "/v1/kv/greeting", "changed");
    trio.stop_all();
    trio.start_all();
    trio.all_ready();
    assert_eq!(read("greeting", &revision), old);
    assert_eq!(read("greeting", &json!(0))["value"], base64("changed"));
    for (key, (index, value)) in released::acknowledged(&dir.path().join("acked.jsonl")) {
        let found = read(&key, &revision);
        assert!(
            found["value"] == base64(value) && found["mod_revision"] == json!(index.to_string())
        );
    }
}

#[test]
fn history_starts_on_the_data_of_8d5372e() {
    history_starts_on_the_data_of(Release::R8d5372e);
}

#[test]
fn history_starts_on_the_data_of_01fa7c2() {
    history_starts_on_the_data_of(Release::R01fa7c2);
}

#[test]
fn enabling_is_rejected_until_the_last_member_is_upgraded() {
    let Some(older) = Release::R01fa7c2.program() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio =
        Cluster::of_programs(dir.path(), [binary(), binary(), command(&older)], [&[]; 3]);
    eventually("n3 is named", || {
        let (status, body) = http(trio.port, "POST", "/v1/cluster/etcd", b"");
        assert_eq!(status, 503, "{body}");
        body.contains(r#""older_member":"n3""#).then_some(())
    });
    assert!(stderr(&cli(trio.port + 2, &["cluster", "etcd"])).contains("upgrade all members"));
    trio.stop(2);
    trio.start(2, binary(), &[]);
    trio.ready(2);
    enable(trio.port);
    let revision = put(trio.port, "k", "v");
    assert!(done(&cli(trio.port, &["cluster", "etcd"])).ends_with(&format!("revision {revision}")));
}

#[test]
fn rejected_requests_do_not_prevent_a_downgrade() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    let (_, body) = http(port, "POST", "/v3/kv/put", br#"{"key":"aw=="}"#);
    assert!(body.contains("holdfast cluster etcd"), "{body}");
    for method in ["GET", "DELETE"] {
        assert_eq!(http(port, method, &format!("/v1/kv/{}", "k".repeat(257)), b"").0, 400);
    }
    let status = parsed(http(port, "GET", "/v1/status", b""));
    assert!(status["history"].is_null() && status["entry_types"]["used"] != 1023, "{status}");
}

#[test]
fn history_is_compacted_by_size_and_by_age() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    enable(port);
    let gauge = |name| metric(port, &format!("holdfast_history_{name}"));
    let revisions: Vec<_> = (0..10).map(|byte| put(port, "k", vec![byte; 100_000])).collect();
    assert!(gauge("bytes") > 1 << 20 && gauge("floor") < revisions[0]);
    let rules = |flag, value| cli(port, &["cluster", "rules", flag, value]);
    assert_eq!(rules("--keep-history-bytes", "256").status.code(), Some(2));
    assert_eq!(rules("--keep-history", "forever").status.code(), Some(2));

    assert!(done(&rules("--keep-history-bytes", "1MiB")).ends_with("15 minutes, up to 1 MiB"));
    eventually("the size limit holds", || (gauge("bytes") <= 1 << 20).then_some(()));
    let request = json!({ "key": base64("k"), "revision": revisions[0] }).to_string();
    assert!(http(port, "POST", "/v3/kv/range", request.as_bytes()).1.contains("compacted"));
    assert_eq!(record(port, "k", revisions[7])["version"], "8");

    assert!(done(&rules("--keep-history", "1s")).ends_with("1 second, up to 1 MiB"));
    eventually("only the last revision stays", || (gauge("floor") == revisions[9]).then_some(()));
    assert_eq!(record(port, "k", 0)["version"], "10");
    assert!(done(&cli(port, &["status"])).contains(&format!("from revision {}", revisions[9])));
}

#[test]
fn the_offline_tools_decode_history() {
    let dir = tempfile::tempdir().expect("a directory");
    let [data, before, after] = ["n1", "before", "after"].map(|name| dir.path().join(name));
    let (node, port) = single(&data, &[]);
    enable(port);
    done(&cli(port, &["export", text(&before)]));
    let revision = put(port, "a", "1");
    call(port, "kv/deleterange", &json!({ "key": base64("a"), "range_end": base64("b") }));
    call(port, "lease/grant", &json!({ "ID": 255, "TTL": 600 }));
    let compare = json!([{ "key": base64("k"), "target": "VERSION", "version": 0 }]);
    let success = json!([{ "request_put": { "key": base64("k"), "lease": 255 } }]);
    call(port, "kv/txn", &json!({ "compare": compare, "success": success }));
    done(&cli(port, &["export", text(&after)]));
    drop(node);
    let prints = |args: &[&str], parts: &[&str]| {
        let output = stdout(&holdfast(args));
        parts.iter().for_each(|part| assert!(output.contains(part), "{part} is not in {output}"));
    };
    let txn = r#"etcd if version of "k" = 0, then put "k" = "" with lease 00000000000000ff"#;
    prints(&["log", "dump", text(&data)], &["history enable", r#"delete "a".."b""#, txn]);
    prints(&["log", "dump", text(&data), "--json"], &["lease_grant", r#""end":"b""#]);
    prints(&["explain-restart", text(&data)], &["would run"]);
    let change = format!("mvcc/change/{revision}.0");
    let rows = [
        &change,
        r#"from absent to "1""#,
        "leased/00000000000000ff/k",
        r#""lease":"ff""#,
        "ttl: 600",
    ];
    prints(&["snapshot", "inspect", text(&before), "--diff", text(&after)], &rows);
}
