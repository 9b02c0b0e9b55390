//! The index of the runs names every run, and every test that it names exists.

use super::source::Source;
use super::{read, root, workspace};
use std::collections::BTreeSet;
use std::fs;

const PAGE: &str = "consensus/tests/runs/README.md";

/// Names of the functions marked `#[test]`, `#[tokio::test]` and the like.
fn tests(source: &Source) -> BTreeSet<&str> {
    let attributes = source.attributes().into_iter().map(|attribute| attribute.span);
    let markers = attributes.filter(|span| {
        let text = source.code[span.clone()].strip_prefix("#[").unwrap_or_default();
        let path = text.split(['(', ']']).next().unwrap_or_default();
        path.rsplit("::").next() == Some("test")
    });
    markers
        .filter_map(|span| Some(source.code[span.end..].split_once("fn ")?.1.split_once('(')?.0))
        .collect()
}

/// Names of the `.run` files.
fn runs() -> BTreeSet<String> {
    let folder = root().join("consensus/tests/runs");
    let entries = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let names = entries.map(|entry| entry.expect("the directory is readable").file_name());
    let names = names.map(|name| name.into_string().expect("file names are ASCII"));
    names.filter_map(|name| Some(name.strip_suffix(".run")?.to_owned())).collect()
}

/// Returns the names in the last cell of each table row under the heading.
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
fn every_run_is_tested_and_documented() {
    let (player, page) = (read("consensus/tests/runs.rs"), read(PAGE));
    let (_, list) = player.split_once("\nruns! {").expect("the list of runs is there");
    let (list, _) = list.split_once('}').expect("the list is closed");
    let played: BTreeSet<_> = list.split_whitespace().map(str::to_owned).collect();
    assert_eq!(played, runs(), "the files, and those that `runs!` names");
    for run in played {
        assert!(page.contains(&format!("`{run}`")), "{PAGE} does not name {run}.run");
    }
}

#[test]
fn cited_tests_exist() {
    let mut known = runs();
    known.extend(workspace().iter().flat_map(|source| tests(source)).map(str::to_owned));
    let (page, headings) = (read(PAGE), ["The figures", "Rules and their tests"]);
    let rules: Vec<_> = headings.iter().flat_map(|heading| named(&page, heading)).collect();
    assert!(rules.len() > 30, "only {} rules were found: the search path is wrong", rules.len());
    for names in rules {
        assert!(!names.is_empty(), "a rule without a test");
        for name in names {
            assert!(known.contains(&name), "{PAGE} names {name}, which is not a test");
        }
    }
}

#[test]
fn names_come_from_last_cell() {
    let page =
        "\n## R\n| rule | tests |\n|---|---|\n| `x` | `a`, `b` |\n| y | |\n\n## S\n| z | `c` |\n";
    assert_eq!(named(page, "R"), [vec!["a".to_owned(), "b".to_owned()], vec![]]);
}
