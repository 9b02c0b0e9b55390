//! All protocols share one connection budget, which leaves room for probes, status and renewals.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::nodes::small;
use crate::common::probes::{FULL, patiently, serves_probes_status_and_renewals};
use crate::common::watches::{Sse, write};
use crate::common::{Testbed, eventually, http, metric, wait_for_connections};
use futures_util::future::select_all;
use holdfast_env as env;

#[test]
fn waiting_calls_of_every_kind_share_one_part_of_the_budget() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (_node, port) = small(dir.path());
        enable(port);
        eventually("a stream", || {
            (http(port, "PUT", "/v1/streams/s", b"{}").0 < 500).then_some(())
        });
        wait_for_connections(port, 0);
        let client = Grpc::connect(port).await;
        let lease = client.lease().await;
        client.ok("Lock/Lock", pb("held").with_int(lock::LEASE, lease)).await;
        let _etcd = (client.watch(pb("a")).await, client.watch(pb("b")).await);
        let _observer = Grpc::connect(port).await.open("Election/Observe", pb("e").framed()).await;
        let mut native: Vec<_> = (0..4).map(|_| Sse::watch(port, "", &[])).collect();

        for path in [
            "/v1/watch",
            "/v1/streams/s/events?wait_ms=50000",
            "/v1/partitions?here=true&wait_ms=50000",
        ] {
            // A closed connection may keep its place for a moment.
            let status =
                || Some(Sse::get(port, path, &[]).status()).filter(|status| *status != 503);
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
        patiently(async || late.call("Lock/Lock", pb("free").with_int(lock::LEASE, lease)).await)
            .await;
        serves_probes_status_and_renewals(port, lease).await;
        write(port, "PUT", "/v1/kv/a", b"");
        assert!(metric(port, "holdfast_http_refused_total{reason=\"connections\"}") >= 4);
        assert_eq!(metric(port, "holdfast_watchers"), 4);

        // The margin for keep-alive streams is taken too, so another one must not keep its connection.
        let (_requests, mut brief) = Grpc::connect(port).await.duplex("Lease/LeaseKeepAlive").await;
        assert!(brief.end().await.starts_with(FULL));
        native.pop();
        Sse::watch(port, "", &[]);
    });
}

#[test]
fn health_watches_and_short_calls_have_limits_of_their_own() {
    Testbed::run(async {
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
            env::spawn(async move {
                let (_requests, mut responses) = client.duplex("Auth/Authenticate").await;
                responses.end().await
            })
        };
        let first = select_all((0..9).map(login)).await.0.expect("no panic");
        assert_eq!(
            first, "14 there is no connection available",
            "the Go client tries another member"
        );
        client.put("a", "").await;
    });
}
