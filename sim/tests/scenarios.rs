//! The four data losses with the guard off and on, and the list of scenarios.
#![expect(clippy::disallowed_methods, reason = "the mutants and the README are files")]

use crate::common::command::run;
use crate::common::scenarios::{FOUR, assert_guard_prevents_the_four_losses};
use holdfast_sim::scenario::{self, ALL};
use std::path::Path;

#[test]
fn guard_prevents_the_four_losses() {
    assert_guard_prevents_the_four_losses(0);
}

#[test]
fn readme_quotes_the_output_of_its_scenarios() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md");
    let readme = std::fs::read_to_string(path).expect("the README is readable");
    let sessions = Vec::from_iter(readme.split("$ cargo run --bin holdfast-sim -- ").skip(1));
    assert!(!sessions.is_empty(), "the README quotes no run of the simulator");
    for session in sessions {
        let mut lines = session.lines().take_while(|line| *line != "```");
        let request = lines.next().expect("the command has arguments");
        let output = String::from_utf8(run(request).stdout).expect("the output is text");
        for line in lines.filter(|line| *line != "...") {
            assert!(output.lines().any(|it| it == line), "{request} lacks `{line}`:\n{output}");
        }
    }
}

#[test]
fn figure_colours_only_the_loss_and_its_cause_red() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("figure.svg");
    run(&format!("scenario run stale-cursor --guard off --trace {}", file.display()));
    let figure = std::fs::read_to_string(file).expect("the figure is written");
    let red_rows = Vec::from_iter(figure.split("<rect class=\"bad\"").skip(1));
    let first_lines = red_rows.iter().filter_map(|row| row.split("</text>").next());
    let first_lines = Vec::from_iter(first_lines);
    assert_eq!(first_lines.len(), 2, "{first_lines:#?}");
    assert!(first_lines[0].contains("n1 decides to reset the cursor"), "{first_lines:#?}");
    assert!(first_lines[1].contains("VIOLATED"), "{first_lines:#?}");
}

/// The names between back-ticks.
fn quoted(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

#[test]
fn each_variant_has_a_scenario_or_cannot_arise() {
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
    // The scenarios from `budget` on are not about data that a broker destroys.
    for scenario in ALL.iter().take_while(|scenario| scenario.name != "budget") {
        let played = rows.iter().any(|row| quoted(row).contains(&scenario.name));
        assert!(played, "{} is in no row", scenario.name);
    }
}

#[test]
fn names_are_unique_and_summaries_are_sentences() {
    for (n, scenario) in ALL.iter().enumerate() {
        assert!(ALL[..n].iter().all(|other| other.name != scenario.name));
        assert!(scenario.summary.len() > 30, "{}", scenario.name);
    }
    assert!(FOUR.iter().all(|name| scenario::named(name).is_some_and(|s| s.loss)));
}
