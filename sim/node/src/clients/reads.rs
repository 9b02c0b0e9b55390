//! Reads keys at every level of consistency.

use super::request::Request;
use super::{KEYS, PREFIXES};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slots, pick};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::ListKeys;
use holdfast_service::{Age, Consistency, Context, Need, Read, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

pub(super) const LEVELS: &[Consistency] =
    &[Consistency::Linearizable, Consistency::Local, Consistency::MaxAgeMs(300)];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(
        world,
        (Stream::Op, Actor::Client(client)),
        60 * MILLISECOND,
        &[("get", 3), ("list", 1)],
    );
    while let Some(slot) = slots.next().await {
        let level = pick(LEVELS, slot.variant);
        let need = if level == Consistency::Local { Need::LocalRead } else { Need::Read };
        let request = Request { timeout_ms: 300, ..Request::draw(world, &slot, need) };
        let (name, right) = match slot.kind {
            "get" => (pick(KEYS, slot.target), Right::key(Level::Read, pick(KEYS, slot.target))),
            _ => (
                pick(PREFIXES, slot.target),
                Right::Prefix(Level::Read, pick(PREFIXES, slot.target).to_owned()),
            ),
        };
        // A slow node must not keep the client from reading at the others.
        let world = Rc::clone(world);
        Rc::clone(&world).spawn(async move {
            let operation = async move |service: &Service, cx: Context| {
                let arrived = crate::world::world().now();
                Ok((arrived, read(service, &cx, (slot.kind, name), level).await?))
            };
            let Ok((arrived, read)) = request.send(operation).await else { return };
            world.check("reads", check(&request, (name, level), arrived, &read));
            let claim = request.claim(right);
            world.check(
                "authorization",
                claim.since(&world, &world.ledger.borrow().metadata, read.applied),
            );
        });
    }
}

/// No key is a prefix of another, so a single key is a listing too.
async fn read(
    service: &Service,
    cx: &Context,
    (kind, name): (&str, &'static str),
    level: Consistency,
) -> Result<Read<Vec<(Bytes, Bytes)>>, Error> {
    if kind == "list" {
        let list = ListKeys { prefix: name.to_owned(), after: None, limit: None, values: true };
        let Read { value, applied, age } = service.list_keys(cx, list, level).await?;
        return Ok(Read {
            value: value.keys.into_iter().map(|(key, it)| (key, it.value)).collect(),
            applied,
            age,
        });
    }
    match service.get(cx, name, level).await {
        Ok(Read { value, applied, age }) => {
            Ok(Read { value: vec![(name.into(), value.value.value)], applied, age })
        }
        Err(error) if error.kind == Kind::NotFound => {
            let number = |field| error.details.get(field).and_then(serde_json::Value::as_u64);
            Ok(Read {
                value: Vec::new(),
                applied: number("applied").unwrap_or(0),
                age: Age(number("age_ms")),
            })
        }
        Err(error) => Err(error),
    }
}

pub(super) fn check(
    request: &Request,
    (name, level): (&str, Consistency),
    arrived: Micros,
    read: &Read<Vec<(Bytes, Bytes)>>,
) -> Result<(), String> {
    let (world, applied) = (&request.world, read.applied);
    let (log, node) = (&world.ledger.borrow().metadata, &world.machines[request.machine].name);
    let expected = log.scan(name, applied);
    ensure!(applied <= log.end(), "{node} read at index {applied}, which is not committed");
    ensure!(
        read.value == expected,
        "{node} read {:?} at index {applied} instead of {expected:?}",
        read.value
    );
    let most_ms = match level {
        Consistency::Linearizable => Some(0),
        Consistency::MaxAgeMs(most) => Some(most),
        Consistency::Local => None,
    };
    ensure!(
        most_ms.is_none_or(|most| read.age.0.is_some_and(|age| age <= most)),
        "{node} served {level:?} at {:?}",
        read.age
    );
    if let Some(age_ms) = read.age.0 {
        let due = log.end_at(arrived.saturating_sub(age_ms * (MILLISECOND + 5)));
        ensure!(
            applied >= due,
            "{node} read at index {applied} with an age of {age_ms} ms, but {due} was committed before"
        );
    }
    world.mark(if applied < request.floor { "stale-read" } else { "current-read" });
    Ok(())
}
