//! The tampered trace that the command `tla` must reject.

#[path = "../../src/cli/tla/tamper.rs"]
mod tamper;

use holdfast_sim::campaign::run_seed;
use holdfast_sim::profile::Profile;
use tamper::vote_twice;

#[test]
fn tampering_adds_only_a_second_vote() {
    let tampered = (0..9).find_map(|seed| {
        let run = run_seed(seed, Profile::Default, true);
        vote_twice(run.trace.steps().all())
    });
    let (steps, at) = tampered.expect("a member votes for another");
    let [inserted, original] = &steps[at - 1..=at] else { panic!("two steps") };
    assert_eq!((inserted.member, inserted.hard.term), (original.member, original.hard.term));
    assert_eq!(inserted.hard.voted_for, Some(inserted.member));
    assert!(original.hard.voted_for.is_some_and(|to| to != original.member));
}
