//! Transactions over ranges, and the sizes of their responses.

use super::Method;
use super::{oldest_read, records, rejection, was_committed, was_read};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::clients::arguments::{RESERVED, check_denial, generate, identify, text};
use crate::clients::request::Request;
use crate::slots::Slot;
use holdfast_service::mvcc::{
    KeyRange, KeyValue, LeaseId, MvccAnswer, MvccCommand, Op, OpResult, Put, Queried, Range,
    RangeEnd, Rejection, Room, Select, SortBy, Txn, TxnResult, operations,
};
use holdfast_sim::model::Model;

/// A range must lie within one grant. The reserved keys count as absent.
pub(super) fn range_right(level: Level, KeyRange { start, end }: &KeyRange) -> Right {
    let (name, is_single) = match end {
        RangeEnd::Unbounded => (&start[..0], false),
        RangeEnd::Before(last) if *last != [start, &b"\0"[..]].concat() => {
            let covers =
                |it: &&[u8]| last.starts_with(it) || KeyRange::prefix(it.to_vec()).end == *end;
            let mut prefixes = (0..=start.len()).map(|length| &start[..length]);
            (prefixes.rfind(covers).unwrap_or_default(), false)
        }
        _ => (&start[..], true),
    };
    match name.starts_with(RESERVED) {
        true => Right::Prefix(level, String::new()),
        false if is_single => Right::key(level, &text(name)),
        false => Right::Prefix(level, text(name)),
    }
}

pub(super) fn right(txn: &Txn) -> Right {
    let ops = txn.success.iter().chain(&txn.failure).map(|op| match op {
        Op::Range(it) => range_right(Level::Read, &it.keys),
        Op::Put(it) => Right::key(Level::Write, &text(&it.key)),
        Op::Delete(it) => range_right(Level::Write, &it.keys),
        Op::Txn(nested) => right(nested),
    });
    Right::All(txn.compare.iter().map(|it| range_right(Level::Read, &it.keys)).chain(ops).collect())
}

/// The leases that any branch attaches a key to.
pub(super) fn leases(txn: &Txn) -> Vec<LeaseId> {
    let lease = |op: &Op| if let Op::Put(put) = op { put.lease } else { None };
    operations(txn).into_iter().filter_map(lease).collect()
}

/// The limit that a transaction violates in any state.
fn violation(txn: &Txn) -> Option<Rejection> {
    rejection(&Model::default(), &MvccCommand::Txn(txn.clone()))
        .filter(|it| *it != Rejection::Disabled)
}

fn draw(request: &Request, slot: &Slot, writes: bool) -> Txn {
    generate(request, slot, |draw| match slot.draw("shape") % 8 {
        _ if writes && draw.rarely_large("extreme") => draw.extreme_txn(),
        0..3 => draw.txn(2, writes),
        3 if !writes => {
            let start = draw.key();
            let end =
                RangeEnd::Before([&start[..], &[draw.one_of("next", &[0, 1])]].concat().into());
            Txn::of(Op::Range(Range::of(KeyRange { start, end })))
        }
        _ if !writes => Txn::of(Op::Range(draw.range(500))),
        3 => Txn::of(Op::Delete(draw.delete_range())),
        4 => Txn::of(Op::Txn(Txn::of(Op::Put(draw.put())))),
        _ => Txn::of(Op::Put(draw.put())),
    })
}

fn identify_all(request: &Request, slot: &Slot, txn: &mut Txn) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            Op::Put(Put { key, value: Some(value), .. }) => identify(request, slot, key, value),
            Op::Txn(nested) => identify_all(request, slot, nested),
            _ => {}
        }
    }
}

pub(super) async fn write(request: &Request, slot: &Slot) -> Result<(), String> {
    let mut txn = draw(request, slot, true);
    identify_all(request, slot, &mut txn);
    match operations(&txn).iter().all(|op| matches!(op, Op::Range(_))) {
        true => query(request, txn, None).await,
        false => commit(request, txn).await,
    }
}

async fn commit(request: &Request, txn: Txn) -> Result<(), String> {
    let level = request.level;
    let response = send!(request, [txn], |service, cx| service.txn(&cx, txn, level).await);
    response.iter().flatten().for_each(|_| request.world.mark("revision-written"));
    let response = response.map(|it| it.map(MvccAnswer::Txn));
    was_committed(request, &MvccCommand::Txn(txn), &response, Some).map(drop)
}

pub(super) async fn read(request: &Request, slot: &Slot) -> Result<(), String> {
    let bytes = slot.pick("room", &[0, 50 + slot.variant / 4, 50 + slot.variant / 4, usize::MAX]);
    let room = slot.pick("pages", &[Room::Reserved(bytes), Room::Page(bytes)]);
    query(request, draw(request, slot, false), (Method::of(slot) == Method::Query).then_some(room))
        .await
}

async fn query(request: &Request, txn: Txn, room: Option<Room>) -> Result<(), String> {
    let level = request.level;
    let response = send!(request, [txn], |service, cx| match room {
        Some(room) => service.query(&cx, txn.into(), level, room).await,
        None => service.txn(&cx, txn, level).await.map(Queried::Done),
    });
    if let (Some(why), Ok(found)) = (violation(&txn), &response) {
        ensure!(*found == Err(why), "{txn:?} got {found:?} instead of {why:?}");
        return Ok(());
    }
    response.iter().flatten().for_each(|_| request.world.mark("revision-read"));
    let room @ (Room::Reserved(bytes) | Room::Page(bytes)) =
        room.unwrap_or(Room::Reserved(usize::MAX));
    // Sorting by value takes room for values that are not returned.
    let sorts = bytes < usize::MAX
        && txn.any(&|op| matches!(op, Op::Range(it) if it.sort_by == SortBy::Value));
    was_read(request, (right(&txn), oldest_read(request)), &response, |model, found| {
        match (model.query(&txn), found) {
            (Ok(all), Ok(Queried::Needs(needed))) => {
                *needed > bytes && (sorts || returned(&all) > bytes)
            }
            (Ok(mut all), Ok(Queried::Done(found))) => {
                if let Room::Page(_) = room {
                    shorten(sorts || returned(&all) > bytes, &mut all, found);
                }
                all == *found && returned(found) <= bytes
            }
            (expected, found) => expected.map(Queried::Done) == *found,
        }
    })
    .map_err(|why| format!("{why} for {txn:?} in {room:?}"))
}

fn size(records: &[KeyValue]) -> usize {
    records.iter().map(|it| it.key.len() + it.value.len() + 48).sum()
}

fn returned(result: &TxnResult) -> usize {
    let sizes = result.results.iter().map(|it| match it {
        OpResult::Range(range) => size(&range.records),
        OpResult::Txn(nested) => returned(nested),
        _ => 0,
    });
    sizes.sum()
}

/// Pages have no defined count. Without enough room they may end after any record.
fn shorten(lacks_room: bool, expected: &mut TxnResult, found: &TxnResult) {
    for pair in expected.results.iter_mut().zip(&found.results) {
        match pair {
            (OpResult::Range(all), OpResult::Range(page)) => {
                let length = if lacks_room { page.records.len().max(1) } else { usize::MAX };
                (all.count, all.more) = (page.count, all.more || length < all.records.len());
                all.records.truncate(length);
            }
            (OpResult::Txn(all), OpResult::Txn(page)) => shorten(lacks_room, all, page),
            _ => {}
        }
    }
}

/// The estimate covers what both branches return now, and reveals nothing to a caller without the rights.
pub(super) async fn measure(request: &Request, slot: &Slot) -> Result<(), String> {
    let txn = draw(request, &Slot { is_large: false, ..*slot }, true);
    let response =
        send!(request, [txn], |service, cx| Ok(service.response_bytes(&cx, &txn).await?));
    let reads = operations(&txn).into_iter().filter_map(|op| match op.clone() {
        Op::Range(it) if it.limit != Some(1) || it.keys.end == RangeEnd::Single => {
            Some(Range { revision: None, ..it })
        }
        Op::Put(it) if it.return_previous => Some(Range::of(KeyRange::single(it.key))),
        Op::Delete(it) if it.return_previous => Some(Range::of(it.keys)),
        _ => None,
    });
    let reads = if violation(&txn).is_none() { reads.collect() } else { Vec::new() };
    let whole = |it: &Range| Range { limit: None, select: Select::Records, ..it.clone() };
    let right = if matches!(response, Ok(Ok(0))) { Right::All(Vec::new()) } else { right(&txn) };
    let verdict =
        was_read(request, (right.or(Right::Member), request.applied), &response, |model, found| {
            let total = |of: &dyn Fn(&Range) -> Range| {
                reads.iter().map(|it| size(&records(model, of(it)))).sum::<usize>()
            };
            found.is_ok_and(|it| (total(&Range::clone)..=total(&whole)).contains(&it))
        });
    if verdict.is_err() && matches!(response, Ok(Ok(0))) {
        check_denial(request, self::right(&txn), "the estimate of its response is zero");
        return Ok(());
    }
    verdict.map_err(|why| format!("{why} as the size for {txn:?}"))
}
