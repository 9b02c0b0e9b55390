//! The checks of the service, without a protocol and through both protocols.

use super::SingleNode;
use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_client::protocol::{Request, RequestBody, ResponseBody};
use holdfast_client::{Client, Error, Options, Session};
use holdfast_env as env;
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Command, CreateTopic, DeleteTopic};
use holdfast_host::clock;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::Origin;
use holdfast_node::auth::members::parse_header;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::leader::Relay;
use holdfast_service::mvcc::{self, Op, Txn};
use holdfast_service::pipeline::{Completions, Pipeline};
use holdfast_service::preconditions::{Preconditions, Tags};
use holdfast_service::streams::StreamRef;
use holdfast_service::{Consistency, Context, Credentials, ExportScope, Need, Service};
use holdfast_sim_node::testbed::{Testbed, disk};
use hyper::{Method, StatusCode};
use serde_json::Value;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl SingleNode {
    fn service(&self) -> Service {
        Service::new(Arc::clone(&self.node))
    }

    async fn unaudited(&self, presented: PresentedCredentials, need: Need) -> Context {
        let credentials = Credentials::new(presented, Origin::default());
        self.service().authenticate(credentials, need, super::TIMEOUT).await.expect("a caller")
    }

    async fn context(&self, presented: PresentedCredentials, need: Need) -> Context {
        let mut cx = self.unaudited(presented, need).await;
        self.service()
            .audit_request(&mut cx, "test".to_owned())
            .finish(String::new(), "done".to_owned());
        cx
    }

    fn client(&self, token: &str) -> Client {
        Client::with_token([&self.endpoint], Options::default(), token).expect("an endpoint")
    }

    fn log(&self, file: &str) -> String {
        disk::read_to_string(self.dir.path().join(format!("n1/{file}.jsonl"))).unwrap_or_default()
    }

    /// How often an audit log has this action of this user with this outcome.
    fn lines(&self, file: &str, who: &str, action: &str, outcome: &str) -> usize {
        let text = self.log(file);
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter(|l| l["who"] == who && l["did"] == action && l["outcome"] == outcome).count()
    }

    fn rejections(&self, who: &str, action: &str) -> usize {
        self.lines("refused", who, action, "forbidden")
    }

    fn pipeline(&self, token: &str) -> Pipeline {
        self.service().pipeline(Credentials::new(
            PresentedCredentials::Token(token.to_owned()),
            Origin::default(),
        ))
    }
}

fn request(id: u32, within_ms: u32, command: &Command) -> Request {
    Request { id, within_ms, request: RequestBody::Write(command.encode(None).expect("small")) }
}

fn create(name: &str, partitions: u32) -> Command {
    let (name, retention_ms) = (name.to_owned(), None);
    Command::CreateTopic(CreateTopic { name, partitions, retention_ms, created_at_ms: 0 })
}

/// Waits for the responses to this many writes.
async fn responses(pipeline: &Pipeline, count: usize) -> Vec<ResponseBody> {
    let (mut found, mut completions) = (Vec::new(), Completions::default());
    while found.len() < count {
        let waited = env::timeout(super::TIMEOUT, pipeline.wait(completions)).await;
        completions = waited.expect("in time");
        let Ok(()) = pipeline.finish_writes(&mut completions, |_, response| {
            found.push(response.clone());
            Ok::<_, Infallible>(())
        });
    }
    found
}

fn code<T>(result: Result<T, holdfast_node::error::Error>) -> &'static str {
    result.map_or_else(|why| why.code, |_| "done")
}

fn is_forbidden<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused { code, .. }) if code == "forbidden")
}

fn put(key: &str, condition: Condition) -> Put {
    Put { key: key.to_owned(), value: Bytes::from_static(b"v"), condition, ttl_ms: None }
}

#[test]
fn the_service_checks_rights_without_the_route_table() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, local) = (single.service(), Consistency::Local);
        let admin = single.user("admin", &["admin:cluster"]).await;
        let admin = single.context(PresentedCredentials::Token(admin), Need::Current).await;
        assert_eq!(code(service.put(&admin, put("k", Condition::None)).await), "done");
        let nobody = single
            .context(PresentedCredentials::Token(single.user("bob", &[]).await), Need::Current)
            .await;
        let proof = single.node.sign_request(&Method::GET, "/").await.expect("a peer token");
        let member = parse_header(&proof, &Method::GET, "/").expect("a proof");
        for cx in [&nobody, &single.context(member, Need::Current).await] {
            let absent = Preconditions { matches: None, none_match: Some(Tags::Any) };
            let codes = [
                code(service.get(cx, b"k", local).await),
                code(service.put(cx, put("k", Condition::None)).await),
                // A failed precondition would reveal the value.
                code(service.put(cx, put("k", Condition::Tags(absent))).await),
                code(service.renew_key(cx, "k".into(), 1, 1000).await),
                code(service.delete(cx, "k".into()).await),
                code(service.delete_prefix(cx, "k".into()).await),
                code(service.describe_topic(cx, "t".into(), local).await),
                code(service.schema(cx, "t".into(), "latest", local).await),
                code(service.link(cx, "t", local).await),
                code(service.detach(cx, "t".into(), None).await),
                code(service.list_remotes(cx, local).await),
                code(service.remote_credential(cx, "far".into(), local).await),
                code(service.reseal(cx).await),
                code(service.users(cx, Consistency::Local).await),
                code(service.roles(cx, Consistency::Local).await),
                code(service.set_role(cx, "bob", &[], None).await),
                code(service.set_roles(cx, "bob", Vec::new(), true).await),
                code(service.set_password(cx, "admin", "correct horse".into()).await),
                code(service.add_token(cx, Some("admin".into()), None, String::new()).await),
                code(service.remove_user(cx, "admin").await),
            ];
            assert!(codes.iter().all(|code| *code == "forbidden"), "{:?}: {codes:?}", cx.caller());
        }
        single.stop().await;
    });
}

#[test]
fn the_service_checks_rights_to_streams_brokers_and_the_cluster() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, local, relay) = (single.service(), Consistency::Local, Relay(None));
        single.user("admin", &["admin:cluster"]).await;
        let cx = &single
            .context(PresentedCredentials::Token(single.user("bob", &[]).await), Need::Current)
            .await;
        let stream = || StreamRef { name: "s".into(), incarnation: None };
        let codes = [
            code(service.status(cx, true).await),
            code(service.members(cx, &relay).await),
            code(service.change_member(cx, &relay, "n1", None).await),
            code(service.nodes(cx, &relay).await),
            code(service.drain(cx, &relay, "n1", false, false).await),
            code(service.resume(cx, &relay, "n1").await),
            code(service.rebalance(cx, &relay).await),
            code(service.move_partition(cx, &relay, ("t", 0), "n1", false, false).await),
            code(service.complete_move(cx, ("t", 0), 1, 0, false).await),
            code(service.abort_move(cx, ("t", 0), None).await),
            code(service.brokers(cx, local).await),
            code(service.forget_broker(cx, "n1".into()).await),
            code(service.export(cx, local, ExportScope::WHOLE, super::TIMEOUT).await),
            code(service.stream(cx, "s".into(), local).await),
            code(service.delete_stream(cx, stream()).await),
            code(service.acknowledge(cx, stream(), "c".into(), 0, false, None).await),
            code(service.abandon_streams(cx, 1000).await),
        ];
        assert!(codes.iter().all(|code| *code == "forbidden"), "{codes:?}");
        single.stop().await;
    });
}

#[test]
fn an_administrative_operation_cannot_avoid_the_audit_log() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, admin) = (single.service(), single.user("admin", &["admin:cluster"]).await);
        let mut cx = single.unaudited(PresentedCredentials::Token(admin), Need::Current).await;
        assert_eq!(code(service.set_role(&cx, "role", &[], None).await), "internal");
        assert_eq!(code(service.resume(&cx, &Relay(None), "n1").await), "internal");
        assert_eq!(
            code(service.export(&cx, Consistency::Local, ExportScope::WHOLE, super::TIMEOUT).await),
            "internal"
        );
        let record = service.audit_request(&mut cx, "set a role".to_owned());
        assert_eq!(code(service.set_role(&cx, "role", &[], None).await), "done");
        // This is what happens when the client disconnects before the response.
        drop(record);
        let log =
            |single: &SingleNode| disk::read_to_string(single.dir.path().join("n1/audit.jsonl"));
        single
            .until(|single| {
                log(single)
                    .is_ok_and(|log| log.contains(r#""did":"set a role","outcome":"interrupted""#))
            })
            .await;
        single.stop().await;
    });
}

#[test]
fn an_operation_rejects_a_caller_that_was_authenticated_on_too_stale_a_replica() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, admin) = (single.service(), single.user("admin", &["admin:cluster"]).await);
        for (need, expected) in [
            (Need::LastKnown, ["internal", "internal", "internal"]),
            (Need::LocalRead, ["key_not_found", "internal", "internal"]),
            (Need::Recent, ["key_not_found", "done", "internal"]),
            (Need::Current, ["key_not_found", "done", "done"]),
        ] {
            let cx = single.context(PresentedCredentials::Token(admin.clone()), need).await;
            let codes = [
                code(service.get(&cx, b"missing", Consistency::Local).await),
                code(service.put(&cx, put("k", Condition::None)).await),
                code(service.set_role(&cx, "role", &[], None).await),
            ];
            assert_eq!(codes, expected, "{need:?}");
        }
        single.stop().await;
    });
}

#[test]
fn a_read_reveals_nothing_to_a_caller_that_lost_its_right_after_authentication() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        single.user("admin", &["admin:cluster"]).await;
        let bob = PresentedCredentials::Token(single.user("bob", &["read:keys:*"]).await);
        let (service, cx) = (single.service(), single.context(bob, Need::Read).await);
        assert_eq!(code(service.get(&cx, b"k", Consistency::Linearizable).await), "key_not_found");
        super::change::set_role(&single.node, "bob", &[], None).await.expect("a role");
        assert_eq!(code(service.get(&cx, b"k", Consistency::Linearizable).await), "unavailable");
        single.stop().await;
    });
}

#[test]
fn both_protocols_audit_rejected_writes() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let bob = single.user("bob", &["write:keys:app/*"]).await;
        let body = r#"{"then":[{"delete":{"key":"_holdfast/x"}}]}"#;
        let over_http = single.send(Some(&bob), &Method::POST, "/v1/txn", body).await;
        assert_eq!(over_http.status, StatusCode::FORBIDDEN);
        let then = vec![Operation::Delete { key: Bytes::from_static(b"_holdfast/x") }];
        let transaction = Transaction { then, ..Transaction::default() };
        assert!(is_forbidden(&single.client(&bob).transact(&transaction).await));
        single.until(|single| single.rejections("bob", "delete key _holdfast/x") == 2).await;
        // Both audit only the branch that ran.
        let otherwise = vec![Operation::Delete { key: Bytes::from_static(b"_holdfast/y") }];
        let transaction = Transaction { otherwise, ..transaction };
        assert!(single.client(&admin).transact(&transaction).await.expect("granted").succeeded);
        let body = r#"{"else":[{"delete":{"key":"_holdfast/y"}}],"then":[{"delete":{"key":"_holdfast/x"}}]}"#;
        assert_eq!(
            single.send(Some(&admin), &Method::POST, "/v1/txn", body).await.status,
            StatusCode::OK
        );
        single
            .until(|single| single.lines("audit", "admin", "delete key _holdfast/x", "done") == 2)
            .await;
        assert!(!single.log("audit").contains("_holdfast/y"));
        assert!(is_forbidden(&Session::new(&single.client(&bob), 1).put("app/a", "1").await));
        single.stop().await;
    });
}

#[test]
fn a_pipeline_rejects_a_forbidden_write_before_it_validates_it() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        single.user("admin", &["admin:cluster"]).await;
        let bob = single.user("bob", &[]).await;
        let body = r#"{"name":"t","partitions":0}"#;
        let over_http = single.send(Some(&bob), &Method::POST, "/v1/topics", body).await;
        assert_eq!(over_http.status, StatusCode::FORBIDDEN);
        let pipeline = single.pipeline(&bob);
        pipeline.submit(clock::now(), vec![request(1, 0, &create("t", 0))]).await;
        let (rejected, _) = pipeline.finish_reads().await;
        assert!(
            matches!(&rejected[..], [(1, ResponseBody::Refused(why))] if why.code == "forbidden"),
            "{rejected:?}"
        );
        single.until(|single| single.rejections("bob", "create topic t") == 2).await;
        single.stop().await;
    });
}

#[test]
fn a_timeout_is_counted_once_for_every_kind_of_write() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, admin) = (single.service(), single.user("admin", &["admin:cluster"]).await);
        assert_eq!(
            single.send(Some(&admin), &Method::PUT, "/v1/streams/s", "{}").await.status,
            201
        );
        let cx = single.context(PresentedCredentials::Token(admin.clone()), Need::Current).await;
        service.enable_history(&cx).await.expect("history");
        let txn = || Txn::of(Op::Put(mvcc::Put::new("k", "v")));
        service.txn(&cx, txn(), Consistency::Linearizable).await.expect("written");
        let timeouts = || service.metrics().write_timeouts.load(Ordering::Relaxed);
        let (cx, before) = (cx.with_timeout(Some(0)), timeouts());

        assert_eq!(code(service.put(&cx, put("k", Condition::None)).await), "unavailable");
        assert_eq!(timeouts(), before + 1);
        service.txn(&cx, txn(), Consistency::Linearizable).await.expect_err("too late");
        assert_eq!(timeouts(), before + 2);
        let stream = StreamRef { name: "s".into(), incarnation: None };
        assert_eq!(
            code(service.acknowledge(&cx, stream, "c".into(), 0, false, None).await),
            "unavailable"
        );
        assert_eq!(timeouts(), before + 3);
        let (pipeline, delete) = (single.pipeline(&admin), Command::KvDelete { key: "k".into() });
        let long_ago = clock::now().saturating_sub(1000);
        pipeline
            .submit(long_ago, vec![request(1, 1, &delete), request(2, 1, &create("t", 1))])
            .await;
        assert!(
            responses(&pipeline, 2).await.iter().all(|it| matches!(it, ResponseBody::Refused(_)))
        );
        assert_eq!(timeouts(), before + 5);
        assert_eq!(code(service.get(&cx, b"k", Consistency::Linearizable).await), "unavailable");
        assert_eq!(timeouts(), before + 5, "a read is not a write");
        single.stop().await;
    });
}

#[test]
fn a_client_cannot_suppress_an_audit_line() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let (service, admin) = (single.service(), single.user("admin", &["admin:cluster"]).await);
        let pipeline = single.pipeline(&admin);
        // The first write misses, and has the same request id as the second.
        let requests = [Command::KvDelete { key: "none".into() }, create("a", 1)];
        pipeline.submit(clock::now(), requests.iter().map(|it| request(1, 0, it)).collect()).await;
        responses(&pipeline, 2).await;
        single.until(|single| single.lines("audit", "admin", "create topic a", "done") == 1).await;

        // These clients disconnect before they have a response.
        pipeline.submit(clock::now(), vec![request(2, 0, &create("b", 1))]).await;
        drop(pipeline);
        let cx = single.unaudited(PresentedCredentials::Token(admin), Need::Recent).await;
        let delete = DeleteTopic { name: "a".into(), incarnation: None };
        let outcome = service.delete_topic(&cx, delete).now_or_never().map_or("interrupted", code);
        for (action, outcome) in [("create topic b", "interrupted"), ("delete topic a", outcome)] {
            single.until(|single| single.lines("audit", "admin", action, outcome) == 1).await;
        }
        single.stop().await;
    });
}

/// Fails if a source file at or below `path` contains one of `words`. These tests are exempt.
fn assert_lacks(path: &Path, words: &[&str]) {
    if path.to_string_lossy().contains("guard_tests") {
        return;
    }
    if path.is_dir() {
        let entries = path.read_dir().expect("a directory");
        return entries.for_each(|entry| assert_lacks(&entry.expect("an entry").path(), words));
    }
    let text = std::fs::read_to_string(path).expect("a source file");
    let found: Vec<_> = words.iter().filter(|word| text.contains(**word)).collect();
    assert!(found.is_empty(), "{} names {found:?}", path.display());
}

#[test]
fn the_protocols_reach_the_store_only_through_the_service() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    assert_lacks(&source, &["::store", "::reading", ".view()", ".reader", ".propose(", ".auth()"]);
}
