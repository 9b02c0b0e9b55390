//! Readers race with the checkpoints of the overlay.

use crate::common::overlay::{History, with_cache};
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::{MemoryShares, Writeback};
use holdfast_log::MemDisk;
use std::sync::mpsc::channel;

#[test]
fn reads_are_consistent_during_concurrent_checkpoints() {
    let (mut machine, checkpoints) = with_cache(&MemDisk::new(), 16 << 10);
    machine.share_memory(MemoryShares::of(128 << 10));
    let (view, (stop, stopped)) = (machine.view(), channel::<()>());
    let writer = std::thread::spawn(move || checkpoints.iter().for_each(Writeback::finish));
    let reader = std::thread::spawn(move || {
        while stopped.try_recv().is_err() {
            view.verify_digest().expect("the records match the header");
        }
    });
    let (mut rng, mut history) = (SplitMix64::new(7), History::new());
    for n in 0..3000 {
        history.apply(&mut machine, &mut rng);
        if n % 20 == 0 {
            machine.begin_checkpoint().expect("the checkpoint starts");
        }
    }
    history.check(&machine.view());
    stop.send(()).expect("it is still reading");
    reader.join().expect("every read was consistent");
    drop(machine);
    writer.join().expect("no panic");
}
