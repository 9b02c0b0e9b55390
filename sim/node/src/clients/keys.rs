//! Writes keys.

use super::request::{Request, is_verdict, json, number};
use super::{KEYS, PREFIXES};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::rights::{Caller, Level, Right, record, token_record};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World, sleep};
use bytes::Bytes;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_node::error::{Error, Kind};
use holdfast_service::batch::Write;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::preconditions::{Preconditions, Tags, tag};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use serde_json::Value;
use std::collections::BTreeMap;
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("put", 4),
    ("put-with-ttl", 5),
    ("compare-and-set", 2),
    ("put-if-match", 2),
    ("renew", 4),
    ("delete", 1),
    ("delete-prefix", 1),
    ("transaction", 2),
    ("batch", 2),
    ("reuse-key", 1),
];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 60 * MILLISECOND, KINDS);
    let mut used = BTreeMap::new();
    while let Some(slot) = slots.next().await {
        let request = Request::draw(world, &slot, Need::Recent).with_key(&slot);
        let key = pick(KEYS, slot.target);
        let verdict = match slot.kind {
            "renew" => {
                world.spawn(async move {
                    Rc::clone(&request.world)
                        .check("honest-results", renew(request, &slot, key).await)
                });
                Ok(())
            }
            "delete" => delete(request, key).await,
            "delete-prefix" => delete_prefix(request, pick(&PREFIXES[..3], slot.target)).await,
            "transaction" => transact(request, key, pick(KEYS, slot.variant)).await,
            "reuse-key" => reuse_key(request, key, &mut used, client).await,
            "batch" => batch(request, &slot, key).await,
            _ => put(request, &slot, key).await,
        };
        world.check("honest-results", verdict);
    }
}

pub(super) fn start_delete_prefix(world: &Rc<World>, slot: Slot) {
    let request = Request { caller: Caller::Owner, ..Request::draw(world, &slot, Need::Recent) };
    let deletion = delete_prefix(request, pick(&PREFIXES[..3], slot.target));
    let shared = Rc::clone(world);
    world.spawn(async move { shared.check("honest-results", deletion.await) });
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

fn index(response: &Value) -> u64 {
    response["index"].as_u64().expect("the response to a write has an index")
}

/// Half of the conditions are about the state of a moment ago, so that they often fail.
fn believed(request: &Request, slot: &Slot, key: &str) -> Option<Bytes> {
    let index = request.floor.saturating_sub(slot.pick("age", &[0, 0, 5, 30]));
    request.world.ledger.borrow().metadata.value(key.as_bytes(), index).map(|(_, it)| it.clone())
}

async fn put(request: Request, slot: &Slot, key: &'static str) -> Result<(), String> {
    let (world, kind, floor) = (Rc::clone(&request.world), slot.kind, request.floor);
    let expires = kind == "put-with-ttl" || kind != "put" && slot.variant.is_multiple_of(4);
    let ttl_ms = expires.then(|| pick(&[1_000, 1_500, 3_000], slot.variant / 4));
    let (value, expected) = (new_value(&request, key, ttl_ms), believed(&request, slot, key));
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
        Ok(json(
            &service.put(&cx, Put { key: key.to_owned(), value: sent, condition, ttl_ms }).await?,
        ))
    };
    let stored: &[_] = if kind == "compare-and-set" { &["cas_mismatch"] } else { &[] };
    let result = request.retry_storing(stored, operation).await.map(|written| index(&written));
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
            has_ttl(log, (key, index), ttl_ms)?;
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

/// The entry at this index has given the key this TTL.
fn has_ttl(log: &Log, (key, index): (&str, u64), ttl_ms: Option<u64>) -> Result<(), String> {
    let model = log.model(index);
    let found = model.expires(key.as_bytes()).map(|at| (at - model.time()) / MILLISECOND);
    ensure!(found == ttl_ms, "{key} has a TTL of {found:?} instead of {ttl_ms:?} at index {index}");
    Ok(())
}

/// Every user sends different writes with one idempotency key. The first is not rejected for that, and only one of
/// them takes effect. `used` has the users that have sent one, and whether that has succeeded.
async fn reuse_key(
    request: Request,
    key: &'static str,
    used: &mut BTreeMap<String, bool>,
    client: usize,
) -> Result<(), String> {
    let world = Rc::clone(&request.world);
    let user = match &request.caller {
        Caller::Token(token) => record(
            &world.ledger.borrow().metadata,
            &token_record(token),
            request.applied,
        )["user_id"]
            .clone(),
        _ => Value::from("nobody"),
    };
    // A node that does not know the token may not know of any user.
    let Value::String(user) = user else { return Ok(()) };
    let (value, earlier) = (new_value(&request, key, None), used.get(&user).copied());
    let put =
        Put { key: key.to_owned(), value: value.clone(), condition: Condition::None, ttl_ms: None };
    let request =
        Request { key: Some(format!("reused-{client}")), reuses_key: earlier.is_some(), ..request };
    let result =
        request.send(async move |service: &Service, cx: Context| service.put(&cx, put).await).await;
    ensure!(
        earlier != Some(true) || result.is_err(),
        "two different writes succeeded with one idempotency key"
    );
    *used.entry(user).or_default() |= result.is_ok();
    settle(&world, &value, result.map(|written| index(&json(&written))).as_ref().copied())
}

/// Renews a TTL with the same duration, so that the key can only live longer.
async fn renew(request: Request, slot: &Slot, key: &'static str) -> Result<(), String> {
    let world = Rc::clone(&request.world);
    let Some((modified, value)) = current(&request, key) else { return Ok(()) };
    let Some(ttl_ms) = world.writes.borrow().0[&value].ttl_ms else { return Ok(()) };
    // Half of the renewals race with the expiry.
    if slot.one_in("late", 2) {
        let expires = world.writes.borrow().0[&value].renewed_at
            + (ttl_ms + slot.target as u64 * 2) * MILLISECOND;
        sleep(expires.min(world.setup.duration).saturating_sub(world.now())).await;
    }
    let request = Request { begun: world.now(), duplicate_after: None, ..request };
    let (begun, claim) = (request.begun, request.claim(Right::key(Level::Write, key)));
    let operation = async move |service: &Service, cx: Context| {
        Ok(json(&service.renew_key(&cx, key.to_owned(), modified, ttl_ms).await?))
    };
    let Ok(renewed) = request.retry(operation).await else { return Ok(()) };
    let log = &world.ledger.borrow().metadata;
    world.check("authorization", claim.for_write(&world, log));
    ensure!(
        log.value(key.as_bytes(), index(&renewed)) == Some((modified, &value)),
        "{value:?} was renewed after it was gone"
    );
    has_ttl(log, (key, index(&renewed)), Some(ttl_ms))?;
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
        .retry_storing(&["key_not_found"], async move |service: &Service, cx: Context| {
            Ok(json(&service.delete(&cx, key.into()).await?))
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
        let deleted = json(&service.delete_prefix(&cx, prefix.to_owned()).await?);
        // `more` describes a later state.
        Ok(serde_json::json!({ "index": deleted["index"], "deleted": deleted["deleted"] }))
    };
    let Ok(deleted) = request.retry(operation).await else { return Ok(()) };
    let (log, index) = (&world.ledger.borrow().metadata, index(&deleted));
    world.check("authorization", claim.for_write(&world, log));
    ensure!(index >= floor, "the prefix {prefix} was deleted as of index {index}, before {floor}");
    let count = number(&deleted, "deleted");
    let is_own = |change: &Change| change.name().starts_with(prefix.as_bytes());
    ensure!(
        count == 0
            || log.changes(index).len() as u64 == count && log.changes(index).iter().all(is_own),
        "the deletion of {prefix} reports {count} keys, but made {:?}",
        log.changes(index)
    );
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
            let done = service.transact(&cx, &transaction).await?;
            Ok(serde_json::json!({ "index": done.at.index.0, "succeeded": done.succeeded }))
        })
        .await
    {
        Ok(done) => {
            let (log, index) = (&world.ledger.borrow().metadata, index(&done));
            claims
                .iter()
                .for_each(|claim| world.check("authorization", claim.for_write(&world, log)));
            let held =
                log.value(other.as_bytes(), index - 1).map(|it| it.0) == before.map(|it| it.0);
            ensure!(
                done["succeeded"] == held,
                "the transaction at index {index} reported the wrong branch"
            );
            world.writes.borrow_mut().rejected(&values[usize::from(held)])?;
            settle(&world, &values[usize::from(!held)], Ok(index))
        }
        Err(error) => values.iter().try_for_each(|value| settle(&world, value, Err(&error))),
    }
}

/// Writes one key three times, and another one in between. The writes of a key must take effect in order, however
/// often the batch is sent.
async fn batch(mut request: Request, slot: &Slot, key: &'static str) -> Result<(), String> {
    let world = Rc::clone(&request.world);
    let keys = [key, slot.pick("other", KEYS), key, key];
    let values = keys.map(|key| new_value(&request, key, None));
    let expected = slot.one_in("conditional", 3).then(|| believed(&request, slot, keys[1]));
    for _ in 0..if request.key.is_some() { 3 } else { 1 } {
        let writes: Vec<_> = (0..keys.len())
            .map(|at| {
                let (key, expected) = (keys[at].to_owned(), expected.clone().filter(|_| at == 1));
                Ok(Write::Put { key, value: values[at].clone(), expected })
            })
            .collect();
        let operation = async move |service: &Service, cx: Context| {
            let results = service.batch(&cx, writes.into_iter()).await?;
            Ok(Vec::from_iter(results.map(|done| done.map(|done| index(&json(&done))))))
        };
        let results = request.send(operation).await.unwrap_or_default();
        for (value, result) in values.iter().zip(&results) {
            match result {
                Err(error) if error.kind == Kind::Unprocessable => {
                    return Err("the writes of a batch share an idempotency ticket".to_owned());
                }
                // Another attempt may have an effect.
                Err(_) if request.key.is_some() => {}
                _ => settle(&world, value, result.as_ref().copied())?,
            }
        }
        if !results.is_empty() && results.iter().all(|it| it.as_ref().err().is_none_or(is_verdict))
        {
            break;
        }
        request = request.at_next_node();
    }
    let at = |position: usize| world.writes.borrow().0[&values[position]].index;
    let indexes: Vec<_> = (0..keys.len()).filter(|it| keys[*it] == key).filter_map(at).collect();
    ensure!(
        indexes.is_sorted(),
        "the writes {values:?} of a batch took effect at the indexes {indexes:?}"
    );
    if let (Some(expected), Some(index)) = (expected, at(1)) {
        let ledger = world.ledger.borrow();
        let replaced = ledger.metadata.value(keys[1].as_bytes(), index - 1).map(|(_, it)| it);
        ensure!(
            replaced == expected.as_ref(),
            "a batch replaced {replaced:?} instead of {expected:?}"
        );
    }
    Ok(())
}
