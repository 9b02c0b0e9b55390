//! The overlay with large states and long random histories.

use crate::common::overlay::{History, overwrite, with_budget, with_cache};
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{MemoryShares, Metastore, Writeback};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;

#[test]
fn reads_and_crashes_match_model_during_checkpoints() {
    for (seed, cache_bytes) in (0..).zip([0, 8 << 10, 16 << 10, 1 << 20].repeat(3)) {
        let (disk, mut rng, mut history) = (MemDisk::new(), SplitMix64::new(seed), History::new());
        let (mut machine, checkpoints) = with_cache(&disk, cache_bytes);
        if seed % 3 == 2 {
            // The overlay grows with the keys, and about half of them fit into the cache of rows.
            machine.share_memory(MemoryShares { overlay: 16 << 10, ..MemoryShares::of(32 << 10) });
        }
        let (mut due, mut pinned) = (None, Vec::new());
        for _ in 0..400 {
            match rng.between(0, 40) {
                0 | 1 => drop(machine.begin_checkpoint().expect("the checkpoint starts")),
                2 => pinned.push((
                    machine.view().walk().expect("the scan starts"),
                    machine.applied().last,
                )),
                3..18 => due = checkpoints.try_iter().last().or(due).filter(Writeback::step),
                _ => history.apply(&mut machine, &mut rng),
            }
            history.check(&machine.view());
            if rng.between(0, 10) == 0 {
                history.check(&open(&MemDisk::from_files(disk.files())).view());
            }
        }
        for (mut scan, at) in pinned {
            let step = scan.step(usize::MAX).expect("the state has not changed during the scan");
            assert_eq!(step, holdfast_fsm::WalkStep::Passed, "pinned at {at}");
        }
        let durable = machine.applied().durable;
        drop(machine);
        let reopened = open(&disk.crash(&mut LoseAll));
        assert!(reopened.applied().last >= durable && durable.index > Index(0));
        history.check(&reopened.view());
    }
}

#[test]
fn full_overlay_spills_without_becoming_durable() {
    let disk = MemDisk::new();
    let (mut machine, _checkpoints) = with_cache(&disk, 64 << 10);
    for n in 0..2000 {
        apply_one(&mut machine, None, &put(&format!("k{n}"), &"v".repeat(1000)));
    }
    let written = disk.counts().store.bytes_written;
    assert!(written > 2000 * 1000 - 2 * (64 << 10), "only {written} bytes have left memory");
    drop(machine);
    assert_eq!(open(&disk.kill()).applied().last.index, Index(0));
}

#[test]
fn large_state_reuses_the_pages_that_a_finished_reader_had_pinned() {
    let disk = MemDisk::new();
    let mut machine = with_budget(&disk, 2000);
    let rewrite = |machine: &mut Metastore<MemDisk>| {
        overwrite(machine, 0..1200);
        machine.checkpoint().expect("the checkpoint completes");
        let is_used = |page: &&[u8]| page.iter().any(|byte| *byte != 0);
        disk.files()[STORE_FILE].chunks(4096).filter(is_used).count()
    };
    let reader = machine.view().walk().expect("the scan starts");
    let pinned = [(); 3].map(|()| rewrite(&mut machine));
    drop(reader);
    let (growth, after) = (pinned[2] - pinned[1], rewrite(&mut machine));
    assert!(after - pinned[2] < growth / 4, "{pinned:?} pages, and then {after}");
}
