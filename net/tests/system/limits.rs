//! A node stays within its documented memory when all limits are reached together.

use crate::common::{http, memory_mib, single};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The connection budget of the test, how much of it watchers may take, and the largest request in bytes.
const CONNECTIONS: usize = 512;
const WATCHERS: usize = CONNECTIONS - 2 * (CONNECTIONS / 8);
const REQUEST_MAX: usize = 1 << 20;
/// Memory that clients may cost a node, in MiB.
const CLIENTS_MAX: u64 = 256;

fn send(port: u16, request: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a time");
    // A node may reject a request before it has read all of it.
    match stream.write_all(request) {
        Ok(()) => stream,
        Err(_) => stream,
    }
}

/// Reads the status from the start of a response.
fn status(stream: &mut TcpStream) -> u16 {
    let mut head = [0; 12];
    stream.read_exact(&mut head).expect("an answer");
    let text = String::from_utf8_lossy(&head).into_owned();
    text.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
}

/// The largest batch, without its last byte.
fn unfinished() -> Vec<u8> {
    let head = format!(
        "POST /v1/batch HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {REQUEST_MAX}\r\n\r\n"
    );
    let mut request = head.into_bytes();
    request.resize(request.len() + REQUEST_MAX - 1, b' ');
    request
}

#[test]
fn peak_load_stays_within_documented_memory_and_excess_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &[&format!("--http-connections={CONNECTIONS}")]);
    let idle = memory_mib(node.pid(), "VmHWM");

    let watch = || send(port, b"GET /v1/watch HTTP/1.1\r\nhost: localhost\r\n\r\n");
    let mut watchers: Vec<_> = (0..WATCHERS).map(|_| watch()).collect();
    assert!(watchers.iter_mut().all(|watcher| status(watcher) == 200));
    let begun = Instant::now();
    assert_eq!(status(&mut watch()), 429, "a watcher too many");
    let watcher = begun.elapsed();

    let request = unfinished();
    let senders: Vec<_> = (WATCHERS..CONNECTIONS - 8).map(|_| send(port, &request)).collect();
    let begun = Instant::now();
    let large = format!(
        "POST /v1/batch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n",
        REQUEST_MAX + 1
    );
    assert_eq!(status(&mut send(port, large.as_bytes())), 413, "a request too large");
    let larger = begun.elapsed();
    let value = vec![b'x'; 64 << 10];
    for n in 0..64 {
        // Every watcher receives each write.
        assert_eq!(http(port, "PUT", &format!("/v1/kv/{n}"), &value).0, 200);
    }
    let busy = memory_mib(node.pid(), "VmHWM");
    println!(
        "idle {idle} MiB; {WATCHERS} watchers and {} unfinished requests of 1 MiB: {busy} MiB; \
         refused after {watcher:?} (watcher), {larger:?} (size)",
        senders.len()
    );
    assert!(busy - idle <= CLIENTS_MAX, "{idle} MiB, then {busy} MiB");
}
