//! Tries every operation as every kind of caller, with arguments for which it has no effect.

use super::request::{Request, body};
use crate::check::rights::Level::{Admin, Read, Write};
use crate::check::rights::{Caller, Right};
use crate::slots::{Slot, Slots};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use holdfast_fsm::DeleteTopic;
use holdfast_fsm::streams::{Ack, Change};
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_host::MembershipRequest;
use holdfast_node::error::Error;
use holdfast_service::keys::{Condition, ListKeys, Put};
use holdfast_service::leader::Relay;
use holdfast_service::preconditions::{Preconditions, Tags};
use holdfast_service::streams::StreamRef;
use holdfast_service::users::NewUser;
use holdfast_service::{Consistency, Context, Need, Service, batch};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::json;
use std::rc::Rc;
use std::time::Duration;

const LEVEL: Consistency = Consistency::Linearizable;
const HERE: &Relay = &Relay(None);
/// No topic has this name, but some grants cover it.
const TOPIC: &str = "data-none";
/// The same for streams, and for everything else.
const NONE: &str = "none";

/// The freshness that the protocols ask for, the required right, and the operation.
type Probe =
    (Need, Right, fn(Service, Context, &'static str) -> LocalBoxFuture<'static, Result<(), Error>>);

macro_rules! probes {
    (|$service:ident, $cx:ident, $key:ident| $($need:ident, $right:expr => $call:expr;)*) => {
        vec![$((Need::$need, $right, |$service, context, $key| Box::pin(async move {
            let ($cx, _) = (&context, $key);
            $call.await.map(drop)
        }))),*]
    };
}

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("keys", 3), ("topics", 3), ("streams", 2), ("cluster", 3), ("users", 2)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 30 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        start(world, slot);
    }
}

pub(super) fn start(world: &Rc<World>, slot: Slot) {
    world.spawn(probe(Rc::clone(world), slot));
}

async fn probe(world: Rc<World>, slot: Slot) {
    let key = slot.pick("key", &["a/none", "b/none", "b/1/none", "a"]);
    let probes = match slot.kind {
        "keys" => of_keys(key),
        "topics" => of_topics(),
        "streams" => of_streams(),
        "cluster" => of_cluster(),
        _ => of_users(),
    };
    let (need, right, call) = slot.pick("probe", &probes);
    let mut request = Request::draw(&world, &slot, need);
    if request.caller == Caller::Owner {
        let token = world.tokens.borrow().last().cloned().map_or(Caller::Anonymous, Caller::Token);
        let others = [Caller::Owner, Caller::Member, Caller::Forger, token.clone(), token];
        request.caller = slot.pick("stranger", &others);
    }
    let result =
        request.send(async move |service: &Service, cx| call(service.clone(), cx, key).await).await;
    request.check_right(right, request.oldest(), &result);
}

fn put(key: &str, condition: Condition, ttl_ms: Option<u64>) -> Put {
    Put { key: key.to_owned(), value: Bytes::new(), condition, ttl_ms }
}

fn never() -> Condition {
    Condition::Value(Some("never".into()))
}

fn list(prefix: &str, values: bool) -> ListKeys {
    ListKeys { prefix: prefix.to_owned(), after: None, limit: None, values }
}

fn comparing(compare: Compare) -> Transaction {
    Transaction { compare: vec![compare], ..Transaction::default() }
}

/// The branch does not run.
fn otherwise(operation: Operation) -> Transaction {
    Transaction { otherwise: vec![operation], ..Transaction::default() }
}

/// Fails unless a listing of the cluster's own keys shows a user's record.
async fn list_users(service: &Service, cx: &Context) -> Result<(), Error> {
    let keys = service.list_keys(cx, list("_holdfast", false), LEVEL).await;
    let keys = keys.map_or(Vec::new(), |page| page.value.keys);
    let reveals = keys.iter().any(|(key, _)| key.starts_with(b"_holdfast/access/"));
    reveals.then_some(()).ok_or_else(|| Error::unavailable("the listing has no such key"))
}

fn of_keys(key: &'static str) -> Vec<Probe> {
    let [read, write] = [Read, Write].map(|level| move || Right::key(level, key));
    const MATCHES: Preconditions = Preconditions { matches: Some(Tags::Any), none_match: None };
    probes! { |service, cx, key|
        Read, read() => service.get(cx, key.as_bytes(), LEVEL);
        Read, Right::Prefix(Read, key.to_owned()) => service.list_keys(cx, list(key, true), LEVEL);
        Recent, write() => service.put(cx, put(key, never(), None));
        Recent, write() => service.put(cx, put(key, never(), Some(1_000)));
        Recent, write() => service.put(cx, put(key, Condition::Tags(MATCHES), None));
        Recent, write() => service.renew_key(cx, key.to_owned(), 1, 1_000);
        Recent, write() => service.delete(cx, key.into());
        Recent, Right::Prefix(Write, "a/none".to_owned()) => service.delete_prefix(cx, "a/none".to_owned());
        Recent, Right::Prefix(Write, "b/1/".to_owned()) => service.delete_prefix(cx, "b/1/".to_owned());
        Recent, Right::Prefix(Write, "_".to_owned()) => service.delete_prefix(cx, "_".to_owned());
        Recent, read() => service.transact(cx, &comparing(Compare::Exists { key: key.into() }));
        Recent, read() => service.transact(cx, &comparing(Compare::Modified { key: key.into(), index: 1 }));
        Recent, read() => service.transact(cx, &comparing(Compare::Value { key: key.into(), value: Bytes::new() }));
        Recent, read() => service.transact(cx, &otherwise(Operation::Get { key: key.into() }));
        Recent, write() => service.transact(cx, &otherwise(Operation::Delete { key: key.into() }));
        Recent, write() => service.transact(cx, &otherwise(Operation::Renew { key: key.into(), ttl_ms: 1_000 }));
        Recent, write() => async {
            let writes = [Ok(batch::Write::Delete { key: key.to_owned() })];
            service.batch(cx, writes.into_iter()).await?.try_for_each(|done| done.map(drop))
        };
        Read, Right::Operate => service.get(cx, b"_holdfast/members", LEVEL);
        Read, Right::Users => service.get(cx, b"_holdfast/access/state", LEVEL);
        Read, Right::Users => list_users(&service, cx);
        Read, Right::NOBODY => service.list_keys(cx, list("_holdfast/", true), LEVEL);
        Recent, Right::Operate => service.put(cx, put("_holdfast/members", never(), None));
        Recent, Right::NOBODY => service.put(cx, put("_holdfast/access/state", never(), None));
        Recent, Right::NOBODY => service.delete(cx, "_holdfast/ttl/none".into());
        Recent, Right::NOBODY => service.delete(cx, "_holdfast/topics/none".into());
        Recent, Right::NOBODY => service.delete(cx, "_holdfast/streams/none".into());
        Recent, Right::NOBODY => service.delete_prefix(cx, "_holdfast/none".to_owned());
    }
}

fn of_topics() -> Vec<Probe> {
    let topic = |level| Right::topic(level, TOPIC);
    const ANY: Preconditions = Preconditions { matches: None, none_match: None };
    probes! { |service, cx, key|
        Read, topic(Read) => service.describe_topic(cx, TOPIC.to_owned(), LEVEL);
        Recent, topic(Write) => service.create_topic(cx, body(json!({ "name": TOPIC, "partitions": 0 })), b"", None);
        Recent, topic(Write) => service.create_topic(cx, body(json!({ "name": TOPIC, "partitions": 0, "visibility": "public" })), b"", None);
        Recent, Right::Operate => service.create_topic(cx, body(json!({ "name": TOPIC, "partitions": 1, "link": { "parent": NONE } })), b"", None);
        Recent, topic(Admin) => service.alter_topic(cx, TOPIC.to_owned(), &ANY, Ok(body(json!({ "partitions": 2 }))), b"");
        Recent, topic(Admin) => service.delete_topic(cx, DeleteTopic { name: TOPIC.to_owned(), incarnation: None });
        Recent, topic(Read) => service.transact(cx, &comparing(Compare::Topic { name: TOPIC.to_owned(), incarnation: 1 }));
        Read, topic(Read) => service.link(cx, TOPIC, LEVEL);
        Current, Right::Operate => service.attach(cx, TOPIC.to_owned(), body(json!({ "parent": NONE })));
        Current, Right::Operate => service.detach(cx, TOPIC.to_owned(), None);
        Recent, topic(Write) => service.complete_move(cx, (TOPIC, 0), 1, 0, false);
        Recent, Right::Operate => service.complete_move(cx, (TOPIC, 0), 1, 0, true);
        Recent, topic(Write) => service.abort_move(cx, (TOPIC, 0), None);
        Read, topic(Read) => service.confirm(cx, body(json!({ "kind": NONE, "name": TOPIC, "incarnation": 1 })));
    }
}

fn stream() -> StreamRef {
    StreamRef { name: NONE.to_owned(), incarnation: None }
}

fn of_streams() -> Vec<Probe> {
    let right = |level| Right::stream(level, NONE);
    let reader = || right(Write).or(Right::stream(Write, "none/reader"));
    let other = || right(Write).or(Right::stream(Write, "none/other"));
    probes! { |service, cx, key|
        Read, right(Read) => service.stream(cx, NONE.to_owned(), LEVEL);
        Read, right(Read) => service.read_events(cx, NONE.to_owned(), super::streams::from_start());
        Recent, right(Write) => service.append(cx, stream(), vec![key.into()], None, Ack::Quorum);
        Recent, right(Write) => service.append(cx, stream(), vec![key.into()], None, Ack::None);
        Recent, right(Write) => service.create_stream(cx, NONE.to_owned(), Change { retention_ms: Some(Some(0)), ..Change::default() });
        Recent, right(Admin) => service.alter_stream(cx, stream(), Change { min_ack: Some(Ack::Quorum), ..Change::default() });
        Recent, right(Admin) => service.delete_stream(cx, stream());
        Recent, reader() => service.acknowledge(cx, stream(), "reader".to_owned(), 1, false);
        Recent, other() => service.acknowledge(cx, stream(), "other".to_owned(), 1, false);
        Recent, reader() => service.forget_consumer(cx, stream(), "reader".to_owned());
        Current, Right::Operate => service.abandon_streams(cx, 7);
    }
}

fn of_cluster() -> Vec<Probe> {
    // Members relay these to the leader.
    let [read, operate] =
        [Right::Cluster, Right::Operate].map(|it| move || it.clone().or(Right::Member));
    let broker = || Right::topic(Write, "");
    probes! { |service, cx, key|
        Read, read() => service.status(cx, true);
        Read, read() => service.members(cx, HERE);
        Read, read() => service.nodes(cx, HERE);
        Read, read() => service.drain_plan(cx, HERE, NONE.to_owned(), false);
        Read, read() => service.rebalance_plan(cx, HERE);
        Recent, operate() => service.change_member(cx, HERE, NONE, Some(MembershipRequest::Promote { name: NONE.to_owned() }));
        Recent, operate() => service.change_member(cx, HERE, NONE, None);
        Current, operate() => service.drain(cx, HERE, NONE, false);
        Current, operate() => service.resume(cx, HERE, NONE);
        Current, operate() => service.move_partition(cx, HERE, (TOPIC, 0), NONE, false);
        Read, Right::Operate => service.export(cx, LEVEL, false, Duration::ZERO);
        Read, Right::Cluster => service.brokers(cx, LEVEL);
        Recent, broker() => service.register_broker(cx, NONE.to_owned(), body(json!({ "instance": key, "address": key })));
        Recent, broker() => service.broker_heartbeat(cx, NONE.to_owned(), body(json!({ "instance": key, "fence": 1 })));
        Recent, broker() => service.release_broker(cx, NONE.to_owned(), body(json!({ "instance": key, "fence": 1 })));
        Current, Right::Operate => service.forget_broker(cx, NONE.to_owned());
    }
}

fn of_users() -> Vec<Probe> {
    probes! { |service, cx, key|
        Read, Right::Users => service.users(cx);
        Read, Right::Users => service.roles(cx);
        Current, Right::Users => service.add_user(cx, NewUser { name: NONE.to_owned(), password: None, roles: vec![NONE.to_owned()], administrator: true });
        Current, Right::Users => service.remove_user(cx, NONE);
        Current, Right::Users => service.set_roles(cx, NONE, Vec::new(), true);
        Current, Right::Users => service.set_role(cx, NONE, &[], Some(true));
        Current, Right::Users => service.remove_role(cx, NONE);
        Current, Right::Users => service.add_token(cx, Some(NONE.to_owned()), None, String::new());
        // A token does not yield more credentials for its own user.
        Current, Right::Users => service.add_token(cx, None, None, "\n".to_owned());
        Current, Right::Users => async { service.may_set_password(cx, "bob") };
    }
}
