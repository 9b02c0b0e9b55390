//! Histories and checks for tests that crash a store.

use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Entries, LogId};
use holdfast_fsm::Metastore;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{KeepAll, LoseAll, PowerLoss, RandomLoss};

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
