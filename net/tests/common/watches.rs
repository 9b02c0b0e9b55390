//! Streamed responses, and the writes that they report.

use crate::common::etcd_client::*;
use crate::common::{PATIENCE, TcpStream, eventually, http};
use futures_util::FutureExt;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};

/// The lines of a streamed HTTP/1.1 response.
pub(crate) fn lines(port: u16, request: &str, body: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("an open socket");
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .expect("sent");
    BufReader::new(stream).lines().map(|line| line.expect("a line"))
}

/// The response to a `GET`, read as server-sent events.
pub(crate) struct Sse {
    pub(crate) head: String,
    pub(crate) body: BufReader<TcpStream>,
}

#[derive(Debug, Default)]
pub(crate) struct Event {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) data: Value,
}

impl Sse {
    /// Uses HTTP/1.0, whose responses are not chunked.
    pub(crate) fn get(port: u16, path: &str, headers: &[&str]) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
        let request = format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).expect("the node reads");
        let (mut head, mut body) = (String::new(), BufReader::new(stream));
        while body.read_line(&mut head).expect("a response") > 2 {}
        Self { head, body }
    }

    /// Opens a watch, and retries until the node accepts it.
    pub(crate) fn watch(port: u16, query: &str, headers: &[&str]) -> Self {
        let open = || Self::get(port, &format!("/v1/watch?{query}"), headers);
        eventually("the watch is accepted", || Some(open()).filter(|sse| sse.status() == 200))
    }

    pub(crate) fn status(&self) -> u16 {
        self.head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }

    pub(crate) fn event(&mut self) -> Event {
        let mut event = Event::default();
        for line in self.body.by_ref().lines() {
            match line.expect("the watch continues").split_once(": ") {
                Some(("event", name)) => name.clone_into(&mut event.name),
                Some(("id", id)) => id.clone_into(&mut event.id),
                Some((_, data)) => event.data = serde_json::from_str(data).expect("JSON"),
                None => return event,
            }
        }
        panic!("the watch ended without a reason");
    }

    /// The next event other than `progress`.
    pub(crate) fn news(&mut self) -> Event {
        eventually("an event", || Some(self.event()).filter(|event| event.name != "progress"))
    }
}

/// Sends a write until it succeeds, and returns its index.
pub(crate) fn write(port: u16, method: &str, path: &str, body: &[u8]) -> u64 {
    let sent = || Some(http(port, method, path, body)).filter(|(status, _)| *status < 300);
    let response: Value = serde_json::from_str(&eventually(path, sent).1).expect("JSON");
    response["index"].as_u64().expect("an index")
}

pub(crate) fn put(port: u16, key: &str) -> u64 {
    write(port, "PUT", &format!("/v1/kv/{key}"), b"1")
}
