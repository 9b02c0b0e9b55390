//! `holdfast kv import-etcd`.

use crate::common::{
    Cluster, Dev, Process, binary, done, eventually, fed, free_ports, http, listens, stderr, stdout,
};
use crate::history::{base64, enable, put, record};
use crate::prerequisite;
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

fn import(home: &Path, url: &str, flags: &[&str], dump: &str) -> Output {
    fed(home, &[&["kv", "import-etcd", "--timeout", "60", "--endpoint", url], flags].concat(), dump)
}

fn dump(records: impl IntoIterator<Item = Value>) -> String {
    json!({ "header": {}, "kvs": Value::from_iter(records) }).to_string()
}

#[test]
fn the_keys_of_a_real_etcd_are_copied() {
    if ["etcd", "etcdctl"].iter().any(|name| Command::new(name).arg("--help").output().is_err()) {
        return prerequisite::missing("etcd and etcdctl", "install etcd-server and etcd-client");
    }
    let ((dir, dev), port) = (Dev::temporary(1, &[]), free_ports(2));
    let [url, peer] = [port, port + 1].map(|port| format!("http://127.0.0.1:{port}"));
    let mut etcd = Command::new("etcd");
    etcd.current_dir(dir.path()).args(["--listen-peer-urls", &peer]);
    etcd.args([
        "--initial-advertise-peer-urls",
        &peer,
        &format!("--initial-cluster=default={peer}"),
    ]);
    etcd.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
    let _etcd = Process::start(etcd);
    eventually("etcd", || {
        (listens(port) && http(port, "GET", "/health", b"").0 == 200).then_some(())
    });
    let all = |url: &str| {
        let args =
            ["--endpoints", url, "--command-timeout=60s", "get", "", "--prefix", "-w", "json"];
        done(&Command::new("etcdctl").args(args).output().expect("it runs"))
    };
    assert_eq!(done(&import(dir.path(), &dev.url(0), &[], &all(&url))), "imported 0 keys");
    put(port, "empty", "");
    put(port, [0xff; 4096], [0, 0xff]);
    (0..2).for_each(|n| _ = put(port, format!("large/{n}"), vec![n; 1_570_000]));
    assert_eq!(done(&import(dir.path(), &dev.url(0), &[], &all(&url))), "imported 4 keys");
    let contents = |url: &str| {
        let all: Value = serde_json::from_str(&all(url)).expect("JSON");
        let records = all["kvs"].as_array().expect("keys").iter();
        records.map(|it| json!([it["key"], it["value"]])).collect::<Value>()
    };
    assert!(contents(&url) == contents(&dev.url(0)));

    let before = all(&url);
    let output = import(dir.path(), &url, &["--overwrite"], &before);
    assert!(stderr(&output).contains("is not a Holdfast node"), "{}", stderr(&output));
    assert!(!output.status.success() && all(&url) == before, "the source is not written to");
}

#[test]
fn existing_leased_and_reserved_keys_are_skipped_and_counted() {
    let (dir, dev) = Dev::temporary(1, &[]);
    put(dev.http, "existing", "ours");
    let keys = [("_holdfast/x", 0), ("existing", 0), ("leased", i64::MAX), ("new", 0)];
    let input = dump(keys.map(
        |(key, lease)| json!({ "key": base64(key), "value": base64("theirs"), "lease": lease }),
    ));
    let run = |flags: &[&str]| {
        let output = import(dir.path(), &dev.url(0), flags, &input);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains("cannot import _holdfast/x"), "{}", stderr(&output));
        let counts: Value = serde_json::from_str(&stdout(&output)).expect("JSON");
        json!(["imported", "existing", "leased", "rejected"].map(|name| &counts[name]))
    };
    assert_eq!(run(&["--json"]), json!([1, 1, 1, 1]));
    assert_eq!(record(dev.http, "existing", 0)["value"], base64("ours"));
    assert_eq!(record(dev.http, "leased", 0), Value::Null);
    assert_eq!(run(&["--json", "--overwrite", "--include-leased"]), json!([3, 0, 0, 1]));
    assert_eq!(record(dev.http, "existing", 0)["value"], base64("theirs"));
}

#[test]
fn incomplete_input_is_an_error_and_the_import_can_be_repeated() {
    let (dir, dev) = Dev::temporary(1, &[]);
    let run = |input: &str| import(dir.path(), &dev.url(0), &[], input);
    let page =
        |keys: std::ops::Range<u32>| dump(keys.map(|n| json!({ "key": base64(n.to_string()) })));
    let whole = page(0..300);
    for (input, message) in [
        ("", "empty or truncated"),
        ("key\nvalue\n", "-w json"),
        (r#"{"header":{},"count":3}"#, "missing field `kvs`"),
        (r#"{"header":{},"kvs":[],"more":true}"#, "--limit"),
        (r#"{"kvs":[{"key":"a key"}]}"#, "not Base64 at line 1"),
        (&whole[..whole.len() / 2], "keys imported so far: 127"),
    ] {
        let output = run(input);
        assert_eq!(output.status.code(), Some(1), "{input}");
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
    }
    let output = run(&whole);
    assert!(done(&output).starts_with("imported 173 keys\nskipped 127 keys"));
    assert!(stderr(&output).contains("--keys-only"), "all values are empty: {}", stderr(&output));
    let overlapping = format!("\u{feff}{}\r\n{}\r\n", page(300..302), page(301..303));
    assert!(done(&run(&overlapping)).starts_with("imported 3 keys\nskipped 1 key "));
}

#[test]
fn the_import_waits_for_a_quorum() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    enable(trio.port);
    (0..3).for_each(|node| trio.stop(node));
    trio.start(0, binary(), &["--write-timeout-ms", "3000"]);
    let (port, input) = (trio.port, dump([json!({ "key": base64("a") })]));
    eventually("it listens", || listens(port).then_some(()));
    let (status, body) = http(port, "POST", "/v3/kv/put", br#"{"key":"Yg=="}"#);
    assert!(status == 503 && body.contains(r#""may_commit":false"#), "{status} {body}");
    std::thread::scope(|scope| {
        let importing =
            scope.spawn(|| import(dir.path(), &format!("127.0.0.1:{port}"), &[], &input));
        // Long enough for the node to reject the first attempt.
        std::thread::sleep(Duration::from_secs(4));
        trio.start(1, binary(), &[]);
        done(&importing.join().expect("it ends"));
    });
    assert_eq!(record(port, "a", 0)["key"], base64("a"));
}

#[test]
fn revisions_continue_above_those_of_the_dump() {
    const LAST: u64 = 5_000_000_000;
    let (dir, dev) = Dev::temporary(1, &[]);
    put(dev.http, "ours", "v");
    let (ours, key) = (record(dev.http, "ours", 0), base64("theirs"));
    let input = json!({ "header": { "revision": LAST }, "kvs": [{ "key": key, "value": key }] });
    done(&import(dir.path(), &dev.url(0), &["--strict"], &input.to_string()));
    assert_eq!(record(dev.http, "ours", 0), ours);
    let modified = record(dev.http, "theirs", 0)["mod_revision"].take();
    let modified: u64 = modified.as_str().expect("a string").parse().expect("a number");
    assert!((LAST + 1..LAST + 100).contains(&modified), "{modified}");
    let post = |path, body: Value| http(dev.http, "POST", path, body.to_string().as_bytes()).1;
    for (revision, is_ours) in [(LAST, false), (modified, true)] {
        let compare =
            json!({ "compare": [{ "key": key, "target": "MOD", "mod_revision": revision }] });
        assert_eq!(post("/v3/kv/txn", compare).contains(r#""succeeded":true"#), is_ours);
        let read = post("/v3/kv/range", json!({ "key": key, "revision": revision }));
        assert!(read.contains(if is_ours { "kvs" } else { "compacted" }), "{read}");
    }
}
