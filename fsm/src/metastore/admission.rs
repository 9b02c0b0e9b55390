//! Which commands a cluster still accepts at its quota, or with a full disk. Only the leader decides, before it appends a
//! command, so applying entries does not depend on any disk.
//!
//! The leader's Raft thread calls all of this but [`exempt`], which alone reads the store's file.
//!
//! At the quota, only growth is rejected, so the leader looks up the value that a command replaces.
//! The lookup runs on another thread, and later commands wait behind it.

use crate::View;
use crate::command::{Envelope, kind};
use crate::mvcc::{CHANGED_BYTES_MAX, MvccCommand, Op, RangeEnd, Txn, operations};
use crate::rules::KV_RESERVED;
use bytes::Bytes;
use holdfast_command::checked::{CheckedCommand, TopicOperation};
use holdfast_command::streams::{StreamCommand, StreamOperation, StreamRequest};
use holdfast_command::topics::TopicCommand;
use holdfast_command::{Command, Once, Operation, Transaction};
use holdfast_consensus::Index;

/// A command of at most this size may exceed the quota. That covers locks, leases, registrations and cursors.
const SMALL_WRITE_BYTES: usize = 1024;
/// Commands in flight may take the data this fraction of a limit beyond it. Many of them only replace values,
/// so counting them all would reject growth too early.
const IN_FLIGHT_DIVISOR: u64 = 64;
/// The prefix of a query for [`exempt`].
pub(super) const EXEMPTION_QUERY: &[u8] = b"HFexempt";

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

/// With history on, a delete copies its values. Unless a checkpoint can write them, a transaction that deletes several
/// keys could use up the memory that a full store needs to keep serving. Expiry and revocation are always accepted,
/// because other clients wait for them.
pub(super) fn frees_in(view: &View, command: &Bytes) -> bool {
    let has_history = || view.history().is_ok_and(|head| head.value.is_some());
    let can_write = || {
        view.space_status()
            .is_some_and(|it| it.headroom / 2 >= it.usage.live.min(CHANGED_BYTES_MAX as u64))
    };
    frees(command) && (!deletes_several_keys(command) || can_write() || !has_history())
}

/// True if the command would exceed its limit unless it replaces values. `pending` bytes may also become data.
pub(super) fn exceeds_quota(view: &View, command: &Bytes, pending: u64) -> bool {
    let Some(usage) = view.disk_usage() else { return false };
    let in_flight = pending + command.len() as u64;
    let reaches =
        |limit: u64| usage.live + in_flight.saturating_sub(limit / IN_FLIGHT_DIVISOR) >= limit;
    reaches(usage.quota)
        && (reaches(usage.small_write_limit) || !is_small_write(command))
        && !frees(command)
        && adds_data(command, |_, _| false)
}

/// Events are bulk data at any size, because a producer sends them without end.
fn is_small_write(command: &Bytes) -> bool {
    let is_append = |envelope: Envelope<'_>| {
        matches!(envelope.kind, kind::STREAM | kind::STREAM_SETTING)
            && StreamRequest::open(&envelope).is_ok_and(|(_, request)| {
                matches!(
                    request.command,
                    StreamCommand::With { deed: StreamOperation::Append(_), .. }
                )
            })
    };
    command.len() <= SMALL_WRITE_BYTES && !Envelope::open(command).is_ok_and(is_append)
}

/// `None` if the command adds data in any state.
pub(super) fn exemption_query(command: &Bytes) -> Option<Bytes> {
    (!adds_data(command, |_, _| true)).then(|| [EXEMPTION_QUERY, command].concat().into())
}

/// Answers only if each value of the command replaces one of at least its size.
pub(super) fn exempt(view: &View, command: &Bytes) -> Option<(Index, Bytes)> {
    let replaces = |key: &[u8], value: &[u8]| {
        let stored = view.kv_get(key).ok().and_then(|found| found.value);
        stored.is_some_and(|stored| stored.value.len() >= value.len())
    };
    let applied = view.applied().ok()?.0.index;
    (!adds_data(command, replaces)).then(|| (applied, Bytes::new()))
}

/// False for the cluster's own records, for placement, for settings and for a value that `replaces` another.
fn adds_data(command: &Bytes, replaces: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    let Ok(envelope) = &Envelope::open(command) else { return false };
    let grows = |key: &[u8], value: &[u8]| !key.starts_with(KV_RESERVED) && !replaces(key, value);
    let command_grows = |command| match command {
        Command::KvPut { key, value } | Command::KvCas { key, value, .. } => grows(&key, &value),
        other => matches!(other, Command::CreateTopic(_) | Command::AttachChild(_)),
    };
    match envelope.kind {
        kind::ONCE => Once::open(envelope).is_ok_and(|(_, command)| command_grows(command)),
        kind::TRANSACTION => Transaction::open(envelope).is_ok_and(|(_, it)| {
            let mut operations = it.then.iter().chain(&it.otherwise);
            operations.any(|it| matches!(it, Operation::Put { key, value, .. } if grows(key, value)))
        }),
        kind::MVCC => match MvccCommand::open(envelope) {
            Ok(MvccCommand::Txn(txn)) => operations(&txn).iter().any(|op| {
                matches!(op, Op::Put(put) if put.value.as_ref().is_some_and(|it| grows(&put.key, it)))
            }),
            other => matches!(other, Ok(MvccCommand::Grant { .. })),
        },
        // Abandoning the streams places them in a new group, which frees their space.
        kind::STREAM => !StreamRequest::open(envelope).is_ok_and(|(_, it)| matches!(it.command, StreamCommand::Place { .. })),
        kind::ASSIGN_TO_MEMBER | kind::REASSIGN | kind::ALTER_TOPIC => false,
        kind::CHECKED_TOPIC => !CheckedCommand::open(envelope).is_ok_and(|(_, it)| matches!(it.operation, TopicOperation::Topic(TopicCommand::Alter(_)))),
        _ => envelope.command().map_or(true, command_grows),
    }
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
