//! Measures the rows of each kind of table.

use super::{Kind, Row};
use crate::cli::tla;
use holdfast_sim::broker::Mode;
use holdfast_sim::scenario::{self, Cause, Scenario};
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Stdio};

/// The largest searches of the quick mode, by their last known number of states.
const QUICK_EXPLORE: u64 = 200_000;
const QUICK_TLA: u64 = 25_000;
const EXPLORED: &str = "distinct states";
const STATES: &str = "states";

/// Returns true if a row is measured in the quick mode.
pub(super) fn is_quick(kind: Kind, known: Option<&Row>) -> bool {
    let states = |column| known?.get(column)?.replace(',', "").parse::<u64>().ok();
    match kind {
        Kind::Scenarios | Kind::Causes => true,
        Kind::Explore => states(EXPLORED).is_some_and(|states| states <= QUICK_EXPLORE),
        Kind::Tla => states(STATES).is_some_and(|states| states <= QUICK_TLA),
        Kind::Mutants => false,
    }
}

/// Reports each row, or the check that failed in it.
///
/// # Errors
/// A tool could not run.
pub(super) fn rows(
    kind: Kind,
    names: &[&str],
    jar: Option<&Path>,
    report: &mut dyn FnMut(&str, Result<Row, String>),
) -> Result<(), String> {
    // One command builds the workspace once for all mutants.
    let mutants = match kind {
        Kind::Mutants => run_json(["mutants", "--ranges", "1"].iter().chain(names).copied())?,
        _ => Value::Null,
    };
    for name in names {
        let row = match kind {
            Kind::Scenarios => lost_by_mode(name),
            Kind::Causes => lost_by_cause(name),
            Kind::Explore => explored(&run_json(
                ["explore", "--entries", "0", "--terms", "1"]
                    .into_iter()
                    .chain(name.split_whitespace()),
            )?),
            Kind::Tla => tla::count_states(jar, name)?.map(|(states, steps)| {
                let steps = steps.map(|steps| ("steps", steps.to_string()));
                row([(STATES, grouped(states))].into_iter().chain(steps))
            }),
            Kind::Mutants => detected(&mutants, name),
        };
        report(name, row);
    }
    Ok(())
}

fn row(cells: impl IntoIterator<Item = (&'static str, String)>) -> Row {
    cells.into_iter().map(|(column, cell)| (column.to_owned(), cell)).collect()
}

/// Runs seed 0, and formats the number of lost records.
fn lost_records(scenario: &Scenario, mode: Mode) -> Result<String, String> {
    let report = scenario::run(scenario, mode, 0, false);
    match report.lost.len() {
        _ if report.violation.is_some() || (mode == Mode::On && !report.is_good()) => {
            Err(format!("with the guard {}: {}", mode.name(), report.verdict()))
        }
        0 => Ok("0".to_owned()),
        lost => Ok(format!("**{lost}**")),
    }
}

fn lost_by_mode(name: &str) -> Result<Row, String> {
    let scenario = scenario::named(name).ok_or("there is no such scenario")?;
    let cell = |mode: Mode| Ok((mode.name(), lost_records(scenario, mode)?));
    Mode::ALL.into_iter().map(cell).collect::<Result<Vec<_>, _>>().map(row)
}

fn lost_by_cause(name: &str) -> Result<Row, String> {
    let cell = |cause: Cause| {
        let scenario = scenario::named(name).and_then(|scenario| scenario.caused_by(cause));
        let scenario = scenario.ok_or("it is not one of the four losses")?;
        let lost =
            |mode| lost_records(&scenario, mode).map_err(|e| format!("{}, {e}", cause.name()));
        let cells = Mode::ALL.into_iter().map(lost).collect::<Result<Vec<_>, _>>()?;
        let is_kept = cells.iter().all(|cell| cell == "0");
        Ok((cause.name(), if is_kept { "no such loss".to_owned() } else { cells.join(" / ") }))
    };
    Cause::ALL.into_iter().map(cell).collect::<Result<Vec<_>, _>>().map(row)
}

fn explored(report: &Value) -> Result<Row, String> {
    if !report["inconclusive"].is_null() {
        return Err(format!("the search is inconclusive: {}", report["inconclusive"]));
    }
    match report["distinct"].as_u64() {
        Some(states) if report["complete"] == true && report["violation"].is_null() => {
            Ok(row([(EXPLORED, grouped(states))]))
        }
        _ => {
            Err(format!("the search is incomplete, or found a violation: {}", report["violation"]))
        }
    }
}

fn detected(report: &Value, name: &str) -> Result<Row, String> {
    if report["unmutated_failures"].as_array().is_none_or(|failures| !failures.is_empty()) {
        return Err(format!("the code fails without a mutant: {}", report["unmutated_failures"]));
    }
    let mutant =
        report["mutants"].as_array().into_iter().flatten().find(|mutant| mutant["name"] == name);
    let mutant = mutant.ok_or("there is no such mutant")?;
    let checker =
        mutant["checker"].as_str().ok_or_else(|| format!("it was not killed: {mutant}"))?;
    let seeds = mutant["seeds"].as_u64().map_or_else(|| "none".to_owned(), grouped);
    Ok(row([("detected by", format!("`{checker}`")), ("seeds", seeds)]))
}

/// Runs a command of this program, and returns its JSON report.
fn run_json<'a>(words: impl Iterator<Item = &'a str>) -> Result<Value, String> {
    let words: Vec<_> = words.chain(["--json"]).collect();
    let failed = |why: String| format!("holdfast-sim {}: {why}", words.join(" "));
    let program = std::env::current_exe().map_err(|e| failed(e.to_string()))?;
    let output = Command::new(program)
        .args(&words)
        .stdin(Stdio::null())
        .output()
        .map_err(|e| failed(e.to_string()))?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_| failed(String::from_utf8_lossy(&output.stderr).into_owned()))
}

/// Formats a number with commas between its thousands.
fn grouped(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}
