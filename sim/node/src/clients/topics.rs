//! Creates, alters and deletes topics.

use super::access::USERS;
use super::links::remembered;
use super::request::{Request, body, json, number};
use crate::check::ensure;
use crate::check::rights::{Level, Right, record};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use holdfast_fsm::DeleteTopic;
use holdfast_fsm::view::WholeTopic;
use holdfast_node::error::{Error, Kind};
use holdfast_service::preconditions::{Preconditions, Tags};
use holdfast_service::topics::tag;
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use serde_json::{Value, json};
use std::rc::Rc;

/// Brokers write records only to the topics that start with `data`.
pub(crate) const NAMES: &[&str] = &["data-1", "data-2", "empty"];

const LIMITS: [&str; 2] = ["retention_ms", "max_record_bytes"];

#[derive(Clone)]
struct Write {
    kind: &'static str,
    name: &'static str,
    fields: Value,
    /// The incarnation and version that the topic must have. A deletion ignores the version.
    pinned: Option<(u64, u64)>,
}

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("create-topic", 1), ("alter-topic", 5), ("delete-topic", 2)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 80 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        let request = Request::draw(world, &slot, Need::Recent).with_key(&slot);
        let write = Write::draw(&request, &slot);
        let sent = write.clone();
        let operation = async move |service: &Service, cx: Context| sent.send(service, &cx).await;
        world.spawn(async move {
            let result = request.clone().retry(operation).await;
            request.world.check("honest-results", write.check(&request, result));
        });
    }
}

fn version(topic: WholeTopic) -> (u64, u64) {
    (topic.topic.stamp.incarnation, topic.version)
}

impl Write {
    fn draw(request: &Request, slot: &Slot) -> Self {
        let (log, name) = (&request.world.ledger.borrow().metadata, pick(NAMES, slot.target));
        let is_missing = log.latest().topic(name).is_none() && !slot.one_in("stays missing", 4);
        let kind = if is_missing { "create-topic" } else { slot.kind };
        let mut fields = json!({ "partitions": 1 + slot.variant % 4 });
        if kind == "create-topic" {
            fields["name"] = json!(name);
            if name == NAMES[1] && slot.one_in("child", 2) {
                fields["link"] = json!({ "parent": NAMES[0] });
            }
        } else {
            fields["labels"] = json!({ "slot": slot.number.to_string() });
            if slot.one_in("keeps its size", 2) {
                fields.as_object_mut().and_then(|it| it.remove("partitions"));
            }
        }
        let owner = slot.pick("owner", USERS);
        if slot.one_in("owned", 2)
            && log.records(&format!("access/users/{owner}"), 0).any(|it| !it.is_null())
        {
            fields["owner"] = json!(owner);
        }
        if slot.one_in("visible", 3) {
            fields["visibility"] = json!(slot.pick("visibility", &["public", "private"]));
        }
        for limit in LIMITS.into_iter().filter(|limit| slot.one_in(limit, 3)) {
            // Null removes the limit.
            fields[limit] = json!(slot.pick("limit", &[None, Some(60_000), Some(90_000)]));
        }
        let known = log.model(remembered(request, slot)).topic(name);
        Self { kind, name, fields, pinned: known.filter(|_| slot.one_in("pinned", 2)).map(version) }
    }

    async fn send(self, service: &Service, cx: &Context) -> Result<Value, Error> {
        let (name, encoded) = (self.name.to_owned(), self.fields.to_string().into_bytes());
        Ok(match self.kind {
            "create-topic" => {
                json(&service.create_topic(cx, body(self.fields), &encoded, None).await?)
            }
            "alter-topic" => {
                let matches =
                    self.pinned.map(|(of, version)| Tags::These(vec![(true, tag(of, version))]));
                let conditions = Preconditions { matches, none_match: None };
                json(
                    &service
                        .alter_topic(cx, name, &conditions, Ok(body(self.fields)), &encoded)
                        .await?,
                )
            }
            _ => {
                let incarnation = self.pinned.map(|(of, _)| of);
                json(&service.delete_topic(cx, DeleteTopic { name, incarnation }).await?)
            }
        })
    }

    fn check(&self, request: &Request, result: Result<Value, Error>) -> Result<(), String> {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let (name, is_creation) = (self.name.to_owned(), self.kind == "create-topic");
        let holds_at = |index| {
            let (pinned, found) = (self.pinned?, log.model(index).topic(self.name).map(version)?);
            Some(pinned == found || self.kind == "delete-topic" && pinned.0 == found.0)
        };
        let response = match result {
            Ok(response) => response,
            Err(error) => {
                let mut indexes = request.floor..=log.end();
                let is_justified = match error.code {
                    "topic_not_found" if !is_creation => {
                        indexes.any(|at| log.model(at).topic(&name).is_none())
                    }
                    "topic_exists" => indexes.any(|at| log.model(at).topic(&name).is_some()),
                    _ => {
                        error.kind != Kind::PreconditionFailed
                            || indexes.any(|at| holds_at(at) == Some(false))
                    }
                };
                ensure!(is_justified, "{} of {name} was rejected: {}", self.kind, error.message);
                return Ok(());
            }
        };
        let (index, incarnation) = (number(&response, "index"), number(&response, "incarnation"));
        let (expected, right) = match self.kind {
            "create-topic" => {
                let right = match (&self.fields["link"], &self.fields["owner"]) {
                    (Value::Null, Value::Null) => Right::topic(Level::Write, &name),
                    (Value::Null, _) => Right::topic(Level::Admin, &name),
                    _ => Right::Operate,
                };
                (Change::CreateTopic { name, incarnation }, right)
            }
            "alter-topic" => (
                Change::AlterTopic { name },
                Right::whole_topic(Level::Admin, self.name, index - 1..=index - 1),
            ),
            _ => {
                let owned = request.floor.max(incarnation)..=index - 1;
                (
                    Change::DeleteTopic { name, incarnation },
                    Right::whole_topic(Level::Admin, self.name, owned),
                )
            }
        };
        world.check("authorization", request.claim(right).for_write(world, log));
        let actual = log.changes(index);
        ensure!(
            index > request.floor && actual.first() == Some(&expected),
            "{expected:?} was acknowledged at {index}, which has {actual:?}"
        );
        ensure!(
            is_creation || holds_at(index - 1) != Some(false),
            "{expected:?} ignored its condition"
        );
        world.mark("topic-changed");
        self.has_fields(request, index)
    }

    /// The entry at this index has stored the fields of the request.
    fn has_fields(&self, request: &Request, index: u64) -> Result<(), String> {
        let log = &request.world.ledger.borrow().metadata;
        if let Some(WholeTopic { topic, details, .. }) = log.model(index).topic(self.name) {
            let owner = details.owner.filter(|owner| {
                let mut users = (request.floor..index)
                    .map(|at| record(log, &format!("users/{}", owner.name), at));
                users.any(|user| user["id"] == owner.id)
            });
            let stored = json!({
                "partitions": topic.partitions, "visibility": details.visibility, "owner": owner.map(|it| it.name),
                "retention_ms": topic.retention_ms, "max_record_bytes": details.max_record_bytes,
            });
            let has = |field: &str| self.fields.get(field).is_none_or(|it| *it == stored[field]);
            let mut fields = ["partitions", "visibility", "owner"].into_iter().chain(LIMITS);
            ensure!(fields.all(has), "{} became {stored}", self.fields);
        }
        Ok(())
    }
}
