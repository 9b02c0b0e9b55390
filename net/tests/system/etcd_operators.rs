//! etcd's defragmentation and metrics, which involve real files and the real process.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::status::{labelled, samples};
use crate::common::watches::write;
use crate::common::{Cluster, Dev, eventually, http, metric};

#[tokio::test]
async fn defragment_replaces_the_store_file_of_an_idle_node_and_changes_no_key() {
    use std::os::unix::fs::MetadataExt;
    let (dir, dev) = Dev::temporary(1, &[]);
    let client = Grpc::connect(dev.http).await;
    // The copy takes more than one step.
    let mut revision = 0;
    for key in 0..6 {
        let put = pb(format!("k{key}")).with(put::VALUE, vec![key; 1 << 20]);
        revision = client.retried("KV/Put", put).await.revision();
    }
    let records = client.ok("KV/Range", everything()).await.all(range::KVS);
    let file = || std::fs::metadata(dir.path().join("n1/store/meta.redb")).expect("a store").ino();
    let before = file();
    assert_eq!(client.ok("Maintenance/Defragment", Pb::default()).await.revision(), revision);
    assert_ne!(file(), before);
    assert!(client.ok("KV/Range", everything()).await.all(range::KVS) == records);
}

#[tokio::test]
async fn every_etcd_metric_of_the_manual_is_exported_and_calls_are_counted_by_status() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let port = trio.port;
    enable(port);
    let leads = || http(port, "POST", "/v1/members/n1/lead?timeout_ms=2000", b"").0 == 200;
    let rtt = || labelled(port, "etcd_network_peer_round_trip_time_seconds_count", "To=");
    eventually("a round trip", || (leads() && rtt() > Some(0)).then_some(()));
    write(port, "PUT", "/v1/kv/a", b"");

    let client = Grpc::connect(port).await;
    client.ok("KV/Range", pb("a").with_int(range::SERIALIZABLE, 1)).await;
    client.error("KV/Range", Pb::default()).await;
    client.error("Lease/LeaseKeepAlive", Pb(vec![0xff])).await;
    drop(client.watch(pb("a")).await);
    for (code, method) in [
        ("OK", "Range"),
        ("InvalidArgument", "Range"),
        ("InvalidArgument", "LeaseKeepAlive"),
        ("Canceled", "Watch\",grpc_service=\"etcdserverpb.Watch"),
    ] {
        let labels = format!("grpc_code=\"{code}\",grpc_method=\"{method}\"");
        eventually(&labels, || {
            labelled(port, "grpc_server_handled_total", &labels).filter(|n| *n == 1)
        });
    }
    assert_eq!(labelled(port, "grpc_server_handling_seconds_count", "\"Range\""), Some(2));
    assert!(metric(port, "process_resident_memory_bytes") > 1 << 20);
    assert!(metric(port, "etcd_server_leader_changes_seen_total") > 0);
    assert!(metric(port, "etcd_disk_wal_fsync_duration_seconds_count") > 0);

    let manual = include_str!("../../../book/src/reference/metrics.md");
    let rows = manual.lines().filter_map(|line| line.strip_prefix("| `")?.split(['`', '{']).next());
    let is_standard =
        |name: &&str| ["etcd_", "grpc_", "process_"].iter().any(|it| name.starts_with(it));
    let mut listed: Vec<_> = rows.filter(is_standard).collect();
    listed.sort_unstable();
    eventually("the manual lists exactly what is exported", || {
        let text = http(port, "GET", "/metrics", b"").1;
        let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        let mut exported: Vec<_> = names.filter(is_standard).collect();
        exported.sort_unstable();
        (exported == listed).then_some(())
    });

    let failures = || {
        let all = samples(&http(port, "GET", "/metrics", b"").1).into_iter();
        let failures = all.filter(|(name, _)| name.starts_with("etcd_network_peer_sent_failures"));
        failures.map(|(_, count)| count).sum::<u64>()
    };
    let before = failures();
    trio.kill(2);
    eventually("sends to the dead member fail", || (leads() && failures() > before).then_some(()));
}
