//! Reads topics, partitions, links, brokers and users, and compares each response with the model.

use super::reads::{self, or_missing};
use super::request::{Request, json};
use super::topics::NAMES;
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::rights::{Level, Right, record};
use crate::slots::{Slot, Slots};
use crate::world::{MILLISECOND, World, world};
use holdfast_fsm::records::Link;
use holdfast_fsm::view::WholeTopic;
use holdfast_node::error::Error;
use holdfast_service::partitions::ListPartitions;
use holdfast_service::{Age, Consistency, Context, Read, Service};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::{Value, json};
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("topics", 3),
    ("topic", 3),
    ("partitions", 3),
    ("links", 2),
    ("link", 1),
    ("brokers", 1),
    ("users", 1),
    ("tokens", 1),
];

#[derive(Copy, Clone, Debug)]
struct Query {
    kind: &'static str,
    topic: &'static str,
    /// Start after `topic`.
    continues: bool,
    limit: usize,
    level: Consistency,
}

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 70 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        start(world, slot);
    }
}

pub(super) fn start(world: &Rc<World>, slot: Slot) {
    let (request, level) = reads::draw(world, &slot);
    let query = Query::draw(&slot, level);
    world.spawn(async move { request.world.check("reads", query.check(&request).await) });
}

impl Query {
    fn draw(slot: &Slot, level: Consistency) -> Self {
        let is_paged = matches!(slot.kind, "topics" | "partitions" | "links");
        Self {
            kind: slot.kind,
            topic: slot.pick("topic", NAMES),
            continues: is_paged && slot.one_in("continues", 3),
            limit: if is_paged { slot.pick("limit", &[1, 2, 100]) } else { 100 },
            level,
        }
    }

    /// Returns a page, or a single row.
    async fn send(self, service: &Service, cx: &Context) -> Result<Read<Value>, Error> {
        fn encoded<T: serde::Serialize>(read: Read<T>) -> Read<Value> {
            Read { value: json(&read.value), applied: read.applied, age: read.age }
        }
        let Self { topic, level, .. } = self;
        let (after, limit) = (self.continues.then(|| topic.to_owned()), Some(self.limit));
        let local = |value| Read { value, applied: 0, age: Age(None) };
        Ok(match self.kind {
            "topics" => encoded(service.list_topics(cx, after, limit, level).await?),
            "topic" => {
                encoded(or_missing(service.describe_topic(cx, topic.to_owned(), level).await)?)
            }
            "links" => encoded(service.list_links(cx, None, after, limit, level).await?),
            "link" => encoded(or_missing(service.link(cx, topic, level).await)?),
            "brokers" => encoded(service.brokers(cx, level).await?),
            "users" => local(json(&service.users(cx).await?)),
            "tokens" => local(json(&service.tokens(cx).await?)),
            _ => {
                let after = after.map(|topic| (topic, 0));
                let list = ListPartitions {
                    topic: None,
                    node: None,
                    moving: false,
                    here: false,
                    after,
                    limit,
                };
                encoded(service.partitions(cx, list, level).await?)
            }
        })
    }

    /// The fields of each row at an index, with the right to see it.
    fn rows(&self, log: &Log, index: u64) -> Vec<(Right, Value)> {
        let (model, read) = (log.model(index), |name: &str| Right::topic(Level::Read, name));
        let is_wanted = |name: &String| match self.kind {
            "topic" | "link" => name == self.topic,
            _ => !self.continues || name.as_str() > self.topic,
        };
        let topic = |WholeTopic { topic, version, details, .. }| {
            let owner = details
                .owner
                .filter(|it| record(log, &format!("users/{}", it.name), index)["id"] == it.id);
            let row = json!({
                "name": topic.stamp.name, "incarnation": topic.stamp.incarnation, "partitions": topic.partitions,
                "version": version, "labels": details.labels, "owner": owner.map(|it| it.name),
            });
            (Right::whole_topic(Level::Read, &topic.stamp.name, index..=index), row)
        };
        let link = |it: Link| {
            let row = json!({
                "attachment": it.stamp.incarnation, "child": it.child.name, "parent": it.parent.name,
                "child_incarnation": it.child.incarnation, "parent_incarnation": it.parent.incarnation,
                "delay_ms": it.delay_ms, "tails": it.tails,
            });
            (Right::All(vec![read(&it.child.name), read(&it.parent.name)]), row)
        };
        match self.kind {
            "topics" | "topic" => model
                .topics()
                .into_iter()
                .filter(|it| is_wanted(&it.topic.stamp.name))
                .map(topic)
                .collect(),
            "links" | "link" => {
                model.links().into_iter().filter(|it| is_wanted(&it.child.name)).map(link).collect()
            }
            "partitions" => {
                let mut rows = model.assignments();
                rows.retain(|it| {
                    !self.continues || (it.topic.name.as_str(), it.partition) > (self.topic, 0)
                });
                Vec::from_iter(rows.into_iter().map(|it| {
                    let row = json!({
                        "topic": it.topic.name, "incarnation": it.topic.incarnation, "partition": it.partition,
                        "node": it.owner.node, "placed": it.stamp.incarnation, "length": it.length,
                    });
                    (read(&it.topic.name), row)
                }))
            }
            "brokers" => super::leases::listing(log, index)
                .into_iter()
                .map(|it| (Right::Cluster, it))
                .collect(),
            "users" => users(log, index),
            _ => tokens(log, index),
        }
    }

    async fn check(self, request: &Request) -> Result<(), String> {
        let send = async move |service: &Service, cx: Context| {
            Ok((world().now(), self.send(service, &cx).await?))
        };
        let Ok((arrived, read)) = request.send(send).await else { return Ok(()) };
        if read.applied > 0 {
            reads::is_fresh(request, self.level, arrived, (read.applied, read.age))?;
        }
        let found = match (self.kind, &read.value) {
            (_, Value::Null) => &[],
            ("topic" | "link", row) => std::slice::from_ref(row),
            (_, page) => page[self.kind].as_array().map_or(&[][..], Vec::as_slice),
        };
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let index = read.applied.max(request.applied);
        let rows = self.rows(log, index);
        // These responses are assembled from several reads.
        let is_atomic = !matches!(self.kind, "partitions" | "links" | "users" | "tokens");
        let values = |rows: Vec<(Right, Value)>| rows.into_iter().map(|(_, row)| row);
        let is_same = |at| values(self.rows(log, at)).eq(values(rows.clone()));
        if !is_atomic && !(request.applied..=log.end()).all(is_same) {
            return Ok(());
        }
        let has = |found: &Value, row: &Value| {
            row.as_object().into_iter().flatten().all(|(field, value)| found[field] == *value)
        };
        // A right that was granted during the request may not be used yet.
        let is_explained = log.access_states(request.applied).any(|at| {
            let may = |right: &Right| request.claim(right.clone()).holds_at(world, log, at);
            let visible = Vec::from_iter(rows.iter().filter(|(right, _)| may(right)));
            let is_cut = visible.len() > self.limit && read.value["next"].is_null();
            !is_cut
                && found.len() == visible.len().min(self.limit)
                && found.iter().zip(visible).all(|(found, (_, row))| has(found, row))
        });
        ensure!(
            is_explained,
            "{:?} got {} for {self:?} at index {index}, of {rows:?}",
            request.caller,
            read.value
        );
        let shown = rows.iter().filter(|(_, row)| found.iter().any(|found| has(found, row)));
        for (right, _) in shown {
            world.check("authorization", request.claim(right.clone()).since(world, log, index));
        }
        Ok(())
    }
}

fn users(log: &Log, index: u64) -> Vec<(Right, Value)> {
    let administrators = &record(log, "state", index)["administrators"];
    let row = |(name, user): (&str, &Value)| {
        let administers = administrators[name] == user["id"];
        (
            Right::Users,
            json!({ "name": name, "roles": user["roles"], "administrator": administers }),
        )
    };
    log.records_in("access/users/", index).into_iter().map(row).collect()
}

fn tokens(log: &Log, index: u64) -> Vec<(Right, Value)> {
    let row = |(hash, token): (&str, &Value)| {
        let name = token["user"].as_str().unwrap_or_default();
        let user = record(log, &format!("users/{name}"), index);
        (Right::User(user["id"].clone()), json!({ "id": hash[..16], "user": name }))
    };
    log.records_in("access/tokens/", index).into_iter().map(row).collect()
}
