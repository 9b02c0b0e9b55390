//! Stores whose files can shrink.

use crate::common::*;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Entries, Index};
use holdfast_fsm::{Command, Compaction, Metastore};
use holdfast_log::MemDisk;
use std::sync::mpsc::{Receiver, channel};

/// Entries up to here write 1 MiB, and the rest of [`history`] follows the deletes.
pub(crate) const FILLED: usize = 256;
pub(crate) const DELETED: usize = FILLED + 240;

pub(crate) fn remove(key: &str) -> Command {
    Command::KvDelete { key: bytes(key) }
}

/// Sixteen large keys stay, so a copy takes several slices. The last entries change keys on both sides of its cursor.
pub(crate) fn history() -> Entries {
    let large = "v".repeat(4000);
    let mut commands: Vec<_> = (0..FILLED).map(|n| put(&format!("k{n:03}"), &large)).collect();
    commands.extend((0..FILLED).filter(|n| n % 16 != 0).map(|n| remove(&format!("k{n:03}"))));
    let mut rng = SplitMix64::new(1);
    for n in 0..80 {
        let key = format!("k{:03}", rng.between(0, 32) * 8);
        commands.push(if rng.chance(300) {
            remove(&key)
        } else {
            put(&key, &format!("{n:>3000}"))
        });
    }
    run((1..).zip(&commands).map(|(index, what)| command(index, None, what)).collect())
}

/// A store just after the deletes, with its last checkpoint before them.
pub(crate) fn emptied(disk: &MemDisk, all: &Entries) -> (Metastore<MemDisk>, Receiver<Compaction>) {
    let mut machine = open(disk);
    let (report, reports) = channel();
    machine.report_compactions(move |outcome| report.send(outcome).expect("the test listens"));
    feed(&mut machine, &all.take(FILLED), 64);
    machine.checkpoint().expect("a checkpoint");
    feed(&mut machine, &all.take(DELETED), 64);
    (machine, reports)
}

/// Applies the rest with a checkpoint after every eight entries, until a fault. Returns the durable index.
pub(crate) fn finish(machine: &mut Metastore<MemDisk>, all: &Entries) -> Index {
    let mut durable = machine.applied().durable.index;
    for count in (DELETED..=all.len()).step_by(8) {
        match machine.apply(&all.take(count), &mut Vec::new()).and_then(|_| machine.checkpoint()) {
            Ok(applied) => durable = applied.durable.index,
            Err(_) => break,
        }
    }
    durable
}

/// The digest after the whole history, from a store that never takes a checkpoint and so never compacts.
pub(crate) fn expected(all: &Entries) -> u128 {
    let mut machine = fresh();
    feed(&mut machine, all, 64);
    machine.applied().digest
}
