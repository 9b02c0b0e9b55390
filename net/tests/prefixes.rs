//! Reading and deleting the keys of a prefix.

use crate::common::{Dev, Testbed, done, holdfast, http, http_json, stdout};
use crate::logins::{secured, token};
use serde_json::{Value, json};

fn call(port: u16, method: &str, path: &str, headers: &[&str]) -> (u16, Value) {
    http_json(port, method, path, headers, "")
}

/// Stores `count` keys `app/0000`, `app/0001` and so on.
fn fill(port: u16, count: usize) {
    let put = |n| json!({ "put": { "key": format!("app/{n:04}"), "value": format!("v{n}") } });
    for puts in (0..count).map(put).collect::<Vec<_>>().chunks(128) {
        let (status, text) =
            http(port, "POST", "/v1/txn", json!({ "then": puts }).to_string().as_bytes());
        assert_eq!(status, 200, "{text}");
    }
}

#[test]
fn the_values_of_a_prefix_are_read_in_bounded_pages() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    fill(dev.http, 1001);
    let large = vec![b'x'; 64 << 10];
    let values = (10..27).map(|n| (format!("big/{n}"), &large[..]));
    for (key, value) in values.chain([("raw".to_owned(), &b"\xff\n\x1b"[..])]) {
        assert_eq!(http(dev.http, "PUT", &format!("/v1/kv/{key}"), value).0, 200);
    }
    let text = done(&dev.run(&["kv", "get", "--prefix", "app/"]));
    let expected: Vec<_> = (0..1001).map(|n| format!("app/{n:04}\tv{n}")).collect();
    assert_eq!(text.lines().collect::<Vec<_>>(), expected);

    let (_, page) = call(dev.http, "GET", "/v1/kv?prefix=big/&values=true&limit=1000", &[]);
    assert_eq!(
        (page["keys"].as_array().map(Vec::len), &page["next"]),
        (Some(16), &json!("big/25"))
    );
    assert_eq!(done(&dev.run(&["kv", "get", "--prefix", "big/"])).lines().count(), 17);
    assert_eq!(dev.json(&["kv", "get", "--prefix", "r", "--json"])["value_hex"], "ff0a1b");
    assert_eq!(done(&dev.run(&["kv", "get", "--prefix", "r"])), "raw\t\\xff\\n\\u{1b}");
    assert_eq!(done(&dev.run(&["kv", "get", "--prefix", "none/"])), "");
    dev.stop();
}

#[test]
fn paging_skips_no_key_that_is_not_text() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = holdfast_client::Client::new([dev.url(0)]).expect("an endpoint");
        // These values fill more than one page.
        for byte in 0x80..0xd0 {
            client.put(vec![b'k', byte], vec![b'x'; 64 << 10]).await.expect("stored");
        }
        let text = done(&dev.run(&["kv", "list", "k"]));
        assert_eq!(text.lines().skip(1).count(), 80);
        let text = done(&dev.run(&["kv", "get", "--prefix", "k"]));
        let keys: Vec<_> = text.lines().filter_map(|line| line.split('\t').next()).collect();
        assert_eq!(keys, (0x80..0xd0).map(|byte| format!("k\\x{byte:x}")).collect::<Vec<_>>());
        assert_eq!(dev.json(&["kv", "delete", "--prefix", "k", "--json"])["deleted"], 80);
        dev.stop();
    });
}

#[test]
fn a_prefix_is_deleted_in_batches_and_a_retry_deletes_nothing_more() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    fill(dev.http, 300);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/app", b"kept").0, 200);
    let delete = |key: &str| {
        call(dev.http, "DELETE", "/v1/kv?prefix=app/", &[&format!("Idempotency-Key: {key}")])
    };
    let first = delete("a");
    assert_eq!((first.0, &first.1["deleted"], &first.1["more"]), (200, &json!(128), &json!(true)));
    assert_eq!(delete("a"), first);
    assert_eq!(dev.json(&["kv", "delete", "--prefix", "app/", "--json"])["deleted"], 172);

    assert_eq!(delete("b").1["deleted"], 0);
    fill(dev.http, 1);
    assert_eq!(delete("b").1["deleted"], 0, "the key is newer than the request");
    for path in ["/v1/kv", "/v1/kv?prefix=", "/v1/kv?prefix=app/&limit=1"] {
        assert_eq!(call(dev.http, "DELETE", path, &[]).0, 400, "{path}");
    }
    assert_eq!(done(&dev.run(&["kv", "get", "--prefix", ""])), "app\tkept\napp/0000\tv0");
    dev.stop();
}

#[test]
fn deleting_a_prefix_does_not_scan_its_deleted_keys_for_each_batch() {
    const KEYS: usize = 5000;
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    fill(dev.http, KEYS);
    let before = holdfast_fsm::rows_scanned();
    assert_eq!(dev.json(&["kv", "delete", "--prefix", "app/", "--json"])["deleted"], KEYS);
    let scanned = holdfast_fsm::rows_scanned() - before;
    assert!((KEYS as u64..8 * KEYS as u64).contains(&scanned), "{scanned}");
    dev.stop();
}

#[test]
fn keys_that_are_written_between_two_batches_are_deleted_too() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let delete = || {
        let (_, batch) = call(dev.http, "DELETE", "/v1/kv?prefix=app/", &[]);
        json!([batch["deleted"], batch["more"]])
    };
    for (keys, rest) in
        [(256, vec![json!([128, true]), json!([1, false])]), (130, vec![json!([3, false])])]
    {
        fill(dev.http, keys);
        assert_eq!(delete(), json!([128, true]));
        fill(dev.http, 1);
        assert_eq!(Vec::from_iter(rest.iter().map(|_| delete())), rest);
        assert_eq!(done(&dev.run(&["kv", "get", "--prefix", "app/"])), "");
    }
    dev.stop();
}

#[test]
fn a_node_without_a_quorum_does_not_report_a_prefix_as_deleted() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.kill_all_but(0);
    // Its own replica has no such key.
    let (status, error) = call(dev.http, "DELETE", "/v1/kv?prefix=app/&timeout_ms=300", &[]);
    assert!(status >= 500 && error["may_commit"] == false, "{status} {error}");
}

#[test]
fn prefix_operations_need_the_whole_range_and_skip_reserved_keys() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path());
    let admin = token(dir.path(), "alice", &[]);
    let bob = token(dir.path(), "bob", &["write:keys:app/*", "write:keys:one", "read:keys:doc/*"]);
    let by = |token: &str, method: &str, path: &str| {
        call(
            dev.http,
            method,
            &format!("/v1/kv{path}"),
            &[&format!("Authorization: Bearer {token}")],
        )
    };
    for key in ["_a", "_z", "app/a"] {
        assert_eq!(by(&admin, "PUT", &format!("/{key}")).0, 200);
    }
    let keys = |query: &str| {
        let rows = by(&admin, "GET", query).1["keys"].as_array().cloned().expect("a list");
        rows.iter().map(|row| row["key"].as_str().expect("a key").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(keys("?prefix="), ["_a", "_z", "app/a"]);
    assert_eq!(keys("?prefix=_&values=true"), ["_a", "_z"]);
    assert!(keys("?prefix=_holdfast&values=true").is_empty());
    let reserved = keys("?prefix=_holdfast/access/");
    assert!(!reserved.is_empty());
    for (token, method, query) in [
        (&bob, "DELETE", "?prefix=app"),
        (&bob, "DELETE", "?prefix=one"),
        (&bob, "DELETE", "?prefix=doc/"),
        (&bob, "GET", "?prefix=a&values=true"),
        (&admin, "DELETE", "?prefix=_holdfast/"),
        (&admin, "GET", "?prefix=_holdfast/access/&values=true"),
    ] {
        assert_eq!(by(token, method, query).0, 403, "{method} {query}");
    }
    assert_eq!(by(&bob, "DELETE", "?prefix=app/").1["deleted"], 1);
    assert_eq!(by(&admin, "DELETE", "?prefix=_").1["deleted"], 2);
    assert_eq!(keys("?prefix=_holdfast/access/"), reserved);

    let file = dir.path().join("token");
    std::fs::write(&file, &admin).expect("written");
    let (url, file) = (dev.url(0), file.to_str().expect("UTF-8"));
    let listed = holdfast(&["kv", "list", "--token-file", file, "--endpoint", &url]);
    assert_eq!(stdout(&listed), "no keys\n");
    dev.stop();
}

#[test]
fn a_sign_is_not_a_hexadecimal_digit() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    for (method, path, body) in [
        ("POST", "/v1/txn", r#"{"then": [{"put": {"key": "k", "value_hex": "+f+1"}}]}"#),
        ("PUT", "/v1/kv/k?expected_hex=%2Bf", "v"),
        (
            "POST",
            "/v1/confirm",
            r#"{"kind": "topic", "name": "t", "incarnation": 1, "epoch": "+f"}"#,
        ),
        (
            "POST",
            "/v1/confirm",
            r#"{"kind": "topic", "name": "t", "incarnation": 1, "cluster": "+f"}"#,
        ),
    ] {
        let (status, text) = http(dev.http, method, path, body.as_bytes());
        assert!(status == 400 && text.contains("hex"), "{path} {body}: {status} {text}");
    }
    dev.stop();
}
