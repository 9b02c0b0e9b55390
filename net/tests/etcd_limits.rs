//! The limits of etcd's API, and malformed requests.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::nodes::small;
use crate::common::watches::lines;
use crate::common::{Dev, Testbed, http, kill};
use futures_util::future::join_all;
use holdfast_env as env;
use holdfast_fsm::mvcc::{DEPTH_MAX, KEY_MAX, REQUEST_BYTES_MAX};
use rustix::process::Signal;

#[test]
fn requests_are_served_up_to_their_limits() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let value = vec![7; REQUEST_BYTES_MAX - 1];
        join_all(["a", "b", "c", "d"].map(|key| client.put(key, &value))).await;
        let records = client.ok("KV/Range", everything()).await.all(range::KVS);
        assert!(records.len() == 4 && records.iter().all(|it| it.get(kv::VALUE).0 == value));
        for length in [REQUEST_BYTES_MAX, 8 << 20] {
            let error = client.error("KV/Put", pb("a").with(put::VALUE, vec![7; length])).await;
            assert_eq!(error, "3 etcdserver: request is too large");
        }
        client.put(&"k".repeat(KEY_MAX), "").await;
        assert!(client.error("KV/Put", pb("k".repeat(KEY_MAX + 1))).await.contains("at most 4096"));

        let wrap = |txn, _| txn::SUCCESS.of(op::TXN.of(txn));
        let nested = |levels| (1..levels).fold(txn::SUCCESS.of(op::RANGE.of(pb("none"))), wrap);
        client.ok("KV/Txn", nested(DEPTH_MAX)).await;
        for txn in [nested(DEPTH_MAX + 1), nested(5000), Pb([0x12, 0].repeat(1 << 20))] {
            assert_eq!(
                client.error("KV/Txn", txn).await,
                "3 etcdserver: too many operations in txn request"
            );
        }
    });
}

#[test]
fn malformed_requests_change_nothing_and_keep_the_connection() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let put = pb("a").framed();
        for body in [Vec::new(), put.repeat(2)] {
            assert!(client.open("KV/Put", body).await.end().await.starts_with("3 "));
        }
        for method in
            ["KV/Put", "KV/Txn", "Watch/Watch", "Lease/LeaseKeepAlive", "Auth/Authenticate"]
        {
            for (body, expected) in [
                (&put[..6], "3 the request is malformed"),
                (&[0, 0, 0, 0, 2, 0x12, 9], "3 the request is malformed"),
                (&[0, 255, 255, 255, 255], "3 etcdserver: request is too large"),
                (&[1, 0, 0, 0, 0], "12 compression"),
            ] {
                let error = client.open(method, body.to_vec()).await.end().await;
                assert!(error.starts_with(expected), "{method} {body:?}: {error}");
            }
        }
        let unknown = Pb::default().with_int(compare::RESULT, 9).with(compare::KEY, "a");
        assert!(client.error("KV/Txn", txn::COMPARE.of(unknown)).await.starts_with("3 "));
        let mut before_all = client.watch(pb("a").with_int(create::START_REVISION, i64::MIN)).await;
        assert!(before_all.next().await.int(watch::COMPACT_REVISION) > 0, "it is compacted");
        client.watch(pb("a").with_int(create::START_REVISION, i64::MAX)).await;

        for body in
            ["{", "[]", r#"{"key":"!"}"#, r#"{"key":"YQ==","lease":1.5}"#, &"[".repeat(9999)]
        {
            assert_eq!(http(dev.http, "POST", "/v3/kv/put", body.as_bytes()).0, 400, "{body:.40}");
        }
        assert_eq!(http(dev.http, "GET", "/v3/kv/put", br#"{"key":"YQ=="}"#).0, 405);
        assert_eq!(client.ok("KV/Range", everything()).await.int(range::COUNT), 0);
    });
}

#[test]
fn one_connection_carries_a_thousand_watches_and_a_burst_of_renewals() {
    Testbed::run(async {
        const RENEWALS: usize = 10_000;
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let watches = join_all((0..1000).map(|_| client.watch(pb("a")))).await;
        let before = client.put("a", "").await;
        for mut watch in watches {
            let event = watch.next().await.get(watch::EVENTS);
            assert_eq!(event.get(event::KV).int(kv::MOD_REVISION), before);
        }
        let renewal = number(client.lease().await).framed();
        let (requests, mut responses) = client.duplex("Lease/LeaseKeepAlive").await;
        env::spawn(async move {
            for _ in 0..RENEWALS {
                requests.send(renewal.clone()).await.expect("an open stream");
            }
        });
        for _ in 0..RENEWALS {
            assert_eq!(responses.next().await.int(lease::TTL), 600);
        }
        assert_eq!(responses.end().await, "0 ");
        let together = number(client.lease().await).framed().repeat(100);
        let before = client.put("a", "").await;
        let mut responses = client.open("Lease/LeaseKeepAlive", together).await;
        for _ in 0..100 {
            responses.next().await;
        }
        assert!(client.put("a", "").await - before < 50, "renewals share entries");
    });
}

#[test]
fn a_large_event_reaches_more_watchers_than_the_response_budget_holds() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let watches = join_all((0..100).map(|_| client.watch(pb("a")))).await;
        let read = watches.into_iter().map(async |mut watch| watch.next().await.revision());
        let (seen, revision) = tokio::join!(join_all(read), client.put("a", vec![7; 1 << 20]));
        assert_eq!(seen, [revision; 100]);
    });
}

#[test]
fn watches_leave_room_for_other_calls_and_end_when_the_node_stops() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut node, port) = small(dir.path());
        enable(port);
        crate::common::wait_for_connections(port, 0);
        let client = Grpc::connect(port).await;
        let mut streams = join_all((0..58).map(|_| client.watch(pb("a")))).await;
        let gateway = ["200", "200", "200", "200", "200", "503"].map(|status| {
            let mut lines = lines(port, "POST /v3/watch", r#"{"create_request":{"key":"YQ=="}}"#);
            assert!(lines.next().is_some_and(|line| line.contains(status)), "{status}");
            lines
        });
        streams.push(client.watch(pb("a")).await);
        let error = client.error("Watch/Watch", watch::CREATE.of(pb("a"))).await;
        assert!(error.starts_with("14 this node has reached its limit of 64 watches"), "{error}");
        let (requests, mut renewals) = client.duplex("Lease/LeaseKeepAlive").await;
        requests.send(number(client.lease().await).framed()).await.expect("an open stream");
        assert_eq!(renewals.next().await.int(lease::TTL), 600);
        assert_eq!(http(port, "PUT", "/v1/kv/b", b"").0, 200);

        kill(node.pid(), Signal::TERM);
        streams.push(renewals);
        for mut stream in streams {
            assert!(stream.end().await.starts_with("14 "));
        }
        assert_eq!(node.ended(), Some(0), "{}", node.text());
        drop(gateway);
    });
}
