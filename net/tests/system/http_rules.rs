//! TCP resets a connection that is closed with unread input. That must not lose a response.

use crate::common::Dev;
use crate::common::raw_http::{raw, with};
use std::assert_matches;

#[test]
fn responses_arrive_while_the_client_is_still_sending() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let (port, large) = (dev.http, "x".repeat(5 << 20));
    let chunked = |method: &str, path: &str| {
        let chunk = format!("{:x}\r\n{large}\r\n0\r\n\r\n", large.len());
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n"
        );
        raw(port, (head + &chunk).as_bytes())
    };
    for (method, path, status) in [
        ("PUT", "/v1/kv/a", 413),
        ("POST", "/v1/topics", 413),
        ("POST", "/v1/confirm", 413),
        ("PUT", "/v1/kv/a%zz", 400),
        ("PUT", "/v1/kv/a?nonsense=1", 400),
        ("PUT", "/nowhere", 404),
        ("POST", "/v1/kv/a", 405),
        ("GET", "/livez", 200),
    ] {
        for answer in [with(port, method, path, &[], &large), chunked(method, path)] {
            assert_eq!(answer.status, status, "{method} {path}: {}", answer.head);
            assert_eq!(answer.header("connection"), Some("close"), "{method} {path}");
        }
    }
    let header = format!("x: {}", "y".repeat(200 << 10));
    assert_eq!(with(port, "PUT", "/v1/kv/a", &[&header], &large).status, 431);
    // The node does not send `100 Continue` for a body that it will reject.
    for (path, length) in [("/v1/kv/a", 70 << 10), ("/v1/topics", 1 << 30), ("/nowhere", 3)] {
        let head = format!(
            "PUT {path} HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: {length}\r\n\r\n"
        );
        let answer = raw(port, head.as_bytes());
        assert_matches!(answer.status, 404 | 405 | 413, "{path}: {answer:?}");
    }
    let asked = with(port, "PUT", "/v1/kv/a", &["expect: 100-continue"], "b");
    assert!(asked.status == 100 && asked.body.starts_with("HTTP/1.1 200"), "{asked:?}");
    dev.stop();
}
