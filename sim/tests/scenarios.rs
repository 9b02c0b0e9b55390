//! The scenarios, with the guard off and on.

#![expect(clippy::disallowed_methods, reason = "the mutants are files of this crate")]

use holdfast_sim::broker::Mode;
use holdfast_sim::scenario::{self, ALL, Report, Scenario};
use holdfast_sim::trace::{svg, text};
use std::path::Path;

const FOUR: [&str; 4] = ["orphan-sweep", "stale-cursor", "discarded-records", "fresh-leader"];

fn run(name: &str, mode: Mode, seed: u64) -> Report {
    scenario::run(scenario::named(name).expect("listed"), mode, seed, false)
}

/// Fails unless the run ended as it should; the story says why.
fn ends(report: &Report, good: bool) {
    assert_eq!(report.violation, None, "seed {}: {:#?}", report.seed, report.story);
    assert_eq!(report.lost.is_empty(), good, "seed {}: {:#?}", report.seed, report.story);
    assert!(report.due > 0, "nothing was at stake");
}

#[test]
fn the_four_lose_data_with_the_guard_off_and_keep_all_with_it_on() {
    for name in FOUR {
        for seed in 0..3 {
            ends(&run(name, Mode::Off, seed), false);
            ends(&run(name, Mode::On, seed), true);
        }
    }
}

#[test]
fn figures_of_the_four_losses_are_short_and_never_blame_the_guard() {
    for name in FOUR {
        for (mode, tone, absent) in [(Mode::Off, "bad", "good"), (Mode::On, "good", "bad")] {
            let trace = scenario::run(scenario::named(name).expect("listed"), mode, 0, true).trace;
            let figure = svg::write(&trace);
            let rows = |class: &str| figure.matches(&format!("class=\"{class}\"")).count();
            assert!(rows(tone) > 0 && rows(absent) == 0, "{name} {mode:?}: {figure}");
            assert!(rows("rule") <= 16, "{name} {mode:?}: {figure}");
            assert!(!text::write(&trace).contains("guard destroys"), "{name} {mode:?}");
        }
    }
}

#[test]
fn the_own_word_of_a_replica_is_not_enough_for_any_of_the_four() {
    for name in FOUR {
        ends(&run(name, Mode::Local, 0), false);
        ends(&run(name, Mode::Leader, 0), true);
    }
}

#[test]
fn the_word_of_a_leader_about_a_name_is_not_enough_either() {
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
    ] {
        ends(&run(name, Mode::Leader, 0), false);
        ends(&run(name, Mode::On, 0), true);
    }
}

#[test]
fn what_was_right_when_it_was_decided_is_wrong_when_it_is_done() {
    for name in ["installed-between", "paused-permit", "long-sweep", "created-elsewhere"] {
        for mode in [Mode::Off, Mode::Local, Mode::Leader] {
            ends(&run(name, mode, 0), false);
        }
        ends(&run(name, Mode::On, 0), true);
    }
}

#[test]
fn the_own_word_of_a_replica_is_not_enough_behind_a_pause_either() {
    for name in ["minority-leader", "minority-self", "suspended"] {
        ends(&run(name, Mode::Local, 0), false);
        ends(&run(name, Mode::Leader, 0), true);
    }
}

#[test]
fn a_member_refuses_to_start_on_what_is_not_its_own_as_a_real_node_does() {
    for seed in 0..3 {
        let report = run("refused-start", Mode::On, seed);
        assert_eq!(report.violation, None, "seed {seed}: {:#?}", report.story);
        let refusals = report.story.iter().filter(|line| line.contains("and refuses: "));
        assert_eq!(refusals.count(), 10, "{:#?}", report.story);
    }
}

/// The names between back-ticks.
fn quoted(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

#[test]
fn each_way_past_a_naive_fix_is_played_or_cannot_arise() {
    let table = include_str!("variants.md");
    let rows: Vec<&str> = table.lines().filter(|line| line.starts_with("| ")).skip(1).collect();
    assert!(rows.len() >= 31, "{} rows: some went missing", rows.len());
    let mutant = |name: &str| {
        let file = format!("{}/mutants/{name}.patch", env!("CARGO_MANIFEST_DIR"));
        Path::new(&file).is_file()
    };
    for row in &rows {
        let names = quoted(row);
        assert!(names.len() + row.matches("cannot arise").count() > 0, "{row}");
        for name in names.iter().filter(|name| !name.starts_with("--")) {
            let exists = scenario::named(name).is_some() || mutant(name);
            assert!(exists, "neither a scenario nor a mutant: {name}");
        }
    }
    // Behind them come the scenarios that are not about what a broker destroys.
    for scenario in ALL.iter().take_while(|scenario| scenario.name != "budget") {
        let played = rows.iter().any(|row| quoted(row).contains(&scenario.name));
        assert!(played, "{} is in no row", scenario.name);
    }
}

#[test]
fn a_scenario_that_is_said_to_lose_data_does_so_with_the_guard_off() {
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
fn tombstones_go_in_a_storm_and_leave_nothing_behind() {
    for seed in [0, 1, 332] {
        let report = run("tombstones", Mode::On, seed);
        assert!(report.is_good(), "seed {seed} {}: {:#?}", report.verdict(), report.story);
        assert!(report.story.iter().any(|line| line.contains(" reaps ")), "{:#?}", report.story);
    }
}

/// The liveness budget: demanded by the scenarios themselves with the guard on.
#[test]
fn what_is_to_go_goes_in_time() {
    for name in ["budget", "budget-alone"] {
        for seed in 0..3 {
            let report = run(name, Mode::On, seed);
            assert!(report.is_good(), "{name} {}: {:#?}", report.verdict(), report.story);
            let told = report.story.iter().filter(|line| line.contains(" ms, limit ")).count();
            assert!(told >= 2, "{name} demanded {told} things only: {:#?}", report.story);
        }
    }
}

#[test]
fn the_same_seed_tells_the_same_story() {
    let (one, two) = (run("stale-cursor", Mode::Off, 5), run("stale-cursor", Mode::Off, 5));
    assert_eq!(one.story, two.story);
    assert_eq!(one.summary.hash, two.summary.hash);
    assert_ne!(one.summary.hash, run("stale-cursor", Mode::Off, 6).summary.hash);
}

#[test]
fn names_are_unique_and_summaries_are_sentences() {
    for (n, scenario) in ALL.iter().enumerate() {
        assert!(ALL[..n].iter().all(|other| other.name != scenario.name));
        assert!(scenario.summary.len() > 30, "{}", scenario.name);
    }
    assert!(FOUR.iter().all(|name| scenario::named(name).is_some_and(|s| s.loss)));
}
