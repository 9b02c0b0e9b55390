//! Runs scenarios, and checks what they kept.

use holdfast_sim::broker::Mode;
use holdfast_sim::scenario::{self, Report};

pub(crate) const FOUR: [&str; 4] =
    ["orphan-sweep", "stale-cursor", "discarded-records", "fresh-leader"];

pub(crate) fn run(name: &str, mode: Mode, seed: u64) -> Report {
    scenario::run(scenario::named(name).expect("listed"), mode, seed, false)
}

/// Asserts whether the run kept its data. Prints the narration on failure.
pub(crate) fn assert_kept(report: &Report, good: bool) {
    assert_eq!(report.violation, None, "seed {}: {:#?}", report.seed, report.story);
    assert_eq!(report.lost.is_empty(), good, "seed {}: {:#?}", report.seed, report.story);
    assert!(report.due > 0, "no record was expected");
}

pub(crate) fn assert_guard_prevents_the_four_losses(seed: u64) {
    for name in FOUR {
        assert_kept(&run(name, Mode::Off, seed), false);
        assert_kept(&run(name, Mode::On, seed), true);
    }
}
