//! `kv import-etcd` from a real etcd, and while a quorum is missing.

use crate::common::history::{base64, dump, enable, import, put, record};
use crate::common::{
    Cluster, Dev, Process, binary, done, eventually, free_ports, http, listens, stderr,
};
use crate::prerequisite;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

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
