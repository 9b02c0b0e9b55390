//! What a simulation reports and writes.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests of files and hash maps"
)]

use holdfast_sim::lab::{App, AppHarness, Simulation};
use holdfast_sim::tape::Tape;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::process::Command;
use std::time::Duration;

/// Uses a `HashSet` correctly: no result depends on its order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Names(HashSet<String>);

impl App for Names {
    type Command = String;
    type Reply = HashSet<String>;

    fn apply(&mut self, name: String) -> HashSet<String> {
        assert_ne!(name, "mallory", "no such name");
        self.0.insert(name);
        self.0.clone()
    }
}

fn names(of: &'static [&'static str]) -> Simulation<AppHarness<Names>> {
    let simulation = Simulation::of_app::<Names>(|random| random.pick(of).to_owned());
    simulation.seeds(0..3).shrink_for(Duration::ZERO)
}

#[test]
fn an_unordered_state_is_no_violation() {
    let report = names(&["a", "b", "c", "d"]).try_run().unwrap_or_else(|it| panic!("{it}"));
    assert_eq!(report.seeds, 3);
}

#[test]
fn the_same_seeds_give_the_same_runs() {
    let run = || names(&["a"]).try_run().unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(run(), run());
}

#[test]
fn a_wrong_reply_violates_the_model_and_a_panic_is_a_failure() {
    let forgetful = names(&["a", "b"]).model((), |(), name| HashSet::from([name.clone()]));
    assert_eq!(forgetful.try_run().expect_err("it differs").violation.property, "model");
    let panicked = names(&["mallory"]).try_run().expect_err("it panics").violation;
    assert!(
        panicked.property == "panic" && panicked.evidence.contains("no such name"),
        "{panicked}"
    );
}

#[test]
fn a_failure_is_shrunk_and_its_tape_reproduces_it() {
    let simulation = names(&["<script>a", "b"]).invariant("one name", |names| names.0.len() < 2);
    if std::env::var_os("HOLDFAST_SEEDS").is_some() {
        return simulation.run();
    }
    let failure = simulation.shrink_runs(300).try_run().expect_err("two names");
    assert!(failure.events.1 < failure.events.0, "{failure}");
    let (tape, page) = failure.files.as_ref().expect("the files are written");
    Tape::parse(&std::fs::read_to_string(tape).expect("a file")).expect("a tape");
    let page = std::fs::read_to_string(page).expect("a file");
    assert!(page.contains("script") && !page.contains("<script>a"), "commands stay text");

    let rerun = |seeds: &std::path::Path| {
        let mut again = Command::new(std::env::current_exe().expect("this program"));
        let output = again.arg("a_failure_is_shrunk").env("HOLDFAST_SEEDS", seeds).output();
        String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
    };
    assert!(rerun(&tape.with_extension("missing")).contains("is not a seed"));
    let said = rerun(tape);
    assert!(
        said.contains(
            format!("the tape violates {}", failure.violation).lines().next().expect("a line")
        ),
        "{said}"
    );
}

#[test]
fn a_failure_is_reported_even_if_its_files_cannot_be_written() {
    let simulation = names(&["a"]).invariant("empty", |names| names.0.is_empty());
    let failure = simulation.output("/dev/null/traces").try_run().expect_err("it has a name");
    let text = failure.to_string();
    assert!(text.contains("\"empty\" does not hold") && text.contains("cannot write to"), "{text}");
}

#[test]
fn commands_may_be_large_up_to_the_stated_limit() {
    let of_size = |bytes: usize| {
        Simulation::of_app::<Names>(move |_| "x".repeat(bytes)).shrink_for(Duration::ZERO)
    };
    for seed in 0..8 {
        let simulation = of_size(16_000).operations(100..200);
        let report = simulation.seeds(seed..seed + 1).try_run().unwrap_or_else(|it| panic!("{it}"));
        assert!(report.commands > 0 || report.reads == 0, "seed {seed}: {report}");
    }
    let failure = of_size(17_000).try_run().expect_err("it is too large");
    assert!(failure.violation.evidence.contains("supports 16384"), "{failure}");
}
