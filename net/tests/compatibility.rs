//! Schema compatibility, expected versions and the visibility timeout.

use crate::common::{Dev, InFlight, Testbed, get_json, get_raw, http_json, stderr, stdout};
use serde_json::{Value, json};

const INTEGER: &str = r#"{"type": "integer"}"#;
const NUMBER: &str = r#"{"type": "number"}"#;

fn call(dev: &Dev, request: &str, headers: &[&str], body: &str) -> (u16, Value) {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let path = format!("/v1/{path}?timeout_ms=60000");
    http_json(dev.http, method, &path, headers, body)
}

/// Sends each request, and checks its status and a part of its response.
fn expect(dev: &Dev, requests: &[(&str, &str, u16, &str)]) {
    for (request, body, status, text) in requests {
        let found = call(dev, request, &[], body);
        assert!(
            found.0 == *status && found.1.to_string().contains(text),
            "{request} {body}: {found:?}"
        );
    }
}

#[test]
fn each_kind_of_compatibility_accepts_and_rejects_versions() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let (add, alter) = ("POST topics/t/schemas", "PATCH topics/t");
    expect(
        &dev,
        &[
            ("POST topics", r#"{"name": "t", "partitions": 1, "compatibility": "none"}"#, 201, ""),
            (add, "false", 201, ""),
            (add, INTEGER, 201, ""),
            (alter, r#"{"compatibility": "sideways"}"#, 400, "backward"),
            (alter, r#"{"compatibility": "backward"}"#, 200, ""),
            (add, NUMBER, 201, r#""schema":3"#),
            (
                add,
                INTEGER,
                409,
                "backward compatible, but the change is incompatible: compared with version 3 of topic t, `type` at /type of the new",
            ),
            (alter, r#"{"compatibility": "forward"}"#, 200, ""),
            (add, INTEGER, 201, ""),
            (
                add,
                NUMBER,
                409,
                "forward compatible, but the change is incompatible: compared with the new schema, `type` at /type of version 4",
            ),
            (alter, r#"{"compatibility": "full"}"#, 200, ""),
            (add, r#"{"title": "id", "type": ["integer"]}"#, 201, ""),
            (add, r#"{"type": "integer", "minimum": 0}"#, 409, r#""path":"/minimum""#),
            (add, NUMBER, 409, "incompatible_schema"),
            (add, r#"{"type": "integer", "not": false}"#, 409, r#""verdict":"unproven""#),
            (alter, r#"{"compatibility": null}"#, 200, ""),
            (add, "false", 201, r#""schema":6"#),
        ],
    );
    dev.stop();
}

#[test]
fn links_stay_compatible_when_either_topic_gets_a_new_version() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let topic = |name, of, required, link: Value| {
        json!({ "name": name, "partitions": 1, "schema": { "type": of }, "compatibility": required, "link": link })
            .to_string()
    };
    let (link, narrower) = (r#"{"parent": "p"}"#, "must accept every record of its parent");
    expect(
        &dev,
        &[
            ("POST topics", &topic("p", "integer", "none", Value::Null), 201, ""),
            ("POST topics", &topic("c", "string", "full", json!({ "parent": "p" })), 409, narrower),
            ("POST topics", &topic("lax", "string", "none", json!({ "parent": "p" })), 201, ""),
            ("POST topics", &topic("s", "string", "backward", Value::Null), 201, ""),
            ("PUT links/s", link, 409, "`type` at /type of version 1 of topic s"),
            ("POST topics", &topic("c", "integer", "backward", json!({ "parent": "p" })), 201, ""),
            ("POST topics/p/schemas", NUMBER, 409, "version 1 of topic c"),
            ("POST topics/c/schemas", NUMBER, 201, ""),
            ("POST topics/p/schemas", NUMBER, 201, ""),
            ("POST topics/s/schemas", "true", 201, ""),
            ("PUT links/s", link, 201, ""),
            ("PUT links/s", link, 200, ""),
            ("PATCH topics/p", r#"{"compatibility": "forward"}"#, 200, ""),
            ("POST topics/lax/schemas", INTEGER, 409, narrower),
            ("POST topics/lax/schemas", NUMBER, 201, ""),
        ],
    );
    dev.stop();
}

#[test]
fn only_one_of_several_concurrent_versions_is_added() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    let strict =
        r#"{"name": "strict", "partitions": 1, "compatibility": "backward", "schema": false}"#;
    expect(
        &dev,
        &[
            ("POST topics", strict, 201, ""),
            ("POST topics", r#"{"name": "t", "partitions": 1}"#, 201, ""),
        ],
    );
    // Each schema is compatible with the first version, but with none of the others.
    for (topic, headers, lost) in [("strict", &[][..], 409), ("t", &["If-Match: \"0\""], 412)] {
        let (path, port) = (&format!("/v1/topics/{topic}/schemas?timeout_ms=60000"), dev.http);
        let add = |n: u16| {
            InFlight::send(
                port + n,
                "POST",
                path,
                headers,
                json!({ "const": n }).to_string().as_bytes(),
            )
        };
        let mut statuses = [0, 1, 2].map(add).map(InFlight::status);
        statuses.sort_unstable();
        assert_eq!(statuses, [201, lost, lost], "{topic}");
    }
    expect(&dev, &[("POST topics", r#"{"name": "plain", "partitions": 1}"#, 201, "")]);
    for (topic, version) in [("strict", r#""schema":3"#), ("plain", r#""schema":1"#)] {
        let path = format!("/v1/topics/{topic}/schemas?timeout_ms=60000");
        let add = |n| InFlight::send(dev.http + n, "POST", &path, &[], b"true");
        let bodies = [0, 1, 2].map(add).map(|request| request.response().1);
        assert!(bodies.iter().all(|it| it.contains(version)), "equal schemas: {bodies:?}");
    }
    let first_tag = latest_tag(&dev, "t");
    let condition = format!("If-Match: \"{first_tag}\"");
    let once =
        || call(&dev, "POST topics/t/schemas", &[&condition, "Idempotency-Key: \"a\""], INTEGER);
    let first = once();
    assert_eq!((first.0, once()), (201, first), "a retry gets the first response");

    let file = dir.path().join("schema.json");
    std::fs::write(&file, NUMBER).expect("written");
    let add = |latest: &str| {
        dev.run(&["schema", "add", "t", file.to_str().expect("text"), "--if-latest", latest])
    };
    let stale = add(&first_tag);
    assert_eq!(stale.status.code(), Some(1));
    assert!(stderr(&stale).contains("latest schema version of topic t is 2"), "{}", stderr(&stale));
    assert!(stdout(&add(&latest_tag(&dev, "t"))).contains("added version 3"));
    dev.stop();
}

/// The tag of a topic's latest schema, as the command line lists it. It must equal the `ETag`.
fn latest_tag(dev: &Dev, topic: &str) -> String {
    let listed = dev.must(&["schema", "list", topic]);
    let tag = listed.split_whitespace().next_back().expect("a row").to_owned();
    let (head, _) = get_raw(dev.http, &format!("/v1/topics/{topic}/schemas/latest"));
    assert!(head.contains(&format!("etag: \"{tag}\"")), "{listed} {head}");
    tag
}

#[test]
fn the_tag_of_a_schema_matches_no_schema_of_a_recreated_topic() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let create = ("POST topics", r#"{"name": "t", "partitions": 1, "schema": true}"#, 201, "");
    expect(&dev, &[create]);
    let old = latest_tag(&dev, "t");
    expect(&dev, &[("DELETE topics/t", "", 200, ""), create]);
    let request =
        |line, tag: &str, body| call(&dev, line, &[&format!("If-Match: \"{tag}\"")], body);
    for outdated in [old.as_str(), "1", "0"] {
        let (status, why) = request("POST topics/t/schemas", outdated, INTEGER);
        assert_eq!((status, &why["code"]), (412, &json!("wrong_version")), "{outdated}: {why}");
    }
    assert_eq!(request("GET topics/t/schemas/1", &old, "").0, 412);
    assert_eq!(request("POST topics/t/schemas", &latest_tag(&dev, "t"), INTEGER).0, 201);
    dev.stop();
}

#[test]
fn the_visibility_timeout_is_set_altered_and_cleared() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let run = |line: &str| dev.run(&Vec::from_iter(line.split(' ')));
    for (line, expected) in [
        ("topic create t --visibility-timeout 30s --compatibility full", json!(30_000)),
        ("topic alter t --partitions 9", json!(30_000)),
        ("topic alter t --no-visibility-timeout", Value::Null),
        ("topic alter t --visibility-timeout 5m", json!(300_000)),
    ] {
        let output = run(line);
        assert!(output.status.success(), "{line}: {}", stderr(&output));
        let listed = get_json(dev.http, "/v1/topics");
        assert_eq!(listed["topics"][0]["visibility_timeout_ms"], expected, "{line}");
    }
    let text = stdout(&run("topic describe t"));
    assert!(text.contains("visibility timeout: 5 m\ncompatibility: full"), "{text}");
    expect(&dev, &[("PATCH topics/t", r#"{"visibility_timeout_ms": 0}"#, 400, "at least 1 ms")]);
    dev.stop();
}
