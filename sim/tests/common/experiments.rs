//! Runs experiments, and reads their reports.
#![expect(clippy::disallowed_methods, reason = "the command reads and writes files")]

use std::path::Path;
use std::process::{Command, Output};

pub(crate) fn run(folder: &Path, text: &str, flags: &[&str]) -> Output {
    std::fs::write(folder.join("x.toml"), text).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
    command
        .current_dir(folder)
        .args(["experiment", "x.toml"])
        .args(flags)
        .output()
        .expect("it starts")
}

pub(crate) fn report(text: &str, flags: &[&str]) -> String {
    let output = run(tempfile::tempdir().expect("a folder").path(), text, flags);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// The median of a metric in each case that has it.
pub(crate) fn medians(report: &str, metric: &str) -> Vec<f64> {
    let rows = report
        .lines()
        .skip_while(|it| !it.starts_with(metric))
        .skip(1)
        .take_while(|it| !it.is_empty());
    rows.map(|it| {
        it.split_whitespace().nth_back(4).and_then(|it| it.parse().ok()).expect("a number")
    })
    .collect()
}
