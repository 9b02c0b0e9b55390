//! The connection budget under the open file limit.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::probes::serves_probes_status_and_renewals;
use crate::common::watches::Sse;
use crate::common::{Process, eventually, http, metric, send_raw, single_after};
use std::path::Path;

/// A node with the default settings, after `ulimit` with these arguments.
fn limited(data: &Path, ulimit: &str) -> (Process, u16) {
    single_after(&format!("ulimit {ulimit}; "), data, &[])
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

#[test]
fn the_default_budget_is_not_held_back_by_the_soft_file_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = limited(dir.path(), "-S -n 200");
    let watchers: Vec<_> = (0..300).map(|_| Sse::get(port, "/v1/watch", &[])).collect();
    assert_eq!(watchers.iter().filter(|watcher| watcher.status() == 200).count(), 300);
}
