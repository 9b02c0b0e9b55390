//! Writes the samples and the requests of an experiment as CSV.

use super::Experiment;
use super::results::{Results, millis};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{self, Write};

const PANEL: &str = "panel";
/// A spreadsheet evaluates a cell that starts with one of these.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

fn cell(text: &str) -> String {
    let mut text = text.replace(char::is_control, " ");
    if text.starts_with(FORMULA_STARTS) && text.parse::<f64>().is_err() {
        text.insert(0, '\'');
    }
    text
}

/// Writes the rows of a table, each between the cells that name its case.
struct Table<'a> {
    writer: csv::Writer<&'a mut dyn Write>,
    /// The cells that name each case.
    cases: Vec<Vec<String>>,
    /// How many of those precede a measurement.
    leading: usize,
}

impl<'a> Table<'a> {
    /// Writes the header. A panel comes last, so it moves no other column.
    fn new(experiment: &Experiment, columns: &str, out: &'a mut dyn Write) -> io::Result<Self> {
        let cases = &experiment.cases;
        let swept = cases.iter().flat_map(|case| &case.swept);
        let keys = BTreeSet::from_iter(swept.map(|(key, _)| key.as_str()));
        let has_panel = cases.iter().any(|case| !case.settings.panel.is_empty());
        let panel = (has_panel && !keys.contains(PANEL)).then_some(PANEL);
        let cases = cases.iter().enumerate().map(|(position, case)| {
            let value = |key: &&str| match case.swept.iter().find(|(name, _)| name == key) {
                Some((_, value)) => cell(value),
                None if *key == PANEL => cell(&case.settings.panel),
                None => String::new(),
            };
            let names = [(position + 1).to_string(), cell(&case.label())];
            names.into_iter().chain(keys.iter().chain(&panel).map(value)).collect()
        });
        let leading = Vec::from_iter(["case", "label"].into_iter().chain(keys.iter().copied()));
        let mut writer = csv::Writer::from_writer(out);
        writer.write_record(
            leading.iter().copied().chain(columns.split(',')).chain(panel).map(cell),
        )?;
        Ok(Self { writer, cases: cases.collect(), leading: leading.len() })
    }

    fn write(&mut self, case: usize, measurement: &[&dyn Display]) -> io::Result<()> {
        let (before, after) = self.cases[case].split_at(self.leading);
        let cells = Vec::from_iter(measurement.iter().map(|value| cell(&value.to_string())));
        Ok(self.writer.write_record(before.iter().chain(&cells).chain(after))?)
    }
}

impl Results<'_> {
    /// Writes one row for each sample, with one column for each swept setting.
    pub fn write_samples(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(self.experiment, "trial,metric,value", out)?;
        for ((metric, case), samples) in &self.samples {
            for (value, trial) in samples {
                table.write(*case, &[trial, &metric.names().0, value])?;
            }
        }
        table.writer.flush()
    }

    /// Writes one row for each request.
    pub fn write_requests(&self, out: &mut dyn Write) -> io::Result<()> {
        let columns = "trial,client,at,member,kind,due_ms,done_ms,retries,measured";
        let mut table = Table::new(self.experiment, columns, out)?;
        for (case, trials) in &self.requests {
            let names = self.experiment.cases[*case].settings.names();
            for (trial, requests) in trials {
                for row in &requests.rows {
                    let cells: [&dyn Display; _] = [
                        trial,
                        &(row.client + 1),
                        &names[row.home],
                        &names[row.member],
                        &if row.is_read { "read" } else { "write" },
                        &millis(Some(row.due)),
                        &millis(row.done),
                        &row.retries,
                        &row.is_measured,
                    ];
                    table.write(*case, &cells)?;
                }
            }
        }
        table.writer.flush()
    }
}
