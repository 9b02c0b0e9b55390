//! Tries, as any caller, operations that few callers may perform. Their effects do not matter.

use super::request::Request;
use crate::check::rights::{Level, Right};
use crate::slots::{Slots, pick};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::{Condition, ListKeys, Put};
use holdfast_service::leader::Relay;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("read-users", 1),
    ("get-access-key", 1),
    ("list-access-keys", 1),
    ("write-reserved-key", 1),
    ("resume", 1),
    ("describe-topic", 1),
];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 250 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let request = Request::draw(world, &slot, Need::Current);
        let topic = pick(super::topics::NAMES, slot.target);
        let right = match slot.kind {
            "write-reserved-key" | "resume" => Right::Operate,
            "describe-topic" => Right::Name(Level::Read, "topics", topic.to_owned()),
            _ => Right::Users,
        };
        match request
            .send(async move |service: &Service, cx: Context| {
                probe(service, &cx, slot.kind, topic).await
            })
            .await
        {
            Ok(()) => {}
            Err(error) if error.kind == Kind::NotFound => {}
            Err(_) => continue,
        }
        world.check(
            "authorization",
            request.claim(right).since(world, &world.ledger.borrow().metadata, request.floor),
        );
    }
}

async fn probe(service: &Service, cx: &Context, kind: &str, topic: &str) -> Result<(), Error> {
    let level = Consistency::Linearizable;
    match kind {
        "read-users" => service.users(cx).await.map(drop),
        "get-access-key" => service.get(cx, "_holdfast/access/state", level).await.map(drop),
        "list-access-keys" => {
            let list = ListKeys {
                prefix: "_holdfast/".to_owned(),
                after: None,
                limit: None,
                values: false,
            };
            let keys = service.list_keys(cx, list, level).await?.value.keys;
            let reveals = keys.iter().any(|(key, _)| key.starts_with(b"_holdfast/access/"));
            reveals.then_some(()).ok_or_else(|| Error::forbidden("the listing has no such key"))
        }
        "write-reserved-key" => {
            let put = Put {
                key: "_holdfast/probe".to_owned(),
                value: Bytes::new(),
                condition: Condition::None,
                ttl_ms: None,
            };
            service.put(cx, put).await.map(drop)
        }
        "resume" => service.resume(cx, &Relay(None), "nobody").await.map(drop),
        _ => service.describe_topic(cx, topic.to_owned(), level).await.map(drop),
    }
}
