//! One seed with random faults, targeted faults, and the order of seeds.

use holdfast_sim::campaign::{Campaign, Source, Watch, run_seed, run_source};
use holdfast_sim::check::Violation;
use holdfast_sim::choices::EVERYTHING;
use holdfast_sim::profile::Profile;
use holdfast_sim::tape::Tape;

#[test]
fn tape_can_target_a_protocol_event() {
    let text = "holdfast-tape 1\naim n1 elected 0: fault=isolate for=900000\n\
        aim n2 elected 0: fault=isolate for=900000\naim n3 elected 0: fault=isolate for=900000\n\
        heal 100: now\n";
    let run = run_source(&Source::Tape(Tape::parse(text).expect("a tape")), Watch::default());
    assert_eq!(run.violation, None);
    assert!(run.summary.marks.contains("event-stepped-down-lost-quorum"));
}

/// Uses fake runs, so that several generations are cheap.
#[test]
fn steering_and_failing_fast_do_not_depend_on_the_threads() {
    let calm = run_source(&Source::Tape(Tape::calm(Profile::Calm)), Watch::default());
    let outcome = |jobs| {
        let mut campaign = Campaign::new(EVERYTHING..EVERYTHING + 500, Profile::Default);
        (campaign.jobs, campaign.steered, campaign.fail_fast) = (jobs, true, true);
        let totals = campaign.run_wrapped(&|_, _| {}, &|seed, _| {
            let mut run = calm.clone();
            (run.seed, run.summary.hash) = (seed, seed);
            run.summary.marks.insert("made-up");
            run.violation = (seed & 0xfff >= 131).then(|| Violation::new("made-up", ""));
            run
        });
        (totals.seeds, totals.sum.hash, totals.failed)
    };
    let (seeds, hash, failed) = outcome(1);
    assert_eq!((seeds, failed.len()), (132, 1));
    assert_ne!(failed[0].0, EVERYTHING | 131, "it was not steered");
    assert_eq!(outcome(3), (seeds, hash, failed));
}

#[test]
fn one_seed_keeps_every_property() {
    let run = run_seed(0, Profile::Default, false);
    assert_eq!(run.violation, None);
    assert!(run.summary.acked > 0);
}
