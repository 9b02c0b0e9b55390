//! Users, grants and reserved keys in etcd's API.

use crate::common::etcd_client::*;
use crate::common::history::{base64, parsed};
use crate::common::users::{DENIED, INVALID_TOKEN, NO_USER, add_users, administer};
use crate::common::{Dev, InFlight, PASSWORD, Testbed, disk, eventually, http_with, metric};
use futures_util::future::join_all;
use tempfile::TempDir;

pub(crate) async fn with_users() -> (TempDir, Dev, Grpc) {
    let (dir, dev) = Dev::temporary(1, &[]);
    add_users(&dir.path().join("n1"));
    let client = Grpc::connect(dev.http).await;
    (dir, dev, client)
}

pub(crate) async fn token(client: &Grpc, name: &str) -> String {
    client.ok("Auth/Authenticate", pb(name).with(auth::PASSWORD, PASSWORD)).await.text(auth::TOKEN)
}

pub(crate) async fn log_in(client: &Grpc, name: &str) -> Grpc {
    client.with("token", &token(client, name).await)
}

#[test]
fn every_method_requires_credentials() {
    Testbed::run(async {
        let (_dir, dev, client) = with_users().await;
        let methods = "KV/Range KV/Put KV/DeleteRange KV/Txn KV/Compact Watch/Watch Lease/LeaseGrant Lease/LeaseRevoke \
            Lease/LeaseKeepAlive Lease/LeaseTimeToLive Lease/LeaseLeases Lock/Lock Lock/Unlock Election/Campaign \
            Election/Proclaim Election/Resign Election/Leader Election/Observe Maintenance/Status Maintenance/Alarm \
            Cluster/MemberList";
        for method in methods.split(' ') {
            assert_eq!(client.error(method, Pb::default()).await, NO_USER);
            assert_eq!(
                client.with("token", "wrong").error(method, Pb::default()).await,
                INVALID_TOKEN
            );
        }
        let wrong =
            client.error("Auth/Authenticate", pb("bob").with(auth::PASSWORD, "wrong")).await;
        assert_eq!(wrong, "3 etcdserver: authentication failed, invalid user ID or password");
        assert!(metric(dev.http, "holdfast_http_unauthorized_total{reason=\"credentials\"}") >= 43);
    });
}

#[test]
fn one_grant_protects_a_key_in_both_apis() {
    Testbed::run(async {
        let (dir, dev, client) = with_users().await;
        let (bob, root) = (log_in(&client, "bob").await, log_in(&client, "root").await);
        let token = token(&client, "bob").await;
        for (key, status) in [("app/a", 200), ("secret", 403)] {
            let (bearer, bare) =
                (format!("authorization: Bearer {token}"), format!("authorization: {token}"));
            assert_eq!(
                http_with(dev.http, "PUT", &format!("/v1/kv/{key}"), &[&bearer], b"").0,
                status
            );
            let body = format!(r#"{{"key":"{}"}}"#, base64(key));
            assert_eq!(
                http_with(dev.http, "POST", "/v3/kv/put", &[&bare], body.as_bytes()).0,
                status
            );
        }
        assert_eq!(
            bob.ok("KV/Range", pb("app/").with(range::END, "app0")).await.int(range::COUNT),
            1
        );
        let lease = root.lease().await;
        root.ok("KV/Put", pb("secret").with_int(put::LEASE, lease)).await;
        for (method, request) in [
            ("KV/Range", pb("app/").with(range::END, "app1")),
            ("KV/DeleteRange", pb("app/").with(delete::END, [0])),
            ("KV/Txn", txn::COMPARE.of(compare::KEY.of("secret"))),
            ("KV/Txn", txn::FAILURE.of(op::TXN.of(txn::SUCCESS.of(op::RANGE.of(pb("secret")))))),
            ("KV/Compact", number(1)),
            ("Lease/LeaseRevoke", number(lease)),
            ("Lease/LeaseTimeToLive", number(lease).with_int(ttl::WITH_KEYS, 1)),
            ("Lock/Lock", pb("secret")),
            ("Lock/Unlock", pb("secret")),
            ("Election/Observe", pb("secret")),
        ] {
            assert_eq!(bob.error(method, request).await, DENIED, "{method}");
        }
        let mut rejected = bob.open("Watch/Watch", watch::CREATE.of(everything()).framed()).await;
        let mut revoked = bob.watch(pb("app/a")).await;
        administer(&dir.path().join("n1"), "role set app --grant read:keys:other");
        root.put("app/a", "unseen").await;
        for response in [rejected.next().await, revoked.next().await] {
            assert_eq!((response.int(watch::CANCELED), response.all(watch::EVENTS).len()), (1, 0));
            assert!(response.text(watch::CANCEL_REASON).ends_with("permission denied"));
        }
    });
}

#[test]
fn only_an_administrator_defragments_and_health_needs_no_credentials() {
    Testbed::run(async {
        let (dir, _dev, client) = with_users().await;
        let (bob, root) = (log_in(&client, "bob").await, log_in(&client, "root").await);
        client.ok("Health/Check", Pb::default()).await;
        assert_eq!(client.error("Maintenance/Defragment", Pb::default()).await, NO_USER);
        assert_eq!(bob.error("Maintenance/Defragment", Pb::default()).await, DENIED);
        root.ok("Maintenance/Defragment", Pb::default()).await;
        for (file, outcome) in [("audit.jsonl", "done"), ("refused.jsonl", "forbidden")] {
            let read = || disk::read_to_string(dir.path().join("n1").join(file)).ok();
            let is_it =
                |line: &str| line.contains(r#""did":"defragment""#) && line.contains(outcome);
            eventually(file, || read().filter(|lines| lines.lines().any(is_it)));
        }
    });
}

#[test]
fn range_deletes_and_denied_requests_are_audited() {
    Testbed::run(async {
        let (dir, _dev, client) = with_users().await;
        let bob = log_in(&client, "bob").await;
        bob.put("app/a", "").await;
        bob.ok("KV/DeleteRange", pb("app/").with(delete::END, "app0")).await;
        bob.put("app/b", "").await;
        // These ranges are empty, and fill the space that a line has for the request.
        let padding =
            |end| pb(format!("app/{:x<200}", "")).with(delete::END, format!("app/{end:y<200}"));
        let ranges = [padding("y"), padding("z"), pb("app/b").with(delete::END, "app/c")];
        let add = |all: Pb, it| all.with(txn::SUCCESS, op::DELETE.of(it));
        bob.ok("KV/Txn", ranges.iter().fold(Pb::default(), add)).await;
        assert_eq!(bob.error("KV/Put", pb("secret")).await, DENIED);
        for (file, expected) in [
            ("audit.jsonl", r#""did":"delete keys from app/ to app0","detail":"1 deleted"#),
            ("audit.jsonl", r#""detail":"1 deleted: 1 from app/b to app/c","outcome":"done""#),
            (
                "refused.jsonl",
                r#""did":"write keys","detail":"permission denied: bob needs write:keys:"#,
            ),
        ] {
            let read = || disk::read_to_string(dir.path().join("n1").join(file)).ok();
            eventually(expected, || read().filter(|lines| lines.contains(expected)));
        }
    });
}

#[test]
fn reserved_keys_are_invisible_and_survive_a_delete_of_everything() {
    Testbed::run(async {
        let (_dir, _dev, client) = with_users().await;
        let root = log_in(&client, "root").await;
        let mut watch = root.watch(everything()).await;
        let bob = log_in(&client, "bob").await;
        for key in ["A", "z"] {
            root.put(key, "").await;
            let events = watch.next().await.all(watch::EVENTS);
            let keys: Vec<_> = events.iter().map(|it| it.get(event::KV).text(kv::KEY)).collect();
            assert_eq!(keys, [key]);
        }
        for key in ["_holdfast/access/users/bob", "_holdfast/mvcc/head"] {
            assert_eq!(root.ok("KV/Range", pb(key)).await.int(range::COUNT), 0);
            assert_eq!(root.ok("KV/DeleteRange", pb(key)).await.int(delete::DELETED), 0);
            assert!(root.error("KV/Put", pb(key)).await.contains("reserved"));
        }
        assert_eq!(root.ok("KV/Range", everything()).await.int(range::COUNT), 2);
        assert_eq!(root.ok("KV/DeleteRange", everything()).await.int(delete::DELETED), 2);
        bob.put("app/a", "").await;
        assert_eq!(client.error("KV/Range", pb("a")).await, NO_USER);
    });
}

#[test]
fn logins_share_a_token_until_the_password_changes() {
    Testbed::run(async {
        let (dir, dev, client) = with_users().await;
        let tokens = join_all((0..100).map(|_| token(&client, "bob"))).await;
        let bearer = format!("authorization: Bearer {}", tokens[0]);
        let stored = parsed(http_with(dev.http, "GET", "/v1/tokens", &[&bearer], b""));
        assert_eq!(stored["tokens"].as_array().map(Vec::len), Some(1));
        let bob = client.with("token", &tokens[99]);
        let mut watch = bob.watch(pb("app/a")).await;
        administer(&dir.path().join("n1"), "user password bob");
        assert_eq!(bob.error("KV/Range", pb("app/a")).await, INVALID_TOKEN);
        log_in(&bob, "bob").await.put("app/a", "unseen").await;
        assert!(watch.end().await.starts_with("14 "), "clients reopen such a stream");
    });
}

#[test]
fn a_lock_that_fails_while_it_waits_does_not_claim_to_have_had_no_effect() {
    Testbed::run(async {
        let (dir, dev, client) = with_users().await;
        let root = log_in(&client, "root").await;
        let held = root.ok("Lock/Lock", pb("app/l")).await;
        let (port, bearer) = (dev.http, format!("token: {}", token(&client, "bob").await));
        let waiter =
            InFlight::send(port, "POST", "/v3/lock/lock", &[&bearer], br#"{"name":"YXBwL2w="}"#);
        root.until_count(2).await;
        administer(&dir.path().join("n1"), "user password bob");
        root.ok("Lock/Unlock", pb(held.get(lock::KEY))).await;
        let (status, body) = waiter.response();
        assert!(status == 401 && !body.contains("may_commit"), "{status} {body}");
    });
}

#[test]
fn an_open_cluster_needs_no_login_but_rejects_pages_of_other_sites() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let error =
            client.error("Auth/Authenticate", pb("bob").with(auth::PASSWORD, PASSWORD)).await;
        assert_eq!(error, "9 etcdserver: authentication is not enabled");
        let page = ["origin: http://other.example", "content-type: text/plain"];
        assert_eq!(http_with(dev.http, "POST", "/v3/kv/put", &page, br#"{"key":"YQ=="}"#).0, 403);
        assert_eq!(client.with("origin", "null").error("KV/Put", pb("a")).await, DENIED);
    });
}

/// A page whose name resolves to this machine can set any header, and a cluster without users verifies no credentials.
#[test]
fn invented_credentials_do_not_let_a_page_write_after_dns_rebinding() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    for (method, path) in [("POST", "/v3/kv/put"), ("PUT", "/v1/kv/a")] {
        for credentials in ["token: x", "authorization: Bearer x", "authorization: Basic eDp4"] {
            let send =
                |headers: &[&str]| http_with(dev.http, method, path, headers, br#"{"key":"YQ=="}"#);
            let page = [credentials, "host: x", "origin: http://x"];
            assert_eq!(send(&page).0, 403, "{path} {credentials}");
            assert_eq!(send(&[credentials]).0, 200, "{path} {credentials}");
        }
        let program = ["authorization: Bearer x", "origin: http://other.example"];
        assert_eq!(http_with(dev.http, method, path, &program, br#"{"key":"YQ=="}"#).0, 200);
    }
}

#[test]
fn a_valid_token_is_accepted_from_any_page() {
    Testbed::run(async {
        let (_dir, dev, client) = with_users().await;
        let bearer = format!("authorization: Bearer {}", token(&client, "bob").await);
        let headers = [&bearer, "origin: http://x"];
        assert_eq!(http_with(dev.http, "PUT", "/v1/kv/app/a", &headers, b"").0, 200);
    });
}
