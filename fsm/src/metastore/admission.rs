//! Which commands a cluster still accepts at its quota, or with a full disk. Only the leader decides, before it appends a
//! command, so applying entries does not depend on any disk.
//!
//! The leader's Raft thread calls all of this but [`exempt`], which alone reads the store's file.
//!
//! At the quota, only growth is rejected, so the leader looks up the value that a command replaces.
//! The lookup runs on another thread, and later commands wait behind it.

use crate::View;
use crate::command::Envelope;
use crate::mvcc::CHANGED_BYTES_MAX;
use bytes::Bytes;
use holdfast_command::Payload;
use holdfast_consensus::Index;

/// A command of at most this size may exceed the quota. That covers locks, leases, registrations and cursors.
const SMALL_WRITE_BYTES: usize = 1024;
/// Commands in flight may take the data this fraction of a limit beyond it. Many of them only replace values,
/// so counting them all would reject growth too early.
const IN_FLIGHT_DIVISOR: u64 = 64;
/// The prefix of a query for [`exempt`].
pub(super) const EXEMPTION_QUERY: &[u8] = b"HFexempt";

pub(super) fn frees(command: &Bytes) -> bool {
    Payload::of(command).is_ok_and(|payload| payload.frees())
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
    let Ok(envelope) = Envelope::open(command) else { return false };
    envelope.key_write_frees().unwrap_or_else(|| {
        let Ok(payload) = envelope.decode() else { return false };
        payload.frees() && (!payload.deletes_several_keys() || can_write() || !has_history())
    })
}

/// True if the command would exceed its limit unless it replaces values. `pending` bytes may also become data.
pub(super) fn exceeds_quota(view: &View, command: &Bytes, pending: u64) -> bool {
    let Some(usage) = view.disk_usage() else { return false };
    let in_flight = pending + command.len() as u64;
    let reaches =
        |limit: u64| usage.live + in_flight.saturating_sub(limit / IN_FLIGHT_DIVISOR) >= limit;
    if !reaches(usage.quota) {
        return false;
    }
    let Ok(payload) = Payload::of(command) else { return false };
    // Events are bulk data at any size, because a producer sends them without end.
    let is_small_write = command.len() <= SMALL_WRITE_BYTES && !payload.appends_events();
    (reaches(usage.small_write_limit) || !is_small_write)
        && !payload.frees()
        && payload.adds_data(|_, _| false)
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

fn adds_data(command: &Bytes, replaces: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    Payload::of(command).is_ok_and(|payload| payload.adds_data(replaces))
}
