//! Plain HTTP/1.1 requests.

use super::{PATIENCE, TcpStream, eventually, parse_json};
use serde_json::Value;
use std::io::{Read, Write};

/// True if the port accepts connections.
pub(crate) fn listens(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

/// Sends a raw HTTP request, and returns the status and body.
pub(crate) fn http(port: u16, method: &str, path: &str, body: &[u8]) -> (u16, String) {
    http_with(port, method, path, &[], body)
}

/// As `http`, with extra headers.
pub(crate) fn http_with(
    port: u16,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &[u8],
) -> (u16, String) {
    InFlight::send(port, method, path, headers, body).response()
}

/// A request that was sent, and whose response has not been read yet.
pub(crate) struct InFlight {
    stream: TcpStream,
    sent: std::io::Result<()>,
}

impl InFlight {
    pub(crate) fn send(port: u16, method: &str, path: &str, headers: &[&str], body: &[u8]) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_read_timeout(Some(2 * PATIENCE)).expect("an open socket");
        let has_host = headers.iter().any(|line| line.starts_with("host:"));
        let host = if has_host { "" } else { "host: localhost\r\n" };
        let head = format!(
            "{method} {path} HTTP/1.1\r\n{host}connection: close\r\n{}content-length: {}\r\n\r\n",
            headers.iter().map(|line| format!("{line}\r\n")).collect::<String>(),
            body.len()
        );
        stream.write_all(head.as_bytes()).expect("the node reads");
        // A node may reject a large body before it has read all of it.
        let sent = stream.write_all(body);
        Self { stream, sent }
    }

    pub(crate) fn status(self) -> u16 {
        self.response().0
    }

    /// The status and the body.
    pub(crate) fn response(self) -> (u16, String) {
        self.try_response().unwrap_or_else(|why| panic!("{why}"))
    }

    /// Fails if the node has ended before it has responded.
    pub(crate) fn try_response(self) -> Result<(u16, String), String> {
        let Self { mut stream, sent } = self;
        let mut answer = Vec::new();
        let read = stream.read_to_end(&mut answer);
        let answer = String::from_utf8_lossy(&answer).into_owned();
        let status = answer.split(' ').nth(1).and_then(|s| s.parse().ok());
        let status = status.ok_or_else(|| format!("no answer ({sent:?}, {read:?}): {answer:?}"))?;
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        Ok((status, body.to_owned()))
    }
}

/// As `http_with`, for a response that must be JSON.
pub(crate) fn http_json(
    port: u16,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &str,
) -> (u16, Value) {
    let (status, text) = http_with(port, method, path, headers, body.as_bytes());
    (status, parse_json(&text))
}

/// Sends JSON, or no body for `null`, and returns the status and the JSON of the response.
pub(crate) fn call_json(port: u16, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    http_json(port, method, path, &[], &body)
}

/// The JSON of the response to a `GET`, whatever its status.
pub(crate) fn get_json(port: u16, path: &str) -> Value {
    http_json(port, "GET", path, &[], "").1
}

/// Opens a connection and sends these bytes.
pub(crate) fn send_raw(port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.write_all(bytes).expect("the node reads");
    stream
}

/// Sends a request that closes its connection, and returns the head and body of the response.
pub(crate) fn exchange(port: u16, request: &str) -> (String, String) {
    let mut answer = String::new();
    send_raw(port, request.as_bytes()).read_to_string(&mut answer).expect("the node answers");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.to_owned(), body.to_owned())
}

/// The head and body of the response to a `GET`.
pub(crate) fn get_raw(port: u16, path: &str) -> (String, String) {
    exchange(port, &format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"))
}

/// Repeats a request until its status is 200.
pub(crate) fn until_ok(what: &str, port: u16, method: &str, path: &str, body: &[u8]) {
    eventually(what, || (http(port, method, path, body).0 == 200).then_some(()));
}

/// Writes `value` to `count` keys, `k0`, `k1` and so on. Every write must succeed.
pub(crate) fn put_keys(port: u16, count: u32, value: &[u8]) {
    for key in 0..count {
        let (status, body) = http(port, "PUT", &format!("/v1/kv/k{key}"), value);
        assert_eq!(status, 200, "{body}");
    }
}

/// The value of a metric, zero if it is not there yet.
pub(crate) fn metric(port: u16, name: &str) -> u64 {
    let (_, text) = http(port, "GET", "/metrics", b"");
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.map_or(0, |value| value.trim().parse().expect("a number"))
}

/// Waits until a node counts at most `open` connections beside this scrape. It notices a close only after a while, and
/// a process that another test is starting may hold a copy of the socket.
pub(crate) fn wait_for_connections(port: u16, open: u64) {
    eventually("closed connections no longer count", || {
        (1..=open + 1).contains(&metric(port, "holdfast_http_connections")).then_some(())
    });
}
