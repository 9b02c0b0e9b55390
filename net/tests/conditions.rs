//! `If-Match` and `If-None-Match` are evaluated or rejected on every route that writes.

use crate::common::{Dev, Testbed, get_json, http_with};
use crate::stale_access::{ADMIN, bearer, done, owner, user};

#[test]
fn no_write_ignores_an_entity_tag_that_matches_nothing() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let alice = bearer(&user(dev.http, &owner(&dir.path().join("n1")), "alice", ADMIN));
    let api = get_json(dev.http, "/v1/openapi.json");
    let mut checked = 0;
    for (template, methods) in api["paths"].as_object().expect("paths") {
        let segments = template.split('/').map(|s| if s.starts_with('{') { "1" } else { s });
        let path = segments.collect::<Vec<_>>().join("/");
        for method in ["PUT", "POST", "PATCH", "DELETE"] {
            // No user may call this route.
            if methods[method.to_lowercase()].is_null() || template == "/v1/repair/compare" {
                continue;
            }
            let body: &[u8] = if method == "PATCH" { br#"{"partitions":2}"# } else { b"{}" };
            let (status, body) =
                http_with(dev.http, method, &path, &[&alice, "If-Match: \"0\""], body);
            let is_evaluated = status == 412 || body.contains("topic_not_found");
            let is_rejected = status == 400 && body.contains("-Match");
            assert!(is_evaluated || is_rejected, "{method} {template}: {status} {body}");
            checked += 1;
        }
    }
    assert!(checked > 30, "only {checked} routes");
    dev.stop();
}

#[test]
fn conditions_on_existence_are_evaluated_or_rejected() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let alice = bearer(&user(dev.http, &owner(&dir.path().join("n1")), "alice", ADMIN));
    for name in ["parent", "child"] {
        let topic = format!(r#"{{"name":"{name}","partitions":1}}"#);
        done(dev.http, &alice, "POST", "/v1/topics", &topic);
    }
    let (absent, present) = ("If-None-Match: *", "If-Match: *");
    let (read, write) = (r#"{"grants":["read:keys:*"]}"#, r#"{"grants":["write:keys:*"]}"#);
    let (link, broker) = (r#"{"parent":"parent"}"#, r#"{"instance":"a","address":"b"}"#);
    for (path, condition, body, expected) in [
        ("/v1/roles/r", present, write, 412),
        ("/v1/roles/r", absent, write, 200),
        ("/v1/roles/r", present, read, 200),
        ("/v1/roles/r", absent, write, 412),
        ("/v1/users/bob", present, "{}", 400),
        ("/v1/users/bob", absent, "{}", 201),
        ("/v1/users/bob", absent, "{}", 409),
        ("/v1/users/bob/roles", absent, ADMIN, 400),
        ("/v1/users/bob/roles", present, "{}", 200),
        ("/v1/links/child", present, link, 400),
        ("/v1/links/child", absent, link, 201),
        ("/v1/links/child", absent, link, 412),
        ("/v1/brokers/n1", present, broker, 400),
        ("/v1/streams/s", present, "{}", 400),
    ] {
        let (status, text) =
            http_with(dev.http, "PUT", path, &[&alice, condition], body.as_bytes());
        assert_eq!(status, expected, "{path} with {condition}: {text}");
    }
    let roles = done(dev.http, &alice, "GET", "/v1/roles", "");
    assert_eq!(roles["roles"][0]["grants"][0], "read:keys:*", "{roles}");
    dev.stop();
}
