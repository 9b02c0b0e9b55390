//! The results as Markdown tables. A page has a table between the lines `<!-- table: NAME -->` and `<!-- end -->`.

use crate::error::CompareError;
use std::fs;
use std::path::Path;

const START: &str = "<!-- table: ";
const END: &str = "<!-- end -->";

struct Table {
    name: &'static str,
    header: String,
    rows: Vec<String>,
}

impl Table {
    fn text(&self) -> String {
        let body: String = self.rows.iter().map(|row| format!("| {row} |\n")).collect();
        format!("| {} |\n{}|\n{body}", self.header, "|---".repeat(self.header.split('|').count()))
    }
}

/// One figure of Holdfast beside that of another system.
#[derive(Copy, Clone)]
pub(crate) struct Pair {
    pub(crate) ours: f64,
    pub(crate) theirs: f64,
    pub(crate) more_is_better: bool,
}

impl Pair {
    /// Above 1 if Holdfast is better.
    pub(crate) fn ratio(self) -> f64 {
        if self.more_is_better { self.ours / self.theirs } else { self.theirs / self.ours }
    }

    /// Both figures and their ratio, each with the CPU time of one operation beside it if there is one.
    pub(crate) fn cells(self, cpu: Option<Self>, show: fn(f64) -> String) -> String {
        let texts = |it: Self| [it.ours, it.theirs, it.ratio()].map(show);
        let Some([our_cpu, their_cpu, cpu_ratio]) = cpu.map(texts) else {
            return texts(self).join(" | ");
        };
        let [ours, theirs, ratio] = texts(self);
        format!("{ours} ({our_cpu} us CPU) | {theirs} ({their_cpu} us CPU) | {ratio} ({cpu_ratio})")
    }
}

#[derive(Default)]
pub(crate) struct Report {
    /// The heading of etcd's columns, which has the version that was measured.
    pub(crate) etcd: String,
    tables: Vec<Table>,
}

impl Report {
    /// Appends a row to a table. Cells are separated by ` | `.
    pub(crate) fn add(&mut self, name: &'static str, header: &str, row: String) {
        eprintln!("{name}: {row}");
        match self.tables.iter_mut().find(|table| table.name == name) {
            Some(table) => table.rows.push(row),
            None => self.tables.push(Table { name, header: header.to_owned(), rows: vec![row] }),
        }
    }

    /// Appends a row to a table that compares Holdfast with `other`.
    pub(crate) fn compare(&mut self, name: &'static str, other: &str, what: &str, pair: Pair) {
        let header = format!("measurement | Holdfast | {other} | ratio");
        self.add(name, &header, format!("{what} | {}", pair.cells(None, rounded)));
    }

    /// Appends a row to the comparison with the baseline. `table` is where the measurement belongs.
    pub(crate) fn baseline(&mut self, table: &str, what: &str, pair: Pair, cpu: Option<Pair>) {
        let row = format!("{table}: {what} | {}", pair.cells(cpu, |it| format!("{it:.2}")));
        self.add("baseline", "measurement | Holdfast | baseline | ratio", row);
    }

    pub(crate) fn print(&self) {
        self.tables.iter().for_each(|table| println!("{}:\n\n{}", table.name, table.text()));
    }

    /// Replaces the tables of a page. One that was not measured stays, or is an error if `all` were expected.
    pub(crate) fn write(&self, page: &Path, all: bool) -> Result<(), CompareError> {
        let text = fs::read_to_string(page).map_err(|e| CompareError::disk("read", page, &e))?;
        let text =
            self.fill(&text, all).map_err(|why| CompareError::peer("harness", "write", why))?;
        fs::write(page, text).map_err(|e| CompareError::disk("write", page, &e))
    }

    fn fill(&self, page: &str, all: bool) -> Result<String, String> {
        let mut parts = page.split(START);
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let name = part.split(' ').next().unwrap_or_default();
            let table = self.tables.iter().find(|table| table.name == name);
            if table.is_none() && !all {
                text += &format!("{START}{part}");
                continue;
            }
            let table = table.ok_or(format!("the table {name} was not measured"))?;
            let (_, rest) = part.split_once(END).ok_or(format!("the table {name} has no end"))?;
            text += &format!("{START}{name} -->\n\n{}\n{END}{rest}", table.text());
        }
        Ok(text)
    }
}

/// NaN if there are no measurements.
pub(crate) fn median(measurements: impl IntoIterator<Item = f64>) -> f64 {
    let mut all = Vec::from_iter(measurements);
    all.sort_by(f64::total_cmp);
    let middle = |length: usize| all.get(length / 2).copied().unwrap_or(f64::NAN);
    middle(all.len().saturating_sub(1)).midpoint(middle(all.len()))
}

/// A number with two significant digits, and commas between thousands.
pub(crate) fn rounded(number: f64) -> String {
    let scientific = format!("{number:.1e}");
    let Some(exponent) = scientific.split_once('e').and_then(|it| it.1.parse::<isize>().ok())
    else {
        return scientific;
    };
    let digits = usize::try_from(1 - exponent).unwrap_or(0);
    let mut text = format!("{:.digits$}", scientific.parse().unwrap_or(number));
    if digits == 0 {
        (1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_two_significant_digits() {
        let numbers = [0.0234, 0.996, 2.46, 9.97, 347.0, 48_888.0, 999_999.0, f64::NAN];
        let expected = ["0.023", "1.0", "2.5", "10", "350", "49,000", "1,000,000", "NaN"];
        assert_eq!(numbers.map(rounded), expected);
    }

    #[test]
    fn only_the_marked_tables_of_a_page_are_replaced() {
        let mut report = Report::default();
        report.compare("a", "etcd", "rate", Pair { ours: 6.0, theirs: 2.0, more_is_better: true });
        report.compare("a", "etcd", "time", Pair { ours: 8.0, theirs: 2.0, more_is_better: false });
        let page = "before\n<!-- table: a -->\n\n| measurement | Holdfast | etcd | ratio |\n|---|---|---|---|\n\
                    | rate | 6.0 | 2.0 | 3.0 |\n| time | 8.0 | 2.0 | 0.25 |\n\n<!-- end -->\nafter\n";
        let old = "before\n<!-- table: a -->\nold\n<!-- end -->\nafter\n";
        assert_eq!(report.fill(old, true).unwrap(), page);
        assert_eq!(report.fill(page, true).unwrap(), page);
        assert!(report.fill("<!-- table: b -->\n<!-- end -->", true).is_err());
        assert_eq!(Report::default().fill(page, false).unwrap(), page);
        assert!(report.fill("<!-- table: a -->\n", true).is_err());
    }
}
