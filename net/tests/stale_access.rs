//! Access control on replicas that have missed changes: new nodes, restarted nodes and paused nodes.

use crate::common::{
    Cluster, InFlight, PATIENCE, Testbed, address, binary, block_on, disk, eventually, holdfast,
    http, http_with, kill, listens, patient_options, send_raw, sleep, stderr,
};
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use holdfast_client::{Client, Error, Level};
use holdfast_env as env;
use holdfast_net::client::once;
use hyper::Method;
use rustix::process::Signal;
use serde_json::Value;
use std::assert_matches;
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

/// Longer than a state may be old and still authorize a write.
const TOO_OLD: Duration = Duration::from_millis(3200);

/// The `Authorization` header of the owner of a data directory. It is valid on that node only.
pub(crate) fn owner(data: &Path) -> String {
    let note = eventually("access.json is written", || disk::read(data.join("access.json")).ok());
    let note: Value = serde_json::from_slice(&note).expect("JSON");
    bearer(note["secret"].as_str().expect("a secret"))
}

pub(crate) fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}")
}

/// Sends a request until the cluster can serve it, and requires success.
pub(crate) fn done(port: u16, by: &str, method: &str, path: &str, body: &str) -> Value {
    let (status, text) = eventually(path, || {
        Some(http_with(port, method, path, &[by], body.as_bytes())).filter(|(s, _)| *s != 503)
    });
    assert!(status < 300, "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap_or_default()
}

/// Creates a user from this JSON and returns a token for it.
pub(crate) fn user(port: u16, by: &str, name: &str, body: &str) -> String {
    done(port, by, "PUT", &format!("/v1/users/{name}"), body);
    let made = done(port, by, "POST", "/v1/tokens", &format!(r#"{{"user":"{name}"}}"#));
    made["token"].as_str().expect("a token").to_owned()
}

pub(crate) const ADMIN: &str = r#"{"administrator":true}"#;

fn send(port: u16, by: Option<&str>, method: &str, path: &str, body: &str) -> InFlight {
    InFlight::send(port, method, path, by.as_slice(), body.as_bytes())
}

impl InFlight {
    #[track_caller]
    fn assert_rejected(self) {
        let status = self.status();
        assert!([401, 403, 503].contains(&status), "{status}");
    }
}

/// Creates the administrator alice and returns her header.
fn secure(trio: &Cluster) -> String {
    bearer(&user(trio.port, &owner(&trio.data(0)), "alice", ADMIN))
}

/// Waits until n3 has applied everything so far, and makes n1 the leader.
fn n3_follows(trio: &Cluster, by: &str) {
    done(trio.port, by, "POST", "/v1/members/n1/lead", "");
    eventually("n3 is up to date", || {
        let read = http_with(trio.port + 2, "GET", "/v1/kv?level=linearizable", &[by], b"");
        (read.0 == 200).then_some(())
    });
}

/// Restarts n3 while the other two are down, so that it has only its old state.
fn restart_n3_alone(trio: &mut Cluster) -> u16 {
    let port = trio.port + 2;
    (0..2).for_each(|node| trio.stop(node));
    trio.start(2, binary(), &[]);
    eventually("n3 looks for a leader", || {
        (listens(port) && http(port, "GET", "/readyz", b"").1.contains("no leader")).then_some(())
    });
    port
}

fn restart_the_others(trio: &mut Cluster) {
    for node in 0..2 {
        trio.start(node, binary(), &[]);
    }
    trio.all_ready();
}

fn client(port: u16, token: &str) -> Client {
    Client::with_token([format!("127.0.0.1:{port}")], patient_options(), token)
        .expect("an endpoint")
}

#[track_caller]
fn assert_absent(trio: &Cluster, by: &str, key: &str) {
    let path = format!("/v1/kv/{key}?level=linearizable&timeout_ms=60000");
    let (status, value) = http_with(trio.port, "GET", &path, &[by], b"");
    assert_eq!(status, 404, "{key} = {value}");
}

#[test]
fn a_replacement_node_never_serves_an_anonymous_caller() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (alice, port) = (secure(&trio), trio.port + 2);
    n3_follows(&trio, &alice);
    trio.kill(2);
    let old = dir.path().join("old");
    disk::move_dir(trio.data(2), &old).expect("moved");
    disk::create_dir(trio.data(2)).expect("created");
    disk::move_dir(old.join("data"), trio.data(2).join("data")).expect("moved");
    trio.start(2, binary(), &[]);
    eventually("n3 listens", || listens(port).then_some(()));
    // These callers retry throughout the replacement.
    let callers =
        [(Method::PUT, "/v1/kv/anonymous"), (Method::GET, "/v1/export")].map(|(method, path)| {
            env::spawn(async move {
                loop {
                    let answer =
                        once(&address(port), method.clone(), path, Bytes::new(), PATIENCE).await;
                    match answer.expect("a response").status.as_u16() {
                        503 => env::sleep(Duration::from_millis(5)).await,
                        status => break assert_eq!(status, 401, "{method} {path}"),
                    }
                }
            })
        });
    eventually("n3 is replaced", || {
        let replaced = http_with(trio.port, "POST", "/v1/members/n3/replace", &[&alice], b"");
        (replaced.0 == 200).then_some(())
    });
    block_on(env::timeout(PATIENCE, env::join_all(callers.into()))).expect("n3 decides");
    assert_absent(&trio, &alice, "anonymous");
}

#[test]
fn a_node_that_missed_a_user_sends_its_status_request_elsewhere() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let alice = secure(&trio);
    done(trio.port + 2, &alice, "PUT", "/v1/kv/seen", "");
    trio.stop(2);
    let bob = bearer(&user(trio.port, &alice, "bob", "{}"));
    let port = restart_n3_alone(&mut trio);
    eventually("n3 knows that there are users", || {
        (http(port, "GET", "/v1/status?scope=local", b"").0 == 401).then_some(())
    });
    let (status, body) = http_with(port, "GET", "/v1/status", &[&bob], b"");
    assert!(status == 503 && body.contains("ask another node"), "{status} {body}");
    // A browser asks for the password again only after 401. The header holds `alice:typo`.
    let (status, body) =
        http_with(port, "GET", "/", &["authorization: Basic YWxpY2U6dHlwbw=="], b"");
    assert!(status == 401 && body.contains("ask another node"), "{status} {body}");
}

#[test]
fn a_node_that_missed_the_first_administrator_rejects_anonymous_callers_after_a_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.stop(2);
    let alice = secure(&trio);
    let port = restart_n3_alone(&mut trio);
    assert_eq!(http(port, "GET", "/v1/status?scope=local", b"").0, 200, "it can be diagnosed");
    let requests = [
        ("PUT", "/v1/kv/anonymous?timeout_ms=60000"),
        ("GET", "/v1/export?timeout_ms=60000"),
        ("GET", "/v1/kv?max_age_ms=1&timeout_ms=60000"),
    ];
    let requests = requests.map(|(method, path)| send(port, None, method, path, ""));
    restart_the_others(&mut trio);
    requests.into_iter().for_each(InFlight::assert_rejected);
    assert_absent(&trio, &alice, "anonymous");
}

#[test]
fn a_restarted_node_accepts_no_token_that_was_revoked_while_it_was_down() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let alice = secure(&trio);
    let bob = user(trio.port, &alice, "bob", ADMIN);
    n3_follows(&trio, &alice);
    trio.stop(2);
    done(trio.port, &alice, "DELETE", "/v1/users/bob", "");
    let port = restart_n3_alone(&mut trio);
    assert_eq!(http_with(port, "GET", "/v1/users", &[&bearer(&bob)], b"").0, 503);
    let by_binary = {
        let bob = bob.clone();
        env::spawn(async move { client(port, &bob).put("binary", "x").await })
    };
    let path = "/v1/kv/http?timeout_ms=60000";
    let by_http = send(port, Some(&bearer(&bob)), "PUT", path, "x");
    restart_the_others(&mut trio);
    by_http.assert_rejected();
    let written = block_on(by_binary).expect("no panic");
    assert_matches!(&written, Err(Error::Refused { code, .. }) if code == "unauthorized");
    assert_absent(&trio, &alice, "http");
    assert_absent(&trio, &alice, "binary");
}

/// Runs `meanwhile` while n3 is paused, so that n3 is behind when it reads the requests that were sent to it.
fn while_n3_is_paused<T>(trio: &Cluster, by: &str, meanwhile: impl FnOnce() -> T) -> T {
    n3_follows(trio, by);
    kill(trio.node(2).pid(), Signal::STOP);
    let sent = meanwhile();
    kill(trio.node(2).pid(), Signal::CONT);
    sent
}

#[test]
fn a_lagging_node_changes_users_and_roles_on_the_current_state() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let (alice, n1, n3) = (secure(&trio), trio.port, trio.port + 2);
    let bob = bearer(&user(n1, &alice, "bob", "{}"));
    for round in 0..5 {
        let requests = while_n3_is_paused(&trio, &alice, || {
            done(n1, &alice, "PUT", "/v1/users/bob/roles", ADMIN);
            done(n1, &alice, "PUT", &format!("/v1/users/gone{round}"), "{}");
            let new = bearer(&user(n1, &alice, &format!("new{round}"), ADMIN));
            let topic = format!(r#"{{"name":"t{round}","partitions":1,"owner":"new{round}"}}"#);
            [
                send(n3, Some(&alice), "PUT", "/v1/users/bob/roles", "{}"),
                send(n3, Some(&alice), "DELETE", &format!("/v1/users/gone{round}"), ""),
                send(n3, Some(&alice), "POST", "/v1/topics", &topic),
                send(n3, Some(&new), "GET", "/v1/kv?level=local", ""),
            ]
        });
        let statuses = requests.map(InFlight::status);
        assert!(statuses.iter().all(|status| [200, 201, 503].contains(status)), "{statuses:?}");
        if statuses[0] == 200 {
            done(n1, &alice, "GET", "/v1/kv?level=linearizable", "");
            assert_eq!(http_with(n1, "GET", "/v1/users", &[&bob], b"").0, 403, "bob is demoted");
        }
    }
}

#[test]
fn a_lagging_node_gives_a_demoted_administrator_nothing_new() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let (alice, n1, n3) = (secure(&trio), trio.port, trio.port + 2);
    for round in 0..3 {
        let bob = bearer(&user(n1, &alice, &format!("bob{round}"), ADMIN));
        let roles = format!("/v1/users/bob{round}/roles");
        let requests = while_n3_is_paused(&trio, &alice, || {
            done(n1, &alice, "PUT", &roles, "{}");
            [
                send(n3, Some(&bob), "PUT", "/v1/kv/late", "x"),
                send(n3, Some(&bob), "PUT", &roles, ADMIN),
                send(n3, Some(&bob), "GET", "/v1/kv?level=linearizable", ""),
                send(n3, Some(&bob), "GET", "/v1/export", ""),
            ]
        });
        requests.into_iter().for_each(InFlight::assert_rejected);
    }
    assert_absent(&trio, &alice, "late");
}

#[test]
fn a_revocation_is_confirmed_only_once_it_holds_on_every_member() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let alice = secure(&trio);
    let n1 = trio.port;
    let n3 = trio.port + 2;
    let password = r#"{"password":"another secret"}"#;
    let revocations = [
        ("DELETE", "/v1/tokens/TOKEN", ""),
        ("DELETE", "/v1/users/NAME", ""),
        ("PUT", "/v1/users/NAME/password", password),
        ("PUT", "/v1/users/NAME/roles", "{}"),
        ("PUT", "/v1/roles/NAME", r#"{"grants":[]}"#),
    ];
    for (number, (method, path, body)) in revocations.into_iter().enumerate() {
        let name = format!("app{number}");
        done(n1, &alice, "PUT", &format!("/v1/roles/{name}"), r#"{"grants":["write:keys:*"]}"#);
        let new = format!(r#"{{"roles":["{name}"],"password":"the first secret"}}"#);
        done(n1, &alice, "PUT", &format!("/v1/users/{name}"), &new);
        let basic = Base64::encode_string(format!("{name}:the first secret").as_bytes());
        let login = done(n1, &format!("Authorization: Basic {basic}"), "POST", "/v1/tokens", "{}");
        let app = bearer(login["token"].as_str().expect("a token"));
        let path =
            path.replace("NAME", &name).replace("TOKEN", login["id"].as_str().expect("an id"));
        done(n3, &app, "PUT", "/v1/kv/early", "x");
        let late = while_n3_is_paused(&trio, &alice, || {
            let started = env::clock::instant();
            done(n1, &alice, method, &path, body);
            assert!(env::clock::since(started) >= Duration::from_secs(3), "{method} {path}");
            send(n3, Some(&app), "PUT", "/v1/kv/late", "x")
        });
        late.assert_rejected();
    }
    assert_absent(&trio, &alice, "late");

    n3_follows(&trio, &alice);
    let started = env::clock::instant();
    done(n1, &alice, "DELETE", "/v1/users/app0", "");
    assert!(env::clock::since(started) < Duration::from_secs(1), "responsive members cost no wait");
}

#[test]
fn closing_a_cluster_and_its_first_administrator_wait_for_a_silent_member() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let owner = owner(&trio.data(0));
    done(trio.port, &owner, "POST", "/v1/members/n1/lead", "");
    done(trio.port, &owner, "PUT", "/v1/access", r#"{"strangers":"allowed"}"#);
    kill(trio.node(2).pid(), Signal::STOP);
    for (path, body) in [("/v1/access", r#"{"strangers":"refused"}"#), ("/v1/users/alice", ADMIN)] {
        let started = env::clock::instant();
        done(trio.port, &owner, "PUT", path, body);
        assert!(env::clock::since(started) >= Duration::from_secs(3), "{path}");
    }
    kill(trio.node(2).pid(), Signal::CONT);
}

#[test]
fn a_write_whose_body_arrives_after_a_revocation_is_rejected() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let alice = secure(&trio);
    done(trio.port, &alice, "POST", "/v1/cluster/etcd", "");
    // The key of etcd's request is `late` in Base64.
    for (request, body) in [("PUT /v1/kv/late", "x"), ("POST /v3/kv/put", r#"{"key":"bGF0ZQ=="}"#)]
    {
        let bob = bearer(&user(trio.port, &alice, "bob", ADMIN));
        let length = body.len();
        let head = format!(
            "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{bob}\r\ncontent-length: {length}\r\n\r\n"
        );
        let mut stream = send_raw(trio.port, head.as_bytes());
        sleep(Duration::from_millis(100));
        done(trio.port, &alice, "DELETE", "/v1/users/bob", "");
        stream.write_all(body.as_bytes()).expect("the node reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("the node responds");
        assert!(response.starts_with("HTTP/1.1 401"), "{request}: {response}");
    }
    assert_absent(&trio, &alice, "late");
}

#[test]
fn a_partitioned_node_serves_local_reads_and_sends_unknown_tokens_elsewhere() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (alice, port) = (secure(&trio), trio.port + 2);
    let bob = user(trio.port, &alice, "bob", ADMIN);
    done(trio.port, &alice, "PUT", "/v1/kv/a", "1");
    n3_follows(&trio, &alice);
    (0..2).for_each(|node| trio.kill(node));
    sleep(TOO_OLD);
    for path in [
        "/v1/kv/a?level=local",
        "/v1/kv/a?max_age_ms=3600000",
        "/v1/export?level=local",
        "/v1/users?level=local",
    ] {
        assert_eq!(http_with(port, "GET", path, &[&alice], b"").0, 200, "{path}");
    }
    let read = block_on(async { client(port, &bob).get("a", Level::Local).await });
    assert!(read.expect("served").is_some());
    assert_eq!(http(port, "GET", "/v1/kv/a", b"").0, 401);
    assert_eq!(http_with(port, "GET", "/v1/kv/a?level=local", &[&bearer("hf_0")], b"").0, 503);
    let (status, body) = http_with(port, "PUT", "/v1/kv/a?timeout_ms=200", &[&alice], b"2");
    assert!(status == 503 && body.contains(r#""may_commit":false"#), "{status} {body}");
}

#[test]
fn a_node_without_a_cluster_tells_its_owner_which_members_are_missing() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    trio.start(0, binary(), &["--cluster-state", "new"]);
    let data = trio.data(0);
    owner(&data);
    let add = ["user", "add", "alice", "--admin", "--no-password", "--timeout", "2", "--data-dir"];
    let args = [&add[..], &[data.to_str().expect("UTF-8")]].concat();
    eventually("the error names n2 and n3", || {
        stderr(&holdfast(&args)).contains("waiting for n2, n3").then_some(())
    });
}
