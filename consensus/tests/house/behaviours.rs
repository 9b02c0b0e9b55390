//! The page that lists the behaviours of the store names for each one what shows it: a test, by file
//! and function, or a scenario of the simulator. All of them exist.

use super::source::Source;
use super::{root, workspace};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

const PAGE: &str = "book/src/behaviours.md";
const LISTED: &str = "sim/src/scenario/mod.rs";

/// What there is to show a behaviour.
struct Known<'a> {
    tests: BTreeMap<&'a str, BTreeSet<&'a str>>,
    scenarios: BTreeSet<&'a str>,
}

impl<'a> Known<'a> {
    fn of(sources: &'a [Source]) -> Self {
        let tests = sources.iter().map(|source| (source.path.as_str(), tests(source))).collect();
        let listed = sources.iter().filter(|source| source.path == LISTED);
        let names = listed.flat_map(|source| source.text.lines()).filter_map(|line| {
            line.trim().strip_prefix("name: \"").and_then(|name| name.strip_suffix("\","))
        });
        Self { tests, scenarios: names.collect() }
    }

    /// What is wrong with a name on the page, if anything.
    fn lacks(&self, cited: &str) -> Option<String> {
        let Some((path, name)) = cited.split_once("::") else {
            let lacks = !self.scenarios.contains(cited);
            return lacks.then(|| format!("there is no scenario `{cited}`"));
        };
        match self.tests.get(path) {
            None => Some(format!("there is no file {path}")),
            Some(tests) if tests.contains(name) => None,
            Some(_) => Some(format!("{path} has no test `{name}`")),
        }
    }
}

/// Names of the functions behind `#[test]`, `#[tokio::test]` and the like.
pub(super) fn tests(source: &Source) -> BTreeSet<&str> {
    let attributes = source.attributes().into_iter().map(|attribute| attribute.span);
    let marks = attributes.filter(|span| {
        let text = source.code[span.clone()].strip_prefix("#[").unwrap_or_default();
        let path = text.split(['(', ']']).next().unwrap_or_default();
        path.rsplit("::").next() == Some("test")
    });
    marks
        .filter_map(|span| Some(source.code[span.end..].split_once("fn ")?.1.split_once('(')?.0))
        .collect()
}

/// The rows of all tables above `## Not here`, with their lines and the names in their last cell.
fn rows(page: &str) -> Vec<(usize, Vec<&str>)> {
    let listed = page.lines().enumerate().take_while(|(_, line)| *line != "## Not here");
    let rows = listed.filter(|(_, l)| l.starts_with("| ") && !l.starts_with("| behaviour |"));
    rows.map(|(n, row)| {
        let cell = row.trim_end_matches([' ', '|']).rsplit(" | ").next().unwrap_or_default();
        (n + 1, cell.split('`').skip(1).step_by(2).collect())
    })
    .collect()
}

/// Each row that names nothing, or something that does not exist.
fn report(page: &str, known: &Known<'_>) -> Vec<String> {
    let mut report = Vec::new();
    for (line, names) in rows(page) {
        if names.is_empty() {
            report.push(format!("{PAGE}:{line}: nothing shows this behaviour"));
        }
        let lacking = names.into_iter().filter_map(|cited| known.lacks(cited));
        report.extend(lacking.map(|why| format!("{PAGE}:{line}: {why}")));
    }
    report
}

#[test]
fn every_behaviour_is_shown_by_a_test_that_exists() {
    let page = fs::read_to_string(root().join(PAGE)).unwrap_or_else(|e| panic!("{PAGE}: {e}"));
    let sources = workspace();
    let known = Known::of(&sources);
    assert!(!rows(&page).is_empty(), "{PAGE} cites no test");
    assert!(known.scenarios.len() > 30, "the scenarios are listed elsewhere than in {LISTED}");
    let report = report(&page, &known);
    assert!(
        report.is_empty(),
        "mend the page, or give the test its name back:\n{}",
        report.join("\n")
    );
}

#[test]
fn a_name_that_nothing_bears_is_reported_with_its_line() {
    let text = "#[test]\nfn a() {}\nfn b() {}\n#[tokio::test(flavor = \"x\")]\nasync fn c() {}\n";
    let scenario = "Scenario {\n    name: \"lost\",\n}\n";
    let sources = [Source::new("x.rs", text, true), Source::new(LISTED, scenario, false)];
    let page = "| behaviour | shown by |\n|---|---|\n| `x` | `x.rs::a`, `x.rs::c`, `lost` |\n| y | z |\n\
                | y | `x.rs::b` |\n| y | `y.rs::a`, `found` |\n## Not here\n| y | z |\n";
    let wanted = [
        "4: nothing shows this behaviour",
        "5: x.rs has no test `b`",
        "6: there is no file y.rs",
        "6: there is no scenario `found`",
    ];
    assert_eq!(report(page, &Known::of(&sources)), wanted.map(|why| format!("{PAGE}:{why}")));
}
