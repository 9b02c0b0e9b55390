//! Remotes, their credentials and their feeds, at nodes that are real processes.

use crate::common::{Cluster, binary, holdfast, is_stored, stderr, text};
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

const OLD: &str = "the-old-key-of-at-least-32-characters";
const NEW: &str = "the-new-key-of-at-least-32-characters";
const SECRET: &str = "correct horse battery staple";

fn with_keys(dir: &Path) -> (Cluster, PathBuf) {
    let file = dir.join("remotes.key");
    fs::write(&file, format!("\u{feff}{OLD}\r\n")).expect("written");
    (Cluster::of_three(dir, &["--remotes-key-file", &file.to_string_lossy()]), file)
}

fn code(trio: &Cluster, method: &str, path: &str, body: &Value) -> String {
    let (status, said) = trio.call(1, method, &format!("/v1/remotes/{path}"), body);
    said["code"].as_str().map_or_else(|| status.to_string(), str::to_owned)
}

fn listed(trio: &Cluster) -> Value {
    trio.call(2, "GET", "/v1/remotes?level=linearizable", &Value::Null).1
}

fn credential(trio: &Cluster) -> Value {
    let path = "/v1/remotes/far/credential?level=linearizable";
    let (_, said) = trio.call(2, "GET", path, &Value::Null);
    said.get("code").unwrap_or(&said["credential"]).clone()
}

#[test]
fn credentials_are_encrypted_on_disk_and_keys_rotate_without_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut trio, file) = with_keys(dir.path());
    let add = |credential: &str| {
        let mut add = binary();
        add.args(trio.args(&[
            "remote",
            "add",
            "far",
            "--url",
            "https://far.example",
            "--user",
            "me",
        ]));
        let mut add = add.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
        let line = format!("{credential}\r\n");
        add.stdin.take().expect("piped").write_all(line.as_bytes()).expect("written");
        add.wait().expect("it ends").code()
    };
    assert_eq!(add(&"x".repeat(4097)), Some(2), "it is refused, and not cut short");
    assert_eq!(add(&format!("\u{feff}{SECRET}")), Some(0));
    assert_eq!(credential(&trio), SECRET);
    let before = listed(&trio);
    assert!(!before.to_string().contains(SECRET), "{before}");

    // The old key is removed too early. The list shows that decryption fails, but nothing is lost.
    fs::write(&file, NEW).expect("written");
    assert_eq!(
        (credential(&trio), &listed(&trio)["remotes"][0]["opens"]),
        (json!("sealed"), &json!(false))
    );
    assert!(stderr(&trio.run(&["remote", "reseal"])).contains("is not in this node's file"));
    fs::write(&file, format!("{NEW}\n{OLD}\n")).expect("written");
    assert!(trio.must(&["remote", "reseal"]).contains("1 had another"));
    fs::write(&file, NEW).expect("written");
    assert_eq!(credential(&trio), SECRET);

    let stale = json!({ "credential": "lost update", "version": before["remotes"][0]["version"] });
    assert_eq!(code(&trio, "PATCH", "far", &stale), "wrong_version");
    assert_eq!(
        code(&trio, "PATCH", "far", &json!({ "url": "https://evil.example" })),
        "invalid_argument"
    );
    fs::remove_file(&file).expect("removed");
    trio.must(&["remote", "set", "far", "--note", "needs no key"]);
    assert_eq!(credential(&trio), "no_key");
    assert!(trio.must(&["remote", "list"]).contains(": cannot read "), "the list says why");
    fs::write(&file, NEW).expect("written");
    assert_eq!(credential(&trio), SECRET);
    trio.stop_all();
    let has = |text: &str| is_stored(&trio.dir, text);
    assert_eq!(["far.example", SECRET, OLD, NEW].map(has), [true, false, false, false]);
}

fn with_topics(dir: &Path) -> Cluster {
    let (trio, _) = with_keys(dir);
    for (name, url) in [
        ("far", "https://far.example"),
        ("alias", "https://FAR.example:443/"),
        ("near", "http://near"),
    ] {
        assert_eq!(code(&trio, "PUT", name, &json!({ "url": url, "credential": SECRET })), "201");
    }
    trio.must(&["topic", "create", "orders", "--partitions", "2"]);
    trio
}

#[test]
fn each_feed_precondition_is_enforced_under_concurrent_requests() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = with_topics(dir.path());
    let brief = json!({ "name": "brief", "partitions": 1, "retention_ms": 86_399_999 });
    assert_eq!(trio.call(0, "POST", "/v1/topics", &brief).0, 201);
    let orders = json!({ "parent": "orders" });
    for (method, path, body, expected) in [
        ("PUT", "far", json!({ "url": "https://far.example", "credential": SECRET }), "200"),
        (
            "PUT",
            "far",
            json!({ "url": "https://far.example", "credential": "other" }),
            "remote_exists",
        ),
        ("PUT", "far/feeds/copy", orders.clone(), "201"),
        ("PUT", "far/feeds/copy", orders.clone(), "200"),
        (
            "PUT",
            "far/feeds/copy",
            json!({ "parent": "orders", "tails": [1, 1] }),
            "already_attached",
        ),
        ("PUT", "alias/feeds/copy", orders.clone(), "already_attached"),
        ("PUT", "near/feeds/copy", orders.clone(), "201"),
        (
            "PATCH",
            "near",
            json!({ "url": "https://far.example", "credential": "a" }),
            "already_attached",
        ),
        ("PUT", "nowhere/feeds/a", orders.clone(), "remote_not_found"),
        ("PUT", "far/feeds/a", json!({ "parent": "nobody" }), "topic_not_found"),
        ("PUT", "far/feeds/a", json!({ "parent": "brief" }), "retention_too_short"),
        (
            "PUT",
            "far/feeds/a",
            json!({ "parent": "orders", "parent_incarnation": 1 }),
            "wrong_incarnation",
        ),
        ("PUT", "far/feeds/a", json!({ "parent": "orders", "tails": [1] }), "invalid_argument"),
        ("DELETE", "far", Value::Null, "remote_in_use"),
    ] {
        assert_eq!(code(&trio, method, path, &body), expected, "{method} {path} {body}");
    }
    std::thread::scope(|scope| {
        for node in 0..3 {
            let (port, body) = (trio.port + node, orders.to_string());
            let attach = move |n| {
                crate::common::http(
                    port,
                    "PUT",
                    &format!("/v1/remotes/far/feeds/t{node}-{n}"),
                    body.as_bytes(),
                )
            };
            scope.spawn(move || (0..16).map(attach).count());
        }
    });
    assert_eq!(listed(&trio)["feeds"].as_array().map(Vec::len), Some(16));
    assert_eq!(code(&trio, "PUT", "far/feeds/more", &orders), "too_many");
}

#[test]
fn a_feed_is_changed_by_attachment_and_removed_with_its_parent_or_remote() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = with_topics(dir.path());
    let attach = |remote| {
        let said = trio.must(&["remote", "attach", remote, "copy", "--parent", "orders", "--json"]);
        serde_json::from_str::<Value>(&said).expect("JSON")["attachment"].clone()
    };
    let first = attach("far").to_string();
    trio.must(&["remote", "detach", "far", "copy", "--attachment", &first]);
    let second = attach("far");
    for verb in ["pause", "detach"] {
        let late = trio.run(&["remote", verb, "far", "copy", "--attachment", &first]);
        assert!(stderr(&late).contains("nothing was changed"), "{}", stderr(&late));
    }
    trio.must(&["remote", "pause", "far", "copy"]);
    let skip = |partition, to| {
        trio.run(&["remote", "skip", "far", "copy", "--partition", partition, "--to", to])
    };
    assert_eq!(
        [skip("1", "9"), skip("1", "4"), skip("2", "1")].map(|it| it.status.success()),
        [true, false, false]
    );
    let feed = &listed(&trio)["feeds"][0];
    assert_eq!(
        json!([feed["attachment"], feed["paused"], feed["from"]]),
        json!([second, true, { "1": 9 }])
    );
    let text = trio.must(&["remote", "list", "--linearizable"]);
    assert!(text.contains("orders  far     copy"), "{text}");

    attach("near");
    trio.must(&["remote", "remove", "far", "--force"]);
    assert_eq!(
        code(&trio, "PUT", "far", &json!({ "url": "http://new", "credential": "a" })),
        "201"
    );
    assert_eq!(listed(&trio)["feeds"][0]["remote"], "near", "a later remote inherits nothing");
    trio.must(&["topic", "delete", "orders"]);
    trio.must(&["topic", "create", "orders", "--partitions", "1"]);
    assert_eq!(listed(&trio)["feeds"], json!([]));
    let third = attach("near");
    assert_eq!(listed(&trio)["feeds"][0]["attachment"], third, "it has the key of an orphan");
    let path = "/v1/kv?prefix=_holdfast/remotes/feed/&level=linearizable";
    assert_eq!(trio.call(0, "GET", path, &Value::Null).1["keys"].as_array().map(Vec::len), Some(1));
}

#[test]
fn a_restore_needs_consent_for_a_feed_that_was_detached() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_topics(dir.path());
    let image = dir.path().join("image");
    trio.must(&["remote", "attach", "far", "copy", "--parent", "orders"]);
    trio.must(&["export", text(&image)]);
    trio.must(&["remote", "detach", "far", "copy"]);
    assert_eq!(listed(&trio)["feeds"], json!([]));
    trio.stop_all();
    let config = trio.data(2).with_extension("toml");
    let rejected = stderr(&holdfast(&["restore", text(&image), "--config", text(&config)]));
    assert!(rejected.contains("returns: the feed of topic orders to "), "{rejected}");
}
