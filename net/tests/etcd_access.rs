//! Users, grants, reserved keys and client certificates in etcd's API.

use crate::common::{
    Dev, PASSWORD, done, eventually, fed, holdfast, http_with, metric, stderr, wait_for_owner,
};
use crate::etcd_client::*;
use crate::history::{base64, parsed};
use crate::tls::{Authority, alone, at, write};
use futures_util::future::join_all;
use holdfast_client::tls::{Files, Tls};
use holdfast_client::{Client, Options};
use rcgen::DnType;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::net::TcpStream;

pub(crate) const DENIED: &str = "7 etcdserver: permission denied";
const NO_USER: &str = "3 etcdserver: user name is empty";
const INVALID_TOKEN: &str = "16 etcdserver: invalid auth token";

/// Runs a command as the owner of a data directory.
pub(crate) fn administer(data: &Path, command: &str) {
    wait_for_owner(data);
    let args: Vec<_> =
        command.split(' ').chain(["--data-dir", data.to_str().expect("UTF-8")]).collect();
    done(&fed(data, &args, PASSWORD));
}

/// `root` is an administrator, and `bob` may write under `app/`.
fn add_users(data: &Path) {
    administer(data, "user add root --admin");
    administer(data, "role set app --grant write:keys:app/*");
    administer(data, "user add bob --role app");
}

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

#[tokio::test]
async fn every_method_requires_credentials() {
    let (_dir, dev, client) = with_users().await;
    let methods = "KV/Range KV/Put KV/DeleteRange KV/Txn KV/Compact Watch/Watch Lease/LeaseGrant Lease/LeaseRevoke \
        Lease/LeaseKeepAlive Lease/LeaseTimeToLive Lease/LeaseLeases Lock/Lock Lock/Unlock Election/Campaign \
        Election/Proclaim Election/Resign Election/Leader Election/Observe Maintenance/Status Maintenance/Alarm \
        Cluster/MemberList";
    for method in methods.split(' ') {
        assert_eq!(client.error(method, Pb::default()).await, NO_USER);
        assert_eq!(client.with("token", "wrong").error(method, Pb::default()).await, INVALID_TOKEN);
    }
    let wrong = client.error("Auth/Authenticate", pb("bob").with(auth::PASSWORD, "wrong")).await;
    assert_eq!(wrong, "3 etcdserver: authentication failed, invalid user ID or password");
    assert!(metric(dev.http, "holdfast_http_unauthorized_total{reason=\"credentials\"}") >= 43);
}

#[tokio::test]
async fn one_grant_protects_a_key_in_both_apis() {
    let (dir, dev, client) = with_users().await;
    let (bob, root) = (log_in(&client, "bob").await, log_in(&client, "root").await);
    let token = token(&client, "bob").await;
    for (key, status) in [("app/a", 200), ("secret", 403)] {
        let (bearer, bare) =
            (format!("authorization: Bearer {token}"), format!("authorization: {token}"));
        assert_eq!(http_with(dev.http, "PUT", &format!("/v1/kv/{key}"), &[&bearer], b"").0, status);
        let body = format!(r#"{{"key":"{}"}}"#, base64(key));
        assert_eq!(http_with(dev.http, "POST", "/v3/kv/put", &[&bare], body.as_bytes()).0, status);
    }
    assert_eq!(bob.ok("KV/Range", pb("app/").with(range::END, "app0")).await.int(range::COUNT), 1);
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
}

#[tokio::test]
async fn only_an_administrator_defragments_and_health_needs_no_credentials() {
    let (dir, _dev, client) = with_users().await;
    let (bob, root) = (log_in(&client, "bob").await, log_in(&client, "root").await);
    client.ok("Health/Check", Pb::default()).await;
    assert_eq!(client.error("Maintenance/Defragment", Pb::default()).await, NO_USER);
    assert_eq!(bob.error("Maintenance/Defragment", Pb::default()).await, DENIED);
    root.ok("Maintenance/Defragment", Pb::default()).await;
    for (file, outcome) in [("audit.jsonl", "done"), ("refused.jsonl", "forbidden")] {
        let read = || std::fs::read_to_string(dir.path().join("n1").join(file)).ok();
        let is_it = |line: &str| line.contains(r#""did":"defragment""#) && line.contains(outcome);
        eventually(file, || read().filter(|lines| lines.lines().any(is_it)));
    }
}

#[tokio::test]
async fn range_deletes_and_denied_requests_are_audited() {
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
        let read = || std::fs::read_to_string(dir.path().join("n1").join(file)).ok();
        eventually(expected, || read().filter(|lines| lines.contains(expected)));
    }
}

#[tokio::test]
async fn reserved_keys_are_invisible_and_survive_a_delete_of_everything() {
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
}

#[tokio::test]
async fn logins_share_a_token_until_the_password_changes() {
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
}

#[tokio::test]
async fn a_lock_that_fails_while_it_waits_does_not_claim_to_have_had_no_effect() {
    let (dir, dev, client) = with_users().await;
    let root = log_in(&client, "root").await;
    let held = root.ok("Lock/Lock", pb("app/l")).await;
    let (port, bearer) = (dev.http, format!("token: {}", token(&client, "bob").await));
    let lock =
        move || http_with(port, "POST", "/v3/lock/lock", &[&bearer], br#"{"name":"YXBwL2w="}"#);
    let waiter = tokio::task::spawn_blocking(lock);
    root.until_count(2).await;
    administer(&dir.path().join("n1"), "user password bob");
    root.ok("Lock/Unlock", pb(held.get(lock::KEY))).await;
    let (status, body) = waiter.await.expect("no panic");
    assert!(status == 401 && !body.contains("may_commit"), "{status} {body}");
}

#[tokio::test]
async fn an_open_cluster_needs_no_login_but_rejects_pages_of_other_sites() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let client = Grpc::connect(dev.http).await;
    let error = client.error("Auth/Authenticate", pb("bob").with(auth::PASSWORD, PASSWORD)).await;
    assert_eq!(error, "9 etcdserver: authentication is not enabled");
    let page = ["origin: http://other.example", "content-type: text/plain"];
    assert_eq!(http_with(dev.http, "POST", "/v3/kv/put", &page, br#"{"key":"YQ=="}"#).0, 403);
    assert_eq!(client.with("origin", "null").error("KV/Put", pb("a")).await, DENIED);
}

/// A page whose name resolves to this machine can set any header, and a cluster without users verifies no credentials.
#[test]
fn invented_credentials_do_not_let_a_page_write_after_dns_rebinding() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    for (method, path) in [("POST", "/v3/kv/put"), ("PUT", "/v1/kv/a")] {
        for credentials in ["token: x", "authorization: Bearer x", "authorization: Basic eDp4"] {
            let send =
                |headers: &[&str]| http_with(dev.http, method, path, headers, br#"{"key":"YQ=="}"#);
            // The host header of these requests is `x`.
            assert_eq!(send(&[credentials, "origin: http://x"]).0, 403, "{path} {credentials}");
            assert_eq!(send(&[credentials]).0, 200, "{path} {credentials}");
        }
        let program = ["authorization: Bearer x", "origin: http://other.example"];
        assert_eq!(http_with(dev.http, method, path, &program, br#"{"key":"YQ=="}"#).0, 200);
    }
}

#[tokio::test]
async fn a_valid_token_is_accepted_from_any_page() {
    let (_dir, dev, client) = with_users().await;
    let bearer = format!("authorization: Bearer {}", token(&client, "bob").await);
    let headers = [&bearer, "origin: http://x"];
    assert_eq!(http_with(dev.http, "PUT", "/v1/kv/app/a", &headers, b"").0, 200);
}

/// Writes the certificates of the node, of `bob`, of the unknown `eve`, and of `both`, which has two common names.
fn certificates() -> TempDir {
    let (dir, ca) = (tempfile::tempdir().expect("a directory"), Authority::new());
    write(&dir.path().join("ca.crt"), &ca.pem);
    for (file, name) in [("n1", "n1"), ("bob", "bob"), ("eve", "eve"), ("both", "root")] {
        ca.issue(dir.path(), file, &["127.0.0.1"], |params| {
            params.distinguished_name.push(DnType::CommonName, name);
            if file == "both" {
                params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "bob");
            }
        });
    }
    dir
}

fn tls(dir: &Path, name: Option<&str>) -> Tls {
    let file = |kind| name.map(|name| dir.join(format!("{name}.{kind}")));
    Tls::new(Files { ca: Some(dir.join("ca.crt")), cert: file("crt"), key: file("key") })
        .expect("valid files")
}

async fn connect(dir: &Path, port: u16, name: Option<&str>) -> Grpc {
    let stream = TcpStream::connect(("127.0.0.1", port)).await.expect("the node listens");
    Grpc::over(tls(dir, name).connect_to("127.0.0.1", None, stream).await.expect("TLS")).await
}

#[tokio::test]
async fn a_certificate_names_a_user_in_every_protocol() {
    let dir = certificates();
    let (dir, data) = (dir.path(), dir.path().join("data"));
    let (_node, port) = alone(dir, &["--tls-client-certs=optional", "--tls-cert-users"]);
    let [ca, cert, key] = ["ca.crt", "bob.crt", "bob.key"].map(|name| at(dir, name));
    let url = format!("https://127.0.0.1:{port}");
    let flags = ["--endpoint", &url, "--ca", &ca, "--cert", &cert, "--key", &key];
    done(&holdfast(&[&["cluster", "etcd"][..], &flags].concat()));
    add_users(&data);
    assert!(done(&holdfast(&[&["whoami"][..], &flags].concat())).contains("bob"));
    let binary =
        Client::with_tls([&url], Options::default(), tls(dir, Some("bob"))).expect("a client");
    binary.put("app/a", "").await.expect("granted");
    binary.put("secret", "").await.expect_err("not granted");

    let bob = connect(dir, port, Some("bob")).await;
    bob.put("app/a", vec![7; 1 << 20]).await;
    let record = bob.ok("KV/Range", pb("app/a")).await.get(range::KVS);
    assert_eq!(record.get(kv::VALUE).0.len(), 1 << 20);
    assert_eq!(bob.error("KV/Put", pb("secret")).await, DENIED);
    for (client, expected) in [
        (bob.with("token", "bob"), INVALID_TOKEN),
        (bob.with("x-forwarded-for", "192.0.2.1"), NO_USER),
        (bob.with("origin", "https://other.example"), DENIED),
        (connect(dir, port, None).await, NO_USER),
        (connect(dir, port, Some("both")).await, NO_USER),
        (connect(dir, port, Some("eve")).await, "16 the client certificate names \"eve\""),
    ] {
        let error = client.error("KV/Put", pb("app/a")).await;
        assert!(error.starts_with(expected), "{expected}: {error}");
    }
    administer(&data, "user remove bob");
    assert!(bob.error("KV/Range", pb("app/a")).await.starts_with("16 "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_connection_closes_when_its_certificate_expires_and_a_renewed_one_takes_over() {
    let (dir, ca) = (tempfile::tempdir().expect("a directory"), Authority::new());
    let dir = dir.path();
    write(&dir.join("ca.crt"), &ca.pem);
    ca.issue(dir, "n1", &["127.0.0.1"], |_| {});
    let (_node, port) = alone(dir, &["--tls-client-certs=optional", "--tls-cert-users"]);
    let url = format!("https://127.0.0.1:{port}");
    done(&holdfast(&["cluster", "etcd", "--endpoint", &url, "--ca", &at(dir, "ca.crt")]));
    add_users(&dir.join("data"));
    let issue = |seconds| {
        let expires = UNIX_EPOCH.elapsed().expect("after 1970") + Duration::from_secs(seconds);
        ca.issue(dir, "bob", &[], |params| {
            params.distinguished_name.push(DnType::CommonName, "bob");
            params.not_after = rcgen::date_time_ymd(1970, 1, 1) + expires;
        });
    };
    issue(9);
    let binary =
        Client::with_tls([&url], Options::default(), tls(dir, Some("bob"))).expect("a client");
    let old = connect(dir, port, Some("bob")).await;
    let mut watch = old.watch(pb("app/watched")).await;
    binary.put("app/a", "").await.expect("a valid certificate");
    issue(86_400);

    let end = watch.end().await;
    assert!(end.starts_with("14 the client certificate has expired"), "{end}");
    drop(watch);
    binary.put("app/a", "").await.expect("the renewed certificate");
    eventually("the old connection closes", || old.is_closed().then_some(()));
}

#[tokio::test]
async fn a_certificate_names_nobody_unless_it_is_configured_and_verified() {
    let dir = certificates();
    let dir = dir.path();
    let (_node, port) = alone(dir, &["--tls-client-certs=required"]);
    add_users(&dir.join("data"));
    assert_eq!(connect(dir, port, Some("bob")).await.error("KV/Put", pb("app/a")).await, NO_USER);
    let unverified = crate::certificates::config_check(dir, &["--tls-cert-users"]);
    assert!(stderr(&unverified).contains("set tls.client_certs"), "{}", stderr(&unverified));
}
