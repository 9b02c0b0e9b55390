//! Stores on disks that fill up.

use crate::common::{command, options, put};
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, StateMachine};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;

pub(crate) fn open<D: Disk>(disk: &D) -> Metastore<D> {
    let options = StoreOptions { reserve: true, ..options() };
    Metastore::open(disk.clone(), options).expect("the store opens")
}

pub(crate) fn apply<D: Disk>(
    machine: &mut Metastore<D>,
    index: u64,
) -> Result<Applied, StoreFault> {
    apply_sized(machine, index, 1000)
}

pub(crate) fn apply_sized<D: Disk>(
    machine: &mut Metastore<D>,
    index: u64,
    bytes: usize,
) -> Result<Applied, StoreFault> {
    let entry = command(index, None, &put(&format!("k{index}"), &"x".repeat(bytes)));
    let entries = Entries::new(vec![entry]).expect("one entry");
    machine.apply(&entries, &mut Vec::new())
}

/// Fills the disk, and applies entries until the store rejects one. Returns that entry's index.
pub(crate) fn apply_until_rejected<D: Disk>(
    machine: &mut Metastore<D>,
    disk: &MemDisk,
    from: u64,
) -> u64 {
    disk.set_budget(Some(disk.used()));
    let mut low = None;
    for index in from..from + 5000 {
        match apply(machine, index) {
            Ok(_) if machine.low() => {
                low.get_or_insert(index);
            }
            Ok(_) => {}
            Err(StoreFault::Full { .. }) => {
                assert!(low.is_some_and(|at| at < index), "it reports low space first");
                return index;
            }
            Err(other) => panic!("{index}: {other}"),
        }
    }
    panic!("the store never ran out of space")
}
