//! Elections. The candidate with the oldest key leads, so no two lead at once.

use super::Method;
use super::{Response, records, rejection, right, states, stay, was_committed, was_read};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::quorum::service_time;
use crate::check::rights::{Caller, Level, Right};
use crate::clients::arguments::{generate, identify, is_denied};
use crate::clients::request::Request;
use crate::clients::waiting::{due, patiently};
use crate::clients::watcher::check_delivery;
use crate::slots::Slot;
use crate::world::{MILLISECOND, sleep};
use bytes::Bytes;
use futures_util::StreamExt;
use holdfast_service::mvcc::{
    Candidate, Comparison, Delete, Failure, KeyRange, KeyValue, MvccAnswer, MvccCommand, Op,
    Operand, Put, Range, Rejection, Relation, SortBy, Txn,
};
use holdfast_sim::model::Model;

/// The ordinary keys under `a/` are candidates, too.
const NAMES: &[&str] = &["a/e", "a/e", "a/e", "a/e", "c/e", "a"];

fn queue(name: &str) -> Range {
    Range { sort_by: SortBy::Created, ..Range::of(KeyRange::prefix(format!("{name}/"))) }
}

fn leader(model: &Model, name: &str) -> Option<KeyValue> {
    records(model, queue(name)).into_iter().next()
}

fn candidate(name: &'static str, KeyValue { key, created, lease, .. }: KeyValue) -> Candidate {
    Candidate { name: name.into(), key, created, lease }
}

/// `None` if the call failed in this way.
fn unless<T>(lost: &Failure, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(why) if std::mem::discriminant(&why) == std::mem::discriminant(lost) => Ok(None),
        other => other.map(Some),
    }
}

fn value(request: &Request, slot: &Slot, key: &[u8]) -> Bytes {
    let mut value = Bytes::from("value");
    identify(request, &Slot { is_large: false, ..*slot }, key, &mut value);
    value
}

/// The record with which the campaign that carried this value has entered.
fn entry(request: &Request, log: &Log, name: &str, value: &Bytes) -> Option<KeyValue> {
    let entered = request.world.writes.borrow().0[value].index?;
    records(log.model(entered), queue(name)).into_iter().find(|it| it.value == value)
}

/// Campaigns. A candidate waits only behind another one, and its node withdraws it if it disconnects.
async fn wait_to_lead(
    request: &Request,
    slot: &Slot,
    (name, lease, value): (&'static str, i64, &Bytes),
) -> Response<Option<(u64, Candidate)>> {
    let (world, sent) = (&request.world, value.clone());
    let response =
        stay(request, slot.pick("stay", &[5, 300, 3_000, 3_000]), async move |service, cx| {
            unless(&Failure::SessionExpired, service.campaign(cx, name.into(), lease, sent).await)
        });
    let waiting = |log: &Log, index| records(log.model(index), queue(name)).into_iter().skip(1);
    let response = patiently(request, response, |log, due| {
        let own = entry(request, log, name, value).filter(|it| it.modified <= due);
        let waits = own.iter().all(|own| waiting(log, due).any(|it| it.created == own.created));
        ensure!(waits, "the campaign of {own:?} was decided by index {due}, but does not end");
        Ok(())
    });
    let (response, ended) = (response.await, world.now());
    // Only the owner is certain to keep the right to withdraw.
    let withdraws = response.as_ref().is_err_and(|it| it.message.contains("disconnected"))
        && request.caller == Caller::Owner
        && request.timeout_ms * MILLISECOND > service_time(world);
    sleep(300 * MILLISECOND + if withdraws { 2 * service_time(world) } else { 0 }).await;
    let log = &world.ledger.borrow().metadata;
    let own = entry(request, log, name, value)
        .filter(|it| waiting(log, log.end()).any(|other| other == *it));
    if withdraws && due(request, request.begun).is_some() && own.is_some_and(|it| it.version == 1) {
        world.fail("election", format!("the candidate {value:?} left at {ended}, but still waits"));
    }
    response
}

pub(super) async fn campaign(request: &Request, slot: &Slot) -> Result<(), String> {
    let (world, name) = (&request.world, slot.pick("name", NAMES));
    let lease = generate(request, slot, |draw| draw.lease());
    let key = |lease| Bytes::from(format!("{name}/{lease:x}"));
    let value = value(request, slot, &key(lease));
    let response = wait_to_lead(request, slot, (name, lease, &value)).await;
    let log = &world.ledger.borrow().metadata;
    let put = Op::Put(Put { lease: Some(lease), ..Put::new(key(lease), value.clone()) });
    let command =
        MvccCommand::Txn(Txn { success: vec![put, Op::Range(queue(name))], ..Txn::default() });
    let is_true = match (&response, entry(request, log, name, &value)) {
        (Ok(Ok(Some((revision, winner)))), Some(own)) => {
            let has_waited = *revision > own.modified;
            world.mark(if has_waited { "elected-after-waiting" } else { "elected-at-once" });
            let end = (*revision..=log.end()).find(|at| log.value(&own.key, *at).is_none());
            let withdraws = |it: &Comparison| {
                it.keys == KeyRange::single(own.key.clone())
                    && matches!(it.operand, Operand::Modified(_))
            };
            let ended_by = end.and_then(|at| log.step(at)?.mvcc_command());
            !matches!(ended_by, Some(MvccCommand::Txn(it)) if it.compare.iter().any(withdraws))
                && *revision >= own.modified
                && own.key == key(own.lease)
                && own.lease != 0
                && [0, own.lease].contains(&lease)
                && leader(log.model(*revision), name)
                    .is_some_and(|it| (it.key, it.created) == (own.key.clone(), own.created))
                && *winner == candidate(name, own)
        }
        (Ok(Ok(None)), Some(own)) => {
            (own.modified..=log.end()).any(|at| log.value(&own.key, at).is_none())
        }
        // Another client may revoke the lease that the call has granted.
        (Ok(Err(Rejection::LeaseNotFound)), None) if lease == 0 => {
            log.latest().revision().is_some()
        }
        (Ok(Err(why)), None) => {
            states(log, request.floor).any(|it| rejection(it, &command) == Some(*why))
        }
        (Err(error), own) => own.is_none() || error.may_commit != Some(false),
        _ => false,
    };
    ensure!(is_true, "the campaign of {value:?} for {name} with lease {lease} got {response:?}");
    // Other clients may attach keys to a lease that the call has granted.
    let is_open = lease == 0 && is_denied(&response);
    let right = match is_open {
        true => Right::Prefix(Level::Write, String::new()),
        false => right(request, &command, is_denied(&response)),
    };
    if !matches!(response, Ok(Err(_))) {
        request.check_right(right, request.oldest(), &response);
    }
    Ok(())
}

/// Proclaims or resigns as any candidate, or as one that does not exist.
pub(super) async fn act(request: &Request, slot: &Slot) -> Result<(), String> {
    let (name, resigns) = (slot.pick("name", NAMES), Method::of(slot) == Method::Resign);
    let actor = generate(request, slot, |draw| {
        let found =
            records(draw.model, queue(name)).into_iter().nth(slot.pick("rank", &[0, 0, 0, 1]));
        let found =
            found.unwrap_or(KeyValue { key: format!("{name}/1").into(), ..KeyValue::default() });
        Candidate { created: draw.near("created", found.created), ..candidate(name, found) }
    });
    let (value, keys) = (value(request, slot, &actor.key), KeyRange::single(actor.key.clone()));
    let response = send!(request, [actor, value], |service, cx| match resigns {
        true => service.resign(&cx, &actor).await.map(Some),
        false => unless(&Failure::NotElected, service.proclaim(&cx, &actor, value).await),
    });
    let op = match resigns {
        true => Op::Delete(Delete { keys: keys.clone(), return_previous: false }),
        false => Op::Put(Put { lease: None, ..Put::new(actor.key, value) }),
    };
    let operand = Operand::Created(actor.created.max(1).cast_signed());
    let compare = vec![Comparison { keys, relation: Relation::Equal, operand }];
    let shown = |answer| match answer {
        MvccAnswer::Txn(it) => Some((resigns || it.succeeded).then_some(it.revision)),
        _ => None,
    };
    was_committed(request, &MvccCommand::Txn(Txn { compare, ..Txn::of(op) }), &response, shown)
        .map(drop)
}

pub(super) async fn read(request: &Request, slot: &Slot) -> Result<(), String> {
    let (name, observer) = (slot.pick("name", NAMES), request.clone());
    let right = move || Right::Prefix(Level::Read, format!("{name}/"));
    let response = if Method::of(slot) == Method::Elected {
        send!(request, [], |service, cx| unless(
            &Failure::NoElected,
            service.elected(&cx, name.into()).await
        ))
    } else {
        let observe = stay(request, 3_000, async move |service, cx| {
            let (mut leaders, mut last) =
                (Box::pin(service.observe(cx, name.into())?), None::<(u64, KeyValue)>);
            loop {
                let next = patiently(&observer, leaders.next(), |log, due| {
                    let lasting = leader(log.model(due), name)
                        .filter(|it| leader(log.latest(), name).as_ref() == Some(it));
                    let is_known =
                        lasting.iter().all(|it| matches!(&last, Some((_, last)) if last == it));
                    ensure!(is_known, "an observer does not learn of {lasting:?}");
                    Ok(())
                });
                let next = next.await.ok_or(Failure::NoElected)??;
                if last.is_none() {
                    observer.succeeded();
                }
                check_delivery(&observer, right(), next.0, observer.begun);
                let verdict = follows(&observer, name, last.replace(next.clone()), next);
                observer.world.check("election", verdict);
            }
        });
        observe.await
    };
    was_read(request, (right(), request.floor), &response, |model, found| {
        let expected = model.revision().map(|it| Some(it).zip(leader(model, name)));
        *found == expected.ok_or(Rejection::Disabled)
    })
}

/// An observer gets every new leader and value once. Only a compaction lets it skip some.
fn follows(
    request: &Request,
    name: &str,
    last: Option<(u64, KeyValue)>,
    (revision, next): (u64, KeyValue),
) -> Result<(), String> {
    let log = &request.world.ledger.borrow().metadata;
    let is_next = last.as_ref().is_none_or(|(seen, last)| {
        let first = states(log, *seen).filter_map(|it| leader(it, name)).find(|it| it != last);
        let is_compacted = log.latest().head().is_some_and(|it| it.floor > *seen);
        *seen < revision && *last != next && (is_compacted || first.as_ref() == Some(&next))
    });
    let is_true = Some(revision) >= log.model(request.floor).revision()
        && leader(log.model(revision), name).as_ref() == Some(&next);
    ensure!(is_next && is_true, "an observer of {name} got {next:?} at {revision}, after {last:?}");
    Ok(())
}
