//! Reads keys at every level of consistency.

use super::request::{Request, number};
use super::{KEYS, PREFIXES};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World, world};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::ListKeys;
use holdfast_service::{Age, Consistency, Context, Need, Read, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

pub(super) const LEVELS: &[Consistency] = &[
    Consistency::Linearizable,
    Consistency::Linearizable,
    Consistency::Local,
    Consistency::MaxAgeMs(300),
    Consistency::MaxAgeMs(0),
];

/// Keys with their values and the indexes that wrote them.
pub(super) type Rows = Vec<(Bytes, Bytes, u64)>;

/// A page of keys. No key is a prefix of another, so a single key is a listing too.
#[derive(Copy, Clone, Debug)]
pub(super) struct Listing {
    pub(super) prefix: &'static str,
    pub(super) after: Option<&'static str>,
    pub(super) limit: usize,
}

impl Listing {
    pub(super) fn draw(slot: &Slot, is_single: bool) -> (Self, Right) {
        if is_single {
            let key = pick(KEYS, slot.target);
            return (Self { prefix: key, after: None, limit: 1 }, Right::key(Level::Read, key));
        }
        let (prefix, after) = (pick(PREFIXES, slot.target), slot.pick("after", KEYS));
        let after = slot.one_in("continues", 3).then_some(after);
        let listing = Self { prefix, after, limit: slot.pick("limit", &[1, 2, 100, 100]) };
        (listing, Right::Prefix(Level::Read, prefix.to_owned()))
    }

    /// `more` is true if the response says that another page may follow.
    pub(super) fn check(&self, world: &World, read: &Read<Rows>, more: bool) -> Result<(), String> {
        let (log, index) = (&world.ledger.borrow().metadata, read.applied);
        let keys = log.scan(self.prefix, index).into_iter();
        let keys = keys.filter(|(key, _)| self.after.is_none_or(|after| key > after));
        let row = |(key, value): (Bytes, _)| Some((key.clone(), value, log.value(&key, index)?.0));
        let mut expected: Rows = keys.filter_map(row).collect();
        ensure!(more || expected.len() <= self.limit, "{self:?} ends early at index {index}");
        expected.truncate(self.limit);
        let found = &read.value;
        ensure!(
            *found == expected,
            "{self:?} is {found:?} at index {index} instead of {expected:?}"
        );
        Ok(())
    }
}

/// A read at a random level. A slow node must not keep the client from reading at the others.
pub(super) fn draw(world: &Rc<World>, slot: &Slot) -> (Request, Consistency) {
    let level = pick(LEVELS, slot.variant);
    let need = if level == Consistency::Local { Need::LocalRead } else { Need::Read };
    (Request { timeout_ms: 500, ..Request::draw(world, slot, need) }, level)
}

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("get", 3), ("list", 2)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 70 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        start(world, slot);
    }
}

pub(super) fn start(world: &Rc<World>, slot: Slot) {
    let (request, level) = draw(world, &slot);
    world.spawn(async move { request.world.check("reads", read(&request, &slot, level).await) });
}

async fn read(request: &Request, slot: &Slot, level: Consistency) -> Result<(), String> {
    let (is_single, values) = (slot.kind == "get", slot.one_in("values", 2));
    let (listing, right) = Listing::draw(slot, is_single);
    let operation = async move |service: &Service, cx: Context| {
        let arrived = world().now();
        let read = match is_single {
            true => get(service, &cx, listing.prefix, level).await?,
            false => list(service, &cx, (listing, values), level).await?,
        };
        Ok((arrived, read))
    };
    let result = request.send(operation).await;
    let oldest = result.as_ref().map_or(request.applied, |(_, (read, _))| read.applied);
    request.check_right(right, oldest, &result);
    let Ok((arrived, (read, more))) = result else { return Ok(()) };
    is_fresh(request, level, arrived, (read.applied, read.age))?;
    listing.check(&request.world, &read, more)
}

async fn list(
    service: &Service,
    cx: &Context,
    (Listing { prefix, after, limit }, values): (Listing, bool),
    level: Consistency,
) -> Result<(Read<Rows>, bool), Error> {
    let (prefix, after) = (prefix.to_owned(), after.map(Bytes::from));
    let list = ListKeys { prefix, after, limit: Some(limit), values };
    let Read { value: page, applied, age } = service.list_keys(cx, list, level).await?;
    let value = page.keys.into_iter().map(|(key, it)| (key, it.value, it.modified)).collect();
    Ok((Read { value, applied, age }, page.more))
}

async fn get(
    service: &Service,
    cx: &Context,
    key: &'static str,
    level: Consistency,
) -> Result<(Read<Rows>, bool), Error> {
    let found = or_missing(service.get(cx, key.as_bytes(), level).await)?;
    let value = found.value.map(|it| (key.into(), it.value.value, it.value.modified));
    Ok((Read { value: Vec::from_iter(value), applied: found.applied, age: found.age }, false))
}

/// Turns the error that something is missing into a read of the state that lacks it.
pub(super) fn or_missing<T>(result: Result<Read<T>, Error>) -> Result<Read<Option<T>>, Error> {
    match result {
        Ok(Read { value, applied, age }) => Ok(Read { value: Some(value), applied, age }),
        Err(error) if error.kind == Kind::NotFound => {
            let details = serde_json::Value::from(error.details);
            let (applied, age) = (number(&details, "applied"), Age(details["age_ms"].as_u64()));
            Ok(Read { value: None, applied, age })
        }
        Err(error) => Err(error),
    }
}

/// Checks the index and the age of a read that reached its node at the time `arrived`.
pub(super) fn is_fresh(
    request: &Request,
    level: Consistency,
    arrived: Micros,
    (applied, age): (u64, Age),
) -> Result<(), String> {
    let (world, machine) = (&request.world, &request.world.machines[request.machine]);
    let (log, node) = (&world.ledger.borrow().metadata, &machine.name);
    ensure!(applied <= log.end(), "{node} read at index {applied}, which is not committed");
    ensure!(applied >= request.seen, "{node} read at index {applied} after {}", request.seen);
    machine.last_read.update(|last| last.max(applied));
    let most_ms = match level {
        Consistency::Linearizable => Some(0),
        Consistency::MaxAgeMs(most) => Some(most),
        Consistency::Local => None,
    };
    ensure!(
        most_ms.is_none_or(|most| age.0.is_some_and(|age| age <= most)),
        "{node} served {level:?} at {age:?}"
    );
    if let Some(age_ms) = age.0 {
        let due = log.end_at(arrived.saturating_sub(age_ms * (MILLISECOND + 5)));
        ensure!(
            applied >= due,
            "{node} read at index {applied} with an age of {age_ms} ms, but {due} was committed before"
        );
    }
    world.mark(if applied < request.floor { "stale-read" } else { "current-read" });
    Ok(())
}
