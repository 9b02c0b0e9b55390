//! The calls that a node must serve at its limits.

use crate::common::etcd_client::*;
use crate::common::{PATIENCE, TcpStream, eventually, holdfast};
use holdfast_env::clock;
use std::io::{Read, Write};

/// The status after which etcd's Go client tries another member.
pub(crate) const FULL: &str = "14 this node has reached its";

/// Repeats a call while the node ends it as a brief one, which happens if the machine is slow.
pub(crate) async fn patiently(attempt: impl AsyncFn() -> Result<Pb, String>) -> Pb {
    let until = clock::instant() + PATIENCE;
    loop {
        match attempt().await {
            Ok(response) => return response,
            Err(why) => assert!(why.starts_with(FULL) && clock::instant() < until, "{why}"),
        }
    }
}

/// Asserts that no limit rejects a request. On a slow machine it may time out, or the node may close its extra connection.
pub(crate) fn succeeds(port: u16, method: &str, path: &str, body: &str) {
    let head = format!("host: localhost\r\nconnection: close\r\ncontent-length: {}", body.len());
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

pub(crate) async fn serves_probes_status_and_renewals(port: u16, lease: i64) {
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

/// Returns the TTL.
pub(crate) async fn renew(client: &Grpc, lease: i64) -> i64 {
    client.ok("Lease/LeaseKeepAlive", number(lease)).await.int(lease::TTL)
}
