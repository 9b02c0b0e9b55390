//! Writes to streams and reads them. The streams have a Raft group of their own.

use super::keys::settle;
use super::request::{Request, json, number};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_fsm::streams::{Ack, Change};
use holdfast_node::error::{Error, Kind};
use holdfast_service::leader::Progress;
use holdfast_service::streams::StreamRef;
use holdfast_service::streams::events::ReadEvents;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::StreamState;
use serde_json::{Value, json};
use std::rc::Rc;

/// The second one has a retention, and only the third is ever altered or deleted.
pub(crate) const NAMES: [&str; 3] = ["log", "brief", "churn"];
const RETENTION_MS: u64 = 2_000;
const CONSUMER: &str = "reader";
const KINDS: &[(&str, u64)] = &[
    ("append", 6),
    ("acknowledge", 2),
    ("alter-stream", 1),
    ("delete-stream", 1),
    ("read-events", 5),
    ("describe-stream", 2),
];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 70 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let (name, request) =
            (pick(&NAMES, slot.target), Request::draw(world, &slot, Need::Recent));
        match slot.kind {
            "read-events" | "describe-stream" => start_read(world, slot),
            "append" => {
                let options = Options::draw(world, &slot, name);
                let appended = append_with(request.with_key(&slot), name, options).await;
                world.check("honest-results", appended.map(drop));
            }
            _ => world.check("honest-results", change(request.with_key(&slot), &slot, name).await),
        }
    }
}

pub(super) fn start_read(world: &Rc<World>, slot: Slot) {
    let (name, request) = (pick(&NAMES, slot.target), Request::draw(world, &slot, Need::Read));
    world.spawn(async move { request.world.check("reads", read(&request, &slot, name).await) });
}

fn state(world: &World, name: &str, index: u64) -> Option<StreamState> {
    world.ledger.borrow().streams.model(index).stream(name)
}

/// The conditions of a write.
#[derive(Copy, Clone, Default)]
struct Options {
    incarnation: Option<u64>,
    version: Option<u64>,
    more_events: usize,
    is_unacknowledged: bool,
}

impl Options {
    fn draw(world: &World, slot: &Slot, name: &str) -> Self {
        let index =
            world.ledger.borrow().streams.end().saturating_sub(slot.pick("age", &[0, 0, 4]));
        let known = state(world, name, index);
        let version = known.as_ref().filter(|_| slot.one_in("expects", 3)).map(|it| it.version);
        Self {
            incarnation: known.filter(|_| slot.one_in("pinned", 2)).map(|it| it.incarnation),
            version,
            more_events: slot.pick("events", &[0, 0, 2]),
            is_unacknowledged: version.is_none() && slot.one_in("ack", 5),
        }
    }
}

/// Appends one event, and creates the stream if it is missing. Returns the error of the request, if any.
pub(crate) async fn append(request: Request, name: &'static str) -> Result<Option<Error>, String> {
    append_with(request, name, Options::default()).await
}

async fn append_with(
    request: Request,
    name: &'static str,
    options: Options,
) -> Result<Option<Error>, String> {
    let (world, ttl_ms) = (Rc::clone(&request.world), (name == NAMES[1]).then_some(RETENTION_MS));
    let value = |_| {
        world.writes.borrow_mut().begin(request.claim(Right::stream(Level::Write, name)), ttl_ms)
    };
    let values: Vec<Bytes> = (0..=options.more_events).map(value).collect();
    let (events, floor) = (values.clone(), world.ledger.borrow().streams.end());
    let operation = async move |service: &Service, cx: Context| {
        let stream = StreamRef { name: name.to_owned(), incarnation: options.incarnation };
        let ack = if options.is_unacknowledged { Ack::None } else { Ack::Quorum };
        match service.append(&cx, stream, events, options.version, ack).await? {
            Progress::Done(appended) => Ok(json(&appended)),
            Progress::Pending(_) => Ok(Value::Null),
        }
    };
    let duplicate_after = request.duplicate_after.filter(|_| !options.is_unacknowledged);
    let result = Request { duplicate_after, ..request.clone() }.retry(operation).await;
    if options.is_unacknowledged && result.is_ok() {
        return Ok(None);
    }
    let index = result.as_ref().map(|appended| number(appended, "index"));
    values.iter().try_for_each(|value| settle(&world, value, index))?;
    match &result {
        Ok(appended) => {
            world.mark("event-appended");
            let index = number(appended, "index");
            let before = state(&world, name, index - 1).ok_or("an append had no stream")?;
            let events = world.ledger.borrow().streams.model(index).events(name);
            let versions = number(appended, "first_version")..=number(appended, "version");
            ensure!(
                versions.clone().count() == values.len()
                    && events.ends_with(&Vec::from_iter(versions.zip(values)))
                    && options.version.is_none_or(|it| it == before.version)
                    && options.incarnation.is_none_or(|it| it == before.incarnation),
                "{appended} does not describe the append to {before:?}"
            );
        }
        Err(error) if error.kind == Kind::NotFound => {
            was_missing(&world, name, floor)?;
            let settings = Change { retention_ms: Some(ttl_ms), ..Change::default() };
            let create = async move |service: &Service, cx: Context| {
                service.create_stream(&cx, name.to_owned(), settings).await
            };
            // The next append shows whether this has worked.
            if (Request { key: None, ..request.clone() }).send(create).await.is_ok() {
                let claim = request.claim(Right::stream(Level::Write, name));
                world.check(
                    "authorization",
                    claim.for_write(&world, &world.ledger.borrow().metadata),
                );
            }
        }
        Err(_) => {}
    }
    Ok(result.err())
}

fn was_missing(world: &World, name: &str, floor: u64) -> Result<(), String> {
    let mut indexes = floor..=world.ledger.borrow().streams.end();
    ensure!(
        indexes.any(|at| state(world, name, at).is_none()),
        "the stream {name} exists, but was not found"
    );
    Ok(())
}

/// Moves a consumer's cursor, or alters or deletes a stream.
async fn change(request: Request, slot: &Slot, name: &'static str) -> Result<(), String> {
    let (world, kind) = (Rc::clone(&request.world), slot.kind);
    let name = if kind == "acknowledge" { name } else { NAMES[2] };
    let incarnation = Options::draw(&world, slot, name).incarnation;
    let latest =
        state(&world, name, world.ledger.borrow().streams.end()).map_or(0, |it| it.version);
    let (through, rewind) = (slot.draw("through") as u64 % (latest + 1), slot.one_in("rewind", 3));
    let min_ack = slot.pick("min_ack", &[Ack::None, Ack::Quorum]);
    let operation = async move |service: &Service, cx: Context| {
        let stream = StreamRef { name: name.to_owned(), incarnation };
        Ok(match kind {
            "acknowledge" => {
                json(&service.acknowledge(&cx, stream, CONSUMER.to_owned(), through, rewind).await?)
            }
            "alter-stream" => json(
                &service
                    .alter_stream(
                        &cx,
                        stream,
                        Change { min_ack: Some(min_ack), ..Change::default() },
                    )
                    .await?,
            ),
            _ => json(&service.delete_stream(&cx, stream).await?),
        })
    };
    let floor = world.ledger.borrow().streams.end();
    let Ok(response) = request.retry(operation).await else { return Ok(()) };
    world.mark("stream-changed");
    let is_explained = (floor + 1..=world.ledger.borrow().streams.end()).any(|index| {
        let (before, after) = (state(&world, name, index - 1), state(&world, name, index));
        let Some(before) = before.filter(|it| incarnation.is_none_or(|of| of == it.incarnation))
        else {
            return false;
        };
        match (kind, after) {
            ("acknowledge", Some(after)) => {
                let old = before.cursors.get(CONSUMER).copied().filter(|_| !rewind);
                let new = through.max(old.unwrap_or(0));
                after.cursors.get(CONSUMER) == Some(&new) && response["through"] == new
            }
            ("alter-stream", Some(after)) => {
                after.settings.min_ack == min_ack && response["index"] == index
            }
            (_, after) => kind == "delete-stream" && after.is_none() && response["index"] == index,
        }
    });
    ensure!(is_explained, "{kind} of {name} got {response}, but had no such effect");
    Ok(())
}

/// A linearizable read of all events.
pub(crate) const fn from_start() -> ReadEvents {
    ReadEvents {
        after: Some(0),
        consumer: None,
        incarnation: None,
        history: None,
        limit: Some(1000),
        wait_ms: None,
        level: Consistency::Linearizable,
    }
}

/// The versions and values of a page of events.
pub(crate) fn events(page: &Value) -> Vec<(u64, Bytes)> {
    let event = |event: &Value| {
        Some((event["version"].as_u64()?, event["value"].as_str()?.to_owned().into()))
    };
    page["events"].as_array().into_iter().flatten().filter_map(event).collect()
}

async fn read(request: &Request, slot: &Slot, name: &'static str) -> Result<(), String> {
    let (world, floor, kind) =
        (&request.world, request.world.ledger.borrow().streams.end(), slot.kind);
    let level = slot
        .pick("level", &[Consistency::Linearizable, Consistency::Linearizable, Consistency::Local]);
    let Options { incarnation, version, .. } = Options::draw(world, slot, name);
    let after = (!slot.one_in("consumer", 3)).then(|| version.unwrap_or(0));
    let (limit, wait_ms) =
        (slot.pick("limit", &[1, 3, 1000]), slot.one_in("waits", 2).then_some(600));
    let operation = async move |service: &Service, cx: Context| {
        if kind == "describe-stream" {
            let (applied, described) = service.stream(&cx, name.to_owned(), level).await?;
            let listed = json(&service.streams(&cx, None, None, level).await?);
            return Ok((applied, json(&described), listed));
        }
        let consumer = after.is_none().then(|| CONSUMER.to_owned());
        let query = ReadEvents {
            after,
            consumer,
            incarnation,
            limit: Some(limit),
            wait_ms,
            level,
            history: None,
        };
        let (applied, page) = service.read_events(&cx, name.to_owned(), query).await?;
        Ok((applied, json(&page), Value::Null))
    };
    // The groups have no common order, so the right may be as old as the node's metadata.
    let result = request.send(operation).await;
    request.check_right(Right::stream(Level::Read, name), request.applied, &result);
    let floor = if level == Consistency::Local { 0 } else { floor };
    let (applied, found, listed) = match result {
        Err(error) if error.kind == Kind::NotFound => return was_missing(world, name, floor),
        Err(_) => return Ok(()),
        Ok(read) => read,
    };
    ensure!(
        applied >= floor,
        "{name} was read at index {applied}, but {floor} was committed before"
    );
    let stream = state(world, name, applied).ok_or_else(|| format!("{found} does not exist"))?;
    let mut expected = json!({ "incarnation": stream.incarnation, "version": stream.version });
    if kind == "describe-stream" {
        check_listing(request, &listed, floor)?;
        let consumer = |(name, through): (&String, &u64)| {
            let (behind, missed) = (
                stream.version - stream.trimmed.max(*through),
                stream.trimmed.saturating_sub(*through),
            );
            json!({ "name": name, "through": through, "behind": behind, "missed": missed })
        };
        expected["consumers"] = stream.cursors.iter().map(consumer).collect();
    } else {
        let after = after.or(stream.cursors.get(CONSUMER).copied()).unwrap_or(stream.trimmed);
        let mut page = world.ledger.borrow().streams.model(applied).events(name);
        page.retain(|(version, _)| *version > after);
        page.truncate(limit);
        ensure!(events(&found) == page, "{found} lacks {page:?} at index {applied}");
        expected["missed"] = json!(stream.trimmed.saturating_sub(after));
        expected["through"] = json!(page.last().map_or(after.max(stream.trimmed), |last| last.0));
        expected["incarnation"] = json!(incarnation.unwrap_or(stream.incarnation));
    }
    let has = |(field, value): (&String, &Value)| found[field] == *value;
    ensure!(
        expected.as_object().into_iter().flatten().all(has),
        "{found} at index {applied} is not {expected}"
    );
    Ok(())
}

fn check_listing(request: &Request, listed: &Value, floor: u64) -> Result<(), String> {
    let applied = number(listed, "applied");
    ensure!(
        applied >= floor,
        "streams were listed at index {applied}, but {floor} was committed before"
    );
    for name in
        listed["streams"].as_array().into_iter().flatten().filter_map(|it| it["name"].as_str())
    {
        request.check_right(Right::stream(Level::Read, name), request.applied, &Ok(()));
    }
    Ok(())
}
