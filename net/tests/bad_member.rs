//! A member that cannot serve makes its clients move to another, with their leases, locks and watches.

use crate::common::etcd_client::*;
use crate::common::history::{cli, enable};
use crate::common::watches::{lines, write};
use crate::common::{Cluster, Testbed, binary, done, eventually, http, lone, metric, single};
use holdfast_env as env;

const NO_LEADER: &str = "14 etcdserver: no leader";
const LOST_CONTACT: &str = "14 this node has lost contact";
/// Longer than any test waits, so that a call which ends has not merely timed out.
const NO_TIMEOUT: &str = "--write-timeout-ms=300000";

#[test]
fn a_member_that_loses_contact_ends_streams_renewals_and_waiting_locks() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        // The stream timeout follows the election timeout, and must not expire early.
        let mut trio = Cluster::of_three(dir.path(), &["--election-max-ms=3000", NO_TIMEOUT]);
        let port = trio.port;
        enable(port);
        let client = Grpc::connect(port).await;
        let strict = client.with("hasleader", "true");
        let index = write(port, "PUT", "/v1/kv/worker?ttl_ms=600000", b"");
        client.ok("Lock/Lock", pb("l").with_int(lock::LEASE, client.lease().await)).await;
        let (waiter, lock) = (client.clone(), pb("l").with_int(lock::LEASE, client.lease().await));
        let waiter = env::spawn(async move { waiter.error("Lock/Lock", lock).await });
        client.until_count(3).await;
        let mut observer = strict.open("Election/Observe", pb("l").framed()).await;
        observer.next().await;
        let mut watch = client.watch(pb("a")).await;
        let (_idle_requests, mut idle) = strict.duplex("Lease/LeaseKeepAlive").await;
        let (requests, mut renewals) = client.duplex("Lease/LeaseKeepAlive").await;
        let lease = client.lease().await;

        (1..3).for_each(|node| trio.kill(node));
        requests.send(number(lease).framed()).await.expect("an open stream");
        let renew = || {
            let request = format!("PUT /v1/kv/worker?ttl_ms=5000&renew={index}");
            let status = lines(port, &request, "").next().expect("a response");
            assert!(status.contains("503"), "{status}");
        };
        renew();
        for end in [renewals.end().await, watch.end().await, waiter.await.expect("no panic")] {
            assert!(end.starts_with(LOST_CONTACT), "{end}");
        }
        assert_eq!([idle.end().await, observer.end().await], [NO_LEADER; 2]);

        // A client that reconnects to this member is rejected too.
        renew();
        let end = client.error("Lease/LeaseKeepAlive", number(lease)).await;
        assert!(end.starts_with(LOST_CONTACT), "{end}");
        assert_eq!(strict.error("Watch/Watch", watch::CREATE.of(pb("a"))).await, NO_LEADER);
        let end = client.error("KV/Range", pb("a")).await;
        assert!(end.starts_with(LOST_CONTACT), "{end}");
        assert_eq!(client.error("KV/Put", pb("a")).await, "14 there is no connection available");
    });
}

#[test]
fn a_watch_that_requires_a_leader_waits_for_a_restarted_member_to_find_one() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        enable(trio.port);
        trio.stop(2);
        trio.stop(1);
        trio.stop(0);
        trio.start(0, binary(), &["--election-max-ms=20000", NO_TIMEOUT]);
        eventually("n1 listens", || trio.local_status(0));
        let strict = Grpc::connect(trio.port).await.with("hasleader", "true");
        let end = strict
            .with("grpc-timeout", "100m")
            .error("Watch/Watch", watch::CREATE.of(pb("a")))
            .await;
        assert!(end.starts_with("14 ") && end != NO_LEADER, "the Go client would give up: {end}");

        (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
        trio.all_ready();
        strict.watch(pb("a")).await;
    });
}

#[test]
fn a_quiet_watcher_resumes_after_automatic_compaction_and_a_crash() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (node, port) = single(dir.path(), &["--segment-bytes=65536"]);
        enable(port);
        done(&cli(port, &["cluster", "rules", "--keep-history", "1s"]));
        let client = Grpc::connect(port).await;
        let first = client.put("busy", "1").await;
        let last = client.put("busy", "2").await;
        let floor = || metric(port, "holdfast_history_floor").cast_signed();
        eventually("the history is compacted", || (floor() == last).then_some(()));
        drop(node);

        let (_node, port) = lone(dir.path());
        let quiet = pb("quiet").with_int(create::START_REVISION, first);
        let mut watch = Grpc::connect(port).await.watch(quiet).await;
        assert_eq!(http(port, "PUT", "/v1/kv/quiet", b"news").0, 200);
        assert_eq!(watch.next().await.get(watch::EVENTS).get(event::KV).text(kv::VALUE), "news");
    });
}
