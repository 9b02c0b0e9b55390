//! Client certificates as credentials.

use crate::common::etcd_client::*;
use crate::common::users::{DENIED, INVALID_TOKEN, NO_USER, add_users, administer};
use crate::common::{done, eventually, holdfast, stderr};
use crate::tls::{Authority, alone, at, write};
use holdfast_client::tls::{Files, Tls};
use holdfast_client::{Client, Options};
use rcgen::DnType;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::net::TcpStream;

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
