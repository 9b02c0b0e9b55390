//! Requests as bytes, and responses with their headers.

use crate::common;
use crate::common::TcpStream;
use std::fmt::Write as _;
use std::io::{Read, Write};

/// A response: status, lower-case headers and body.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

/// Sends the whole request before it reads the response, as simple clients do.
pub(crate) fn raw(port: u16, request: &[u8]) -> Answer {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(common::PATIENCE)).expect("a time");
    stream.write_all(request).expect("the node reads on, whatever it has answered");
    read(&mut stream)
}

/// Reads to the end of the connection.
pub(crate) fn read(stream: &mut TcpStream) -> Answer {
    let mut text = Vec::new();
    stream.read_to_end(&mut text).expect("the connection is closed in order");
    let text = String::from_utf8_lossy(&text).into_owned();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {text:?}"));
    let status = head.split(' ').nth(1).and_then(|s| s.parse().ok()).expect("a status");
    Answer { status, head: head.to_lowercase(), body: body.to_owned() }
}

/// A request with these header lines.
pub(crate) fn with(port: u16, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
    let mut text = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n");
    headers.iter().for_each(|line| write!(text, "{line}\r\n").expect("a string"));
    write!(text, "content-length: {}\r\n\r\n{body}", body.len()).expect("a string");
    raw(port, text.as_bytes())
}
