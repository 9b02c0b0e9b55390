//! The race as a table for people and for the book.

use super::{BATCH, Measured, Row};
use std::fmt::Write as _;

/// Each figure of Holdfast, over either protocol, with the ratio that says how much better than etcd's
/// (above 1) it is.
pub(super) fn render(rows: &[Row]) -> String {
    let mut text = format!(
        "| what | clients | | binary | ratio | HTTP | ratio | HTTP, {BATCH} a request | ratio | etcd |\n{}|\n",
        "|---".repeat(10)
    );
    for row in rows {
        let mut first = true;
        let mut line = |what: &str, of: fn(&Measured) -> f64, digits: usize, more: bool| {
            let theirs = of(&row.etcd);
            let cells = |ours: &Measured| {
                let ours = of(ours);
                format!("{ours:.digits$} | {:.2}", if more { ours / theirs } else { theirs / ours })
            };
            let (binary, http) = (cells(&row.binary), cells(&row.holdfast));
            let batch = row.batch.as_ref().map_or_else(|| "|".to_owned(), cells);
            let (name, clients) = (row.what.as_str(), row.clients.to_string());
            let (name, clients) = if first { (name, clients.as_str()) } else { ("", "") };
            let _ = writeln!(
                text,
                "| {name} | {clients} | {what} | {binary} | {http} | {batch} | {theirs:.digits$} |"
            );
            first = false;
        };
        if row.holdfast.cpu_us > 0.0 {
            line("a second", |m| m.ops_per_s, 0, true);
            line("p50, ms", |m| m.p50_ms, 2, false);
            line("p99, ms", |m| m.p99_ms, 2, false);
            line("processor time, us", |m| m.cpu_us, 0, false);
        } else {
            line("longest gap, ms", |m| m.longest_gap_ms, 0, false);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(ops_per_s: f64, cpu_us: f64) -> Measured {
        Measured { ops_per_s, p50_ms: 1.0, p99_ms: 2.0, longest_gap_ms: 50.0, cpu_us }
    }

    #[test]
    fn a_ratio_above_one_is_in_our_favour() {
        let row = |what: &str, binary, ours, theirs| Row {
            what: what.to_owned(),
            clients: 64,
            binary,
            holdfast: ours,
            batch: (what == "put").then(|| measured(4000.0, 80.0)),
            etcd: theirs,
        };
        let rows = [
            row("put", measured(5000.0, 50.0), measured(3000.0, 100.0), measured(1000.0, 200.0)),
            row("killed", measured(1.0, 0.0), measured(1.0, 0.0), measured(1.0, 0.0)),
        ];
        let text = render(&rows);
        assert!(
            text.contains(
                "| put | 64 | a second | 5000 | 5.00 | 3000 | 3.00 | 4000 | 4.00 | 1000 |"
            ),
            "{text}"
        );
        assert!(
            text.contains(
                "|  |  | processor time, us | 50 | 4.00 | 100 | 2.00 | 80 | 2.50 | 200 |"
            ),
            "{text}"
        );
        assert!(
            text.contains("| killed | 64 | longest gap, ms | 50 | 1.00 | 50 | 1.00 | | | 50 |"),
            "{text}"
        );
    }
}
