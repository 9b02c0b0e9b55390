//! Crashes at every point of a background checkpoint.

use crate::common::writeback::with_pending_checkpoint;
use crate::common::*;
use holdfast_consensus::traits::StateMachine;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;

#[test]
fn crash_during_writeback_keeps_reported_checkpoint() {
    let mut found = Vec::new();
    for (steps, loses_power) in (0..40).chain([80, 4000]).flat_map(|n| [(n, true), (n, false)]) {
        let disk = MemDisk::new();
        let (mut machine, due) = with_pending_checkpoint(&disk);
        (0..steps).take_while(|_| due.step()).for_each(drop);
        let reported = machine.begin_checkpoint().expect("polled").durable.index;
        drop(machine);
        let before = disk.trace_hash();
        assert!(!due.step() && disk.trace_hash() == before, "a closed store writes nothing");
        let again = open(&if loses_power { disk.crash(&mut LoseAll) } else { disk.kill() });
        again.view().verify_digest().expect("it is intact");
        assert!(again.applied().last.index >= reported, "{steps} steps");
        found.push(again.applied().last.index.0);
    }
    found.sort_unstable();
    found.dedup();
    assert_eq!(found, [40, 80]);
}
