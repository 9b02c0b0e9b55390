//! Small campaigns, their determinism, and the seeds of past faults.

use holdfast_sim::campaign::{self, Campaign, Source, Watch, run_seed, run_source};
use holdfast_sim::choices::{CHANGES, COMMANDS, EVERYTHING, LEASES, with_settings_of};
use holdfast_sim::faults::{ALL, Fault};
use holdfast_sim::profile::Profile;
use holdfast_sim::tape::Tape;
use holdfast_sim::trace::text;
use holdfast_sim::world::Groups;
use std::assert_matches;

#[test]
fn default_campaign_passes_and_injects_every_fault() {
    let totals = campaign::run(0..40, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert_eq!(totals.seeds, 40);
    assert!(totals.acked_min >= 50, "only {} acknowledged in a seed", totals.acked_min);
    // Too few seeds run here to reliably undo a directory operation.
    for fault in ALL.iter().filter(|fault| **fault != Fault::DirUndone) {
        assert!(totals.sum.faults.of(*fault) > 0, "{} was never injected", fault.name());
    }
    assert!(totals.sum.replayed > 0, "no entry was replayed");
    assert!(totals.sum.snapshots.iter().all(|count| *count > 0), "{:?}", totals.sum.snapshots);
}

#[test]
fn nondeterminism_is_a_violation() {
    let calls = std::sync::Mutex::new(0..);
    let totals = Campaign::new(0..2, Profile::Calm).run_wrapped(&|_, _| {}, &|_, run| {
        let mut run = run();
        run.summary.hash = calls.lock().unwrap().next().unwrap();
        run
    });
    assert_matches!(&totals.failed[..], [(0, it)] if it.property == campaign::DETERMINISM);
}

#[test]
fn campaign_with_targeted_faults_passes() {
    let totals = campaign::run(EVERYTHING..EVERYTHING + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    let triggers = totals.marks.keys().filter(|mark| mark.starts_with("aim-"));
    assert!(triggers.count() >= 12, "{:?}", totals.marks);
}

#[test]
fn steered_tape_replays_its_targeted_faults() {
    let source = Source::Seed(with_settings_of(EVERYTHING | 3, 1), Profile::Default);
    let run = run_source(&source, Watch { tape: true, ..Watch::default() });
    let text = run.tape.render();
    assert!(text.contains("\naim n"), "no targeted fault");
    let again = run_source(&Source::Tape(Tape::parse(&text).expect("a tape")), Watch::default());
    assert_eq!((again.summary.hash, again.violation), (run.summary.hash, None));
}

#[test]
fn calm_campaign_passes_without_faults() {
    let totals = campaign::run(0..10, Profile::Calm, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert_eq!(totals.sum.faults.of(Fault::Dropped), 0);
    assert_eq!(totals.sum.faults.of(Fault::Crash), 0);
}

#[test]
fn seed_determines_the_run() {
    let hash = |seed| run_seed(seed, Profile::Default, false).summary.hash;
    for seed in [3, 17, 21] {
        assert_eq!(hash(seed), hash(seed), "seed {seed}");
    }
    assert_ne!(hash(3), hash(17));
}

#[test]
fn thread_count_does_not_affect_the_hash() {
    let hash = |jobs| campaign::run(100..106, Profile::Default, jobs, &|_, _| {}).sum.hash;
    assert_eq!(hash(1), hash(3));
}

#[test]
fn membership_changes_survive_faults() {
    let totals = campaign::run(CHANGES..CHANGES + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    for fault in [Fault::Changed, Fault::Wiped, Fault::Removed] {
        assert!(totals.sum.faults.of(fault) > 12, "{} hardly ever happened", fault.name());
    }
}

#[test]
fn lease_reads_are_never_stale_under_faults() {
    let totals = campaign::run(LEASES..LEASES + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(
        totals.marks.contains_key("acknowledgement-kept-back"),
        "no acknowledgement was delayed"
    );
}

#[test]
fn leases_hold_during_membership_changes() {
    let first = CHANGES | LEASES;
    let totals = campaign::run(first..first + 8, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(totals.sum.faults.of(Fault::Changed) > 8, "members hardly ever changed");
    assert!(
        totals.marks.contains_key("acknowledgement-kept-back"),
        "no acknowledgement was delayed"
    );
}

#[test]
fn every_entry_type_takes_effect_under_faults() {
    use holdfast_fsm::command::kind::{self, STREAM};
    use holdfast_sim::world::{EFFECTS, HELD_BACK, HISTORY_MARKS, UPGRADED};
    let types = kind::all().filter(|kind| *kind <= STREAM);
    assert_eq!(EFFECTS.map(|(kind, _)| kind), Vec::from_iter(types)[..]);
    let totals = campaign::run(COMMANDS..COMMANDS + 45, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    let missing = EFFECTS.iter().filter(|(_, mark)| !totals.marks.contains_key(mark));
    assert_eq!(missing.collect::<Vec<_>>(), [&(0, ""); 0]);
    let missing = HISTORY_MARKS.iter().filter(|mark| !totals.marks.contains_key(*mark));
    assert_eq!(missing.collect::<Vec<_>>(), [&""; 0]);
    assert!([HELD_BACK, UPGRADED].iter().all(|mark| totals.marks.contains_key(mark)));
    assert!(
        totals.sum.snapshots[1] > 0 && totals.sum.replayed > 0,
        "nothing was installed or replayed"
    );
}

#[test]
fn command_regression_seeds_pass() {
    let seeds = [
        (58362, "after a change, the quorum needed broken nodes that no client called"),
        (72614, "a new type was used while an older build, on its way out, still led"),
    ];
    for (seed, story) in seeds {
        let run = run_seed(COMMANDS | seed, Profile::Default, false);
        assert_eq!(run.violation, None, "seed {seed}: {story}");
    }
}

/// Each seed once exposed a bug in Holdfast or in a checker.
#[test]
fn membership_regression_seeds_pass() {
    let seeds = [
        (12, "a leader that removed itself never learned that it was out"),
        (2273, "an entry was counted by a configuration that was not committed yet"),
        (7923, "a learner learned of its removal before it stored the entry that added it"),
        (20836, "a bootstrap node was removed before it knew of the cluster"),
        (24463, "a replaced entry still named a member that had left"),
        (27544, "a learner that was never added considered itself removed"),
    ];
    for (seed, story) in seeds {
        let run = run_seed(CHANGES | seed, Profile::Default, false);
        assert_eq!(run.violation, None, "seed {seed}: {story}");
    }
}

#[test]
fn machine_wiped_twice_loses_one_member() {
    assert_eq!(run_seed(93_864, Profile::Default, false).violation, None);
}

#[test]
fn snapshot_does_not_truncate_an_applied_corrupt_entry() {
    assert_eq!(run_seed(602_069, Profile::Default, false).violation, None);
}

#[test]
fn colocated_groups_keep_every_property() {
    let totals = campaign::run_groups(0..12, Profile::Default, 2, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(totals.sum.faults.of(Fault::Crash) > 0);
    let alone = campaign::run(0..12, Profile::Default, 2, &|_, _| {});
    assert!(totals.sum.acked > alone.sum.acked, "both groups serve");
}

#[test]
fn single_group_run_equals_a_plain_run() {
    // The calm profile avoids the features that multi-group runs disable.
    let alone = run_seed(6, Profile::Calm, false).summary;
    let one = campaign::run_seed_groups(6, Profile::Calm, 1).summary;
    assert_eq!((alone.hash, alone.events), (one.hash, one.events));
}

#[test]
fn log_of_another_group_is_rejected() {
    let mut groups = Groups::new(1, Profile::Calm, 2);
    groups.mix_up(0);
    let noticed = groups.run().expect_err("the startup is rejected");
    assert_eq!(noticed.property, "restart", "{noticed}");
    for part in ["in group 1", "of group 0", "nothing was changed"] {
        assert!(noticed.evidence.contains(part), "{part}: {noticed}");
    }
}

/// A member is removed while a minority is permanently broken, so the others have a majority
/// without the fenced member. The fenced member follows no leader, and convergence must not wait
/// for it.
#[test]
fn fenced_member_does_not_block_convergence() {
    let run = run_seed(63920, Profile::Default, false);
    assert!(run.summary.marks.contains("event-held"), "the seed has no fenced member any more");
    assert_eq!((run.violation, run.summary.excused), (None, 0));
}

#[test]
fn tracing_does_not_change_the_run() {
    let silent = run_seed(5, Profile::Default, false);
    let traced = run_seed(5, Profile::Default, true);
    assert_eq!(silent.violation, None);
    assert_eq!(silent.summary.hash, traced.summary.hash);
    assert!(silent.trace.items.is_empty());
    let lines = text::write(&traced.trace);
    assert!(lines.contains("is leader in t"), "{lines}");
    assert!(lines.contains("bootstraps"), "{lines}");
}
