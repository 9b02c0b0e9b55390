//! HTTP conformance over raw connections. A header that changes a request's meaning is honoured or
//! rejected, and every response arrives.

use crate::common::raw_http::{raw, with};
use crate::common::{Dev, TcpStream, Testbed, eventually, http, metric, single, sleep};
use std::io::{Read, Write};
use std::time::Duration;

fn value(port: u16) -> String {
    http(port, "GET", "/v1/kv/lock", b"").1
}

#[test]
fn conditional_headers_are_honoured_or_rejected() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    let put = |header: &str, body: &str| with(port, "PUT", "/v1/kv/lock", &[header], body);
    assert_eq!(put("If-Match: *", "x").status, 412, "there is nothing to replace");
    assert_eq!(put("If-None-Match: *", "mine").status, 200);
    let missed = put("If-None-Match: *", "theirs");
    assert!(missed.status == 412 && missed.body.contains("cas_mismatch"), "{missed:?}");
    assert!(missed.body.contains(r#""current":{"text":"mine"}"#), "{missed:?}");

    let get = |header: &str| with(port, "GET", "/v1/kv/lock", &[header], "");
    let tag = get("accept: */*").header("etag").expect("a tag").to_owned();
    assert_eq!(get(&format!("If-None-Match: {tag}")).status, 304);
    assert_eq!(get(&format!("If-None-Match: W/{tag}")).header("etag"), Some(&*tag));
    let head = with(port, "HEAD", "/v1/kv/lock", &[&format!("If-None-Match: {tag}")], "");
    let length = head.header("content-length");
    assert!(head.status == 304 && length.is_none_or(|length| length == "4"), "{head:?}");
    assert_eq!(get("If-None-Match: \"1\"").body, "mine");
    assert_eq!(get("If-Match: \"1\"").status, 412);
    assert_eq!(get("If-Modified-Since: Sun, 06 Nov 1994 08:49:37 GMT").body, "mine");
    assert_eq!(get("Range: bytes=0-1").body, "mine");
    assert_eq!(with(port, "GET", "/v1/kv/none", &["If-Match: *"], "").status, 404);

    // A stale ETag fails the write, and the current one allows it.
    assert_eq!(put("If-Match: \"1\"", "theirs").status, 412);
    assert_eq!(put(&format!("If-Match: W/{tag}"), "theirs").status, 412);
    assert_eq!(put(&format!("If-None-Match: {tag}"), "theirs").status, 412);
    assert_eq!(value(port), "mine");
    assert_eq!(put(&format!("If-Match: \"1\", {tag}"), "next").status, 200);
    assert_eq!(put(&format!("If-Match: {tag}"), "late").status, 412);
    assert_eq!(value(port), "next");
    let both = with(port, "PUT", "/v1/kv/lock?expected=next", &["If-Match: *"], "x");
    assert_eq!(both.status, 400, "{both:?}");

    // Libraries encode a space as a plus. A literal plus must not match by mistake.
    assert_eq!(http(port, "PUT", "/v1/kv/lock?expected=next", b"1 1").0, 200);
    assert_eq!(http(port, "PUT", "/v1/kv/lock?expected=1+1", b"1+1").0, 200);
    let (status, text) = http(port, "PUT", "/v1/kv/lock?expected=1+1", b"2");
    assert!(status == 412 && text.contains("%2B"), "{status} {text}");
    assert_eq!(http(port, "PUT", "/v1/kv/lock?expected=1%2B1", b"2").0, 200);
    dev.stop();
}

#[test]
fn a_request_with_an_unsupported_header_changes_nothing() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    assert_eq!(http(port, "PUT", "/v1/kv/lock", b"mine").0, 200);
    assert_eq!(http(port, "POST", "/v1/topics", br#"{"name":"t","partitions":1}"#).0, 201);
    let topic = r#"{"name":"other","partitions":1}"#;
    let every = [
        ("PUT", "/v1/kv/lock", "x"),
        ("DELETE", "/v1/kv/lock", ""),
        ("DELETE", "/v1/topics/t", ""),
        ("POST", "/v1/topics", topic),
    ];
    for (header, status) in [
        ("Content-Range: bytes 0-0/4", 400),
        ("Content-Encoding: gzip", 415),
        ("If-Unmodified-Since: Sun, 06 Nov 1994 08:49:37 GMT", 400),
        ("X-HTTP-Method-Override: PATCH", 400),
        ("Expect: 200-ok", 417),
        ("If-Match: nonsense", 400),
    ] {
        for (method, path, body) in every {
            let answer = with(port, method, path, &[header], body);
            assert_eq!(answer.status, status, "{method} {path} {header}: {answer:?}");
            assert!(answer.body.contains("invalid_argument"), "{answer:?}");
        }
    }
    for (method, path, body) in &every[1..] {
        // The deletion of a topic evaluates both conditions, and they are false.
        let status = if path.starts_with("/v1/topics/") { 412 } else { 400 };
        for header in ["If-Match: \"1\"", "If-None-Match: *"] {
            let answer = with(port, method, path, &[header], body);
            assert_eq!(answer.status, status, "{method} {path} {header}");
        }
    }
    let packed = with(port, "PUT", "/v1/kv/lock", &["Content-Encoding: br"], "x");
    assert_eq!(packed.header("accept-encoding"), Some("identity"));
    let coded = "PUT /v1/kv/lock HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: gzip, chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n";
    assert_eq!(raw(port, coded.as_bytes()).status, 501);
    assert_eq!(value(port), "mine");
    assert_eq!(http(port, "GET", "/v1/topics/t", b"").0, 200);
    assert_eq!(http(port, "GET", "/v1/topics/other", b"").0, 404);

    let plain = ["Content-Encoding: identity", "X-HTTP-Method-Override: PUT", "If-Match: *"];
    assert_eq!(with(port, "PUT", "/v1/kv/lock", &plain, "next").status, 200);
    assert_eq!(with(port, "DELETE", "/v1/kv/lock", &["If-Match: *"], "").status, 200);
    dev.stop();
}

#[test]
fn routes_list_allowed_methods_and_disable_caching() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    assert_eq!(http(port, "PUT", "/v1/kv/a", b"text").0, 200);
    for (path, allowed) in [
        ("/v1/topics", "get,head,post,options"),
        ("/v1/topics/t", "get,head,patch,delete,options"),
        ("/v1/kv", "get,head,delete,options"),
        ("/v1/kv/a", "get,head,put,delete,options"),
        ("/v1/confirm", "post,options"),
        ("/v1/status", "get,head,options"),
        ("/livez", "get,head,options"),
        ("/readyz", "get,head,options"),
        ("/metrics", "get,head,options"),
        ("*", "get,head,post,put,patch,delete,options"),
    ] {
        let answer = with(port, "OPTIONS", path, &[], "");
        assert_eq!((answer.status, answer.header("allow")), (200, Some(allowed)), "{path}");
        assert_eq!(answer.header("cache-control"), Some("no-store"), "{path}");
        if path != "*" {
            let answer = with(port, "TRACE", path, &[], "");
            assert_eq!((answer.status, answer.header("allow")), (405, Some(allowed)), "{path}");
        }
    }
    let (get, head) =
        (with(port, "GET", "/v1/kv/a", &[], ""), with(port, "HEAD", "/v1/kv/a", &[], ""));
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    assert_eq!(
        (head.header("content-length"), head.header("etag")),
        (Some("4"), get.header("etag"))
    );
    for (method, path) in
        [("GET", "/v1/kv/a"), ("GET", "/v1/kv/b"), ("PUT", "/v1/kv/b"), ("GET", "/x")]
    {
        let answer = with(port, method, path, &[], "");
        assert_eq!(answer.header("cache-control"), Some("no-store"), "{method} {path}");
    }
    let created = with(port, "POST", "/v1/topics", &[], r#"{"name":"T","partitions":1}"#);
    assert!(created.head.contains("location: /v1/topics/t"), "{created:?}");
    dev.stop();
}

#[test]
fn idle_connections_stay_open_until_evicted() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &["--http-connections", "8"]);
    let ask = |stream: &mut TcpStream| {
        // An extra connection would serve a probe, but not this.
        stream.write_all(b"HEAD /v1/kv/none HTTP/1.1\r\nhost: localhost\r\n\r\n").ok()?;
        let mut head = [0; 512];
        let read = stream.read(&mut head).ok()?;
        head[..read].starts_with(b"HTTP/1.1 404").then_some(())
    };
    let connect = || TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    let mut idle = eventually("eight connections are served", || {
        let mut all: Vec<_> = (0..8).map(|_| connect()).collect();
        all.iter_mut().all(|stream| ask(stream).is_some()).then_some(all)
    });
    // A connection with a partial request is not idle.
    idle[0].write_all(b"HEAD /livez HT").expect("the node reads");
    sleep(Duration::from_millis(1500));
    for _ in 0..5 {
        assert_eq!(http(port, "GET", "/livez", b"").0, 200, "the idlest connection went");
    }
    idle[0].write_all(b"TP/1.1\r\nhost: localhost\r\n\r\n").expect("it is still there");
    let mut head = [0; 512];
    let read = idle[0].read(&mut head).expect("an answer");
    assert!(head[..read].starts_with(b"HTTP/1.1 200"), "{:?}", &head[..read]);
    assert!(ask(&mut idle[7]).is_some(), "no more were closed than were needed");
    assert!(metric(port, "holdfast_http_connections") <= 8);
}

#[test]
fn keys_may_be_written_with_slashes_and_are_listed_in_their_order() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    for (path, key) in [
        ("app/db/host", "app/db/host"),
        ("app%2Fdb%2Fport", "app/db/port"),
        ("app//x", "app//x"),
        ("app/", "app/"),
        ("zoo", "zoo"),
    ] {
        let (status, text) = http(port, "PUT", &format!("/v1/kv/{path}"), key.as_bytes());
        assert!(status == 200 && text.contains(key), "{path}: {status} {text}");
        let escaped = holdfast_net::client::escape(key);
        assert_eq!(http(port, "GET", &format!("/v1/kv/{escaped}"), b"").1, key, "{path}");
    }
    let (status, text) = http(port, "PUT", "/v1/kv/app/../zoo", b"x");
    assert!(status == 400 && text.contains("%2F"), "{status} {text}");

    let list = |query: &str| {
        let (status, text) = http(port, "GET", &format!("/v1/kv{query}"), b"");
        assert_eq!(status, 200, "{text}");
        let page: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        let keys = page["keys"].as_array().expect("keys").iter();
        let keys: Vec<_> = keys.map(|k| k["key"].as_str().expect("text").to_owned()).collect();
        (keys, page["next"].as_str().map(str::to_owned))
    };
    assert_eq!(list("").0, ["app/", "app//x", "app/db/host", "app/db/port", "zoo"]);
    assert_eq!(list("?prefix=app/db/&level=linearizable").0, ["app/db/host", "app/db/port"]);
    let first = list("?prefix=app&limit=3");
    assert_eq!(first.1.as_deref(), Some("app/db/host"));
    assert_eq!(list("?prefix=app&after=app/db/host"), (vec!["app/db/port".to_owned()], None));
    assert_eq!(http(port, "GET", "/v1/kv?limit=0", b"").0, 400);

    // Large values end a page early, and the next page continues from there.
    let value = vec![b'x'; 64 << 10];
    (0..80).for_each(|i| {
        assert_eq!(http(port, "PUT", &format!("/v1/kv/large/{i:02}"), &value).0, 200);
    });
    let (mut found, mut after) = (0, String::new());
    loop {
        let (keys, next) = list(&format!("?prefix=large/&limit=1000{after}"));
        found += keys.len();
        match next {
            Some(next) => after = format!("&after={next}"),
            None => break,
        }
    }
    assert_eq!(found, 80);
    dev.stop();
}
