//! Stores for tests of bit rot.

use crate::common::*;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::ReadError;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;
use std::collections::BTreeMap;

pub(crate) const FILE: &str = "store/meta.redb";
pub(crate) const APPLIED: usize = 250;

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

/// A checkpointed store, as after kill -9, with its whole history.
pub(crate) fn store() -> (Files, Entries) {
    let all = random_history(7, 400);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    feed(&mut machine, &all.take(APPLIED), 20);
    machine.checkpoint().expect("checkpoints");
    (disk.crash(&mut LoseAll).files(), all)
}

/// Digests after [`APPLIED`] entries and after all of them.
pub(crate) fn digests(all: &Entries) -> [u128; 2] {
    let mut machine = fresh();
    feed(&mut machine, &all.take(APPLIED), 20);
    let then = machine.applied().digest;
    feed(&mut machine, &all.starting_at(holdfast_consensus::Index(APPLIED as u64 + 1)), 20);
    [then, machine.applied().digest]
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detection {
    /// The store is unaffected.
    Harmless,
    /// Detected at open, before any write.
    AtOpen,
    /// Detected by a read or a scan.
    ByRead,
    /// Detected by a write.
    ByWrite,
}

pub(crate) fn untrusted<T>(result: Result<T, StoreFault>, what: &str) -> Result<T, Detection> {
    result.map_err(|fault| match fault {
        StoreFault::Untrusted(_) => Detection::ByWrite,
        other => panic!("{what}: {other:?}"),
    })
}

pub(crate) fn read<T>(result: Result<T, ReadError>, what: &str) -> Result<T, Detection> {
    result.map_err(|error| match error {
        ReadError::Store(StoreFault::Untrusted(_)) => Detection::ByRead,
        other => panic!("{what}: {other:?}"),
    })
}
