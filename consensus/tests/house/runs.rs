//! The page about the runs of the papers shows every run, and the tests that its tables name exist.

use super::behaviours::tests;
use super::{root, workspace};
use std::collections::BTreeSet;
use std::fs;

const PAGE: &str = "book/src/runs.md";

fn text(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Names of the files with runs.
fn runs() -> BTreeSet<String> {
    let folder = root().join("consensus/tests/runs");
    let entries = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let names = entries.map(|entry| entry.expect("the folder stays while it is read").file_name());
    let names = names.map(|name| name.into_string().expect("file names are ASCII"));
    names.filter_map(|name| Some(name.strip_suffix(".run")?.to_owned())).collect()
}

/// The last cell of every row of the tables under the heading, as the names in it.
fn named(page: &str, heading: &str) -> Vec<Vec<String>> {
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect("the heading is there");
    let tables = rest.split("\n## ").next().unwrap_or_default();
    let rows = tables.lines().filter(|line| line.starts_with("| ") && !line.ends_with("| tests |"));
    let names = |row: &str| {
        let cell = row.trim_end_matches([' ', '|']).rsplit(" | ").next().unwrap_or_default();
        cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    };
    rows.map(names).collect()
}

#[test]
fn every_run_is_played_and_shown() {
    let (player, page) = (text("consensus/tests/runs.rs"), text(PAGE));
    let (_, list) = player.split_once("\nruns! {").expect("the list of runs is there");
    let (list, _) = list.split_once('}').expect("it ends");
    let played: BTreeSet<_> = list.split_whitespace().map(str::to_owned).collect();
    assert_eq!(played, runs(), "the files, and those that `runs!` names");
    for run in played {
        let shown = format!("\n{{{{#include ../../consensus/tests/runs/{run}.run}}}}\n");
        assert!(page.contains(&shown), "{PAGE} does not show {run}.run");
    }
}

#[test]
fn every_rule_and_figure_of_the_papers_names_tests_that_exist() {
    let mut known = runs();
    known.extend(workspace().iter().flat_map(|source| tests(source)).map(str::to_owned));
    let (page, headings) = (text(PAGE), ["The figures", "Rules and their tests"]);
    let rules: Vec<_> = headings.iter().flat_map(|heading| named(&page, heading)).collect();
    assert!(rules.len() > 30, "only {} rules were found: the test looks elsewhere", rules.len());
    for names in rules {
        assert!(!names.is_empty(), "a rule without a test");
        for name in names {
            assert!(known.contains(&name), "{PAGE} names {name}, which is no test");
        }
    }
}

#[test]
fn the_names_of_a_row_are_those_of_its_last_cell() {
    let page =
        "\n## R\n| rule | tests |\n|---|---|\n| `x` | `a`, `b` |\n| y | |\n\n## S\n| z | `c` |\n";
    assert_eq!(named(page, "R"), [vec!["a".to_owned(), "b".to_owned()], vec![]]);
}
