//! Transactions and TTLs.

use crate::common::commands::start;
use crate::common::{
    Dev, Process, Testbed, eventually, http_json, http_with, kill, parse_json, stdout,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::Path;

/// Each event that a watch printed: its index and its changes.
fn events(watch: &Process) -> Vec<(u64, Value)> {
    let lines = watch.lines().into_iter().filter(|line| line.starts_with("{\"changes\""));
    lines
        .map(|line| parse_json(&line))
        .map(|event| (event["index"].as_u64().expect("an index"), event["changes"].clone()))
        .collect()
}

fn transact(dev: &Dev, dir: &Path, transaction: &Value) -> Value {
    let file = dir.join("txn.json");
    std::fs::write(&file, transaction.to_string()).expect("a file");
    let file = file.to_str().expect("UTF-8");
    dev.json(&["kv", "txn", file, "--json", "--timeout", "60"])
}

#[test]
fn transactions_and_expiries_survive_failover_and_are_watched_in_order() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    let watch = start(&dev, &["kv", "watch", "app/", "--json", "--from", "1"], &[]);
    let both = |n: u64| {
        let before = n.checked_sub(1).map(|n| json!({ "key": "app/a", "value": n.to_string() }));
        let absent = json!({ "key": "app/a", "absent": true });
        json!({
            "compare": [before.unwrap_or(absent)],
            "then": [
                { "put": { "key": "app/a", "value": n.to_string() } },
                { "put": { "key": "app/b", "value": n.to_string() } },
                { "delete": { "key": "app/none" } },
            ],
        })
    };
    // Two keys expire on an idle cluster, the second under a new leader.
    let lease = |key, ttl| dev.run(&["kv", "put", key, "x", "--ttl", ttl]);
    assert!(lease("app/short", "500ms").status.success());
    let gone = |key| dev.run(&["kv", "get", key, "--linearizable"]).status.code() == Some(1);
    eventually("the first one goes", || gone("app/short").then_some(()));
    assert!(lease("app/long", "4s").status.success());
    let left = dev.json(&["kv", "get", "app/long", "--linearizable", "--json"])["ttl_ms"].as_u64();
    assert!(left.is_some_and(|left| left <= 4000), "{left:?}");

    let (_, pid, _) = dev.leader();
    for n in 0..8 {
        if n == 4 {
            kill(pid, Signal::KILL);
        }
        let answer = transact(&dev, dir.path(), &both(n));
        assert_eq!(answer["branch"], "then", "{n}: {answer}");
    }
    eventually("the second one goes", || gone("app/long").then_some(()));
    assert!(dev.run(&["kv", "put", "app/end", "x"]).status.success());
    let told = eventually("all changes", || {
        let told = events(&watch);
        told.last().is_some_and(|(_, last)| last[0]["put"]["key"] == "app/end").then_some(told)
    });
    assert!(told.is_sorted_by(|a, b| a.0 < b.0), "{told:?}");
    let wholes = told.iter().filter(|(_, changes)| changes.as_array().map(Vec::len) == Some(2));
    let wholes: Vec<_> = wholes.map(|(_, changes)| changes.clone()).collect();
    let expected = (0..8).map(|n: u64| {
        let put = |key| json!({ "put": { "key": key, "value": n.to_string() } });
        json!([put("app/a"), put("app/b")])
    });
    assert_eq!(wholes, expected.collect::<Vec<_>>());
    for key in ["app/short", "app/long"] {
        let of_key = |change: &str| {
            told.iter().filter(|(_, changes)| changes[0][change]["key"] == key).count()
        };
        assert_eq!((of_key("put"), of_key("delete")), (1, 1), "{key}: {told:?}");
    }
    drop(watch);
    dev.stop();
}

#[test]
fn a_transaction_reports_its_results_or_its_error() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let txn = |body: &str| http_json(dev.http, "POST", "/v1/txn", &[], body);
    let (status, done) = txn(
        r#"{"then": [{"put": {"key": "a", "value": "1"}}, {"get": {"key": "a"}}, {"delete": {"key": "b"}},
            {"renew": {"key": "b", "ttl_ms": 5}}, {"get": {"key": "b"}}]}"#,
    );
    let index = done["index"].as_u64().expect("an index");
    let results = json!([
        { "key": "a", "stored": true },
        { "key": "a", "value": "1", "modified": index },
        { "key": "b", "deleted": false },
        { "key": "b", "renewed": false },
        { "key": "b", "absent": true },
    ]);
    assert_eq!((status, &done["branch"], &done["results"]), (200, &json!("then"), &results));
    let missed = txn(
        r#"{"compare": [{"key": "a", "modified": 1}], "then": [], "else": [{"get": {"key": "a"}}]}"#,
    );
    assert_eq!((missed.0, &missed.1["branch"]), (200, &json!("else")), "{}", missed.1);

    let get = r#"{"get": {"key": "a"}}"#;
    let full = format!(r#"{{"then": [{}]}}"#, vec![get; 128].join(","));
    assert_eq!(txn(&full).0, 200);
    let more = format!(r#"{{"then": [{}]}}"#, vec![get; 129].join(","));
    for (status, begins, body) in [
        (413, "a transaction has at most 128", more.as_str()),
        (413, "the body is larger", &" ".repeat((1 << 20) + 1)),
        (400, "the body must be", "[]"),
        (400, "the body must be", r#"{"if": []}"#),
        (400, "compare[0]: compare a key with one of", r#"{"compare": [{"key": "a"}]}"#),
        (
            400,
            "compare[0]: compare",
            r#"{"compare": [{"key": "a", "absent": true, "value": "1"}]}"#,
        ),
        (
            400,
            "then[1]: a key has",
            &format!(r#"{{"then": [{get}, {{"delete": {{"key": ""}}}}]}}"#),
        ),
        (400, "else[0]: a time to live", r#"{"else": [{"renew": {"key": "a", "ttl_ms": 0}}]}"#),
        (400, "then[0]: keys that start", r#"{"then": [{"get": {"key": "_holdfast/ttl/of/a"}}]}"#),
    ] {
        let (found, why) = txn(body);
        let message = why["message"].as_str().expect("a message");
        assert!(found == status && message.starts_with(begins), "{found} {message}");
    }
    dev.stop();
}

#[test]
fn a_value_with_a_time_to_live_is_stored_under_the_same_conditions() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let ask = |method: &str, path: &str, head: &[&str], body: &str| {
        let path = format!("/v1/kv/k{path}");
        let (status, text) = http_with(dev.http, method, &path, head, body.as_bytes());
        (status, text)
    };
    let put = |query: &str, head: &[&str], body: &str| {
        let (status, text) = ask("PUT", &format!("?ttl_ms=600000{query}"), head, body);
        (status, parse_json(&text))
    };
    let once = "Idempotency-Key: one";
    let first = put("&absent=true", &[once], "a");
    assert_eq!((first.0, put("&absent=true", &[once], "a")), (200, first.clone()));
    let missed = put("&absent=true", &[], "b");
    assert_eq!((missed.0, &missed.1["current"]["text"]), (412, &json!("a")));
    assert_eq!(put("&expected=a", &[], "b").0, 200);
    assert_eq!(put("", &["If-None-Match: *", once], "b").0, 422, "the key names another request");
    let matched = ["If-Match: *", "Idempotency-Key: two"];
    let second = put("", &matched, "c");
    assert_eq!((second.0, put("", &matched, "c")), (200, second.clone()));

    let modified = second.1["index"].as_u64().expect("an index");
    let renewed = |modified: u64, body: &str| put(&format!("&renew={modified}"), &[], body).0;
    assert_eq!((renewed(modified, ""), renewed(modified - 1, "")), (200, 412));
    assert_eq!(renewed(modified, "x"), 400, "a renewal stores nothing");
    assert_eq!(ask("PUT", "?ttl_ms=0", &[], "x").0, 400);
    let shown = dev.json(&["kv", "get", "k", "--json"]);
    let left = shown["ttl_ms"].as_u64().expect("it has a time");
    assert!(shown["modified"] == modified && (1..=600_000).contains(&left), "{shown}");
    // A write without a TTL makes the key permanent.
    assert_eq!(ask("PUT", "", &[], "d").0, 200);
    assert!(dev.json(&["kv", "get", "k", "--json"])["ttl_ms"].is_null());
    let listed = dev.run(&["kv", "list", "--json"]);
    assert!(!stdout(&listed).contains("_holdfast/ttl"), "{}", stdout(&listed));
    dev.stop();
}
