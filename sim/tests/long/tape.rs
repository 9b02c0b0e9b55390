//! Recording, shrinking and replaying the tapes of whole runs.
#![expect(clippy::disallowed_methods, reason = "the committed tapes are files of this directory")]

use crate::common::tape::{TAPED, replayed, two_are_never_down};
use holdfast_sim::campaign::{Source, Watch, run_source};
use holdfast_sim::check::{Verdict, Violation};
use holdfast_sim::choices::Stream;
use holdfast_sim::faults::Fault;
use holdfast_sim::profile::Profile;
use holdfast_sim::shrink::{NotFailing, Shrunk, Task, shrink};
use holdfast_sim::tape::{Decision, Tape};
use holdfast_sim::world::World;
use std::path::PathBuf;

#[test]
fn recorded_tape_replays_exactly() {
    for seed in 0..8 {
        let run = run_source(&Source::Seed(seed, Profile::Default), TAPED);
        assert_eq!(run.violation, None, "seed {seed}");
        let text = run.tape.render();
        let read = Tape::parse(&text).expect("what was rendered is a tape");
        let again = run_source(&Source::Tape(read), TAPED);
        assert_eq!(again.violation, None, "seed {seed}");
        assert_eq!(again.summary.events, run.summary.events, "seed {seed}");
        assert_eq!(again.summary.hash, run.summary.hash, "seed {seed}");
        assert_eq!(again.tape.render(), text, "seed {seed}");
    }
}

#[test]
fn partial_partitions_replay_exactly_and_only_from_their_own_stream() {
    let mut runs = (0..100).map(|seed| run_source(&Source::Seed(seed, Profile::Default), TAPED));
    let replays = |d: &Decision| d.place.stream == Stream::Partition && d.name == "replay";
    let run = runs.find(|run| {
        run.summary.faults.of(Fault::LastingStar) > 0 && run.tape.decisions.iter().any(replays)
    });
    let run = run.expect("one seed in a hundred replays messages in a star");
    let mut tape = Tape::parse(&run.tape.render()).expect("a tape");
    let again = run_source(&Source::Tape(tape.clone()), Watch::default());
    assert_eq!(again.violation, None);
    assert_eq!(again.summary.hash, run.summary.hash);

    // An earlier release recorded no such decisions.
    tape.decisions.retain(|d| d.place.stream != Stream::Partition);
    let without = run_source(&Source::Tape(tape), Watch::default());
    assert_eq!(without.violation, None);
    assert_eq!(without.summary.faults.of(Fault::LastingStar), 0);
}

#[test]
fn truncated_tape_continues_with_defaults() {
    let run = run_source(&Source::Seed(11, Profile::Default), TAPED);
    let half = run.tape.decisions.len() / 2;
    let tape = Tape { decisions: run.tape.decisions[..half].to_vec(), ..run.tape };
    let cut = run_source(&Source::Tape(tape), TAPED);
    assert_eq!(cut.violation, None);
    assert!(cut.summary.operations > 0);
}

/// Returns the first seed at or after `from` that violates it.
fn failing(from: u64) -> u64 {
    let watch = Watch { check: Some(two_are_never_down), ..Watch::default() };
    let fails = |seed: &u64| {
        let run = run_source(&Source::Seed(*seed, Profile::Default), watch);
        run.violation.is_some_and(|v| v.property == "two-down")
    };
    (from..from + 100).find(fails).expect("two nodes are down in one seed of a hundred")
}

fn shrunk(seed: u64, runs: u64) -> Shrunk {
    let task = Task {
        source: Source::Seed(seed, Profile::Default),
        property: Some("two-down".to_owned()),
        check: Some(two_are_never_down),
        runs,
        go_on: &mut |_, _| true,
    };
    shrink(task).expect("it fails to begin with")
}

#[test]
fn shrinking_is_effective_and_deterministic() {
    let seed = failing(0);
    let small = shrunk(seed, 600);
    assert!(small.size.events <= 10, "{:?}\n{}", small.size, small.tape.render());
    assert!(small.from.events > 100, "{:?}", small.from);
    assert_eq!(small.violation.property, "two-down");
    let again = shrunk(seed, 600);
    assert_eq!(again.tape.render(), small.tape.render());
    let read = Tape::parse(&small.tape.render()).expect("a tape");
    assert_eq!(replayed(&read, None).violation, Some(small.violation));
}

#[test]
fn tape_survives_unrelated_code_changes() {
    let small = shrunk(failing(0), 600);
    for stream in Stream::ALL {
        let run = replayed(&small.tape, Some(*stream));
        let property = run.violation.map(|v| v.property);
        assert_eq!(property, Some("two-down"), "{}\n{}", stream.name(), small.tape.render());
    }
}

#[test]
fn passing_run_is_not_shrunk() {
    let task = |property: Option<&str>, check| {
        let (source, property) = (Source::Seed(0, Profile::Calm), property.map(str::to_owned));
        shrink(Task { source, property, check, runs: 10, go_on: &mut |_, _| true })
            .map(|shrunk| shrunk.size)
    };
    assert_eq!(task(None, None), Err(NotFailing::Held));
    let always: fn(&World) -> Verdict = |_| Err(Violation::new("always", "as its name says"));
    let other = NotFailing::Other("always".to_owned());
    assert_eq!(task(Some("durability"), Some(always)), Err(other));
}

#[test]
fn every_committed_tape_keeps_every_property() {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/tapes");
    let entries = std::fs::read_dir(&dir).expect("the directory of the tapes");
    let mut seen = 0;
    for entry in entries {
        let path = entry.expect("a readable entry").path();
        let text = std::fs::read_to_string(&path).expect("a readable tape");
        let tape = Tape::parse(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        assert!(!tape.header.is_empty(), "{} does not say what it showed", path.display());
        let run = run_source(&Source::Tape(tape), TAPED);
        assert_eq!(run.violation, None, "{}", path.display());
        seen += 1;
    }
    assert!(seen > 0, "{} holds no tape", dir.display());
}
