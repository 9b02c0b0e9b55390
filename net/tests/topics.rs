//! Altering topics through the command line and HTTP.

use crate::common::{
    Cluster, Dev, InFlight, PATIENCE, Testbed, eventually, get_json, http, http_json, kill,
    parse_json, send_raw, stderr, stdout,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::Read;

/// The topic events that a watch delivers from the start up to `last`.
fn watched(port: u16, last: &str) -> String {
    let mut stream =
        send_raw(port, b"GET /v1/watch?from=1&only=topics HTTP/1.1\r\nhost: localhost\r\n\r\n");
    stream.set_read_timeout(Some(PATIENCE)).expect("a limit");
    let (mut text, mut part) = (String::new(), [0; 4096]);
    while !text.contains(last) {
        let length = stream.read(&mut part).expect("the node goes on");
        assert_ne!(length, 0, "it ended: {text}");
        text.push_str(&String::from_utf8_lossy(&part[..length]));
    }
    text
}

#[test]
fn a_topic_grows_through_a_follower_while_its_leader_is_killed_and_every_partition_has_an_owner() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "2", "--json"]);
    let (_, pid, leader) = dev.leader();
    let follower = (leader + 1) % 3;
    kill(pid, Signal::KILL);
    let args = dev.args(
        follower,
        &[
            "topic",
            "alter",
            "orders",
            "--partitions",
            "7",
            "--retention",
            "7d",
            "--label",
            "team=shop",
            "--timeout",
            "60",
            "--json",
        ],
    );
    let altered = crate::common::json(&args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(altered["name"], "orders");
    assert!(crate::common::metric(dev.http + follower, "holdfast_store_bytes") >= 4096);
    let topic = eventually("all partitions have owners", || {
        let topic = get_json(dev.http + follower, "/v1/topics/orders");
        (topic["owners"].as_array()?.len() == 7).then_some(topic)
    });
    assert_eq!((&topic["version"], &topic["partitions"]), (&altered["version"], &7.into()));
    assert_eq!(topic["retention_ms"], 604_800_000);
    assert_eq!(topic["labels"], json!({ "team": "shop" }));
    let partitions = topic["owners"].as_array().expect("a list").iter().map(|o| &o["partition"]);
    assert!(partitions.eq((0..7).map(Value::from).collect::<Vec<_>>().iter()), "{topic}");

    // The partition count cannot decrease, and a rejected request changes nothing.
    let fewer = dev.run(&["topic", "alter", "orders", "--partitions", "6", "--retention", "1d"]);
    assert_eq!(fewer.status.code(), Some(1));
    assert!(stderr(&fewer).contains("fewer_partitions"), "{}", stderr(&fewer));
    let text = stdout(&dev.run(&["topic", "describe", "orders", "--linearizable"]));
    assert!(text.contains("7 d") && text.contains("label: team=shop"), "{text}");
    assert_eq!(dev.run(&["topic", "alter", "orders"]).status.code(), Some(2));
}

#[test]
fn a_topic_is_altered_only_if_its_etag_matches() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    let ask = |method: &str, headers: &[&str], body: &str| {
        http_json(port, method, "/v1/topics/a", headers, body)
    };
    let created =
        parse_json(&http(port, "POST", "/v1/topics", br#"{"name":"a","partitions":1}"#).1);
    let incarnation = created["incarnation"].as_u64().expect("a number");
    let first = format!("If-Match: \"{incarnation}\"");
    let (status, altered) = ask("PATCH", &[&first], r#"{"partitions": 2}"#);
    assert_eq!((status, &altered["incarnation"]), (200, &incarnation.into()), "{altered}");
    let second = format!("If-Match: \"{incarnation}-{}\"", altered["version"]);
    let (status, late) = ask("PATCH", &[&first], r#"{"retention_ms": 5}"#);
    assert_eq!((status, &late["code"]), (412, &"precondition_failed".into()), "{late}");
    assert_eq!(ask("GET", &[&second], "").0, 200);

    // The same request is carried out once, whatever has changed since.
    let again = ["Idempotency-Key: k", &second];
    let done = ask("PATCH", &again, r#"{"max_record_bytes": 9}"#);
    assert_eq!(ask("PATCH", &[], r#"{"max_record_bytes": null}"#).0, 200);
    assert_eq!((done.0, ask("PATCH", &again, r#"{"max_record_bytes": 9}"#)), (200, done));
    assert_eq!(ask("GET", &[], "").1["max_record_bytes"], Value::Null);
    assert_eq!(ask("PATCH", &["Idempotency-Key: k"], r#"{"partitions": 3}"#).0, 422);

    for (body, code) in [
        ("{}", 400),
        (r#"{"partitions": null}"#, 400),
        (r#"{"partitions": 0}"#, 400),
        (r#"{"retention_ms": -1}"#, 400),
        (r#"{"partition": 3}"#, 400),
        (r#"{"labels": {"a b": "c"}}"#, 400),
        (r#"{"owner": "nobody"}"#, 404),
        (r#"{"partitions": 1}"#, 409),
    ] {
        let (status, why) = ask("PATCH", &[], body);
        assert_eq!(status, code, "{body}: {why}");
    }
    // A watcher receives every change, and nothing for rejected requests.
    let changes = watched(port, "\"max_record_bytes\":null");
    assert_eq!(changes.matches("alter_topic").count(), 3, "{changes}");
    // No client can read or write the topic's internal keys.
    for (method, path) in [("GET", "/v1/kv?prefix="), ("GET", "/v1/kv?prefix=_holdfast/")] {
        let (status, listed) = http(port, method, path, b"");
        assert!(status == 200 && !listed.contains("topics/"), "{listed}");
    }
    assert_eq!(http(port, "PUT", "/v1/kv/_holdfast/topics/grown", b"x").0, 403);
    assert_eq!(http(port, "GET", "/v1/kv/_holdfast/topics/grown", b"").0, 403);

    for outdated in [&first, &second] {
        assert_eq!(ask("DELETE", &[outdated], "").0, 412, "{outdated}");
    }
    assert_ne!(
        get_json(port, "/v1/status")["entry_types"]["used"],
        1028,
        "a downgrade is still possible"
    );
    let current = format!("If-Match: \"{incarnation}-{}\"", ask("GET", &[], "").1["version"]);
    let delete = || ask("DELETE", &[&current, "Idempotency-Key: d"], "");
    let deleted = delete();
    assert_eq!((deleted.0, &deleted.1["incarnation"]), (200, &incarnation.into()), "{deleted:?}");
    assert!(watched(port, "delete_topic").contains(r#"{"delete_topic":{"name":"a"}}"#));
    assert_eq!(http(port, "POST", "/v1/topics", br#"{"name":"a","partitions":1}"#).0, 201);
    assert_eq!(delete(), deleted, "a retry gets the first response");
    assert_eq!(ask("DELETE", &[&current], "").0, 412);
    dev.stop();
}

#[test]
fn a_delete_and_an_alteration_with_the_same_tag_never_both_succeed() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    for round in 0..6 {
        let name = format!("t{round}");
        let created = dev.json(&["topic", "create", &name, "--json"]);
        let condition = format!("If-Match: \"{}\"", created["incarnation"]);
        let path = format!("/v1/topics/{name}");
        let send = |node: u16, method, body| {
            InFlight::send(dev.http + node % 3, method, &path, &[&condition], body)
        };
        let requests =
            [send(round, "PATCH", &br#"{"partitions": 9}"#[..]), send(round + 1, "DELETE", b"")];
        let statuses = requests.map(InFlight::status);
        assert!([[200, 412], [404, 200]].contains(&statuses), "{statuses:?}");
    }
    dev.stop();
}

#[test]
fn a_delete_by_tag_waits_for_a_member_of_the_previous_release() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::with_flags_on_n3(dir.path(), &["--upgrade-entry-types", "1027"]);
    let incarnation = trio.json(&["topic", "create", "t", "--json"])["incarnation"].to_string();
    let condition = format!("If-Match: \"{incarnation}\"");
    let (status, why) = http_json(trio.port, "DELETE", "/v1/topics/t", &[&condition], "");
    assert_eq!((status, &why["older_member"]), (503, &json!("n3")), "{why}");
    trio.must(&["topic", "alter", "t", "--partitions", "9"]);
    trio.must(&["topic", "delete", "t", "--incarnation", &incarnation]);
}
