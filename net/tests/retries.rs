//! A write that is sent again: by `Idempotency-Key`, by the command line, and by the incarnation of a topic.

use crate::common::{Dev, Testbed, eventually, http_json, http_with, kill, stderr};
use rustix::process::Signal;

#[test]
fn an_idempotency_key_returns_the_first_response_across_nodes_and_leaders() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let ask = |node: u16, method: &str, path: &str, key: &str, body: &str| {
        let key = format!("Idempotency-Key: {key}");
        http_json(dev.http + node, method, path, &[&key], body)
    };
    let first = ask(0, "PUT", "/v1/kv/colour", "\"a\"", "blue");
    assert_eq!(first.0, 200, "{first:?}");
    assert_eq!(ask(1, "PUT", "/v1/kv/colour", "a", "blue"), first);
    let (status, reused) = ask(1, "PUT", "/v1/kv/colour", "a", "green");
    assert!(status == 422 && reused["code"] == "idempotency_key_reused", "{reused}");

    // Without the key, the second create would be rejected and the second delete would remove the
    // new topic.
    let topic = r#"{"name": "orders", "partitions": 1}"#;
    let created = ask(0, "POST", "/v1/topics", "b", topic);
    assert_eq!((created.0, &ask(2, "POST", "/v1/topics", "b", topic)), (201, &created));
    let deleted = ask(0, "DELETE", "/v1/topics/orders", "c", "");
    assert_eq!(ask(0, "POST", "/v1/topics", "d", topic).0, 201);
    let (_, pid, leader) = dev.leader();
    kill(pid, Signal::KILL);
    let other = (leader + 1) % 3;
    let again = eventually("the others go on", || {
        Some(ask(other, "DELETE", "/v1/topics/orders", "c", "")).filter(|(status, _)| *status < 500)
    });
    assert_eq!(again, deleted);
    let (status, _) = http_with(dev.http + other, "GET", "/v1/topics/orders", &[], b"");
    assert_eq!(status, 200, "the new one lives");

    // A conditional header is evaluated once, and not again on a retry.
    let absent = |key: &str| {
        let headers = ["If-None-Match: *", key];
        http_with(dev.http + other, "PUT", "/v1/kv/lock", &headers, b"mine")
    };
    let taken = absent("Idempotency-Key: e");
    assert_eq!((taken.0, absent("Idempotency-Key: e")), (200, taken.clone()));
    assert_eq!(absent("Idempotency-Key: f").0, 412);

    let writes = r#"{"writes": [{"create_topic": {"name": "x", "partitions": 1}}, {"put": {"key": "x", "value": "1"}}]}"#;
    let batch = ask(other, "POST", "/v1/batch", "g", writes);
    assert_eq!(batch.1["outcomes"][0]["status"], 201, "{batch:?}");
    assert_eq!(ask(other, "POST", "/v1/batch", "g", writes), batch);
    let (status, _) = ask(other, "PUT", "/v1/kv/x", "two words", "");
    assert_eq!(status, 400);
    dev.stop();
}

#[test]
fn a_topic_is_deleted_by_its_incarnation() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let create = || dev.json(&["topic", "create", "t", "--json"])["incarnation"].to_string();
    let old = create();
    assert!(dev.run(&["topic", "delete", "t", "--incarnation", &old]).status.success());
    let new = create();
    let refused = dev.run(&["topic", "delete", "t", "--incarnation", &old]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(stderr(&refused).contains("wrong_incarnation"), "{}", stderr(&refused));
    let delete = |headers: &[&str]| http_with(dev.http, "DELETE", "/v1/topics/t", headers, b"");
    for (header, status) in [
        ("If-Match: \"red\"", 412),
        ("If-None-Match: *", 412),
        ("If-Match: \"1\", \"2\"", 412),
        (&format!("If-Match: \"{new}-1\""), 412),
        (&format!("If-Match: \"{old}-*\""), 412),
        (&format!("If-Match: W/\"{new}\""), 412),
        (&format!("If-Match: \"{new}\""), 200),
        (&format!("If-Match: \"{new}\""), 404),
    ] {
        assert_eq!(delete(&[header]).0, status, "{header}");
    }
    dev.stop();
}
