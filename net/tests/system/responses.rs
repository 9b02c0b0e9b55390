//! Clients that do not read their responses cost bounded memory and do not affect other clients.

use crate::common::watches::{Sse, write};
use crate::common::{Process, eventually, http, memory_mib, single};
use holdfast_client::protocol::{Greeting, Identity, Outgoing, Query, Request, RequestBody};
use holdfast_client::{Client, Level};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// The budget of 64 MiB, and room for responses that are being built and for the allocator.
const GROWTH_MAX_MIB: u64 = 200;

/// The anonymous memory of a process in MiB. This leaves out the mapped log.
fn memory(node: &Process) -> u64 {
    memory_mib(node.pid(), "RssAnon")
}

/// Writes 15 values of 60 kB in one entry.
fn put_large(port: u16, prefix: &str) -> u64 {
    let put = |n| json!({ "put": { "key": format!("{prefix}{n}"), "value": "v".repeat(60_000) } });
    let body = json!({ "then": (0..15).map(put).collect::<Vec<_>>() });
    write(port, "POST", "/v1/txn", body.to_string().as_bytes())
}

#[test]
fn stalled_watchers_hold_little_memory_delay_nobody_and_miss_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &["--memory-budget=1GiB"]);
    let mut healthy = Sse::watch(port, "prefix=small", &[]);
    let mut stalled: Vec<_> = (0..80).map(|_| Sse::watch(port, "prefix=large", &[])).collect();
    let before = memory(&node);
    let written: Vec<_> = (0..8).map(|_| put_large(port, "large")).collect();
    let index = write(port, "PUT", "/v1/kv/small", b"1");
    assert_eq!(healthy.news().data["index"], index);
    let grown = memory(&node).saturating_sub(before);
    assert!(grown < 100, "grew by {grown} MiB");
    for index in written {
        let event = stalled[0].news().data;
        assert_eq!(event["index"], index);
        assert_eq!(event["changes"].as_array().map(Vec::len), Some(15));
    }
}

#[test]
fn stalled_readers_of_a_stream_share_one_budget_and_yield_it_to_a_healthy_one() {
    const EVENTS: &str = "/v1/streams/s/events";
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &["--memory-budget=1GiB"]);
    write(port, "PUT", "/v1/streams/s", b"{}");
    let events = json!({ "events": vec![json!({ "value_hex": "00".repeat(64_000) }); 4] });
    (0..4).for_each(|_| _ = write(port, "POST", EVENTS, events.to_string().as_bytes()));
    let before = memory(&node);
    let stalled: Vec<_> = (0..64).map(|_| Sse::get(port, EVENTS, &[])).collect();
    let grown = memory(&node).saturating_sub(before);
    assert!(grown < GROWTH_MAX_MIB, "grew by {grown} MiB");
    assert!(stalled.iter().all(|reader| [200, 429].contains(&reader.status())));

    let read = |query: &str| -> Value {
        let path = format!("{EVENTS}?{query}");
        let read = || Some(http(port, "GET", &path, b"")).filter(|(status, _)| *status != 429);
        serde_json::from_str(&eventually("a page", read).1).expect("JSON")
    };
    let first = read("");
    let history = first["history"].as_str().expect("a history");
    let second = read(&format!("after={}&history={history}", first["through"]));
    let count = |page: &Value| page["events"].as_array().expect("events").len();
    assert_eq!((count(&first), count(&second)), (10, 6), "a page ends at 4 MiB of JSON");
    assert_eq!(read("history=0123456789abcdef")["code"], "history_changed");
}

/// Requests many large lists over the binary protocol, and reads only the start of the first response.
fn stalled_binary_reader(port: u16) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    let (name, build) = (String::new(), String::new());
    let hello = Greeting::Hello { speaks: 1, name, build, more: Vec::new() };
    stream.write_all(&hello.frame(Identity::default()).expect("a frame")).expect("sent");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let mut greeting = vec![0; 4096];
    let length = stream.read(&mut greeting).expect("a greeting");
    let mut greeting = &greeting[..length];
    let read = holdfast_client::protocol::read_frame(&mut greeting, 4096);
    let (frame, _) = runtime.expect("a runtime").block_on(read).expect("a frame");
    let mut outgoing = Outgoing::new(Identity { cluster: frame.cluster, ..Identity::default() });
    for id in 0..4 {
        let query = Query::Keys { prefix: "k".into(), after: None, limit: 1000 };
        let request = Request { id, within_ms: 0, request: RequestBody::Read(Level::Local, query) };
        outgoing.request(&request).expect("small");
    }
    stream.write_all(&outgoing.take(bytes::BytesMut::new())).expect("sent");
    // More than the notice of the leader, and less than four rejections.
    stream.read_exact(&mut [0; 300]).expect("a response");
    stream
}

#[test]
fn stalled_readers_of_the_binary_protocol_share_the_budget() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &["--memory-budget=1GiB"]);
    (0..5).for_each(|n| _ = put_large(port, &format!("k{n}-")));
    let before = memory(&node);
    let _stalled: Vec<_> = (0..80).map(|_| stalled_binary_reader(port)).collect();
    let grown = memory(&node).saturating_sub(before);
    assert!(grown < GROWTH_MAX_MIB, "grew by {grown} MiB");
    let keys = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::new([format!("127.0.0.1:{port}")]).expect("an endpoint");
        client.keys("k", None, 60, Level::Local).await
    });
    assert_eq!(keys.expect("a healthy reader is served").len(), 60);
}
