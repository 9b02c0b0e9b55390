//! Every scenario, with each cause and each mode of the guard.

use crate::common::command;
use crate::common::scenarios::{FOUR, assert_guard_prevents_the_four_losses, assert_kept, run};
use holdfast_sim::broker::Mode;
use holdfast_sim::scenario::{self, ALL, Cause, Scenario};
use holdfast_sim::trace::{svg, text};

#[test]
fn each_cause_loses_records_only_with_its_fault() {
    let restarted = [[20, 0, 0, 0], [60, 0, 0, 0], [20, 0, 0, 0], [60, 60, 0, 0]];
    let deposed = [[20, 20, 0, 0], [0; 4], [0; 4], [0; 4]];
    for (at, name) in FOUR.into_iter().enumerate() {
        let loss = scenario::named(name).expect("listed");
        for cause in Cause::ALL {
            let is_deposed = cause == Cause::StaleLeader;
            let expected = if is_deposed { deposed[at] } else { restarted[at] };
            let cell = loss.caused_by(cause).expect("a loss");
            assert_eq!(cell.loss, expected[0] > 0, "{name} with {cause:?}");
            for (mode, lost) in Mode::ALL.into_iter().zip(expected) {
                let report = scenario::run(&cell, mode, 0, false);
                assert_eq!(report.lost.len(), lost, "{name} with {cause:?}, {mode:?}");
                assert_kept(&report, lost == 0);
                let controls = loss.controls(cause, mode);
                assert_eq!(controls.len(), 1 + usize::from(is_deposed));
                controls.iter().for_each(|control| assert_kept(control, true));
            }
        }
    }
    assert!(scenario::named("recreated").is_some_and(|it| it.caused_by(Cause::DiskFull).is_none()));
}

#[test]
fn figures_of_the_four_losses_are_short_and_never_blame_the_guard() {
    for name in FOUR {
        for (mode, tone, absent) in [(Mode::Off, "bad", "good"), (Mode::On, "good", "bad")] {
            let report = scenario::run(scenario::named(name).expect("listed"), mode, 0, true);
            let violation = report.broken();
            let mut trace = report.trace;
            trace.conclude(violation.as_ref());
            let figure = svg::write(&trace);
            let rows = |class: &str| figure.matches(&format!("class=\"{class}\"")).count();
            assert!(rows(tone) > 0 && rows(absent) == 0, "{name} {mode:?}: {figure}");
            assert!(mode == Mode::On || rows("bad") == 2, "{name}: {figure}");
            assert!(rows("rule") <= 16, "{name} {mode:?}: {figure}");
            assert!(!text::write(&trace).contains("guard destroys"), "{name} {mode:?}");
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the book's figures are files")]
fn figures_in_the_book_are_current() {
    let directory = tempfile::tempdir().expect("a directory");
    let fresh = directory.path().join("figure.svg");
    for name in FOUR {
        let unguarded = if name == "fresh-leader" { "local" } else { "off" };
        for guard in [unguarded, "on"] {
            let request = format!("scenario run {name} --guard {guard} --trace");
            command::run(&format!("{request} {}", fresh.display()));
            let path = format!("book/src/losses/{name}-{guard}.svg");
            let committed = std::fs::read(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")));
            let is_current = committed.expect("a figure") == std::fs::read(&fresh).expect("a run");
            assert!(is_current, "to update it, run: holdfast-sim {request} {path}");
        }
    }
}

#[test]
fn local_check_prevents_none_of_the_four_losses() {
    for name in FOUR {
        assert_kept(&run(name, Mode::Local, 0), false);
        assert_kept(&run(name, Mode::Leader, 0), true);
    }
}

#[test]
fn leader_query_by_name_still_loses_data() {
    for name in [
        "recreated",
        "deposed-leader",
        "wrong-volume",
        "forced-move",
        "flip-back",
        "verdict-then-older",
        "older-cluster",
        "rival-cluster",
        "late-purge",
        "open-handle",
        "parent-recreated",
        "late-attachment",
        "late-cleanup",
    ] {
        assert_kept(&run(name, Mode::Leader, 0), false);
        assert_kept(&run(name, Mode::On, 0), true);
    }
}

#[test]
fn only_the_guard_protects_delayed_actions() {
    for name in ["installed-between", "paused-permit", "long-sweep", "created-elsewhere"] {
        for mode in [Mode::Off, Mode::Local, Mode::Leader] {
            assert_kept(&run(name, mode, 0), false);
        }
        assert_kept(&run(name, Mode::On, 0), true);
    }
}

#[test]
fn local_check_loses_data_after_a_partition_or_suspend() {
    for name in ["minority-leader", "minority-self", "suspended"] {
        assert_kept(&run(name, Mode::Local, 0), false);
        assert_kept(&run(name, Mode::Leader, 0), true);
    }
}

#[test]
fn startup_rejects_foreign_or_incomplete_files() {
    for seed in 0..3 {
        let report = run("refused-start", Mode::On, seed);
        assert_eq!(report.violation, None, "seed {seed}: {:#?}", report.story);
        let refusals = report.story.iter().filter(|line| line.contains("and refuses: "));
        assert_eq!(refusals.count(), 10, "{:#?}", report.story);
    }
}

#[test]
fn loss_scenarios_lose_data_with_the_guard_off() {
    let losing = |scenario: &&Scenario| scenario.loss;
    for scenario in ALL.iter().filter(losing) {
        let lost = (0..20).any(|seed| !run(scenario.name, Mode::Off, seed).lost.is_empty());
        assert!(lost, "{} never lost anything", scenario.name);
    }
}

#[test]
fn every_scenario_keeps_everything_with_the_guard_on() {
    for scenario in ALL {
        for seed in 0..2 {
            let report = run(scenario.name, Mode::On, seed);
            assert!(
                report.is_good(),
                "{} {}: {:#?}",
                scenario.name,
                report.verdict(),
                report.story
            );
        }
    }
}

#[test]
fn tombstones_are_removed_under_random_faults() {
    for seed in [0, 1, 40, 332] {
        let report = run("tombstones", Mode::On, seed);
        assert!(report.is_good(), "seed {seed} {}: {:#?}", report.verdict(), report.story);
        assert!(report.story.iter().any(|line| line.contains(" reaps ")), "{:#?}", report.story);
    }
}

/// With the guard on, these scenarios enforce the time limits themselves.
#[test]
fn deleted_data_is_removed_in_time() {
    for name in ["budget", "budget-alone", "budget-moved"] {
        for seed in 0..3 {
            let report = run(name, Mode::On, seed);
            assert!(report.is_good(), "{name} {}: {:#?}", report.verdict(), report.story);
            let limits = report.story.iter().filter(|line| line.contains(" ms, limit ")).count();
            assert!(limits >= 2, "{name} checked only {limits} limits: {:#?}", report.story);
        }
    }
}

#[test]
fn seed_determines_the_narration() {
    let (one, two) = (run("stale-cursor", Mode::Off, 5), run("stale-cursor", Mode::Off, 5));
    assert_eq!(one.story, two.story);
    assert_eq!(one.summary.hash, two.summary.hash);
    assert_ne!(one.summary.hash, run("stale-cursor", Mode::Off, 6).summary.hash);
}

#[test]
fn guard_prevents_the_four_losses_with_other_seeds() {
    (1..3).for_each(assert_guard_prevents_the_four_losses);
}
