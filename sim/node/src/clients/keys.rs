//! Writes keys.

use super::request::{Request, json};
use super::{KEYS, PREFIXES};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_node::error::{Error, Kind};
use holdfast_service::batch::Write;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::preconditions::{Preconditions, Tags, tag};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("put", 6),
    ("put-with-ttl", 3),
    ("compare-and-set", 2),
    ("put-if-match", 2),
    ("renew", 2),
    ("delete", 1),
    ("delete-prefix", 1),
    ("transaction", 2),
    ("batch", 2),
];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 90 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let mut request = Request::draw(world, &slot, Need::Recent);
        request.key = (slot.variant % 3 > 0).then(|| format!("c{client}-{}", slot.number));
        let key = pick(KEYS, slot.target);
        let verdict = match slot.kind {
            "renew" => renew(request, key).await,
            "delete" => delete(request, key).await,
            "delete-prefix" => delete_prefix(request, pick(&PREFIXES[..3], slot.target)).await,
            "transaction" => transact(request, key, pick(KEYS, slot.variant)).await,
            "batch" => batch(request, key).await,
            _ => put(request, &slot, key).await,
        };
        world.check("honest-results", verdict);
    }
}

pub(super) fn new_value(request: &Request, key: &str, ttl_ms: Option<u64>) -> Bytes {
    request.world.writes.borrow_mut().begin(request.claim(Right::key(Level::Write, key)), ttl_ms)
}

/// The value of a key when the request began, and the index that wrote it.
fn current(request: &Request, key: &str) -> Option<(u64, Bytes)> {
    let ledger = request.world.ledger.borrow();
    ledger
        .metadata
        .value(key.as_bytes(), request.floor)
        .map(|(index, value)| (index, value.clone()))
}

/// Compares the response to a write with what became of its value.
pub(super) fn settle(
    world: &World,
    value: &Bytes,
    result: Result<u64, &Error>,
) -> Result<(), String> {
    match result {
        Ok(index) => world.writes.borrow().acknowledged(value, index),
        Err(error) if error.is_in_doubt() => Ok(()),
        Err(_) => world.writes.borrow_mut().rejected(value),
    }
}

fn index(response: &impl serde::Serialize) -> u64 {
    json(response)["index"].as_u64().expect("the response to a write has an index")
}

async fn put(request: Request, slot: &Slot, key: &'static str) -> Result<(), String> {
    let (world, kind, floor) = (Rc::clone(&request.world), slot.kind, request.floor);
    let has_ttl = kind == "put-with-ttl" || kind != "put" && slot.variant.is_multiple_of(4);
    let ttl_ms = has_ttl.then(|| pick(&[1_000, 1_500, 3_000], slot.variant / 4));
    let (value, expected) =
        (new_value(&request, key, ttl_ms), current(&request, key).map(|(_, value)| value));
    let (sent, old) = (value.clone(), expected.clone());
    let operation = async move |service: &Service, cx: Context| {
        let matches = old.as_ref().map(|old| Tags::These(vec![(true, tag(old))]));
        let condition = match kind {
            "compare-and-set" => Condition::Value(old),
            "put-if-match" => Condition::Tags(Preconditions {
                none_match: old.is_none().then_some(Tags::Any),
                matches,
            }),
            _ => Condition::None,
        };
        service.put(&cx, Put { key: key.to_owned(), value: sent, condition, ttl_ms }).await
    };
    let result = request.retry(operation).await.map(|written| index(&written));
    settle(&world, &value, result.as_ref().copied())?;
    let log = &world.ledger.borrow().metadata;
    let holds_at =
        |index| log.value(key.as_bytes(), index).map(|(_, value)| value) == expected.as_ref();
    match result {
        Ok(index) => {
            world.mark("key-written");
            let is_conditional = matches!(kind, "compare-and-set" | "put-if-match");
            ensure!(
                !is_conditional || holds_at(index - 1),
                "{value:?} replaced another value than {expected:?}"
            );
            ensure!(
                log.value(key.as_bytes(), index) == Some((index, &value)),
                "{value:?} was not written to {key}"
            );
        }
        Err(error) if error.kind == Kind::PreconditionFailed => {
            ensure!(
                !(floor..=log.end()).all(holds_at),
                "{key} held {expected:?} throughout, but the condition failed"
            );
        }
        Err(_) => {}
    }
    Ok(())
}

/// Renews a TTL with the same duration, so that the key can only live longer.
async fn renew(request: Request, key: &'static str) -> Result<(), String> {
    let (world, begun) = (Rc::clone(&request.world), request.begun);
    let Some((modified, value)) = current(&request, key) else { return Ok(()) };
    let Some(ttl_ms) = world.writes.borrow().0[&value].ttl_ms else { return Ok(()) };
    let claim = request.claim(Right::key(Level::Write, key));
    let operation = async move |service: &Service, cx: Context| {
        service.renew_key(&cx, key.to_owned(), modified, ttl_ms).await
    };
    let Ok(renewed) = request.retry(operation).await else { return Ok(()) };
    let log = &world.ledger.borrow().metadata;
    world.check("authorization", claim.for_write(&world, log));
    ensure!(
        log.value(key.as_bytes(), index(&renewed)) == Some((modified, &value)),
        "{value:?} was renewed after it was gone"
    );
    world
        .writes
        .borrow_mut()
        .0
        .entry(value)
        .and_modify(|write| write.renewed_at = write.renewed_at.max(begun));
    Ok(())
}

async fn delete(request: Request, key: &'static str) -> Result<(), String> {
    let (world, floor, claim) =
        (Rc::clone(&request.world), request.floor, request.claim(Right::key(Level::Write, key)));
    let result = request
        .retry(async move |service: &Service, cx: Context| {
            service.delete(&cx, key.to_owned()).await
        })
        .await;
    let log = &world.ledger.borrow().metadata;
    match result.map(|deleted| index(&deleted)) {
        Ok(index) => {
            let deleted =
                index > floor && log.changes(index) == [Change::Delete { key: key.into() }];
            ensure!(
                deleted,
                "the deletion of {key} was acknowledged at index {index}, which did not delete it"
            );
        }
        Err(error) if error.kind == Kind::NotFound => {
            let was_missing =
                (floor..=log.end()).any(|index| log.value(key.as_bytes(), index).is_none());
            ensure!(was_missing, "{key} existed throughout its deletion, but was not found");
        }
        Err(_) => return Ok(()),
    }
    world.check("authorization", claim.for_write(&world, log));
    Ok(())
}

async fn delete_prefix(request: Request, prefix: &'static str) -> Result<(), String> {
    let (world, floor) = (Rc::clone(&request.world), request.floor);
    let claim = request.claim(Right::Prefix(Level::Write, prefix.to_owned()));
    let operation = async move |service: &Service, cx: Context| {
        service.delete_prefix(&cx, prefix.to_owned()).await
    };
    let Ok(deleted) = request.retry(operation).await else { return Ok(()) };
    let (log, index) = (&world.ledger.borrow().metadata, index(&deleted));
    world.check("authorization", claim.for_write(&world, log));
    ensure!(index >= floor, "the prefix {prefix} was deleted as of index {index}, before {floor}");
    for (key, _) in log.scan(prefix, index) {
        let is_new = (floor..index).any(|earlier| log.value(&key, earlier).is_none());
        ensure!(is_new, "{key:?} survived the deletion of its prefix at index {index}");
    }
    Ok(())
}

/// Writes `key` if `other` is unchanged, and otherwise writes `other`. The caller needs the rights for both branches.
async fn transact(request: Request, key: &'static str, other: &'static str) -> Result<(), String> {
    let (world, before) = (Rc::clone(&request.world), current(&request, other));
    let claims = [key, other].map(|name| request.claim(Right::key(Level::Write, name)));
    let values = [key, other].map(|name| new_value(&request, name, None));
    let put = |key: &'static str, value: &Bytes| {
        vec![Operation::Put { key: key.into(), value: value.clone(), ttl_ms: None }]
    };
    let compare = match &before {
        Some((index, _)) => Compare::Modified { key: other.into(), index: *index },
        None => Compare::Absent { key: other.into() },
    };
    let transaction = Transaction {
        compare: vec![compare],
        then: put(key, &values[0]),
        otherwise: put(other, &values[1]),
    };
    match request
        .retry(async move |service: &Service, cx: Context| {
            service.transact(&cx, &transaction).await
        })
        .await
    {
        Ok(done) => {
            let (log, index) = (&world.ledger.borrow().metadata, done.at.index.0);
            claims
                .iter()
                .for_each(|claim| world.check("authorization", claim.for_write(&world, log)));
            let held =
                log.value(other.as_bytes(), index - 1).map(|it| it.0) == before.map(|it| it.0);
            ensure!(
                done.succeeded == held,
                "the transaction at index {index} reported the wrong branch"
            );
            world.writes.borrow_mut().rejected(&values[usize::from(held)])?;
            settle(&world, &values[usize::from(!held)], Ok(index))
        }
        Err(error) => values.iter().try_for_each(|value| settle(&world, value, Err(&error))),
    }
}

/// Writes one key three times. The writes must take effect in order, however often the batch is sent.
async fn batch(mut request: Request, key: &'static str) -> Result<(), String> {
    let world = Rc::clone(&request.world);
    let values = [(); 3].map(|()| new_value(&request, key, None));
    for _ in 0..if request.key.is_some() { 3 } else { 1 } {
        let writes = values
            .clone()
            .map(|value| Ok(Write::Put { key: key.to_owned(), value, expected: None }));
        let operation = async move |service: &Service, cx: Context| {
            Ok(service
                .batch(&cx, writes.into_iter())
                .await?
                .map(|done| done.map(|done| index(&done)))
                .collect::<Vec<_>>())
        };
        let results = request.send(operation).await.unwrap_or_default();
        let is_reused = |result: &Result<u64, Error>| {
            result.as_ref().is_err_and(|it| it.kind == Kind::Unprocessable)
        };
        ensure!(
            !results.iter().any(is_reused),
            "the writes of a batch share an idempotency ticket"
        );
        for (value, index) in values
            .iter()
            .zip(&results)
            .filter_map(|(value, result)| Some((value, result.as_ref().ok()?)))
        {
            settle(&world, value, Ok(*index))?;
        }
        if results.len() == values.len() && results.iter().all(Result::is_ok) {
            break;
        }
        request.machine = (request.machine + 1) % world.machines.len();
    }
    let indexes: Vec<_> =
        values.iter().filter_map(|value| world.writes.borrow().0[value].index).collect();
    ensure!(
        indexes.is_sorted(),
        "the writes {values:?} of a batch took effect at the indexes {indexes:?}"
    );
    Ok(())
}
