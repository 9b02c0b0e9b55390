//! Appends to streams and reads them. The streams have a Raft group of their own.

use super::keys::settle;
use super::request::{Request, json};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slots, pick};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_fsm::streams::{Ack, Change};
use holdfast_node::error::{Error, Kind};
use holdfast_service::leader::Progress;
use holdfast_service::streams::StreamRef;
use holdfast_service::streams::events::ReadEvents;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::Value;
use std::rc::Rc;

/// The second one has a retention.
pub(crate) const NAMES: [&str; 2] = ["log", "brief"];
pub(crate) const RETENTION_MS: u64 = 3_000;

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("append", 3), ("read-events", 2)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 200 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        let (name, mut request) =
            (pick(&NAMES, slot.target), Request::draw(world, &slot, Need::Recent));
        request.key = (slot.variant % 3 > 0).then(|| format!("c{client}-{}", slot.number));
        match slot.kind {
            "append" => world.check("honest-results", append(request, name).await.map(drop)),
            _ => world.check("reads", read(Request { need: Need::Read, ..request }, name).await),
        }
    }
}

/// Appends one event, and creates the stream if it is missing. Returns the error of the request, if any.
pub(crate) async fn append(request: Request, name: &'static str) -> Result<Option<Error>, String> {
    let world = Rc::clone(&request.world);
    let ttl_ms = (name == NAMES[1]).then_some(RETENTION_MS);
    let value = world
        .writes
        .borrow_mut()
        .begin(request.claim(Right::Name(Level::Write, "streams", name.to_owned())), ttl_ms);
    let events = vec![value.clone()];
    let operation = async move |service: &Service, cx: Context| {
        let stream = StreamRef { name: name.to_owned(), incarnation: None };
        match service.append(&cx, stream, events, None, Ack::Quorum).await? {
            Progress::Done(appended) => Ok(json(&appended)),
            Progress::Pending(_) => Err(Error::internal("the append did not wait for a quorum")),
        }
    };
    let result = request.clone().retry(operation).await;
    let index = result.as_ref().map(|appended| appended["index"].as_u64().unwrap_or(0));
    settle(&world, &value, index)?;
    match &result {
        Ok(appended) => {
            world.mark("event-appended");
            let events = world.ledger.borrow().streams.model(index.unwrap_or(0)).events(name);
            let acknowledged = (appended["version"].as_u64().unwrap_or(0), value);
            ensure!(
                events.last() == Some(&acknowledged),
                "{appended} does not describe the event {:?}",
                events.last()
            );
        }
        Err(error) if error.kind == Kind::NotFound => {
            let settings = Change { retention_ms: Some(ttl_ms), ..Change::default() };
            let create = async move |service: &Service, cx: Context| {
                service.create_stream(&cx, name.to_owned(), settings).await
            };
            // The next append shows whether this has worked.
            Request { key: None, ..request }.send(create).await.ok();
        }
        Err(_) => {}
    }
    Ok(result.err())
}

/// The applied index and the events of a linearizable read from the start.
pub(crate) async fn events(
    request: &Request,
    name: &'static str,
) -> Result<(u64, Vec<(u64, Bytes)>), Error> {
    let level = Consistency::Linearizable;
    let query = ReadEvents {
        after: Some(0),
        consumer: None,
        incarnation: None,
        history: None,
        limit: Some(1000),
        wait_ms: None,
        level,
    };
    let (applied, page) = request
        .send(async move |service: &Service, cx: Context| {
            service.read_events(&cx, name.to_owned(), query).await
        })
        .await?;
    let event = |event: &Value| {
        Some((event["version"].as_u64()?, event["value"].as_str()?.to_owned().into()))
    };
    Ok((
        applied,
        json(&page)["events"].as_array().into_iter().flatten().filter_map(event).collect(),
    ))
}

async fn read(request: Request, name: &'static str) -> Result<(), String> {
    let (world, floor) = (&request.world, request.world.ledger.borrow().streams.end());
    let oldest = world.machines[request.machine].applied();
    let result = events(&request, name).await;
    let ledger = world.ledger.borrow();
    match result {
        Ok((applied, events)) => {
            // The groups have no common order, so the right may be as old as the node's metadata.
            let claim = request.claim(Right::Name(Level::Read, "streams", name.to_owned()));
            world.check("authorization", claim.since(world, &ledger.metadata, oldest));
            let expected = ledger.streams.model(applied).events(name);
            ensure!(
                applied >= floor,
                "the stream {name} was read at index {applied}, but {floor} was committed before"
            );
            ensure!(
                events == expected,
                "the stream {name} had {events:?} at index {applied} instead of {expected:?}"
            );
        }
        Err(error) if error.kind == Kind::NotFound => {
            ensure!(
                ledger.streams.model(floor).events(name).is_empty(),
                "the stream {name} has events, but was not found"
            );
        }
        Err(_) => {}
    }
    Ok(())
}
