//! Which commands a cluster with a full disk still accepts.

use crate::View;
use crate::command::{Envelope, kind};
use crate::mvcc::{MvccCommand, Op, RangeEnd, Txn};
use bytes::Bytes;
use holdfast_command::streams::StreamRequest;
use holdfast_command::{Once, Operation, Transaction};

pub(super) fn frees(command: &Bytes) -> bool {
    use kind::{CLOSE_SESSION, DELETE_TOPIC, DETACH_CHILD, EXPIRE, KV_DELETE, REAP};
    let frees = [DELETE_TOPIC, DETACH_CHILD, CLOSE_SESSION, KV_DELETE, EXPIRE, REAP];
    // An idempotent delete is accepted too. Its stored response fits into the space that is always
    // kept free.
    let kind = |envelope: Envelope<'_>| match envelope.kind {
        kind::ONCE => Once::open(&envelope).map_or(kind::ONCE, |(_, command)| command.kind()),
        kind::TRANSACTION => match Transaction::open(&envelope) {
            Ok((_, transaction)) if transaction.adds_no_data() => KV_DELETE,
            _ => kind::TRANSACTION,
        },
        kind::STREAM | kind::STREAM_SETTING => match StreamRequest::open(&envelope) {
            Ok((_, request)) if request.command.frees() => KV_DELETE,
            _ => kind::STREAM,
        },
        kind::MVCC => match MvccCommand::open(&envelope) {
            Ok(command) if command.adds_no_data() => KV_DELETE,
            _ => kind::MVCC,
        },
        other => other,
    };
    Envelope::open(command).is_ok_and(|envelope| frees.contains(&kind(envelope)))
}

/// With history on, a delete copies its values, so a transaction that deletes several keys could use up the memory that
/// a full store needs to keep serving. Expiry and revocation are always accepted, because other clients wait for them.
pub(super) fn frees_in(view: &View, command: &Bytes) -> bool {
    let has_history = || view.history().is_ok_and(|head| head.value.is_some());
    frees(command) && !(deletes_several_keys(command) && has_history())
}

fn deletes_several_keys(command: &Bytes) -> bool {
    let is_delete = |operation: &&Operation| matches!(operation, Operation::Delete { .. });
    let has_several = |branch: &[Operation]| branch.iter().filter(is_delete).count() > 1;
    Envelope::open(command).is_ok_and(|envelope| match envelope.kind {
        kind::TRANSACTION => Transaction::open(&envelope)
            .is_ok_and(|(_, it)| has_several(&it.then) || has_several(&it.otherwise)),
        kind::MVCC => {
            matches!(MvccCommand::open(&envelope), Ok(MvccCommand::Txn(it)) if deleted_keys(&it) > 1)
        }
        _ => false,
    })
}

/// The most keys that either branch can delete.
fn deleted_keys(txn: &Txn) -> usize {
    let keys = |op: &Op| match op {
        Op::Delete(delete) if delete.keys.end == RangeEnd::Single => 1,
        Op::Delete(_) => usize::MAX,
        Op::Txn(nested) => deleted_keys(nested),
        Op::Put(_) | Op::Range(_) => 0,
    };
    let total = |branch: &[Op]| branch.iter().map(keys).fold(0, usize::saturating_add);
    total(&txn.success).max(total(&txn.failure))
}
