//! etcd's API beside the native one: keys, watches, locks, elections and the JSON gateway.

use crate::common::etcd_client::*;
use crate::common::history::{enable, parsed};
use crate::common::nodes::small;
use crate::common::watches::lines;
use crate::common::{Dev, Testbed, http};
use futures_util::FutureExt;
use holdfast_env::TaskSet;
use serde_json::{Value, json};

#[test]
fn both_apis_read_and_watch_one_key() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let mut watch = client.watch(pb("shared").with_int(create::PREV_KV, 1)).await;
        let first = client.put("shared", "one").await;
        assert_eq!(http(dev.http, "GET", "/v1/kv/shared", b"").1, "one");
        assert_eq!(watch.next().await.revision(), first);
        let native = lines(dev.http, &format!("GET /v1/watch?from={first}"), "");
        assert!(native.take(30).any(|line| line.contains("\"shared\"")));

        assert_eq!(http(dev.http, "PUT", "/v1/kv/shared", b"two").0, 200);
        let record = client.ok("KV/Range", pb("shared")).await.get(range::KVS);
        assert_eq!((record.int(kv::CREATE_REVISION), record.int(kv::VERSION)), (first, 2));
        assert_eq!(record.text(kv::VALUE), "two");
        let event = watch.next().await.get(watch::EVENTS);
        assert_eq!(event.get(event::KV), record);
        assert_eq!(event.get(event::PREV_KV).text(kv::VALUE), "one");

        assert_eq!(http(dev.http, "DELETE", "/v1/kv/shared", b"").0, 200);
        assert_eq!(watch.next().await.get(watch::EVENTS).int(event::TYPE), 1, "a deletion");
        let past = client.ok("KV/Range", pb("shared").with_int(range::REVISION, first)).await;
        assert_eq!(past.get(range::KVS).text(kv::VALUE), "one");
    });
}

#[test]
fn without_history_every_call_names_the_command_that_enables_it() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (_node, port) = small(dir.path());
        let client = Grpc::connect(port).await;
        for (method, request) in [
            ("KV/Range", pb("a")),
            ("KV/Put", pb("a")),
            ("Watch/Watch", watch::CREATE.of(pb("a"))),
            ("Lease/LeaseGrant", number(5)),
            ("Lease/LeaseKeepAlive", number(5)),
            ("Lock/Lock", pb("a")),
            ("Maintenance/Status", Pb::default()),
        ] {
            let error = client.error(method, request).await;
            assert!(
                error.starts_with("9 ") && error.contains("`holdfast cluster etcd`"),
                "{error}"
            );
        }
        assert_eq!(http(port, "GET", "/health", b"").0, 503);
        enable(port);
        client.put("a", "b").await;
        assert_eq!(parsed(http(port, "GET", "/health", b""))["health"], "true");
    });
}

#[test]
fn other_methods_name_their_replacement() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        for (method, path, command) in [
            ("Cluster/MemberAdd", "cluster/member/add", "`holdfast cluster join`"),
            ("Auth/RoleAdd", "auth/role/add", "`holdfast role`"),
            ("KV/Unknown", "kv/unknown", "`holdfast --help`"),
        ] {
            let error = client.error(method, Pb::default()).await;
            assert!(error.starts_with("12 ") && error.contains(command), "{error}");
            let (status, body) = http(dev.http, "POST", &format!("/v3/{path}"), b"{}");
            assert!(status == 501 && body.contains(command), "{status} {body}");
        }
    });
}

#[test]
fn a_revision_is_split_only_for_a_watcher_that_asks_for_fragments() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        for key in ["a", "b", "c"] {
            client.put(key, vec![7; 700_000]).await;
        }
        let request = everything().with_int(create::PREV_KV, 1);
        let mut whole = client.watch(request.clone()).await;
        let mut split = client.watch(request.with_int(create::FRAGMENT, 1)).await;
        client.ok("KV/DeleteRange", everything()).await;
        let responses = [whole.next().await, split.next().await, split.next().await];
        let shapes = responses.map(|it| (it.all(watch::EVENTS).len(), it.int(watch::FRAGMENT)));
        assert_eq!(shapes, [(3, 0), (2, 1), (1, 0)]);
    });
}

#[test]
fn a_lock_passes_to_the_next_waiter_that_has_not_given_up() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let lock = |lease| {
            let (client, request) = (client.clone(), pb("l").with_int(lock::LEASE, lease));
            TaskSet::of(async move { client.call("Lock/Lock", request).await })
        };
        let held = client.ok("Lock/Lock", pb("l")).await;
        let expiring = client.lease().await;
        let [impatient, mut expired, mut next] = [0, expiring, 0].map(lock);
        client.until_count(4).await;
        drop(impatient);
        client.ok("Lease/LeaseRevoke", number(expiring)).await;
        assert_eq!(
            expired.join_next().await.expect("a task").expect("no panic"),
            Err("2 mutex: session is expired".into())
        );
        client.until_count(2).await;
        let released = client.ok("Lock/Unlock", pb(held.get(lock::KEY))).await.revision();
        assert!(
            next.join_next()
                .await
                .expect("a task")
                .expect("no panic")
                .expect("the lock")
                .revision()
                >= released
        );
    });
}

#[test]
fn a_waiter_that_retries_and_then_gives_up_leaves_no_key() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        client.ok("Lock/Lock", pb("l")).await;
        let (lease, mut attempts) = (client.lease().await, Vec::new());
        let revision = async || client.ok("KV/Range", pb("l")).await.revision();
        for _ in 0..2 {
            let (client, before) = (client.clone(), revision().await);
            let request = pb("l").with_int(lock::LEASE, lease);
            let mut attempt = TaskSet::of(async move { client.call("Lock/Lock", request).await });
            while revision().await == before {
                assert!(attempt.join_next().now_or_never().is_none(), "it must wait");
            }
            attempts.push(attempt);
        }
        drop(attempts);
        client.until_count(1).await;
    });
}

#[test]
fn an_observer_follows_an_election() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        assert_eq!(client.error("Election/Leader", pb("e")).await, "2 election: no leader");
        let mut observer = client.open("Election/Observe", pb("e").framed()).await;
        let won = client.ok("Election/Campaign", pb("e").with(campaign::VALUE, "one")).await;
        let leader = pb(won.get(campaign::LEADER));
        assert_eq!(observer.next().await.get(leader::KV).text(kv::VALUE), "one");
        client.ok("Election/Proclaim", leader.clone().with(proclaim::VALUE, "two")).await;
        assert_eq!(observer.next().await.get(leader::KV).text(kv::VALUE), "two");
        tokio::join!(
            client.ok("Election/Campaign", pb("e").with(campaign::VALUE, "three")),
            async {
                client.until_count(2).await;
                let current = client.ok("Election/Leader", pb("e")).await;
                assert_eq!(current.get(leader::KV).text(kv::VALUE), "two");
                client.ok("Election/Resign", leader.clone()).await
            }
        );
        assert_eq!(observer.next().await.get(leader::KV).text(kv::VALUE), "three");
        assert_eq!(client.error("Election/Proclaim", leader).await, "2 election: not leader");
    });
}

#[test]
fn without_a_quorum_only_serializable_reads_succeed() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let client = Grpc::connect(dev.http).await;
        let members = client.ok("Cluster/MemberList", number(1)).await.all(members::MEMBERS);
        let urls: Vec<_> = members.iter().map(|member| member.text(member::CLIENT_URLS)).collect();
        assert_eq!(urls, [0, 1, 2].map(|node| dev.url(node)));
        let status = client.ok("Maintenance/Status", Pb::default()).await;
        assert_eq!(status.get(response::HEADER).int(header::MEMBER_ID), members[0].int(member::ID));

        let strict = client.with("hasleader", "true");
        let mut watch = strict.watch(pb("a")).await;
        dev.kill_all_but(0);
        assert_eq!(watch.end().await, "14 etcdserver: no leader");
        assert_eq!(strict.error("KV/Put", pb("a")).await, "14 etcdserver: no leader");
        let hasty = client.with("grpc-timeout", "100m");
        for method in ["KV/Range", "KV/Put"] {
            assert!(hasty.error(method, pb("a")).await.starts_with("14 "));
        }
        let serializable = pb("a").with_int(range::SERIALIZABLE, 1);
        client.ok("KV/Txn", txn::SUCCESS.of(op::RANGE.of(&serializable))).await;
        client.ok("KV/Range", serializable).await;
    });
}

#[test]
fn the_gateway_follows_the_json_mapping_of_protobuf() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let post = |path: &str, body: Value| http(dev.http, "POST", path, body.to_string().as_bytes());
    let stream = |request, body| {
        let messages = lines(dev.http, request, body).filter(|line| line.starts_with('{'));
        let mut messages = messages.map(|line| serde_json::from_str::<Value>(&line).expect("JSON"));
        move || messages.next().expect("a message")
    };
    let mut watch =
        stream("POST /v3/watch", r#"{"create_request":{"key":"+/8=","filters":["NOPUT"]}}"#);
    assert_eq!(watch()["result"]["created"], true);
    assert_eq!(parsed(post("/v3beta/lease/grant", json!({ "TTL": 600, "ID": "7" })))["ID"], "7");
    let txn = json!({
        "compare": [{ "key": "+/8=", "target": "CREATE", "result": 0, "createRevision": "0" }],
        "success": [{ "requestPut": { "key": "-_8", "lease": 7, "value": null, "unknown": 1 } }],
    });
    let at = parsed(post("/v3/kv/txn", txn))["header"]["revision"].clone();
    let record = json!({ "key": "+/8=", "create_revision": at, "mod_revision": at, "version": "1", "lease": "7" });
    assert_eq!(parsed(post("/v3/kv/range", json!({ "key": "+/8=" })))["kvs"], json!([record]));

    let mut renewals = stream("POST /v3/lease/keepalive", r#"{"ID":7} {"ID":8}"#);
    assert_eq!(renewals()["result"]["TTL"], "600");
    assert_eq!(renewals()["result"]["TTL"], Value::Null);
    parsed(post("/v3/kv/lease/revoke", json!({ "ID": 7 })));
    assert_eq!(watch()["result"]["events"][0]["type"], "DELETE");
    let text = "etcdserver: requested lease not found";
    let error = json!({ "code": 5, "error": text, "message": text });
    let (status, body) = post("/v3/lease/revoke", json!({ "ID": 7 }));
    assert_eq!((status, serde_json::from_str(&body).ok()), (404, Some(error)));
    dev.stop();
    let failure = watch();
    assert_eq!([&failure["error"]["code"], &failure["error"]["grpc_code"]], [14, 14]);
}

#[test]
fn the_gateway_accepts_whole_floats_that_cannot_have_been_rounded() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let post = |path: &str, body: String| http(dev.http, "POST", path, body.as_bytes());
    let grant = |id: &str| post("/v3/lease/grant", format!(r#"{{"TTL":60.0,"ID":{id}}}"#));
    for (given, id) in [
        ("60.0", "60"),
        ("6.1e1", "61"),
        ("620E-1", "62"),
        (r#""63.0""#, "63"),
        (r#""6.4e+1""#, "64"),
        ("-65.0", "-65"),
        ("99999999999999.0", "99999999999999"),
        ("9223372036854775807", "9223372036854775807"),
    ] {
        let lease = parsed(grant(given));
        assert_eq!([&lease["ID"], &lease["TTL"]], [id, "60"], "{given}");
    }
    for given in ["60.5", r#""60.5""#, r#""NaN""#, r#""""#, "9223372036854775808", "true"] {
        assert_eq!(grant(given).0, 400, "{given}");
    }
    for given in ["1e14", "-1e14", "100000000000000.0", "7.5878621e+18", r#""7.5878621e+18""#] {
        let (status, body) = grant(given);
        assert!(status == 400 && body.contains("may have been rounded"), "{given}: {body}");
    }
    let range = |order| post("/v3/kv/range", format!(r#"{{"key":"YQ==","sort_order":{order}}}"#));
    assert_eq!(["2.0", "1.5", "3.0", r#""2""#].map(|order| range(order).0), [200, 400, 400, 400]);
}

#[test]
fn clients_of_later_versions_find_version_3_6_and_what_it_lacks() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await.with("client-api-version", "3.7");
        let versions =
            json!({ "etcdserver": "3.6.18", "etcdcluster": "3.6.0", "storage": "3.6.0" });
        assert_eq!(parsed(http(dev.http, "GET", "/version", b"{}")), versions);
        let status = client.ok("Maintenance/Status", Pb::default()).await;
        assert_eq!(status.text(status::VERSION), "3.6.18");
        assert_eq!(status.text(status::STORAGE_VERSION), "3.6.0");
        // After any other code, the Kubernetes API server would fail its list instead of reading pages.
        let error = client.error("KV/RangeStream", everything()).await;
        assert!(error.starts_with("12 ") && error.contains("use `Range`"), "{error}");
        assert!(client.error("KV/Unknown", everything()).await.starts_with("12 "));
    });
}

#[test]
fn status_reports_the_quota_of_the_metrics() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        client.put("a", "").await;
        let quota = client.ok("Maintenance/Status", Pb::default()).await.int(status::QUOTA);
        assert!(quota > 0);
        let metric = format!("\netcd_server_quota_backend_bytes {quota}\n");
        assert!(http(dev.http, "GET", "/metrics", b"").1.contains(&metric), "{metric}");
        let status = parsed(http(dev.http, "POST", "/v3/maintenance/status", b"{}"));
        assert_eq!(status["dbSizeQuota"], quota.to_string());
    });
}
