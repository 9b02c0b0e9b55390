//! An experiment that was written for a release still runs, and reports the same metrics for the same cases.
#![expect(clippy::disallowed_methods, reason = "the command writes files")]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../net/tests/fixtures");

/// Splits a row at the commas outside quotes.
fn cells(row: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    };
    row.split(is_separator).collect()
}

#[test]
fn an_experiment_of_0_1_4_reports_every_released_metric() {
    reports_released_tables("92cee12f", "Release 0.1.4", &["experiment.csv"]);
}

#[test]
fn an_experiment_of_0_1_5_reports_every_released_metric_and_column() {
    let tables = ["experiment.csv", "experiment.requests.csv"];
    reports_released_tables("2a709471", "Release 0.1.5", &tables);
}

fn reports_released_tables(commit: &str, title: &str, tables: &[&str]) {
    let folder = tempfile::tempdir().expect("a folder");
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"))
        .args(["experiment", &format!("{FIXTURES}/{commit}/experiment.toml"), "--out"])
        .arg(folder.path())
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{output:?}");
    let plot = fs::read_to_string(folder.path().join("experiment.svg")).expect("written");
    assert!(plot.contains(title));
    for table in tables {
        let released = fs::read_to_string(format!("{FIXTURES}/{commit}/{table}"));
        let current = fs::read_to_string(folder.path().join(table));
        assert_includes(&current.expect("written"), &released.expect("a fixture"));
    }
}

/// Asserts that a table has every column and row of the released one.
fn assert_includes(current: &str, released: &str) {
    let released: Vec<_> = released.lines().map(cells).collect();
    let current: Vec<_> = current.lines().map(cells).collect();
    let column = |name: &&str| current[0].iter().position(|heading| heading == name).expect(name);
    let columns: Vec<_> = released[0].iter().map(column).collect();
    let found: BTreeSet<Vec<_>> =
        current.iter().map(|row| columns.iter().map(|column| row[*column]).collect()).collect();
    let lost: Vec<_> = released.iter().filter(|row| !found.contains(*row)).collect();
    assert!(lost.is_empty(), "{lost:?}");
}
