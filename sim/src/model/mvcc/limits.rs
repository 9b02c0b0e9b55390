//! The limits on history commands that do not depend on the state.
//!
//! The limits that only tens of thousands of keys or leases can reach are not modelled.

use super::{RESERVED, covers};
use crate::model::limits::require;
use bytes::Bytes;
use holdfast_fsm::mvcc::{KeyRange, MvccCommand, Op, Operand, RangeEnd, Rejection, Txn};

pub(super) fn command(command: &MvccCommand) -> Result<(), Rejection> {
    match command {
        MvccCommand::Txn(it) => txn(it),
        MvccCommand::Grant { lease, ttl } => require(*lease != 0, Rejection::LeaseNotFound)
            .and(require(*ttl <= 9_000_000_000, Rejection::TtlTooLarge)),
        MvccCommand::Renew(leases) => require(leases.len() <= 1024, Rejection::TooManyOps),
        _ => Ok(()),
    }
}

pub(super) fn txn(it: &Txn) -> Result<(), Rejection> {
    require(size(it, &[], &mut 0)? <= 1536 * 1024, Rejection::RequestTooLarge)?;
    require(!has_conflict(it), Rejection::DuplicateKey)
}

/// Checks each part, and returns their total size. `outer` has the length of the longest list of
/// each enclosing transaction.
fn size(it: &Txn, outer: &[usize], parts: &mut usize) -> Result<usize, Rejection> {
    let lists = [it.compare.len(), it.success.len(), it.failure.len()];
    let path = Vec::from_iter(outer.iter().copied().chain(lists.into_iter().max()));
    *parts += lists.iter().sum::<usize>();
    let fits = path.len() <= 32 && path.iter().sum::<usize>() <= 128 && *parts <= 4096;
    require(fits, Rejection::TooManyOps)?;
    let mut bytes = 0;
    for comparison in &it.compare {
        let value = if let Operand::Value(value) = &comparison.operand { value.len() } else { 0 };
        bytes += bounds(&comparison.keys)? + value;
    }
    for op in it.ops() {
        bytes += match op {
            Op::Range(range) => bounds(&range.keys)?,
            Op::Delete(delete) => bounds(&delete.keys)?,
            Op::Txn(nested) => size(nested, &path, parts)?,
            Op::Put(put) => {
                require(!put.key.is_empty(), Rejection::EmptyKey)?;
                require(!put.key.starts_with(RESERVED), Rejection::ReservedKey)?;
                require(put.key.len() <= 4096, Rejection::KeyTooLong)?;
                put.key.len() + put.value.as_ref().map_or(0, Bytes::len)
            }
        };
    }
    Ok(bytes)
}

fn bounds(KeyRange { start, end }: &KeyRange) -> Result<usize, Rejection> {
    require(!start.is_empty(), Rejection::EmptyKey)?;
    Ok(start.len() + if let RangeEnd::Before(end) = end { end.len() } else { 0 })
}

/// True if one operation of a branch may put a key that another one may write.
fn has_conflict(it: &Txn) -> bool {
    [&it.success, &it.failure].into_iter().any(|ops| {
        ops.iter().enumerate().any(|(at, op)| {
            ops[..at].iter().any(|earlier| collide(earlier, op))
                || matches!(op, Op::Txn(nested) if has_conflict(nested))
        })
    })
}

fn collide(a: &Op, b: &Op) -> bool {
    match (a, b) {
        (Op::Txn(nested), other) | (other, Op::Txn(nested)) => {
            nested.ops().any(|op| collide(op, other))
        }
        (Op::Put(a), Op::Put(b)) => a.key == b.key,
        (Op::Put(put), Op::Delete(it)) | (Op::Delete(it), Op::Put(put)) => {
            covers(&it.keys, &put.key)
        }
        _ => false,
    }
}
