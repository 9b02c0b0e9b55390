//! Topic links through the command line and HTTP.

use crate::common::{Dev, Testbed, call_json, eventually, stderr, stdout};
use serde_json::{Value, json};

fn with_topics(dir: &std::path::Path) -> Dev {
    let dev = Dev::start(dir, 1, &[]);
    for name in ["orders", "retries", "audit", "later"] {
        let created =
            call_json(dev.http, "POST", "/v1/topics", &json!({ "name": name, "partitions": 2 }));
        assert_eq!(created.0, 201, "{created:?}");
    }
    dev
}

#[test]
fn links_are_created_listed_and_removed_and_a_stale_detach_is_harmless() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let dev = with_topics(dir.path());
    let attach = |more: &[&str]| dev.json(&[&["link", "attach", "--json"], more].concat());
    let first = attach(&["retries", "--parent", "orders"])["attachment"].to_string();
    assert!(dev.run(&["link", "detach", "retries", "--attachment", &first]).status.success());
    let second = attach(&["retries", "--parent", "orders", "--delay", "30s", "--tails", "7,0"]);
    let late = dev.run(&["link", "detach", "retries", "--attachment", &first]);
    assert_eq!(late.status.code(), Some(1));
    assert!(stderr(&late).contains("nothing was detached"), "{}", stderr(&late));
    let (_, link) = call_json(dev.http, "GET", "/v1/links/retries", &Value::Null);
    let told = ["attachment", "parent", "delay_ms", "tails"].map(|field| link[field].clone());
    assert_eq!(json!(told), json!([second["attachment"], "orders", 30_000, [7, 0]]));

    attach(&["audit", "--parent", "retries"]);
    attach(&["later", "--parent", "orders"]);
    let page = |query: &str| {
        let (_, page) = call_json(dev.http, "GET", &format!("/v1/links?{query}"), &Value::Null);
        let links = page["links"].as_array().expect("a list").iter();
        json!([links.map(|link| &link["child"]).collect::<Vec<_>>(), page["next"]])
    };
    assert_eq!(page("parent=orders&limit=1"), json!([["later"], "later"]));
    assert_eq!(page("parent=orders&after=later"), json!([["retries"], null]));
    let listed = stdout(&dev.run(&["link", "list", "--parent", "retries"]));
    assert!(listed.contains("audit") && !listed.contains("later"), "{listed}");

    // Deleting the parent deletes its links, and the guard confirms that.
    assert!(dev.run(&["topic", "delete", "orders"]).status.success());
    assert_eq!(page("limit=5"), json!([["audit"], null]));
    let asked =
        json!({ "kind": "attachment", "name": "retries", "incarnation": second["attachment"] });
    let confirm =
        || Some(call_json(dev.http, "POST", "/v1/confirm", &asked)).filter(|it| it.0 != 503);
    assert_eq!(eventually("a verdict", confirm).1["verdict"], "gone");
    dev.stop();
}

#[test]
fn invalid_links_are_rejected_and_retries_create_one_link() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let dev = with_topics(dir.path());
    let attach = || call_json(dev.http, "PUT", "/v1/links/retries", &json!({ "parent": "orders" }));
    let (status, made) = attach();
    assert_eq!((status, attach()), (201, (200, made)));
    for (child, body, status, code) in [
        ("retries", json!({ "parent": "audit" }), 409, "already_attached"),
        ("retries", json!({ "parent": "orders", "delay_ms": 1 }), 409, "already_attached"),
        ("retries", json!({ "parent": "orders", "tails": [0, 1] }), 409, "already_attached"),
        ("orders", json!({ "parent": "retries" }), 409, "would_feed_itself"),
        ("audit", json!({ "parent": "audit" }), 409, "would_feed_itself"),
        ("audit", json!({ "parent": "nobody" }), 404, "topic_not_found"),
        ("nobody", json!({ "parent": "orders" }), 404, "topic_not_found"),
        ("audit", json!({ "parent": "orders", "tails": [1] }), 400, "invalid_argument"),
        ("audit", json!({ "parent": "orders", "delay": 1 }), 400, "invalid_argument"),
        ("audit", json!({ "parent": "orders", "parent_incarnation": 1 }), 412, "wrong_incarnation"),
        ("audit", json!({ "parent": "orders", "child_incarnation": 1 }), 412, "wrong_incarnation"),
    ] {
        let (got, said) = call_json(dev.http, "PUT", &format!("/v1/links/{child}"), &body);
        assert_eq!((got, &said["code"]), (status, &json!(code)), "{child} {body}: {said}");
    }
    for method in ["GET", "DELETE"] {
        let (status, said) = call_json(dev.http, method, "/v1/links/audit", &Value::Null);
        assert_eq!((status, &said["code"]), (404, &json!("link_not_found")), "{method}");
    }
    dev.stop();
}
