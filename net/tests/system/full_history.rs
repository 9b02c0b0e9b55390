//! With history on, a node whose store cannot grow still serves reads, renewals and expiry.

use crate::common::etcd_client::*;
use crate::common::history::{enable, parsed};
use crate::common::probes::renew;
use crate::common::{PATIENCE, SMALL_DISK, eventually, http, single_after, stays_full};
use serde_json::{Value, json};
use std::time::Instant;

const FLAGS: &[&str] = &["--segment-bytes", "1835008"];

fn read(port: u16, key: &str) -> u16 {
    http(port, "GET", &format!("/v1/kv/{key}?level=linearizable"), b"").0
}

fn transact(port: u16, operations: impl Iterator<Item = Value>) {
    let body = json!({ "then": Vec::from_iter(operations) }).to_string();
    assert_eq!(parsed(http(port, "POST", "/v1/txn", body.as_bytes()))["branch"], "then");
}

async fn leased_key(client: &Grpc, key: &str, ttl: i64) -> i64 {
    let lease = client.ok("Lease/LeaseGrant", number(ttl)).await.int(lease::ID);
    client.ok("KV/Put", pb(key).with_int(put::LEASE, lease)).await;
    lease
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_and_ttls_are_renewed_and_end_on_a_full_disk_and_after_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single_after(SMALL_DISK, dir.path(), FLAGS);
    enable(port);
    let client = Grpc::connect(port).await;
    let keys = || (0..60).map(|n| format!("ttl{n}"));
    transact(port, keys().map(|key| json!({"put": {"key": key, "value": "v", "ttl_ms": 600_000}})));
    let alive = leased_key(&client, "alive", 600).await;
    let dead = leased_key(&client, "dead", 8).await;
    let fill = || http(port, "PUT", "/v1/kv/fill", &[b'x'; 64 << 10]).0;
    let mut status = 200;
    let until = Instant::now() + PATIENCE;
    while status == 200 || status == 507 && !stays_full(port) {
        assert!(Instant::now() < until, "the store never filled: {}", node.text());
        assert_eq!(renew(&client, dead).await, 8);
        status = fill();
    }
    assert_eq!(status, 507, "{}", node.text());

    transact(port, keys().map(|key| json!({ "renew": { "key": key, "ttl_ms": 500 } })));
    eventually("the keys expire", || keys().all(|key| read(port, &key) == 404).then_some(()));
    eventually("the lease expires", || (read(port, "dead") == 404).then_some(()));
    assert_eq!((renew(&client, dead).await, renew(&client, alive).await), (0, 600));
    assert_eq!(fill(), 507, "the disk is still full");

    drop(node);
    let (node, port) = single_after(SMALL_DISK, dir.path(), FLAGS);
    let client = Grpc::connect(port).await;
    assert_eq!(["alive", "dead"].map(|key| read(port, key)), [200, 404], "{}", node.text());
    assert_eq!(renew(&client, alive).await, 600);
    let revision = client.ok("Lease/LeaseRevoke", number(alive)).await.revision();
    assert_eq!(read(port, "alive"), 404);
    client.ok("KV/Compact", number(revision)).await;
}

#[tokio::test]
async fn a_write_that_is_larger_than_the_store_can_grow_blocks_no_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single_after(SMALL_DISK, dir.path(), FLAGS);
    enable(port);
    let client = Grpc::connect(port).await;
    let lease = leased_key(&client, "precious", 600).await;
    let until = Instant::now() + PATIENCE;
    let rejection = loop {
        match client.call("KV/Put", pb("large").with(put::VALUE, vec![7; 1 << 20])).await {
            // A large write can time out on a busy disk.
            Err(why) if !why.starts_with("14 ") => break why,
            _ => assert!(Instant::now() < until, "the store never filled: {}", node.text()),
        }
    };
    assert!(rejection.starts_with("8 "), "it is rejected for lack of space: {rejection}");
    assert_eq!(read(port, "precious"), 200, "{}", node.text());
    assert_eq!(renew(&client, lease).await, 600);
}
