//! Schemas, which a worker process checks.

use crate::common::{
    Dev, binary, eventually, holdfast, http, http_json, parse_json, stderr, stdout, wait_for_owner,
};
use serde_json::json;
use std::io::Write;
use std::process::{Output, Stdio};

/// Runs the binary with this on its standard input, at the first node of `dev`.
fn fed(dev: &Dev, args: &[&str], input: &str) -> Output {
    let mut command = binary();
    command.args(args).args(["--endpoint", &dev.url(0)]).stdin(Stdio::piped());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.expect("the binary runs");
    let given = child.stdin.take().expect("piped").write_all(input.as_bytes());
    given.expect("it reads");
    child.wait_with_output().expect("it ends")
}

#[test]
fn schemas_are_versioned_in_order_and_validate_documents() {
    let (_dir, dev) = Dev::temporary(3, &[]);
    let whole = br#"{"name": "orders", "partitions": 1, "schema": {"type": "object"}}"#;
    let half = br#"{"name": "half", "partitions": 1, "schema": {"type": "thing"}}"#;
    assert_eq!(http(dev.http, "POST", "/v1/topics", whole).0, 201);
    assert_eq!(http(dev.http, "POST", "/v1/topics", half).0, 422);
    assert_eq!(http(dev.http, "GET", "/v1/topics/half", b"").0, 404, "both or neither");

    // Many writers at once, at all nodes: each gets a version of its own.
    let path = "/v1/topics/orders/schemas";
    let text = "{\"type\": \"object\",  \"required\": [\"id\"]}\n";
    let mut versions: Vec<u64> = std::thread::scope(|scope| {
        let add = |n: u16| {
            let text = json!({ "const": n }).to_string();
            let (status, body) = http(dev.http + n % 3, "POST", path, text.as_bytes());
            assert_eq!(status, 201, "{body}");
            parse_json(&body)["schema"].as_u64().expect("a number")
        };
        let writers: Vec<_> = (0..8).map(|n| scope.spawn(move || add(n))).collect();
        writers.into_iter().map(|writer| writer.join().expect("added")).collect()
    });
    versions.sort_unstable();
    assert_eq!(versions, (2..=9).collect::<Vec<_>>());
    assert_eq!(http(dev.http, "POST", path, text.as_bytes()).0, 201);
    let again = fed(&dev, &["schema", "add", "orders"], r#"{"required":["id"],"type":"object"}"#);
    assert!(stdout(&again).contains("already has this schema as version 10"), "{again:?}");
    let listed = dev.json(&["schema", "list", "orders", "--linearizable", "--json"]);
    assert_eq!(listed["schemas"].as_array().map(Vec::len), Some(10), "{listed}");
    let shown = dev.run(&["schema", "show", "orders", "--linearizable"]);
    assert_eq!(stdout(&shown), text, "byte for byte");

    assert!(fed(&dev, &["schema", "check", "orders"], "{\"id\": 1}").status.success());
    let misfit = fed(&dev, &["schema", "check", "orders", "-", "--json"], "{\"name\": 1}");
    let said = parse_json(&stdout(&misfit));
    assert_eq!((misfit.status.code(), &said["fits"]), (Some(1), &false.into()), "{said}");
    assert!(said["why"].as_str().is_some_and(|why| why.contains("id")), "{said}");
    assert!(fed(&dev, &["schema", "check", "orders", "--schema", "1"], "{}").status.success());
    let elsewhere = fed(&dev, &["schema", "add", "orders"], r#"{"$ref": "http://127.0.0.1:1/a"}"#);
    assert_eq!(elsewhere.status.code(), Some(1), "{}", stderr(&elsewhere));
    for (path, status) in [("/11", 404), ("/0", 404), ("/x", 400), ("/latest", 200)] {
        assert_eq!(
            http(dev.http, "GET", &format!("/v1/topics/orders/schemas{path}"), b"").0,
            status
        );
    }
    // Schemas are deleted with their topic.
    dev.json(&["topic", "delete", "orders", "--json"]);
    dev.json(&["topic", "create", "orders", "--json"]);
    let none = dev.json(&["schema", "list", "orders", "--linearizable", "--json"]);
    assert_eq!(none["schemas"], json!([]));
    dev.stop();
}

/// Makes a user without roles on the machine of the first node, and returns the header with its token.
fn user(data: &str, name: &str, more: &[&str]) -> String {
    let add = ["user", "add", name, "--no-password", "--data-dir", data];
    let added = holdfast(&[&add[..], more].concat());
    assert!(added.status.success(), "{}", stderr(&added));
    let made = holdfast(&["token", "add", name, "--data-dir", data]);
    assert!(made.status.success(), "{}", stderr(&made));
    format!("Authorization: Bearer {}", stdout(&made).trim())
}

/// Requests that need a permission on the topic: method, path suffix and body.
const REFUSED: [(&str, &str, &str); 8] = [
    ("DELETE", "", ""),
    ("PATCH", "", r#"{"partitions": 2}"#),
    ("PATCH", "", r#"{"owner": "nobody"}"#),
    ("PATCH", "", "{}"),
    ("POST", "/schemas", r#"{"type": "thing"}"#),
    ("POST", "/schemas/1/check", "{}"),
    ("GET", "/schemas", ""),
    ("GET", "", ""),
];

#[test]
fn an_owners_retry_is_deduplicated_and_other_users_cannot_see_the_topic() {
    let (dir, dev) = Dev::temporary(3, &[]);
    let data = dir.path().join("n1");
    wait_for_owner(&data);
    let data = data.to_str().expect("UTF-8");
    let (_, _, leader) = dev.leader();
    let admin = user(data, "admin", &["--admin"]);
    let (alice, bob) = (user(data, "alice", &[]), user(data, "bob", &[]));
    let ask = |node: u16, who: &str, key: &str, method: &str, path: &str, body: &str| {
        let key = format!("Idempotency-Key: {key}");
        let asked = || http_json(dev.http + (leader + node) % 3, method, path, &[who, &key], body);
        // A node that has not applied the new user does not know the token.
        eventually("the token is known", || Some(asked()).filter(|(status, _)| *status != 401))
    };
    let (a, delete) = ("/v1/topics/a", ["DELETE", "/v1/topics/a"]);
    let create = |key: &str| {
        let owned = r#"{"name": "a", "partitions": 1, "owner": "alice"}"#;
        assert_eq!(ask(0, &admin, key, "POST", "/v1/topics", owned).0, 201);
    };
    create("create");

    // A new owner can alter the topic at every node, including a lagging one.
    for turn in 0..20 {
        let (from, to, name) = match turn % 2 {
            0 => (&alice, &bob, "bob"),
            _ => (&bob, &alice, "alice"),
        };
        let given = format!("{{\"owner\": \"{name}\"}}");
        let done = ask(0, from, &format!("give{turn}"), "PATCH", a, &given);
        assert_eq!(done.0, 200, "{turn}: {}", done.1);
        let named = ask(1, to, &format!("name{turn}"), "PATCH", a, r#"{"labels": {"a": "b"}}"#);
        assert_eq!(named.0, 200, "{turn}: {}", named.1);
        assert_eq!(ask(2, from, &format!("give{turn}"), "PATCH", a, &given), done);
        // A different key makes it a new request, and the sender no longer owns the topic.
        assert_eq!(ask(2, from, &format!("other{turn}"), "PATCH", a, &given).0, 403);
    }
    let deleted = ask(0, &alice, "delete", delete[0], delete[1], "");
    assert_eq!(deleted.0, 200, "{}", deleted.1);
    assert_eq!(ask(1, &alice, "delete", delete[0], delete[1], ""), deleted);

    // An unauthorized user gets the same response whether or not the topic exists, even with an
    // invalid request or another user's key.
    let asked = |there: bool| {
        let mut heard = Vec::new();
        for (method, path, body) in REFUSED {
            let key = if method == "DELETE" { "delete" } else { "unheard" };
            let (status, why) = ask(2, &bob, key, method, &format!("{a}{path}"), body);
            assert_eq!(status, 403, "{there} {method} {path} {body}: {why}");
            heard.push(why);
        }
        let writes = r#"{"writes": [{"delete_topic": {"name": "a"}}]}"#;
        heard.push(ask(2, &bob, "batch", "POST", "/v1/batch", writes).1);
        heard
    };
    let gone = asked(false);
    create("again");
    assert_eq!(asked(true), gone);
    assert_eq!(ask(0, &alice, "delete", delete[0], delete[1], ""), deleted, "carried out once");
    assert_eq!(ask(0, &admin, "look", "GET", a, "").0, 200, "the new one lives");
    dev.stop();
}

#[test]
fn a_creation_reveals_no_users_and_its_retry_outlives_the_owner() {
    let dir = tempfile::tempdir().expect("a directory");
    let (dev, data) = (Dev::start(dir.path(), 1, &[]), dir.path().join("n1"));
    wait_for_owner(&data);
    let data = data.to_str().expect("UTF-8");
    let (admin, bob) = (user(data, "admin", &["--admin"]), user(data, "bob", &[]));
    let create = |who: &str, field: &str| {
        let body = format!(r#"{{"name": "a", "partitions": 1, {field}}}"#);
        http_json(dev.http, "POST", "/v1/topics", &[who, "Idempotency-Key: k"], &body)
    };
    let owned = r#""owner": "bob""#;
    for field in [owned, r#""owner": "nobody""#, r#""schema": {"type": "thing"}"#] {
        assert_eq!(create(&bob, field).0, 403, "{field}");
    }
    let created = create(&admin, owned);
    assert_eq!(created.0, 201, "{}", created.1);
    assert_eq!(http_json(dev.http, "DELETE", "/v1/users/bob", &[&admin], "").0, 200);
    assert_eq!(create(&admin, owned), created);
    dev.stop();
}
