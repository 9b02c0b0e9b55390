//! A lease on a full disk.

use crate::common::{SMALL_DISK, eventually, http, single_after, stays_full};
use serde_json::{Value, json};

#[test]
fn a_broker_renews_its_lease_on_a_full_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single_after(SMALL_DISK, dir.path(), &["--segment-bytes", "262144"]);
    let registration = br#"{"instance":"a","address":"b","lease_ms":600000}"#;
    let (status, lease) = http(port, "PUT", "/v1/brokers/n1", registration);
    assert_eq!(status, 201, "{lease}");
    let lease: Value = serde_json::from_str(&lease).expect("JSON");
    let mut written = 0;
    let mut put = || {
        written += 1;
        http(port, "PUT", &format!("/v1/kv/k{written}?timeout_ms=3000"), &[b'x'; 20_000]).0
    };
    eventually("the disk is full", || (put() == 507 && stays_full(port)).then_some(()));
    let heartbeat = json!({ "instance": "a", "fence": lease["fence"] }).to_string();
    for _ in 0..10 {
        let renewed = http(port, "POST", "/v1/brokers/n1/heartbeat", heartbeat.as_bytes());
        assert_eq!(renewed.0, 200, "{}\n{}", renewed.1, node.text());
    }
    assert_eq!(put(), 507, "the disk is still full");
}
