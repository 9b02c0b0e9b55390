//! Reads topics, schemas, links and partitions.

use super::broker::directory;
use super::calls::Call;
use super::oracle::{self, INVALID, Outcome, Row, page, rejection, require};
use super::reads::is_fresh;
use super::request::{Request, json};
use super::topics::NAMES;
use crate::check::ledger::Log;
use crate::check::rights::{Level, Right};
use crate::slots::Slot;
use crate::world::world;
use holdfast_fsm::records::{Assignment, Link, Owner};
use holdfast_fsm::view::{Schema, WholeTopic};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;
use holdfast_service::partitions::ListPartitions;
use holdfast_service::{Age, Consistency, Context, Need, Read, Service};
use holdfast_sim::model::{Model, is_name};
use serde_json::{Value, json};

methods! {
    ListTopics "list_topics" 3,
    DescribeTopic "describe_topic" 3,
    ListSchemas "list_schemas" 2,
    Schema "schema" 2,
    ListLinks "list_links" 2,
    Link "link" 2,
    Partitions "partitions" 5,
    WaitForPartitions "wait_for_partitions" 1,
}

/// How long a broker waits for a change of its partitions, in milliseconds.
const WAIT_MS: u64 = 50;

/// The arguments of all methods. Each uses some of them.
#[derive(Clone, Debug)]
pub(super) struct Query {
    method: Method,
    name: String,
    level: Consistency,
    limit: Option<usize>,
    /// A name, and a partition or the version of a schema.
    after: Option<(String, u32)>,
    version: &'static str,
    /// The topic of the partitions, or the parent of the links.
    topic: Option<String>,
    node: Option<String>,
    moving: bool,
    here: bool,
    /// The placements whose owners had records before the request.
    written: Vec<u64>,
}

pub(super) fn encoded(Read { value, applied, age }: Read<impl serde::Serialize>) -> Value {
    json!({ "value": value, "applied": applied, "age_ms": age.0 })
}

/// Checks the index and the age that a read reports, and returns the index.
pub(super) fn index_of(request: &Request, read: &Value) -> Result<u64, String> {
    let index = read["applied"].as_u64().ok_or_else(|| format!("{read} has no index"))?;
    is_fresh(request, request.level, request.begun, (index, Age(read["age_ms"].as_u64())))?;
    Ok(index)
}

impl Call for Query {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let mut written = log.latest().assignments();
        written.retain(|it| directory(world, it, &it.owner).is_some_and(|it| it.is_written()));
        slot.generate(log, NAMES, |draw| {
            let name = draw.name();
            let number = slot.pick("after", &[0, 0, 1, 1, 2, u32::MAX]);
            Self {
                method: Method::of(slot),
                name,
                level: request.sent_level(),
                limit: oracle::limit(slot),
                after: draw.maybe("continues", 350, |draw| (draw.name(), number)),
                version: slot.pick("version", &["latest", "latest", "1", "1", "2", "0", "-1"]),
                topic: draw.maybe("of-topic", 350, |draw| draw.name()),
                node: draw.maybe("of-node", 300, |_| format!("n{}", 1 + slot.draw("node") % 4)),
                moving: slot.one_in("moving", 5),
                here: slot.one_in("here", 3) || Method::of(slot) == Method::WaitForPartitions,
                written: written.iter().map(|it| it.stamp.incarnation).collect(),
            }
        })
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(self.method.name())
    }

    fn need(&self) -> Need {
        Need::Read
    }

    fn right(&self, request: &Request) -> Right {
        let end = request.world.ledger.borrow().metadata.end();
        match self.method {
            _ if !self.is_valid() => oracle::everybody(),
            Method::Partitions | Method::WaitForPartitions => oracle::everybody(),
            Method::ListTopics | Method::ListLinks => Right::All(Vec::new()),
            Method::Link => Right::topic(Level::Read, &self.name),
            _ => Right::whole_topic(Level::Read, &self.name, request.applied..=end),
        }
    }

    async fn send(self, service: &Service, mut cx: Context) -> Result<Value, Error> {
        let Self { name, level, limit, topic, node, moving, here, .. } = self;
        let (after, version) = self.after.clone().unzip();
        Ok(match self.method {
            Method::ListTopics => encoded(service.list_topics(&cx, after, limit, level).await?),
            Method::DescribeTopic => encoded(service.describe_topic(&cx, name, level).await?),
            Method::ListSchemas => {
                encoded(service.list_schemas(&cx, name, version, limit, level).await?)
            }
            Method::Schema => {
                let Read { value, applied, age } =
                    service.schema(&cx, name, self.version, level).await?;
                encoded(Read { value: format!("{:?}", value.into_inner()), applied, age })
            }
            Method::ListLinks => {
                encoded(service.list_links(&cx, topic, after, limit, level).await?)
            }
            Method::Link => encoded(service.link(&cx, &name, level).await?),
            Method::Partitions | Method::WaitForPartitions => {
                let me = world().current_machine().and_then(|it| it.node());
                let list = ListPartitions {
                    topic,
                    node,
                    moving,
                    here: here && me.is_some(),
                    after: self.after,
                    limit,
                };
                if self.method == Method::WaitForPartitions && list.here {
                    let known = encoded(service.partitions(&cx, list.clone(), level).await?);
                    let tag = known["value"]["tag"].as_str().unwrap_or_default();
                    service.wait_for_partitions(&mut cx, &list, level, tag, WAIT_MS).await?;
                }
                let mut read = encoded(service.partitions(&cx, list, level).await?);
                read["volume"] = json!(me.filter(|_| here).map(|it| it.owner().volume.to_string()));
                read
            }
        })
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let (read, found) = (oracle::fields(result), result.as_ref().map(|it| &it["value"]));
        if !self.is_valid() || found.is_err_and(|error| error.kind != Kind::NotFound) {
            return oracle::explain(
                found,
                &mut require(self.is_valid(), INVALID).err().into_iter().map(Err),
            );
        }
        let index = index_of(request, &read)?;
        // A right that was granted during the request may not be used yet, and a revoked one must not be.
        let outcome = |granted| {
            let may = |right: &Right| {
                let claim = request.claim(right.clone());
                claim.holds_at(world, log, granted) && claim.since(world, log, index).is_ok()
            };
            self.outcome(request, index, &read, &may)
        };
        oracle::explain(found, &mut log.access_states(request.applied.min(index)).map(outcome))
    }
}

impl Query {
    fn is_valid(&self) -> bool {
        match self.method {
            Method::DescribeTopic | Method::Link => is_name(&self.name),
            Method::Schema => !self.version.starts_with('-'),
            _ => self.limit != Some(0),
        }
    }

    fn outcome(
        &self,
        request: &Request,
        index: u64,
        read: &Value,
        may: &dyn Fn(&Right) -> bool,
    ) -> Outcome {
        let log = &request.world.ledger.borrow().metadata;
        let follows = |row: &Row| self.after.as_ref().is_none_or(|after| row.1 > after.0);
        let mut listing = match self.method {
            Method::ListTopics => {
                let rows = log.model(index).topics().into_iter().map(|it| topic(log, index, it));
                page("topics", rows.filter(follows).collect(), self.limit, may)
            }
            Method::ListLinks => {
                let mut states = Vec::from_iter(
                    (request.applied.min(index)..=index).map(|at| log.model(at).links()),
                );
                states.dedup();
                let is_fed =
                    |it: &&Link| self.topic.as_ref().is_none_or(|of| *of == it.parent.name);
                let rows =
                    |all: &Vec<Link>| all.iter().filter(is_fed).map(link).filter(follows).collect();
                let rows =
                    oracle::scanned(states.iter().map(rows).collect(), &read["value"]["links"]);
                page("links", rows, self.limit, may)
            }
            Method::Link => {
                let found = log
                    .model(index)
                    .links()
                    .iter()
                    .map(link)
                    .find(|it| it.1 == self.name && may(&it.0));
                require(may(&Right::topic(Level::Read, &self.name)), "forbidden")?;
                return found.map(|it| it.2).ok_or_else(|| rejection("link_not_found"));
            }
            Method::Partitions | Method::WaitForPartitions => {
                let rows = log.model(index).assignments();
                let rows = rows.iter().filter_map(|it| self.partition(request, it, read));
                let mut page = page("partitions", rows.collect(), self.limit, may);
                page["told_by"] = json(&request.world.machines[request.machine].name);
                // The tag is opaque, and only a listing with `here` has one.
                if read["volume"].is_string() {
                    page["tag"] = json!(read["value"]["tag"].as_str().unwrap_or_default());
                }
                page
            }
            _ => {
                require(
                    may(&Right::whole_topic(Level::Read, &self.name, index..=index)),
                    "forbidden",
                )?;
                return self.of_topic(log, index);
            }
        };
        listing["applied"] = json!(index);
        Ok(listing)
    }

    fn of_topic(&self, log: &Log, index: u64) -> Outcome {
        let (model, after) = (log.model(index), self.after.as_ref().map_or(0, |it| it.1));
        let whole = model.topic(&self.name).ok_or_else(|| rejection("topic_not_found"))?;
        let mut schemas = model.schemas(&self.name).into_iter();
        match self.method {
            Method::Schema => {
                let found =
                    schemas.rfind(|it| ["latest", &it.version.to_string()].contains(&self.version));
                Ok(json!(format!("{:?}", found.ok_or_else(|| rejection("schema_not_found"))?)))
            }
            Method::ListSchemas => {
                let row = |it: Schema| {
                    let tag = format!("{}-{}", whole.topic.stamp.incarnation, it.added);
                    json!({ "added": it.added, "bytes": it.document.len(), "tag": tag, "version": it.version })
                };
                let mut rest = schemas.skip(after as usize);
                let rows = Vec::from_iter(rest.by_ref().take(self.limit.unwrap_or(1_000)).map(row));
                let next = rest.next().map(|it| (it.version - 1).to_string());
                Ok(json!({ "applied": index, "next": next, "schemas": rows }))
            }
            _ => {
                let owners = owners(model, whole.topic.stamp.incarnation);
                let mut row = topic(log, index, whole).2;
                row["owners"] = owners;
                Ok(row)
            }
        }
    }

    /// The row of a partition, if it passes the filters.
    fn partition(&self, request: &Request, it: &Assignment, read: &Value) -> Option<Row> {
        let (name, placed) = (&it.topic.name, it.stamp.incarnation);
        let mut owners = [&it.owner].into_iter().chain(it.target.as_ref().map(|it| &it.owner));
        let after = self.after.as_ref().filter(|after| self.topic.is_none() || after.0 == *name);
        let is_wanted = self.topic.as_ref().is_none_or(|topic| topic == name)
            && after.is_none_or(|after| (name, it.partition) > (&after.0, after.1))
            && self.node.as_ref().is_none_or(|node| owners.clone().any(|it| it.node == *node))
            && (!self.moving || it.target.is_some());
        let moving = it.target.as_ref().map(|to| {
            json!({ "move": to.stamp.incarnation, "node": to.owner.node, "volume": to.owner.volume.to_string() })
        });
        let mut row = json!({
            "topic": name, "incarnation": it.topic.incarnation, "partition": it.partition, "node": it.owner.node,
            "volume": it.owner.volume.to_string(), "placed": placed, "length": it.length, "forced_at": it.forced_at,
            "moving": moving,
        });
        if let Some(volume) = read["volume"].as_str() {
            let me: &Owner = owners.find(|it| it.volume.to_string() == volume)?;
            let found =
                read["value"]["partitions"].as_array()?.iter().find(|it| it["placed"] == placed);
            let dir = Place::of(&wanted(it, me).next()?).dir();
            let is_misplaced = request.world.intents.borrow().misplaced.contains(&dir);
            if is_misplaced && found.is_some_and(|it| it["missing"] == true) {
                row["missing"] = json!(true);
            }
            // A directory may be created or written at any time, and a faulty disk may fail to show it.
            let (found, owns) = (found.map_or(&Value::Null, |it| &it["here"]), *me == it.owner);
            let is_sound = !request.world.machines[request.machine].is_excused(request.begun);
            let is_written = is_sound && owns && self.written.contains(&placed);
            let empty =
                !is_written && (found["empty"] == true || is_sound && !name.starts_with("data"));
            let here = json!({ "owns": owns, "dir": dir, "empty": empty });
            row["here"] = if is_written || !found.is_null() { here } else { Value::Null };
        }
        let right = Right::topic(Level::Read, name).or(Right::Member);
        is_wanted.then(|| (right, format!("{name}/{}", it.partition), row))
    }
}

fn topic(
    log: &Log,
    index: u64,
    WholeTopic { topic, version, details, schemas }: WholeTopic,
) -> Row {
    let id = |name| &log.record(&format!("access/users/{name}"), index)["id"];
    let owner = details.owner.as_ref().filter(|it| *id(&it.name) == it.id).map(|it| &it.name);
    let policy = log.model(index).policy(&topic.stamp.name);
    let row = json!({
        "name": topic.stamp.name, "incarnation": topic.stamp.incarnation, "partitions": topic.partitions,
        "created_at_ms": topic.created_at_ms, "retention_ms": topic.retention_ms, "version": version,
        "labels": details.labels, "max_record_bytes": details.max_record_bytes, "visibility": details.visibility,
        "owner": owner, "schemas": schemas.latest, "compatibility": policy.compatibility,
        "visibility_timeout_ms": policy.visibility_timeout_ms,
    });
    (Right::whole_topic(Level::Read, &topic.stamp.name, index..=index), topic.stamp.name, row)
}

/// The owners of the partitions of the topic with this incarnation.
pub(super) fn owners(model: &Model, incarnation: u64) -> Value {
    let rows = model.assignments().into_iter().filter(|it| it.topic.incarnation == incarnation);
    Value::from_iter(rows.map(|it| {
        json!({
            "partition": it.partition, "placed": it.stamp.incarnation, "node": it.owner.node,
            "volume": it.owner.volume.to_string(), "moving_to": it.target.map(|it| it.owner.node),
        })
    }))
}

fn link(it: &Link) -> Row {
    let row = json!({
        "attachment": it.stamp.incarnation, "child": it.child.name, "parent": it.parent.name, "tails": it.tails,
        "child_incarnation": it.child.incarnation, "parent_incarnation": it.parent.incarnation, "delay_ms": it.delay_ms,
    });
    let rights = [&it.child, &it.parent].map(|end| Right::topic(Level::Read, &end.name));
    (Right::All(rights.into()), it.child.name.clone(), row)
}
