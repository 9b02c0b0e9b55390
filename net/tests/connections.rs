//! All protocols share one connection budget, which leaves room for probes, status and renewals.

use crate::common::{
    PATIENCE, Process, eventually, holdfast, http, metric, send_raw, single_after,
    wait_for_connections,
};
use crate::etcd_client::*;
use crate::history::enable;
use crate::http2::small;
use crate::watch_faults::{Sse, write};
use futures_util::future::select_all;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

/// The status after which etcd's Go client tries another member.
const FULL: &str = "14 this node has reached its";

/// A node with the default settings, after `ulimit` with these arguments.
fn limited(data: &Path, ulimit: &str) -> (Process, u16) {
    single_after(&format!("ulimit {ulimit}; "), data, &[])
}

/// Repeats a call while the node ends it as a brief one, which happens if the machine is slow.
async fn patiently(attempt: impl AsyncFn() -> Result<Pb, String>) -> Pb {
    let until = Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Ok(response) => return response,
            Err(why) => assert!(why.starts_with(FULL) && Instant::now() < until, "{why}"),
        }
    }
}

/// Asserts that no limit rejects a request. On a slow machine it may time out, or the node may close its extra connection.
fn succeeds(port: u16, method: &str, path: &str, body: &str) {
    let head = format!("host: x\r\nconnection: close\r\ncontent-length: {}", body.len());
    let request = format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}");
    eventually(path, || {
        let mut response = String::new();
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        let read = stream
            .write_all(request.as_bytes())
            .and_then(|()| stream.read_to_string(&mut response));
        assert!(!response.contains("has reached its"), "{path}: {response}");
        let status = response.split(' ').nth(1)?;
        assert!(["200", "503", "504"].contains(&status), "{path}: {response} ({read:?})");
        (status == "200").then_some(())
    });
}

async fn serves_probes_status_and_renewals(port: u16, lease: i64) {
    for path in ["/livez", "/readyz", "/health", "/metrics", "/v1/status"] {
        succeeds(port, "GET", path, "");
    }
    let status =
        holdfast(&["status", "--timeout", "60", "--endpoint", &format!("127.0.0.1:{port}")]);
    assert!(status.status.success(), "{status:?}");
    let renew =
        async || Grpc::connect(port).await.call("Lease/LeaseKeepAlive", number(lease)).await;
    assert_eq!(patiently(renew).await.int(lease::TTL), 600);
    let renewal = r#"{"then": [{"renew": {"key": "lock", "ttl_ms": 5000}}]}"#;
    succeeds(port, "POST", "/v1/txn", renewal);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn waiting_calls_of_every_kind_share_one_part_of_the_budget() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = small(dir.path());
    enable(port);
    eventually("a stream", || (http(port, "PUT", "/v1/streams/s", b"{}").0 < 500).then_some(()));
    wait_for_connections(port, 0);
    let client = Grpc::connect(port).await;
    let lease = client.lease().await;
    client.ok("Lock/Lock", pb("held").with_int(lock::LEASE, lease)).await;
    let _etcd = (client.watch(pb("a")).await, client.watch(pb("b")).await);
    let _observer = Grpc::connect(port).await.open("Election/Observe", pb("e").framed()).await;
    let mut native: Vec<_> = (0..4).map(|_| Sse::watch(port, "", &[])).collect();

    for path in ["/v1/watch", "/v1/streams/s/events?wait_ms=50000"] {
        // A closed connection may keep its place for a moment.
        let status = || Some(Sse::get(port, path, &[]).status()).filter(|status| *status != 503);
        assert_eq!(eventually(path, status), 429, "{path}");
    }
    // An extra connection would be closed after a few seconds.
    wait_for_connections(port, 6);
    let late = Grpc::connect(port).await;
    let (requests, mut renewals) = late.duplex("Lease/LeaseKeepAlive").await;
    requests.send(number(lease).framed()).await.expect("an open stream");
    assert_eq!(renewals.next().await.int(lease::TTL), 600);
    let watching = watch::CREATE.of(pb("a"));
    for (method, request) in
        [("Watch/Watch", watching), ("Election/Observe", pb("e")), ("Lock/Lock", pb("held"))]
    {
        let error = late.error(method, request).await;
        assert!(error.starts_with(FULL), "{method}: {error}");
    }
    patiently(async || late.call("Lock/Lock", pb("free").with_int(lock::LEASE, lease)).await).await;
    serves_probes_status_and_renewals(port, lease).await;
    write(port, "PUT", "/v1/kv/a", b"");
    assert!(metric(port, "holdfast_http_refused_total{reason=\"connections\"}") >= 4);
    assert_eq!(metric(port, "holdfast_watchers"), 4);

    // The margin for keep-alive streams is taken too, so another one must not keep its connection.
    let (_requests, mut brief) = Grpc::connect(port).await.duplex("Lease/LeaseKeepAlive").await;
    assert!(brief.end().await.starts_with(FULL));
    native.pop();
    Sse::watch(port, "", &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_at_its_file_limit_keeps_room_for_probes_renewals_and_its_own_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = limited(dir.path(), "-n 280");
    enable(port);
    let lease = Grpc::connect(port).await.lease().await;
    let mut unfinished = Vec::new();
    eventually("no connection can be evicted", || {
        unfinished.push(send_raw(port, b"GET /livez HTTP/1.1\r\n"));
        (http(port, "GET", "/v1/kv/a", b"").0 == 503).then_some(())
    });
    // These fill the extra connections.
    unfinished.extend((0..100).map(|n| send_raw(port, &b"GET /"[..n % 2 * 5])));
    serves_probes_status_and_renewals(port, lease).await;
    Grpc::connect(port).await.put("a", "").await;
    assert!(metric(port, "process_open_fds") < 150);
    assert!(!node.text().contains("Too many open files"), "{}", node.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn health_watches_and_short_calls_have_limits_of_their_own() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = small(dir.path());
    enable(port);
    let client = Grpc::connect(port).await;
    let mut health = client.open("Health/Watch", Pb::default().framed()).await;
    health.next().await;
    assert!(client.error("Health/Watch", Pb::default()).await.starts_with(FULL));
    client.watch(pb("a")).await;

    // Each of these logins waits for its request.
    let login = |_| {
        let client = client.clone();
        tokio::spawn(async move {
            let (_requests, mut responses) = client.duplex("Auth/Authenticate").await;
            responses.end().await
        })
    };
    let first = select_all((0..9).map(login)).await.0.expect("no panic");
    assert_eq!(first, "14 there is no connection available", "the Go client tries another member");
    client.put("a", "").await;
}

#[test]
fn the_default_budget_is_not_held_back_by_the_soft_file_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = limited(dir.path(), "-S -n 200");
    let watchers: Vec<_> = (0..300).map(|_| Sse::get(port, "/v1/watch", &[])).collect();
    assert_eq!(watchers.iter().filter(|watcher| watcher.status() == 200).count(), 300);
}
