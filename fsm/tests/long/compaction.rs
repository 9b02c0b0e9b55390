//! Power losses at every point of a compaction of the store's file.

use crate::common::compaction::{emptied, expected, finish, history};
use crate::common::*;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::Compaction;
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{KeepAll, LoseAll, PowerLoss, RandomLoss};

#[test]
fn power_loss_during_compaction_keeps_checkpoints() {
    let all = history();
    let (expected, mut compacted) = (expected(&all), false);
    for fuse in (0..).step_by(3) {
        let disk = MemDisk::new();
        let (mut machine, reports) = emptied(&disk, &all);
        disk.set_fuse(Some(fuse));
        let durable = finish(&mut machine, &all);
        let mut loss: Box<dyn PowerLoss> = match fuse / 3 % 3 {
            0 => Box::new(LoseAll),
            1 => Box::new(KeepAll),
            _ => Box::new(RandomLoss::new(fuse)),
        };
        let after = disk.crash(&mut *loss);
        let mut again = open(&after);
        assert!(again.applied().last.index >= durable, "fuse {fuse}");
        assert!(!after.files().contains_key("store/new.redb"), "fuse {fuse}");
        feed(&mut again, &all, 64);
        assert_eq!(again.applied().digest, expected, "fuse {fuse}");
        again.view().verify_digest().unwrap();
        if compacted {
            return;
        }
        compacted = reports.try_iter().any(|outcome| matches!(outcome, Compaction::Done { .. }));
        assert!(compacted || disk.is_blown(), "no compaction happened");
    }
}
