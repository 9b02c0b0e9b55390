//! A write has the same rights, audit records and metrics in HTTP, the binary protocol and etcd's API.

use crate::common::etcd_client::*;
use crate::common::history::base64;
use crate::common::users::DENIED;
use crate::common::{Dev, Testbed, disk, eventually, http_with, metric, patient_options};
use crate::etcd_access::{token, with_users};
use holdfast_client::{Client, Error, Level, Operation, Transaction};
use serde_json::Value;
use std::assert_matches;
use std::path::Path;

pub(crate) const RIGHTS: &str = "holdfast_http_unauthorized_total{reason=\"rights\"}";
const CREDENTIALS: &str = "holdfast_http_unauthorized_total{reason=\"credentials\"}";

/// One user in every protocol.
pub(crate) struct User {
    port: u16,
    bearer: String,
    pub(crate) binary: Client,
    pub(crate) grpc: Grpc,
}

impl User {
    pub(crate) async fn log_in(dev: &Dev, grpc: &Grpc, name: &str) -> Self {
        Self::with_token(dev, grpc, &token(grpc, name).await)
    }

    fn with_token(dev: &Dev, grpc: &Grpc, token: &str) -> Self {
        Self {
            port: dev.http,
            bearer: format!("authorization: Bearer {token}"),
            binary: Client::with_token([dev.url(0)], patient_options(), token).expect("a client"),
            grpc: grpc.with("token", token),
        }
    }

    pub(crate) fn http(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        http_with(self.port, method, path, &[&self.bearer], body.as_bytes())
    }

    /// Writes a key in each of `WAYS` ways, and returns whether each succeeded.
    async fn put_everywhere(&self, key: &'static str) -> [bool; WAYS] {
        let put = format!(r#"[{{"put":{{"key":"{key}","value":"v"}}}}]"#);
        let then = vec![Operation::Put { key: key.into(), value: "v".into(), ttl_ms: None }];
        let batch = self.http("POST", "/v1/batch", &format!(r#"{{"writes":{put}}}"#));
        let gateway = format!(r#"{{"key":"{}"}}"#, base64(key));
        [
            self.http("PUT", &format!("/v1/kv/{key}"), "v").0 == 200,
            self.http("POST", "/v1/txn", &format!(r#"{{"then":{put}}}"#)).0 == 200,
            batch.1.contains(r#""status":200"#),
            self.binary.put(key, "v").await.is_ok(),
            self.binary.transact(&Transaction { then, ..Transaction::default() }).await.is_ok(),
            self.grpc.call("KV/Put", pb(key)).await.is_ok(),
            self.grpc.call("KV/Txn", txn::SUCCESS.of(op::PUT.of(pb(key)))).await.is_ok(),
            self.http("POST", "/v3/kv/put", &gateway).0 == 200,
        ]
    }
}

const WAYS: usize = 8;

pub(crate) fn is_forbidden<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused { code, .. }) if code == "forbidden")
}

/// Waits until an audit log has `count` lines with this user and action, and returns them.
pub(crate) fn audited(
    dir: &Path,
    file: &str,
    (who, did): (&str, &str),
    count: usize,
) -> Vec<Value> {
    let lines = eventually(did, || {
        let text = disk::read_to_string(dir.join(format!("n1/{file}.jsonl"))).ok()?;
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let lines: Vec<_> = lines.filter(|it| it["who"] == who && it["did"] == did).collect();
        (lines.len() >= count).then_some(lines)
    });
    assert_eq!(lines.len(), count, "{lines:?}");
    lines
}

#[test]
fn a_denied_write_is_counted_and_audited_once_in_every_protocol() {
    Testbed::run(async {
        let (dir, dev, grpc) = with_users().await;
        let (bob, before) = (User::log_in(&dev, &grpc, "bob").await, metric(dev.http, RIGHTS));
        assert_eq!(bob.put_everywhere("app/a").await, [true; WAYS]);
        assert_eq!(bob.put_everywhere("secret").await, [false; WAYS]);
        assert_eq!(metric(dev.http, RIGHTS) - before, WAYS as u64);
        let lines = audited(dir.path(), "refused", ("bob", "write keys"), WAYS);
        let detail = lines[0]["detail"].as_str().expect("a detail");
        assert!(detail.starts_with("permission denied: bob needs write:keys:secret"), "{detail}");
        assert!(lines.iter().all(|it| it["detail"] == detail && it["outcome"] == "forbidden"));

        let root = User::log_in(&dev, &grpc, "root").await;
        assert_eq!(root.put_everywhere("_holdfast/access/state").await, [false; WAYS]);
        audited(dir.path(), "refused", ("root", "write key _holdfast/access/state"), WAYS);
        // etcd's API has no reserved keys.
        let written = root.put_everywhere("_holdfast/x").await;
        assert_eq!(written, [true, true, true, true, true, false, false, false]);
        audited(dir.path(), "audit", ("root", "write key _holdfast/x"), 5);

        let before = metric(dev.http, CREDENTIALS);
        let stranger = User::with_token(&dev, &grpc, "wrong");
        assert_eq!(stranger.put_everywhere("app/a").await, [false; WAYS]);
        assert!(metric(dev.http, CREDENTIALS) - before >= WAYS as u64);
    });
}

#[test]
fn denied_reads_and_writes_of_other_subjects_are_counted_and_audited() {
    Testbed::run(async {
        let (dir, dev, grpc) = with_users().await;
        let (bob, before) = (User::log_in(&dev, &grpc, "bob").await, metric(dev.http, RIGHTS));
        for (method, path, body, action) in [
            ("PUT", "/v1/streams/s", "{}", "write a stream"),
            ("POST", "/v1/brokers/n1/heartbeat", r#"{"fence":1}"#, "act as a broker"),
            ("POST", "/v1/topics", r#"{"name":"t","partitions":1}"#, "create topic t"),
            ("DELETE", "/v1/kv?prefix=b", "", "delete keys with the prefix b"),
            ("GET", "/v1/kv?prefix=b", "", "GET /v1/kv"),
        ] {
            assert_eq!(bob.http(method, path, body).0, 403, "{path}");
            audited(dir.path(), "refused", ("bob", action), 1);
        }
        assert!(is_forbidden(&bob.binary.get("b", Level::Local).await));
        assert_eq!(bob.grpc.error("KV/Range", pb("b")).await, DENIED);
        audited(dir.path(), "refused", ("bob", "read keys"), 2);
        assert_eq!(metric(dev.http, RIGHTS) - before, 7);
    });
}

#[test]
fn the_binary_protocol_honours_the_owner_and_the_visibility_of_a_topic() {
    Testbed::run(async {
        let (dir, dev, grpc) = with_users().await;
        let (root, bob) =
            (User::log_in(&dev, &grpc, "root").await, User::log_in(&dev, &grpc, "bob").await);
        for (name, more) in
            [("own", r#","owner":"bob""#), ("public", r#","visibility":"public""#), ("private", "")]
        {
            let body = format!(r#"{{"name":"{name}","partitions":1{more}}}"#);
            assert_eq!(root.http("POST", "/v1/topics", &body).0, 201);
        }
        let (bob, level) = (bob.binary, Level::Linearizable);
        let listed = bob.topics(None, 9, level).await.expect("a list");
        assert_eq!(Vec::from_iter(listed.iter().map(|it| &*it.name)), ["own", "public"]);
        for name in ["own", "public"] {
            assert!(bob.topic(name, level).await.expect("visible").is_some());
        }
        for name in ["private", "missing"] {
            assert!(is_forbidden(&bob.topic(name, level).await), "{name}");
        }
        for name in ["public", "private", "missing"] {
            assert!(is_forbidden(&bob.delete_topic(name, None).await), "{name}");
            audited(dir.path(), "refused", ("bob", &format!("delete topic {name}")), 1);
        }
        let other = bob.delete_topic("own", Some(listed[0].incarnation + 1)).await;
        assert_matches!(&other, Err(Error::Refused { code, .. }) if code == "wrong_incarnation");
        assert_eq!(bob.delete_topic("own", None).await, Ok(true));
        audited(dir.path(), "audit", ("bob", "delete topic own"), 1);
        assert_eq!(root.binary.topics(None, 9, level).await.expect("a list").len(), 2);
    });
}
