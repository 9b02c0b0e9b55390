//! A small campaign, its determinism, and the order of its seeds.

use holdfast_sim::campaign::{self, Campaign, Source, Watch, run_seed, run_source};
use holdfast_sim::check::Violation;
use holdfast_sim::choices::{CHANGES, COMMANDS, EVERYTHING, LEASES, with_settings_of};
use holdfast_sim::faults::{ALL, Fault};
use holdfast_sim::profile::Profile;
use holdfast_sim::tape::Tape;
use holdfast_sim::trace::text;
use holdfast_sim::world::Groups;

#[test]
fn forty_seeds_keep_every_property_under_every_fault() {
    let totals = campaign::run(0..40, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert_eq!(totals.seeds, 40);
    assert!(totals.acked_min >= 50, "only {} acknowledged in a seed", totals.acked_min);
    // The undoing of directory operations needs more seeds than these to be certain.
    for fault in ALL.iter().filter(|fault| **fault != Fault::DirUndone) {
        assert!(totals.sum.faults.of(*fault) > 0, "{} never struck", fault.name());
    }
    assert!(totals.sum.replayed > 0, "no store was ever fed again");
    assert!(totals.sum.snapshots.iter().all(|count| *count > 0), "{:?}", totals.sum.snapshots);
}

#[test]
fn aimed_faults_and_varied_limits_keep_every_property() {
    let totals = campaign::run(EVERYTHING..EVERYTHING + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    let triggers = totals.marks.keys().filter(|mark| mark.starts_with("aim-"));
    assert!(triggers.count() >= 12, "{:?}", totals.marks);
}

#[test]
fn the_tape_of_a_steered_seed_replays_its_aimed_faults() {
    let source = Source::Seed(with_settings_of(EVERYTHING | 3, 1), Profile::Default);
    let run = run_source(&source, Watch { tape: true, ..Watch::default() });
    let text = run.tape.render();
    assert!(text.contains("\naim n"), "no fault was aimed");
    let again = run_source(&Source::Tape(Tape::parse(&text).expect("a tape")), Watch::default());
    assert_eq!((again.summary.hash, again.violation), (run.summary.hash, None));
}

#[test]
fn a_tape_can_aim_a_fault_at_a_protocol_event() {
    let text = "holdfast-tape 1\naim n1 elected 0: fault=isolate for=900000\n\
        aim n2 elected 0: fault=isolate for=900000\naim n3 elected 0: fault=isolate for=900000\n\
        heal 100: now\n";
    let run = run_source(&Source::Tape(Tape::parse(text).expect("a tape")), Watch::default());
    assert_eq!(run.violation, None);
    assert!(run.summary.marks.contains("event-stepped-down-lost-quorum"));
}

/// The runs are made up, so that several generations cost nothing.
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
fn a_world_without_faults_serves_everybody() {
    let totals = campaign::run(0..10, Profile::Calm, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert_eq!(totals.sum.faults.of(Fault::Dropped), 0);
    assert_eq!(totals.sum.faults.of(Fault::Crash), 0);
}

#[test]
fn the_same_seed_is_the_same_run_and_another_seed_is_another() {
    let hash = |seed| run_seed(seed, Profile::Default, false).summary.hash;
    for seed in [3, 17, 21] {
        assert_eq!(hash(seed), hash(seed), "seed {seed}");
    }
    assert_ne!(hash(3), hash(17));
}

#[test]
fn the_number_of_threads_changes_nothing() {
    let hash = |jobs| campaign::run(100..106, Profile::Default, jobs, &|_, _| {}).sum.hash;
    assert_eq!(hash(1), hash(3));
}

#[test]
fn a_trace_tells_the_run_and_does_not_change_it() {
    let silent = run_seed(5, Profile::Default, false);
    let traced = run_seed(5, Profile::Default, true);
    assert_eq!(silent.summary.hash, traced.summary.hash);
    assert!(silent.trace.items.is_empty());
    let lines = text::write(&traced.trace);
    assert!(lines.contains("is leader in t"), "{lines}");
    assert!(lines.contains("bootstraps"), "{lines}");
}

#[test]
fn members_come_and_go_under_every_fault() {
    let totals = campaign::run(CHANGES..CHANGES + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    for fault in [Fault::Changed, Fault::Wiped, Fault::Removed] {
        assert!(totals.sum.faults.of(fault) > 12, "{} hardly ever happened", fault.name());
    }
}

#[test]
fn leaders_that_read_by_their_lease_read_nothing_old_under_every_fault() {
    let totals = campaign::run(LEASES..LEASES + 12, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(totals.marks.contains_key("acknowledgement-kept-back"), "nobody had to wait");
}

#[test]
fn leases_hold_while_members_come_and_go() {
    let first = CHANGES | LEASES;
    let totals = campaign::run(first..first + 8, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(totals.sum.faults.of(Fault::Changed) > 8, "members hardly ever changed");
    assert!(totals.marks.contains_key("acknowledgement-kept-back"), "nobody had to wait");
}

#[test]
fn every_type_of_entry_takes_effect_under_faults_as_on_a_replica_without_any() {
    use holdfast_fsm::command::kind::{KNOWN, LATER};
    use holdfast_sim::world::{EFFECTS, HELD_BACK, HISTORY_MARKS, UPGRADED};
    assert_eq!(EFFECTS.map(|(kind, _)| kind), [&KNOWN[..], &LATER].concat()[..]);
    let totals = campaign::run(COMMANDS..COMMANDS + 30, Profile::Default, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    let missing = EFFECTS.iter().filter(|(_, mark)| !totals.marks.contains_key(mark));
    assert_eq!(missing.collect::<Vec<_>>(), [&(0, ""); 0]);
    let missing = HISTORY_MARKS.iter().filter(|mark| !totals.marks.contains_key(*mark));
    assert_eq!(missing.collect::<Vec<_>>(), [&""; 0]);
    assert!([HELD_BACK, UPGRADED].iter().all(|mark| totals.marks.contains_key(mark)));
    assert!(
        totals.sum.snapshots[1] > 0 && totals.sum.replayed > 0,
        "nothing was installed or fed again"
    );
}

#[test]
fn what_went_wrong_under_commands_of_every_type_does_so_no_more() {
    let seeds = [
        (58362, "a change left the majority to those that were broken, and no client asked them"),
        (72614, "a new type was used while an older build, on its way out, still led"),
    ];
    for (seed, story) in seeds {
        let run = run_seed(COMMANDS | seed, Profile::Default, false);
        assert_eq!(run.violation, None, "seed {seed}: {story}");
    }
}

/// Each of these went wrong once, in the product or in what judges it.
#[test]
fn what_went_wrong_while_members_came_and_went_does_so_no_more() {
    let seeds = [
        (12, "a leader that removed itself never learned that it was out"),
        (2273, "an entry was counted by a configuration that was not committed yet"),
        (7923, "a learner was told that it was out before it held the entry that took it in"),
        (20836, "a founder was removed before it knew of the cluster"),
        (24463, "an entry that lost its place still named a member that had left"),
        (27544, "a learner that was never taken in took itself for removed"),
    ];
    for (seed, story) in seeds {
        let run = run_seed(CHANGES | seed, Profile::Default, false);
        assert_eq!(run.violation, None, "seed {seed}: {story}");
    }
}

#[test]
fn a_machine_that_is_wiped_twice_loses_one_member() {
    assert_eq!(run_seed(93_864, Profile::Default, false).violation, None);
}

#[test]
fn a_snapshot_cuts_no_entry_that_was_applied_and_is_damaged() {
    assert_eq!(run_seed(602_069, Profile::Default, false).violation, None);
}

#[test]
fn two_groups_on_the_same_machines_keep_every_property_each() {
    let totals = campaign::run_groups(0..12, Profile::Default, 2, 2, &|_, _| {});
    assert_eq!(totals.failed, [], "a property did not hold");
    assert!(totals.sum.faults.of(Fault::Crash) > 0);
    let alone = campaign::run(0..12, Profile::Default, 2, &|_, _| {});
    assert!(totals.sum.acked > alone.sum.acked, "both groups serve");
}

#[test]
fn one_group_is_the_same_run_as_ever() {
    // Without what runs of several groups leave out.
    let alone = run_seed(6, Profile::Calm, false).summary;
    let one = campaign::run_seed_groups(6, Profile::Calm, 1).summary;
    assert_eq!((alone.hash, alone.events), (one.hash, one.events));
}

#[test]
fn a_log_that_somebody_took_for_that_of_another_group_is_noticed() {
    let mut groups = Groups::new(1, Profile::Calm, 2);
    groups.mix_up(0);
    let noticed = groups.run().expect_err("no member may go on with it");
    assert_eq!(noticed.property, "restart", "{noticed}");
    for part in ["in group 1", "of group 0", "nothing was changed"] {
        assert!(noticed.evidence.contains(part), "{part}: {noticed}");
    }
}

/// A member is removed while the run breaks a minority for good, so the others have a majority without the one
/// that is held. That one follows no leader, and nobody waits for it.
#[test]
fn a_held_member_does_not_keep_a_majority_from_agreeing() {
    let run = run_seed(63920, Profile::Default, false);
    assert!(run.summary.marks.contains("event-held"), "the seed has no held member any more");
    assert_eq!((run.violation, run.summary.excused), (None, 0));
}
