//! Commands that depend on the log time.

use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Micros};
use holdfast_fsm::Metastore;
use holdfast_fsm::transaction::Operation;
use holdfast_log::MemDisk;

pub(crate) fn put_with_ttl(key: &str, value: &str, ttl_ms: Option<u64>) -> Operation {
    Operation::Put { key: bytes(key), value: bytes(value), ttl_ms }
}

/// Applies an encoded command at this log time, and returns its reply.
pub(crate) fn apply_at(machine: &mut Metastore<MemDisk>, time: Micros, command: Bytes) -> Bytes {
    let index = machine.applied().last.index.0 + 1;
    let mut entry = entry(index, Body::Command(command));
    entry.time = time;
    let mut replies = Vec::new();
    machine.apply(&run(vec![entry]), &mut replies).expect("the entry applies");
    replies.remove(0).1
}

pub(crate) fn value(machine: &Metastore<MemDisk>, key: &str) -> Option<Bytes> {
    machine.view().kv_get(key.as_bytes()).expect("read").value.map(|row| row.value)
}
