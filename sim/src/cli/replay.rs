//! `replay`: one seed or tape again.

use super::source::{Origin, source};
use super::trace::write_trace;
use super::watchdog::{self, Watchdog};
use super::{FAILED, seconds};
use clap::Args;
use holdfast_sim::campaign::{Source, Watch, run_source};
use std::process::ExitCode;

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
    pub(crate) fn execute(self) -> ExitCode {
        let Self { source: named, origin, trace } = self;
        let source = match source(&named, &origin) {
            Ok(source) => source,
            Err(code) => return code,
        };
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
        if let Some(path) = trace
            && let Err(code) = write_trace(&path, &named, &run, &source)
        {
            return code;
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
        match run.violation {
            Some(violation) => {
                println!("FAILED {violation}");
                ExitCode::from(FAILED)
            }
            None => {
                println!("every property held");
                ExitCode::SUCCESS
            }
        }
    }
}
