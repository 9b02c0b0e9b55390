//! A lease obeys the grants of its keys.

use crate::admission::{RIGHTS, User, audited, is_forbidden};
use crate::common::etcd_client::*;
use crate::common::history::base64;
use crate::common::users::{DENIED, administer};
use crate::common::{Dev, PATIENCE, Testbed, metric};
use crate::etcd_access::{log_in, with_users};
use holdfast_client::Level;
use tempfile::TempDir;

/// `bob` may write `app/*`. `viewer` may read that, and write `own/*`, `z/*` and the key `m`.
async fn start() -> (TempDir, Dev, Grpc, User) {
    let (dir, dev, grpc) = with_users().await;
    let grants = ["read:keys:app/*", "write:keys:own/*", "write:keys:m", "write:keys:z/*"];
    let data = dir.path().join("n1");
    administer(&data, &format!("role set viewer --grant {}", grants.join(" --grant ")));
    administer(&data, "user add viewer --role viewer");
    let viewer = User::log_in(&dev, &grpc, "viewer").await;
    (dir, dev, grpc, viewer)
}

/// A new lease with these keys.
async fn lease_of(client: &Grpc, keys: &[&str]) -> i64 {
    let lease = client.lease().await;
    for key in keys {
        client.ok("KV/Put", pb(key).with_int(put::LEASE, lease)).await;
    }
    lease
}

#[test]
fn a_reader_cannot_extend_or_capture_a_lease() {
    Testbed::run(async {
        let (dir, dev, grpc, viewer) = start().await;
        let bob = log_in(&grpc, "bob").await;
        let (lease, before) = (lease_of(&bob, &["app/a"]).await, metric(dev.http, RIGHTS));
        let put = pb("own/x").with_int(put::LEASE, lease);
        for (method, request) in [
            ("Lease/LeaseKeepAlive", number(lease)),
            ("Lease/LeaseRevoke", number(lease)),
            ("KV/Put", put.clone()),
            ("KV/Txn", txn::SUCCESS.of(op::PUT.of(&put))),
            ("KV/Txn", txn::FAILURE.of(op::TXN.of(txn::FAILURE.of(op::PUT.of(&put))))),
            ("Lock/Lock", pb("own/lock").with_int(lock::LEASE, lease)),
            ("Election/Campaign", pb("own/office").with_int(campaign::LEASE, lease)),
        ] {
            assert_eq!(viewer.grpc.error(method, request).await, DENIED, "{method}");
        }
        let (id, put) = (
            format!(r#"{{"ID":{lease}}}"#),
            format!(r#"{{"key":"{}","lease":{lease}}}"#, base64("m")),
        );
        for (path, body) in [("lease/keepalive", &id), ("lease/revoke", &id), ("kv/put", &put)] {
            assert_eq!(viewer.http("POST", &format!("/v3/{path}"), body).0, 403, "{path}");
        }
        assert_eq!(metric(dev.http, RIGHTS) - before, 10);
        audited(dir.path(), "refused", ("viewer", "use a lease"), 4);
        audited(dir.path(), "refused", ("viewer", "write keys"), 6);

        let modified = viewer.binary.get("app/a", Level::Linearizable).await.expect("readable");
        let modified = modified.expect("a value").modified;
        assert!(is_forbidden(&viewer.binary.renew("app/a", modified, PATIENCE).await));
        assert_eq!(
            viewer.http("PUT", &format!("/v1/kv/app/a?renew={modified}&ttl_ms=9"), "").0,
            403
        );

        let request = number(lease).with_int(ttl::WITH_KEYS, 1);
        let listed = viewer.grpc.ok("Lease/LeaseTimeToLive", request).await;
        assert_eq!(listed.all(ttl::KEYS), [Pb(b"app/a".to_vec())]);
        assert_eq!(bob.ok("Lease/LeaseKeepAlive", number(lease)).await.int(lease::TTL), 600);
        bob.ok("Lease/LeaseRevoke", number(lease)).await;
    });
}

#[test]
fn every_key_of_a_lease_counts_wherever_it_sorts() {
    Testbed::run(async {
        let (_dir, _dev, grpc, viewer) = start().await;
        let (root, viewer) = (log_in(&grpc, "root").await, viewer.grpc);
        let lease = lease_of(&viewer, &["m", "own/", "own/1", "own/2", "z/1"]).await;
        for foreign in ["a", "m\0", "own", "own0", "z0"] {
            assert_eq!(viewer.ok("Lease/LeaseKeepAlive", number(lease)).await.int(lease::TTL), 600);
            root.ok("KV/Put", pb(foreign).with_int(put::LEASE, lease)).await;
            assert_eq!(
                viewer.error("Lease/LeaseKeepAlive", number(lease)).await,
                DENIED,
                "{foreign}"
            );
            // `ignore_lease` attaches nothing.
            viewer.ok("KV/Put", pb("m").with_int(put::IGNORE_LEASE, 1)).await;
            root.ok("KV/DeleteRange", pb(foreign)).await;
        }
        viewer.ok("Lease/LeaseRevoke", number(lease)).await;
        assert_eq!(viewer.ok("Lease/LeaseKeepAlive", number(lease)).await.int(lease::TTL), 0);
    });
}

#[test]
fn a_foreign_lease_ends_a_stream_after_the_other_renewals() {
    Testbed::run(async {
        let (_dir, _dev, grpc, viewer) = start().await;
        let foreign = lease_of(&log_in(&grpc, "bob").await, &["app/a"]).await;
        let own = lease_of(&viewer.grpc, &["own/a"]).await;
        let requests = [number(foreign).framed(), number(own).framed()].concat();
        let mut responses = viewer.grpc.open("Lease/LeaseKeepAlive", requests).await;
        let renewed = responses.next().await;
        assert_eq!((renewed.int(lease::ID), renewed.int(lease::TTL)), (own, 600));
        assert_eq!(responses.end().await, DENIED);
    });
}

#[test]
fn listing_leases_takes_the_right_to_read_their_keys() {
    Testbed::run(async {
        let (_dir, _dev, grpc, viewer) = start().await;
        let (bob, viewer) = (log_in(&grpc, "bob").await, viewer.grpc);
        lease_of(&bob, &["app/a"]).await;
        let lease = lease_of(&viewer, &["own/a"]).await;
        assert_eq!(
            viewer.ok("Lease/LeaseLeases", Pb::default()).await.all(leases::LEASES).len(),
            2
        );
        assert_eq!(bob.error("Lease/LeaseLeases", Pb::default()).await, DENIED);
        let request = number(lease).with_int(ttl::WITH_KEYS, 1);
        assert_eq!(bob.error("Lease/LeaseTimeToLive", request).await, DENIED);
        assert_eq!(bob.ok("Lease/LeaseTimeToLive", number(lease)).await.int(ttl::GRANTED), 600);
    });
}
