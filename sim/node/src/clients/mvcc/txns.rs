//! Transactions, reads at a revision and compaction.

use super::{revision, send};
use crate::check::ensure;
use crate::check::rights::{Caller, Level, Right};
use crate::clients::keys::new_value;
use crate::clients::operator::rules;
use crate::clients::request::Request;
use crate::clients::{KEYS, PREFIXES};
use crate::slots::Slot;
use crate::world::World;
use holdfast_node::error::Error;
use holdfast_service::mvcc::{
    Comparison, Delete, KeyRange, MvccAnswer, MvccCommand, Op, Operand, Put, Range, Rejection,
    Relation, Txn, TxnResult,
};
use holdfast_service::{Consistency, Context, Need, Service};

type Response = Result<Result<TxnResult, Rejection>, Error>;

async fn send_txn(request: &Request, txn: Txn, level: Consistency) -> Response {
    send(request, async move |service: &Service, cx: Context| service.txn(&cx, txn, level).await)
        .await
}

/// Requires an entry with this command and this response since the request began.
fn was_committed(
    request: &Request,
    command: &MvccCommand,
    response: Result<MvccAnswer, Rejection>,
) -> Result<(), String> {
    let log = &request.world.ledger.borrow().metadata;
    if response == Err(Rejection::Disabled) && log.model(request.floor).revision().is_none() {
        return Ok(());
    }
    let response = response.unwrap_or_else(MvccAnswer::Rejected);
    let mut steps = (request.floor + 1..=log.end()).filter_map(|index| log.step(index));
    ensure!(
        steps.any(|it| {
            it.mvcc_command().as_ref() == Some(command) && it.response == Some(response.encode())
        }),
        "{command:?} got {response:?}, but no entry after {} has that response",
        request.floor
    );
    Ok(())
}

/// Sends a transaction whose puts are in its success branch.
pub(super) async fn write(request: &Request, txn: Txn, right: Right) -> Result<(), String> {
    let result = send_txn(request, txn.clone(), Consistency::Linearizable).await;
    if !matches!(result, Ok(Err(_))) {
        request.check_right(right, request.oldest(), &result);
    }
    match result {
        Ok(response) => {
            if response.as_ref().is_ok_and(|it| it.succeeded) {
                request.world.mark("revision-written");
            }
            was_committed(request, &MvccCommand::Txn(txn), response.map(MvccAnswer::Txn))
        }
        Err(error) if error.is_in_doubt() => Ok(()),
        Err(_) => txn.success.iter().try_for_each(|op| match op {
            Op::Put(Put { value: Some(value), .. }) => {
                request.world.writes.borrow_mut().rejected(value)
            }
            _ => Ok(()),
        }),
    }
}

/// Writes a key if it is unchanged, and otherwise reads it, as Kubernetes does.
pub(super) async fn swap(request: &Request, slot: &Slot) -> Result<(), String> {
    let (key, seen) = (slot.pick("key", KEYS), recent(&request.world, slot));
    let modified =
        request.world.ledger.borrow().metadata.value(key.as_bytes(), seen).map_or(0, |(at, _)| at);
    let (keys, operand) = (KeyRange::single(key), Operand::Modified(modified.cast_signed()));
    let put = Put { return_previous: true, ..Put::new(key, new_value(request, key, None)) };
    let txn = Txn {
        compare: vec![Comparison { keys: keys.clone(), relation: Relation::Equal, operand }],
        success: vec![Op::Put(put)],
        failure: vec![Op::Range(Range::of(keys))],
    };
    write(request, txn, Right::key(Level::Write, key)).await
}

/// The empty prefix spans the users and the cluster rules, which must survive.
pub(super) async fn delete_range(request: &Request, slot: &Slot) -> Result<(), String> {
    let prefix = slot.pick("prefix", PREFIXES);
    let delete = Delete { keys: KeyRange::prefix(prefix), return_previous: true };
    write(request, Txn::of(Op::Delete(delete)), Right::Prefix(Level::Write, prefix.into())).await
}

/// Writes a value that is too large for the older commands.
pub(crate) async fn put_large(request: &Request) -> Result<(), String> {
    let (world, right) = (&request.world, Right::key(Level::Write, "large"));
    if revision(world).is_none() {
        return Ok(());
    }
    let value =
        world.writes.borrow_mut().begin_padded(request.claim(right.clone()), None, 300 << 10);
    write(request, Txn::of(Op::Put(Put::new("large", value.clone()))), right).await?;
    if world.writes.borrow().0[&value].index.is_some() {
        world.mark("large-value");
    }
    Ok(())
}

/// The committed revision, or a slightly older one.
pub(super) fn recent(world: &World, slot: &Slot) -> u64 {
    revision(world).unwrap_or(0).saturating_sub(slot.pick("age", &[0, 0, 2, 5, 30])).max(1)
}

pub(super) async fn compact(request: &Request, slot: &Slot) -> Result<(), String> {
    let request = &Request { caller: Caller::Owner, ..request.clone() };
    let floor = recent(&request.world, slot);
    let compact = async move |service: &Service, cx: Context| service.compact(&cx, floor).await;
    let Ok(response) = send(request, compact).await else { return Ok(()) };
    let response = response.map(|revision| MvccAnswer::Done { revision });
    was_committed(request, &MvccCommand::Compact(floor), response)
}

pub(super) async fn range(request: Request, slot: &Slot) -> Result<(), String> {
    let (level, need, oldest) = match slot.one_in("serializable", 3) {
        true => (Consistency::Local, Need::LocalRead, request.applied),
        false => (Consistency::Linearizable, Need::Read, request.floor),
    };
    let (request, prefix) = (Request { need, ..request }, slot.pick("prefix", PREFIXES));
    let revision = slot.one_in("past", 2).then(|| recent(&request.world, slot));
    let limit = slot.pick("limit", &[None, Some(2)]);
    let txn = Txn::of(Op::Range(Range { revision, limit, ..Range::of(KeyRange::prefix(prefix)) }));
    let result = send_txn(&request, txn.clone(), level).await;
    if !matches!(result, Ok(Err(_))) {
        request.check_right(Right::Prefix(Level::Read, prefix.into()), oldest, &result);
    }
    let Ok(response) = result else { return Ok(()) };
    let log = &request.world.ledger.borrow().metadata;
    ensure!(
        (oldest..=log.end()).any(|index| log.model(index).query(&txn) == response),
        "{txn:?} got {response:?} at {level:?}, which no state since index {oldest} yields"
    );
    if response.is_ok_and(|it| revision.is_some_and(|read| read < it.revision)) {
        request.world.mark("revision-read");
    }
    Ok(())
}

/// Under a rule that keeps history only briefly, the leader raises the floor to the last revision.
pub(super) fn is_retention_met(world: &World) -> Result<(), String> {
    if rules(world)["keep_history_ms"].is_null() {
        return Ok(());
    }
    let head = world.ledger.borrow().metadata.latest().head().ok_or("history is off")?;
    ensure!(head.floor == head.revision, "old revisions outlive their retention: {head:?}");
    world.mark("history-expired");
    Ok(())
}
