//! Reads keys at every level of consistency.

use super::arguments::{PREFIXES, RESERVED, check_denial, generate, is_long, key_right};
use super::calls::Family;
use super::request::{Request, is_verdict, number};
use crate::check::ensure;
use crate::check::entries::{after, latest_estimate};
use crate::check::rights::{Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, World, world};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::ListKeys;
use holdfast_service::{Age, Consistency, Context, Need, Read, Service};
use holdfast_sim::generator::Draw;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The most bytes of values on one page.
const PAGE_BYTES: usize = 1 << 20;

methods! {
    Get "get" 3,
    ListKeys "list_keys" 2,
}

pub(super) const FAMILY: Family = Family {
    methods: Method::ALL,
    period: 35 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};

/// A page of keys.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    pub(super) prefix: &'static str,
    pub(super) after: Option<Bytes>,
    pub(super) limit: Option<usize>,
    pub(super) values: bool,
}

impl Listing {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        Self {
            prefix: draw.one_of("prefix", PREFIXES),
            after: draw.maybe("continues", 300, Draw::mvcc_key).filter(|it| it.len() <= 4096),
            limit: draw
                .maybe("limited", 700, |it| it.one_of("limit", &[0, 1, 1, 2, 2, 3, 5, 1001])),
            values: draw.choices.chance("values", 500),
        }
    }

    pub(super) fn right(&self) -> Right {
        match self.prefix.as_bytes().starts_with(RESERVED) {
            true if self.values => Right::NOBODY,
            true => key_right(Level::Read, self.prefix.as_bytes()),
            false => Right::Prefix(Level::Read, self.prefix.to_owned()),
        }
    }

    /// `rows` have the indexes that wrote them. Returns true if the page is full.
    pub(super) fn check(
        &self,
        request: &Request,
        index: u64,
        rows: &[(Bytes, Bytes, u64)],
    ) -> Result<bool, String> {
        let (log, limit) =
            (&request.world.ledger.borrow().metadata, self.limit.unwrap_or(1000).max(1));
        let ordinary = log.scan(self.prefix, index);
        let mut keys = BTreeSet::from_iter(ordinary.iter().map(|(key, _)| &key[..]));
        let shows_reserved = self.prefix.starts_with("_holdfast") && !self.values;
        if shows_reserved {
            keys.extend(after(log, 0).flat_map(|(_, step)| &step.changes).map(|it| it.name()));
        }
        let last = rows.last().map(|(key, ..)| key);
        let next = ordinary.iter().find(|(key, _)| last.is_some_and(|last| key > last));
        let bytes = rows.iter().map(|(_, value, _)| value.len()).sum::<usize>();
        let is_heavy =
            self.values && next.is_some_and(|(_, value)| bytes + value.len() > PAGE_BYTES);
        let is_full = rows.len() == limit || is_heavy;
        let mut expected = Vec::new();
        keys.retain(|key| {
            key.starts_with(self.prefix.as_bytes()) && Some(*key) > self.after.as_deref()
        });
        for key in
            keys.into_iter().take_while(|key| !is_full || last.is_some_and(|last| **key <= *last))
        {
            let Some((modified, value)) = log.value(key, index) else { continue };
            let is_shown = rows.iter().any(|it| it.0 == key);
            if !key.starts_with(RESERVED)
                || is_visible(request, key_right(Level::Read, key), is_shown)
            {
                expected.push((Bytes::copy_from_slice(key), value.clone(), modified));
            }
        }
        // The model does not specify how the streams' group is recorded.
        let found =
            rows.iter().filter(|it| !(shows_reserved && it.0.starts_with(b"_holdfast/streams/")));
        ensure!(
            rows.len() <= limit && found.eq(&expected),
            "{self:?} is {rows:?} at index {index} instead of {expected:?}"
        );
        Ok(is_full)
    }
}

/// Requires that a listing shows an item if and only if the caller has this right. Returns `is_shown`.
pub(super) fn is_visible(request: &Request, right: Right, is_shown: bool) -> bool {
    match is_shown {
        true => request.check_right(right, request.applied, &Ok(())),
        false => check_denial(request, right, "a listing omits it"),
    }
    is_shown
}

pub(super) fn draw(world: &Rc<World>, slot: &Slot) -> Request {
    let request = super::arguments::request(world, slot, Need::Read);
    let need = if request.level == Consistency::Local { Need::LocalRead } else { Need::Read };
    Request { need, ..request }
}

pub(super) fn key(draw: &mut Draw) -> Bytes {
    let records = ["_holdfast/members", "_holdfast/access/state"];
    let record = draw.maybe("record", 60, |it| it.one_of("name", &records).into());
    record.or_else(|| draw.maybe("any", 200, Draw::mvcc_key)).unwrap_or_else(|| draw.key())
}

pub(super) fn may_be_invalid(request: &Request, key: &[u8]) -> bool {
    !(1..=256).contains(&key.len()) && !is_long(request, key)
}

async fn call(world: Rc<World>, slot: Slot) {
    let request = draw(&world, &slot);
    let verdict = match Method::of(&slot) {
        Method::Get => get(&request, generate(&request, &slot, key)).await,
        Method::ListKeys => list(&request, generate(&request, &slot, Listing::draw)).await,
    };
    world.check("reads", verdict);
}

/// Checks everything about a read except its value, and returns that with its index.
async fn read<T: 'static>(
    request: &Request,
    (right, may_be_invalid): (Right, bool),
    operation: impl AsyncFnOnce(&Service, Context) -> Result<Read<T>, Error> + 'static,
) -> Result<Option<(u64, T)>, String> {
    let timed =
        async |service: &Service, cx: Context| Ok((world().now(), operation(service, cx).await?));
    let result = request.send(timed).await;
    if let Err(error) = &result
        && is_verdict(error)
    {
        ensure!(may_be_invalid && error.kind == Kind::Invalid, "{right:?} got {error:?}");
        return Ok(None);
    }
    request.check_right(right, result.as_ref().map_or(request.applied, |it| it.1.applied), &result);
    let Ok((arrived, read)) = result else { return Ok(None) };
    request.succeeded();
    is_fresh(request, request.level, arrived, (read.applied, read.age))?;
    Ok(Some((read.applied, read.value)))
}

async fn list(request: &Request, listing: Listing) -> Result<(), String> {
    let (Listing { prefix, after, limit, values }, level) = (listing.clone(), request.sent_level());
    let list = ListKeys { prefix: prefix.to_owned(), after, limit, values };
    let list =
        async move |service: &Service, cx: Context| service.list_keys(&cx, list, level).await;
    let page = read(request, (listing.right(), limit == Some(0)), list).await?;
    let Some((index, page)) = page else { return Ok(()) };
    let rows = Vec::from_iter(page.keys.into_iter().map(|(key, it)| (key, it.value, it.modified)));
    let is_full = listing.check(request, index, &rows)?;
    ensure!(limit != Some(0) && page.more == is_full, "{listing:?} misreports its end: {rows:?}");
    Ok(())
}

async fn get(request: &Request, key: Bytes) -> Result<(), String> {
    let (world, sent, level) = (&request.world, key.clone(), request.sent_level());
    let get = async move |service: &Service, cx: Context| {
        or_missing(service.get(&cx, &sent, level).await)
    };
    let stored = read(request, (key_right(Level::Read, &key), may_be_invalid(request, &key)), get);
    let Some((index, stored)) = stored.await? else { return Ok(()) };
    let log = &world.ledger.borrow().metadata;
    let (model, found) =
        (log.model(index), stored.as_ref().map(|it| (it.value.modified, &it.value.value)));
    let is_valid = (1..=model.revision().map_or(256, |_| 4096)).contains(&key.len());
    ensure!(is_valid && found == log.value(&key, index), "{key:?} is {found:?} at index {index}");
    let most = model.expires(&key).map(|at| at.saturating_sub(model.time()).div_ceil(MILLISECOND));
    let least = model
        .expires(&key)
        .map(|at| at.saturating_sub(latest_estimate(log, world.now())) / MILLISECOND);
    let ttl_ms = stored.and_then(|it| it.ttl_ms);
    ensure!(
        (least..=most).contains(&ttl_ms),
        "{key:?} has {ttl_ms:?} ms left at index {index}, not {least:?} to {most:?}"
    );
    Ok(())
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
