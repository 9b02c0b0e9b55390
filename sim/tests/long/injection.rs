//! Flipped bits throughout a log lose no data.

use holdfast_sim::flips::{Bench, Ending};
use std::collections::BTreeMap;

/// The test samples every nth byte. `holdfast-sim flip-every-byte` covers all of them.
const STRIDE: u64 = 257;

#[test]
fn flipped_bits_lose_no_data() {
    let bench = Bench::new(1).expect("the cluster");
    assert!(bench.files().iter().filter(|(path, _)| path.starts_with("log/0")).count() >= 3);
    let mut endings = BTreeMap::new();
    for number in (0..bench.places()).step_by(usize::try_from(STRIDE).unwrap_or(1)) {
        let ending = bench.flip(number).unwrap_or_else(|violation| panic!("{violation}"));
        *endings.entry(ending).or_insert(0) += 1;
    }
    assert!(endings.contains_key(&Ending::Harmless), "{endings:?}");
    assert!(endings.contains_key(&Ending::Repaired), "{endings:?}");
}
