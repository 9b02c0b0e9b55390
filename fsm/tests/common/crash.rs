//! Histories and checks for tests that crash a store.

use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, LogId};
use holdfast_fsm::Metastore;
use holdfast_fsm::mvcc::{KeyRange, MvccCommand, Retention};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{KeepAll, LoseAll, PowerLoss, RandomLoss};

/// Entries with revision history on. They write several chunks, and trim most of them.
pub(crate) fn revisions(seed: u64, last: u64) -> Entries {
    let mut rng = SplitMix64::new(seed);
    let entry_at = |index| {
        let key = format!("key-{}", rng.between(0, 12));
        let length = usize::try_from(rng.between(0, 3000)).expect("small");
        let command = match rng.between(0, 10) {
            _ if index == 1 => MvccCommand::Enable,
            0 => replica::delete(KeyRange::prefix(key)),
            1 => MvccCommand::Trim(Retention { age: u64::MAX, bytes: 30_000, grace: 0 }),
            _ => replica::put(&key, vec![b'v'; length], 0),
        };
        entry(index, Body::Command(command.encode(0).expect("it encodes")))
    };
    run((1..=last).map(entry_at).collect())
}

/// Digest after each entry of a history, computed on a store that never fails.
pub(crate) fn digests(all: &Entries) -> Vec<u128> {
    let mut machine = fresh();
    let mut digests = vec![0];
    for count in 1..=all.len() {
        machine.apply(&all.take(count), &mut Vec::new()).expect("the history applies");
        digests.push(machine.applied().digest);
    }
    digests
}

/// Applies batches of several sizes, with checkpoints in between. Returns the last entry that was
/// reported durable.
pub(crate) fn run_workload(
    machine: &mut Metastore<MemDisk>,
    all: &Entries,
) -> (LogId, Result<(), StoreFault>) {
    let mut durable = machine.applied().durable;
    let mut workload = || -> Result<(), StoreFault> {
        let mut done = 0;
        for (round, batch_size) in [3, 1, 8, 5, 2, 13].into_iter().cycle().enumerate() {
            if done >= all.len() {
                return Ok(());
            }
            done += batch_size;
            machine.apply(&all.take(done), &mut Vec::new())?;
            if round % 3 == 2 {
                durable = machine.checkpoint()?.durable;
            }
        }
        Ok(())
    };
    let result = workload();
    (durable, result)
}

pub(crate) fn losses(seed: u64) -> Vec<Box<dyn PowerLoss>> {
    vec![Box::new(LoseAll), Box::new(KeepAll), Box::new(RandomLoss::new(seed))]
}
