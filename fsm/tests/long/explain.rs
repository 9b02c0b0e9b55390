//! Compares `explain` with real starts after many power losses and corruptions.

use crate::common::explain::{Files, compare, member_disk, outcome_name};
use holdfast_consensus::rng::SplitMix64;
use holdfast_log::mem_disk::{LoseAll, RandomLoss};
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn explain_matches_start_after_power_loss() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..40 {
        let disk = member_disk(2, 30 + seed * 7, 20 + seed * 3, seed % 3 == 0);
        let after = match seed % 4 {
            0 => disk.crash(&mut LoseAll),
            _ => disk.crash(&mut RandomLoss::new(seed)),
        };
        outcomes.insert(outcome_name(&compare(&after.files(), &format!("seed {seed}"))));
    }
    assert!(outcomes.contains("replay"), "{outcomes:?}");
}

/// Corrupts random files: flips a bit, deletes or truncates a file, or zeroes a part of it.
fn corrupt_randomly(files: &mut Files, rng: &mut SplitMix64) {
    let paths: Vec<String> = files.keys().filter(|path| !path.contains("spare")).cloned().collect();
    for _ in 0..rng.between(1, 3) {
        let at = rng.between(0, paths.len() as u64 - 1);
        let path = &paths[usize::try_from(at).expect("small")];
        let kind = rng.between(0, 9);
        let Some(bytes) = files.get_mut(path).filter(|bytes| !bytes.is_empty()) else { continue };
        let any = rng.between(0, bytes.len() as u64 - 1);
        // Half of the time, choose an offset among the first records of a segment.
        let low = if rng.chance(500) { any } else { any % 24_576 };
        let offset = usize::try_from(low).expect("small").min(bytes.len() - 1);
        match kind {
            0 => {
                files.remove(path);
            }
            1 => bytes.truncate(offset),
            2 => bytes.iter_mut().skip(offset).take(4096).for_each(|byte| *byte = 0),
            _ => bytes[offset] ^= 1 << rng.between(0, 7),
        }
    }
}

#[test]
fn explain_matches_start_after_random_corruption() {
    let intact = [
        member_disk(2, 300, 250, false).files(),
        member_disk(2, 300, 250, true).files(),
        member_disk(0, 90, 60, false).files(),
    ];
    let mut outcomes: BTreeMap<&'static str, u32> = BTreeMap::new();
    for seed in 0..600u64 {
        let mut rng = SplitMix64::new(seed);
        let mut files = intact[usize::try_from(seed % 3).expect("small")].clone();
        corrupt_randomly(&mut files, &mut rng);
        let explained = compare(&files, &format!("seed {seed}"));
        *outcomes.entry(outcome_name(&explained)).or_default() += 1;
    }
    println!("{outcomes:?}");
    for end in ["replay", "damaged", "look", "home", "replica"] {
        assert!(outcomes.get(end).is_some_and(|n| *n > 2), "{end} is too rare: {outcomes:?}");
    }
}
