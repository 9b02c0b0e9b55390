//! The steps that a traced run records, and their TLA+ module.

use holdfast_consensus::event::RoleKind;
use holdfast_sim::campaign::run_seed;
use holdfast_sim::profile::Profile;
use holdfast_sim::trace::steps::Step;
use holdfast_sim::trace::tla::write;

#[test]
fn leader_vote_is_saved_before_it_leads() {
    let run = run_seed(3, Profile::Default, true);
    let all = run.trace.steps().all();
    let leads = |step: &&Step| step.role == RoleKind::Leader;
    assert!(all.iter().any(|step| leads(&step)), "no leader is elected");
    for (at, leader) in all.iter().enumerate().filter(|(_, step)| leads(step)) {
        let mut before = all[..at].iter().filter(|step| step.member == leader.member);
        let saved = before.any(|step| step.hard == leader.hard && step.saves.is_some());
        assert!(saved, "{leader:?}");
    }
}

#[test]
fn module_is_deterministic_and_needs_a_trace() {
    let render = |traced| write("Run4", run_seed(4, Profile::Calm, traced).trace.steps().all());
    let text = render(true).expect("a cluster was formed");
    assert_eq!(render(true).as_ref(), Some(&text));
    assert_eq!(render(false), None);
    let first = "RunSteps == <<\nStep(1, TRUE, \"follower\", 1, 0, 1, <<<<1, 1>>>>, 0, 1, C0, ";
    assert!(text.contains(first), "the bootstrap node has the first entry: {text}");
    assert!(text.contains("\"leader\", 2, 1, "), "a member leads the first term: {text}");
}

#[test]
fn adopting_members_start_with_the_first_entry() {
    let render = |seed| write("Run", run_seed(seed, Profile::Calm, true).trace.steps().all());
    let mut texts = (0..9).filter_map(render);
    let several = texts.find(|text| !text.contains("RunFounders == {1}"));
    assert!(several.expect("not all are of one node").contains("RunHolders == {1, 2"));
}
