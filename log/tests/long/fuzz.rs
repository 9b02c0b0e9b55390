//! Runs the recovery fuzz target on generated inputs.

use holdfast_log::{fuzz_recover, sample_files};
use proptest::prelude::*;

#[test]
fn recovery_invariants_survive_bit_flips() {
    let sample = sample_files();
    for file in 0..u16::try_from(sample.len()).unwrap() {
        for place in (0..2048u16).step_by(7) {
            let ([low, high], byte) = (place.to_le_bytes(), low_byte(place % 8));
            fuzz_recover(&[1, low_byte(file), low, high, 4 * byte, 1 << byte]);
        }
    }
}

fn low_byte(number: u16) -> u8 {
    number.to_le_bytes()[0]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..Default::default() })]

    #[test]
    fn recovery_from_arbitrary_bytes_never_panics(data in proptest::collection::vec(any::<u8>(), 0..20_000)) {
        fuzz_recover(&data);
    }

    #[test]
    fn recovery_from_a_corrupt_log_never_panics(
        mut mutations in proptest::collection::vec(any::<u8>(), 5..60),
    ) {
        mutations.insert(0, 1);
        fuzz_recover(&mutations);
    }
}
