//! What a run tells at its end: a table for people, an object for programs.

use crate::gauge::Window;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// What became of the steps of one kind.
#[derive(Clone, Debug, Default)]
struct Row {
    times: u64,
    /// All of them together; the longest gap is that of the worst one.
    window: Window,
    /// The longest time that the nodes needed afterwards.
    recovery: Duration,
    /// The longest gap of each round in which it came.
    gaps: BTreeMap<usize, Duration>,
}

impl Row {
    /// The longest gap of the middle round; of two in the middle the worse one.
    fn median(&self) -> Duration {
        let mut gaps: Vec<Duration> = self.gaps.values().copied().collect();
        gaps.sort_unstable();
        gaps.get(gaps.len() / 2).copied().unwrap_or_default()
    }
}

/// The steps so far, in the order in which their kinds first came.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    names: Vec<String>,
    rows: BTreeMap<String, Row>,
    /// Rounds that are over.
    rounds: usize,
    /// The planned hand-overs, if the gaps of other steps are compared with theirs.
    hand_over: Option<&'static str>,
    /// Steps that cannot do without a longer gap, and why.
    excuses: BTreeMap<&'static str, &'static str>,
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Report {
    pub(crate) fn add(&mut self, name: &str, window: Window, recovery: Duration) {
        if !self.rows.contains_key(name) {
            self.names.push(name.to_owned());
        }
        let row = self.rows.entry(name.to_owned()).or_default();
        row.times += 1;
        row.recovery = row.recovery.max(recovery);
        row.window.gap = row.window.gap.max(window.gap);
        let of_round = row.gaps.entry(self.rounds).or_default();
        *of_round = window.gap.max(*of_round);
        row.window.writes += window.writes;
        row.window.reads += window.reads;
        row.window.unknown += window.unknown;
        for (code, count) in window.refused {
            *row.window.refused.entry(code).or_default() += count;
        }
    }

    /// The steps come again.
    pub(crate) const fn end_round(&mut self) {
        self.rounds += 1;
    }

    /// Says of each step whether its gap was above that of this one, in the median of the rounds. It is told,
    /// and decides nothing: a busy machine makes gaps of its own.
    pub(crate) fn compare_with(&mut self, hand_over: &'static str) {
        self.hand_over = Some(hand_over);
    }

    /// This step may have a longer gap.
    pub(crate) fn excuse(&mut self, step: &'static str, why: &'static str) {
        self.excuses.insert(step, why);
    }

    /// `None` as long as there was no hand-over to compare with.
    fn is_above(&self, row: &Row) -> Option<bool> {
        let hand_over = self.rows.get(self.hand_over?)?;
        Some(ms(row.median()) > ms(hand_over.median()))
    }

    /// The same in words, as the last column.
    fn verdict(&self, name: &str, row: &Row) -> String {
        match (self.is_above(row), self.excuses.get(name)) {
            (None, _) => String::new(),
            _ if self.hand_over == Some(name) => "  -".to_owned(),
            (Some(false), _) => "  no".to_owned(),
            (Some(true), None) => "  YES".to_owned(),
            (Some(true), Some(why)) => format!("  excused: {why}"),
        }
    }

    fn rows(&self) -> impl Iterator<Item = (&String, &Row)> {
        self.names.iter().filter_map(|name| Some((name, self.rows.get(name)?)))
    }

    /// For people.
    pub(crate) fn table(&self) -> String {
        let compared = self.rows().any(|(_, row)| self.is_above(row).is_some());
        let last = if compared { "  ABOVE A HAND-OVER" } else { "" };
        let of_rounds = |text: &str| match self.rounds {
            0 | 1 => String::new(),
            _ => format!("{text:>18}"),
        };
        let median = of_rounds("MEDIAN OF ROUNDS");
        let mut text = format!(
            "{:<28}{:>6}{:>14}{median}{:>12}{:>9}{:>9}{:>9}{last}\n",
            "STEP", "TIMES", "LONGEST GAP", "WELL AFTER", "WRITES", "READS", "UNKNOWN"
        );
        for (name, row) in self.rows() {
            let (Row { times, window, recovery, .. }, verdict) = (row, self.verdict(name, row));
            let (gap, after) = (format!("{} ms", ms(window.gap)), format!("{} ms", ms(*recovery)));
            let median = of_rounds(&format!("{} ms", ms(row.median())));
            let Window { writes, reads, unknown, .. } = window;
            text += &format!(
                "{name:<28}{times:>6}{gap:>14}{median}{after:>12}{writes:>9}{reads:>9}{unknown:>9}{verdict}\n"
            );
        }
        text
    }

    /// For programs.
    pub(crate) fn json(&self) -> Value {
        let row = |(name, row): (&String, &Row)| {
            json!({
                "step": name,
                "times": row.times,
                "longest_gap_ms": ms(row.window.gap),
                "gaps_of_rounds_ms": row.gaps.values().copied().map(ms).collect::<Vec<_>>(),
                "above_hand_over": self.is_above(row),
                "excused": self.excuses.get(name.as_str()),
                "well_after_ms": ms(row.recovery),
                "writes": row.window.writes,
                "reads": row.window.reads,
                "unknown": row.window.unknown,
                "refused": row.window.refused,
            })
        };
        self.rows().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_step_of_a_kind_gives_its_gap() {
        let mut report = Report::default();
        for gap in [20, 700, 30] {
            let window = Window { gap: Duration::from_millis(gap), writes: 5, ..Window::default() };
            report.add("pause", window, Duration::from_millis(gap / 10));
        }
        report.add("kill", Window::default(), Duration::ZERO);
        let lines: Vec<String> = report.table().lines().map(str::to_owned).collect();
        assert_eq!(lines.len(), 3);
        let words: Vec<&str> = lines[1].split_whitespace().collect();
        assert_eq!(words, ["pause", "3", "700", "ms", "70", "ms", "15", "0", "0"]);
        let told = &report.json()[0];
        assert_eq!((&told["longest_gap_ms"], &told["step"]), (&json!(700), &json!("pause")));
        assert!(told["above_hand_over"].is_null(), "there was none: {told}");
    }

    #[test]
    fn each_gap_is_compared_with_the_longest_of_the_hand_overs() {
        let mut report = Report::default();
        report.compare_with("ring");
        report.excuse("kill", "it led");
        let gaps = [("grow", 55), ("ring", 55), ("ring", 20), ("shrink", 56), ("kill", 900)];
        for (step, gap) in gaps {
            let window = Window { gap: Duration::from_millis(gap), ..Window::default() };
            report.add(step, window, Duration::ZERO);
        }
        let table = report.table();
        let last: Vec<_> = table.lines().filter_map(|line| line.rsplit("  ").next()).collect();
        assert_eq!(last, ["ABOVE A HAND-OVER", "no", "-", "YES", "excused: it led"]);
        let told = report.json();
        let of = |step: usize| json!([told[step]["above_hand_over"], told[step]["excused"]]);
        assert_eq!([of(0), of(2)], [json!([false, null]), json!([true, null])]);
        assert_eq!(of(3), json!([true, "it led"]));
    }

    #[test]
    fn one_bad_round_is_shown_and_decides_no_comparison() {
        let mut report = Report::default();
        report.compare_with("ring");
        for gaps in [[30, 900, 31], [800, 20, 40], [30, 25, 31]] {
            for (step, gap) in ["ring", "grow", "shrink"].into_iter().zip(gaps) {
                for gap in [gap, 1].map(Duration::from_millis) {
                    report.add(step, Window { gap, ..Window::default() }, Duration::ZERO);
                }
            }
            report.end_round();
        }
        let table = report.table();
        let words = |line: usize| table.lines().nth(line).map(str::split_whitespace);
        let words = |line| words(line).into_iter().flatten().collect::<Vec<_>>().join(" ");
        assert_eq!(words(2), "grow 6 900 ms 25 ms 0 ms 0 0 0 no");
        assert_eq!(words(3), "shrink 6 40 ms 31 ms 0 ms 0 0 0 YES");
        assert_eq!(report.json()[1]["gaps_of_rounds_ms"], json!([900, 20, 25]));
    }
}
