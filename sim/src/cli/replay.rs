//! `replay`: one seed or tape again.

use super::source::{Origin, source};
use super::trace::write_trace;
use super::watchdog::{self, Watchdog};
use super::{Exit, passed, seconds};
use clap::Args;
use holdfast_sim::campaign::{Source, Watch, run_source};

/// Replay one seed or tape.
#[derive(Args)]
pub(crate) struct Replay {
    /// A seed, or the path of a tape file.
    source: String,
    #[command(flatten)]
    origin: Origin,
    /// Write the trace to this file: an interactive timeline for .html, a static figure for .svg,
    /// and text otherwise (`-` for standard output).
    #[arg(long, value_name = "FILE")]
    trace: Option<String>,
}

impl Replay {
    pub(crate) fn execute(self) -> Exit {
        let Self { source: named, origin, trace } = self;
        let source = source(&named, &origin)?;
        let of_tape = matches!(source, Source::Tape(_));
        let watch = Watch { trace: trace.is_some(), tape: of_tape, ..Watch::default() };
        let run = match watch.trace {
            // A trace needs memory in proportion to the length of the run.
            true => run_source(&source, watch),
            false => Watchdog::during(
                |_, evidence| println!("FAILED {}: {evidence}", watchdog::PROPERTY),
                |watchdog| watchdog.watch(0, || run_source(&source, watch)),
            ),
        };
        if let Source::Tape(tape) = &source
            && let Some(note) = tape.describe_unused(&run.tape)
        {
            eprintln!("{named}: {note}");
        }
        if let Some(path) = trace {
            write_trace(&path, &named, &run, &source)?;
        }
        for line in &run.story {
            println!("{line}");
        }
        println!(
            "{named}: {} events, {} acknowledged, {:.3} virtual seconds, hash {:016x}",
            run.summary.events,
            run.summary.acked,
            seconds(run.summary.virtual_micros),
            run.summary.hash
        );
        match &run.violation {
            Some(violation) => println!("FAILED {violation}"),
            None => println!("every property held"),
        }
        passed(run.violation.is_none())
    }
}
