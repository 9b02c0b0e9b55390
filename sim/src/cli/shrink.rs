//! `shrink`: the smallest run that still fails.

use super::source::{Origin, source};
use super::{Exit, FAILED, fail, write_file};
use crate::campaign::Source;
use crate::check::Violation;
use crate::shrink::{Shrunk, Size, Task, shrink};
use clap::Args;
use std::time::{Duration, Instant};

/// Find a small tape that violates the same property.
#[derive(Args)]
pub struct Shrink {
    /// A seed, or the path of a tape file.
    source: String,
    #[command(flatten)]
    origin: Origin,
    /// Write the tape to this file (`-` for standard output).
    #[arg(long, default_value = "-")]
    out: String,
    /// Time limit in seconds, or with a unit such as 5m.
    #[arg(long, default_value_t = 60, value_parser = super::parse_seconds)]
    seconds: u64,
    /// Maximum number of runs. The result is the same on every machine that completes them within
    /// the time limit.
    #[arg(long, default_value_t = 20_000)]
    runs: u64,
    /// The property that the tape must violate (default: the one that the input violates).
    #[arg(long)]
    property: Option<String>,
}

impl Shrink {
    pub fn execute(self) -> Exit {
        let source = source(&self.source, &self.origin)?;
        let within = Duration::from_secs(self.seconds);
        let shrunk = within_time(source.clone(), self.property, self.runs, within)
            .map_err(|why| fail(FAILED, format!("{}: {why}", self.source)))?;
        eprintln!("{}", summary(&shrunk));
        write_file(&self.out, &rendered(&shrunk, &source))
    }
}

/// Shrinks within a time limit. Prints progress to standard error after two seconds.
pub fn within_time(
    source: Source,
    property: Option<String>,
    runs: u64,
    within: Duration,
) -> Result<Shrunk, crate::shrink::NotFailing> {
    let begun = Instant::now();
    let mut last_report = begun;
    let mut go_on = |runs: u64, best: Size| {
        let now = Instant::now();
        if now.duration_since(begun).as_secs() >= 2
            && now.duration_since(last_report).as_millis() >= 500
        {
            last_report = now;
            eprintln!("{runs} runs, {} events, {} decisions", best.events, best.decisions);
        }
        now.duration_since(begun) < within
    };
    shrink(Task { source, property, check: None, runs, go_on: &mut go_on })
}

/// Summarizes the shrinking.
pub fn summary(shrunk: &Shrunk) -> String {
    format!(
        "{} events shrunk to {} in {} runs ({} decisions, {} nodes, {} transitions)\n{}",
        shrunk.from.events,
        shrunk.size.events,
        shrunk.runs,
        shrunk.size.decisions,
        shrunk.size.nodes,
        shrunk.size.transitions,
        shrunk.violation
    )
}

/// One line of at most three hundred characters.
fn in_short(text: &str) -> String {
    let text = text.replace('\n', " ");
    match text.char_indices().nth(300) {
        Some((end, _)) => format!("{} ...", &text[..end]),
        None => text,
    }
}

/// The tape with a header that says what it shows and where it was found.
pub fn rendered(shrunk: &Shrunk, source: &Source) -> String {
    let mut tape = shrunk.tape.clone();
    let Violation { property, evidence } = &shrunk.violation;
    tape.header = vec![format!("property {property}"), format!("showed {}", in_short(evidence))];
    match source {
        Source::Seed(seed, profile) => {
            tape.header.push(format!("found by seed {seed} of profile {}", profile.name()));
        }
        Source::Play(seed, play) => {
            tape.header.push(format!("found by seed {seed} of scenario {}", play.label()));
        }
        Source::Tape(from) => tape.header.extend(from.header.iter().skip(2).cloned()),
    }
    tape.render()
}
