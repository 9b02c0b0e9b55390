//! Stores with background checkpoints.

use crate::common::overlay::with_cache;
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::{Metastore, Writeback};
use holdfast_log::MemDisk;
use std::sync::mpsc::Receiver;

/// The overlay holds the changes of two checkpoints, and each step writes one row.
pub(crate) const CACHE: usize = 128 << 10;

pub(crate) fn open_with_worker(disk: &MemDisk) -> (Metastore<MemDisk>, Receiver<Writeback>) {
    with_cache(disk, CACHE)
}

/// Overwrites the same keys, so that their pages are freed and reused.
pub(crate) fn write(machine: &mut Metastore<MemDisk>, count: u64) {
    for _ in 0..count {
        let index = machine.applied().last.index.0;
        apply_one(machine, None, &put(&format!("k{}", index % 20), &format!("{index:>1500}")));
    }
}

/// A store that has applied 120 entries, with a durable checkpoint at 40 and a pending one at 80.
pub(crate) fn with_pending_checkpoint(disk: &MemDisk) -> (Metastore<MemDisk>, Writeback) {
    let (mut machine, checkpoints) = open_with_worker(disk);
    write(&mut machine, 40);
    machine.checkpoint().expect("the checkpoint completes");
    write(&mut machine, 40);
    checkpoints.try_iter().for_each(Writeback::finish);
    let syncs = disk.counts().store.syncs;
    assert_eq!(machine.begin_checkpoint().expect("the checkpoint starts").durable.index, Index(40));
    write(&mut machine, 40);
    assert_eq!(machine.begin_checkpoint().expect("polled").durable.index, Index(40));
    assert_eq!(disk.counts().store.syncs, syncs, "nothing has waited for the disk");
    let due = checkpoints.try_recv().expect("the worker has a checkpoint");
    std::mem::forget(checkpoints);
    (machine, due)
}
