//! Each write in a batch gets the response that it would get alone.

use crate::common::{Dev, Testbed, call_json, http, http_with};
use crate::stale_access::{ADMIN, bearer, done, owner, user};
use holdfast_env::clock;
use serde_json::{Value, json};
use std::time::Duration;

/// Sends a batch, and returns the status and body.
fn batch(port: u16, writes: &Value) -> (u16, Value) {
    call_json(port, "POST", "/v1/batch", &json!({ "writes": writes }))
}

fn statuses(answer: &Value) -> Vec<u64> {
    let outcomes = answer["outcomes"].as_array().expect("outcomes").iter();
    outcomes.map(|outcome| outcome["status"].as_u64().expect("a status")).collect()
}

#[test]
fn batched_and_single_writes_get_the_same_responses() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    for (method, path, body) in [
        ("PUT", "/v1/kv/held", "blue"),
        ("PUT", "/v1/kv/gone", "x"),
        ("POST", "/v1/topics", r#"{"name":"t","partitions":1}"#),
        ("POST", "/v1/topics", r#"{"name":"old","partitions":1}"#),
    ] {
        assert!(http(port, method, path, body.as_bytes()).0 < 300, "{path}");
    }
    // Compare the rejections of single and batched writes.
    let alone = [
        (
            "PUT",
            "/v1/kv/held?expected=red",
            "x",
            json!({"put": {"key": "held", "value": "x", "expected": "red"}}),
        ),
        (
            "PUT",
            "/v1/kv/held?absent=true",
            "x",
            json!({"put": {"key": "held", "value": "x", "absent": true}}),
        ),
        ("DELETE", "/v1/kv/none", "", json!({"delete": {"key": "none"}})),
        (
            "POST",
            "/v1/topics",
            r#"{"name":"t","partitions":2}"#,
            json!({"create_topic": {"name": "t", "partitions": 2}}),
        ),
        ("DELETE", "/v1/topics/none", "", json!({"delete_topic": {"name": "none"}})),
    ];
    let (status, together) = batch(port, &alone.iter().map(|(.., write)| write.clone()).collect());
    assert_eq!(status, 200, "{together}");
    for (i, (method, path, body, _)) in alone.iter().enumerate() {
        let (status, text) = http(port, method, path, body.as_bytes());
        let mut expected: Value = serde_json::from_str(&text).expect("JSON");
        let mut found = together["outcomes"][i].clone();
        // The responses come from different log entries, or from none.
        for outcome in [&mut expected, &mut found] {
            outcome.as_object_mut().expect("an object").remove("index");
        }
        expected["status"] = status.into();
        assert_eq!(found, expected, "{method} {path}");
    }
    let writes = json!([
        {"put": {"key": "a/b", "value": "text"}},
        {"put": {"key": "bytes", "value_hex": "00ff", "absent": true}},
        {"put": {"key": "held", "value": "green", "expected_hex": "626c7565"}},
        {"delete": {"key": "gone"}},
        {"create_topic": {"name": "new", "partitions": 3, "retention_ms": 5}},
        {"delete_topic": {"name": "old"}},
    ]);
    let (_, answer) = batch(port, &writes);
    assert_eq!(statuses(&answer), [200, 200, 200, 200, 201, 200], "{answer}");
    assert_eq!(answer["outcomes"][4]["partitions"], 3, "{answer}");
    assert!(answer["outcomes"][0]["index"].as_u64() > Some(0), "{answer}");
    assert_eq!(http(port, "GET", "/v1/kv/a/b", b"").1, "text");
    assert_eq!(http(port, "GET", "/v1/kv/held", b"").1, "green");
    assert_eq!(http(port, "GET", "/v1/kv/gone", b"").0, 404);
    assert_eq!(http(port, "GET", "/v1/topics/new", b"").0, 200);
    assert_eq!(http(port, "GET", "/v1/topics/old", b"").0, 404);
    assert_eq!(batch(port, &json!([])), (200, json!({"outcomes": []})));
    dev.stop();
}

#[test]
fn one_invalid_write_rejects_the_batch_and_is_named() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    let good = json!({"put": {"key": "a", "value": "x"}});
    for (bad, status, word) in [
        (json!({"put": {"key": "", "value": "x"}}), 400, "a key has"),
        (json!({"put": {"key": "b"}}), 400, "value_hex"),
        (json!({"put": {"key": "b", "value": "x", "value_hex": "00"}}), 400, "value_hex"),
        (json!({"put": {"key": "b", "value_hex": "0g"}}), 400, "hexadecimal"),
        (
            json!({"put": {"key": "b", "value": "x", "absent": true, "expected": "y"}}),
            400,
            "only one",
        ),
        (json!({"put": {"key": "b", "value": "x", "expect": "y"}}), 400, "expect"),
        (json!({"put": {"key": "b", "value": "x".repeat(65537)}}), 413, "65536"),
        (json!({"create_topic": {"name": "a b", "partitions": 1}}), 400, "a topic name"),
        (
            json!({"create_topic": {"name": "t", "partitions": 1, "retention_ms": -1}}),
            400,
            "retention",
        ),
        (json!({"increment": {"key": "b"}}), 400, "increment"),
        (json!({"delete": {"key": "b"}, "put": {"key": "b", "value": "x"}}), 400, "line 1"),
        (json!(null), 400, "line 1"),
    ] {
        let (found, answer) = batch(port, &json!([good, good, bad]));
        let message = answer["message"].as_str().expect("a message");
        assert_eq!(found, status, "{bad}: {message}");
        assert!(message.contains("writes[2]: ") && message.contains(word), "{bad}: {message}");
    }
    let many = |count: usize| vec![good.clone(); count].into();
    let (status, answer) = batch(port, &many(257));
    assert_eq!((status, &answer["code"]), (413, &"too_large".into()), "{answer}");
    let (status, text) = http(port, "POST", "/v1/batch", &vec![b' '; (1 << 20) + 1]);
    assert!(status == 413 && text.contains("1024 KiB"), "{status} {text}");
    for body in ["", "[]", r#"{"writes":[],"more":1}"#, r#"{"writes":{}}"#] {
        assert_eq!(http(port, "POST", "/v1/batch", body.as_bytes()).0, 400, "{body}");
    }
    assert_eq!(http(port, "POST", "/v1/batch?nonsense=1", br#"{"writes":[]}"#).0, 400);
    assert_eq!(http(port, "GET", "/v1/kv/a", b"").0, 404, "nothing was done");
    // Writes of one key are committed one at a time, which may exceed the timeout on a busy disk.
    let distinct = (0..256).map(|n| json!({"put": {"key": n.to_string(), "value": "x"}}));
    assert_eq!(statuses(&batch(port, &distinct.collect()).1), [200; 256]);
    dev.stop();
}

#[test]
fn writes_to_one_key_keep_their_order_at_every_node() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    for node in 0..3 {
        let key = format!("k{node}");
        let put = |value: u32, expected: Option<u32>| {
            let expected = expected.map(|value| value.to_string());
            json!({"put": {"key": key, "value": value.to_string(), "expected": expected}})
        };
        let mut writes = vec![put(0, None)];
        writes.extend((1..20).flat_map(|i| {
            [put(i, Some(i - 1)), json!({"put": {"key": format!("{key}/{i}"), "value": "x"}})]
        }));
        writes.extend([
            json!({"create_topic": {"name": key, "partitions": 1}}),
            json!({"delete_topic": {"name": key}}),
            json!({"create_topic": {"name": key, "partitions": 2}}),
        ]);
        let (_, answer) = batch(dev.http + node, &writes.into());
        assert!(statuses(&answer).iter().all(|status| *status < 300), "{answer}");
        let path = format!("/v1/kv/{key}?level=linearizable");
        assert_eq!(http(dev.http, "GET", &path, b"").1, "19");
    }
    dev.stop();
}

#[test]
fn without_a_quorum_every_write_gets_a_timely_response() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let (_, _, leader) = dev.leader();
    dev.kill_all_but(leader);
    let begun = clock::instant();
    let put = |key: &str| json!({"put": {"key": key, "value": "x"}});
    let body = json!({"writes": [put("a"), put("a"), put("b")]}).to_string();
    let path = "/v1/batch?timeout_ms=500";
    let (status, text) = http(dev.http + leader, "POST", path, body.as_bytes());
    assert!(clock::since(begun) < Duration::from_secs(10), "{:?}", clock::since(begun));
    assert_eq!(status, 200, "{text}");
    let answer: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(statuses(&answer), [503; 3], "{answer}");
    let outcomes = &answer["outcomes"];
    assert_eq!(outcomes[0]["may_commit"], outcomes[2]["may_commit"], "{answer}");
    // The second write to a key is not sent while the first may still commit.
    assert_eq!(outcomes[1]["may_commit"], false, "{answer}");
    dev.stop();
}

#[test]
fn a_retry_does_not_let_a_rejected_write_overtake_a_later_one() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    let alice = bearer(&user(port, &owner(&dir.path().join("n1")), "alice", ADMIN));
    done(port, &alice, "PUT", "/v1/roles/r", r#"{"grants":["write:topics:*","write:keys:*"]}"#);
    let bob = bearer(&user(port, &alice, "bob", r#"{"roles":["r"]}"#));
    let body = json!({"writes": [
        {"delete_topic": {"name": "t"}},
        {"create_topic": {"name": "t", "partitions": 1}},
        {"put": {"key": "other", "value": "x"}},
    ]});
    let send = || {
        let headers = [&bob, "Idempotency-Key: k"];
        let (_, text) = http_with(port, "POST", "/v1/batch", &headers, body.to_string().as_bytes());
        statuses(&serde_json::from_str(&text).expect("JSON"))
    };
    let first = send();
    done(port, &alice, "PUT", "/v1/roles/r", r#"{"grants":["admin:topics:*","write:keys:*"]}"#);
    let second = send();
    let topic = http_with(port, "GET", "/v1/topics/t", &[&alice], b"");
    assert_eq!(topic.0, 200, "the delete ran after the create: {first:?}, then {second:?}");
    assert_eq!((first, second), (vec![403, 409, 200], vec![404, 201, 200]));
    dev.stop();
}
