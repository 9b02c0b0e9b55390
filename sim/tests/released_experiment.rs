//! An experiment that was written for release 0.1.4 still runs, and reports the same metrics for the same cases.
#![expect(clippy::disallowed_methods, reason = "the command writes files")]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../net/tests/fixtures/92cee12f");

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
    let folder = tempfile::tempdir().expect("a folder");
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"))
        .args(["experiment", &format!("{FIXTURE}/experiment.toml"), "--out"])
        .arg(folder.path())
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{output:?}");
    let plot = fs::read_to_string(folder.path().join("experiment.svg")).expect("written");
    assert!(plot.contains("Release 0.1.4"));

    let released = fs::read_to_string(format!("{FIXTURE}/experiment.csv")).expect("a fixture");
    let released: Vec<_> = released.lines().map(cells).collect();
    let current = fs::read_to_string(folder.path().join("experiment.csv")).expect("written");
    let current: Vec<_> = current.lines().map(cells).collect();
    let column = |name: &&str| current[0].iter().position(|heading| heading == name).expect(name);
    let columns: Vec<_> = released[0].iter().map(column).collect();
    let found: BTreeSet<Vec<_>> =
        current.iter().map(|row| columns.iter().map(|column| row[*column]).collect()).collect();
    let lost: Vec<_> = released.iter().filter(|row| !found.contains(*row)).collect();
    assert!(lost.is_empty(), "{lost:?}");
}
