//! The commands. Each returns whether all properties held.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the command line reads files and the clock"
)]

use crate::frequency::Frequency;
use holdfast_sim::campaign::driver::{nondeterminism, parse_seeds, run_seeds};
use holdfast_sim::input::Input;
use holdfast_sim::tape::Tape;
use holdfast_sim_node::{Run, Source, log_prefix, mistakes_of, plan_of, run, shrink};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tracing_subscriber::fmt::format::Writer;

#[derive(clap::Args)]
pub(crate) struct Campaign {
    /// One seed, or a range A..B that excludes B.
    #[arg(long, value_parser = parse_seeds, default_value = "0..20")]
    seeds: Range<u64>,
    /// Run only those of the seeds that have this plan, such as `embedded`.
    #[arg(long)]
    plan: Option<String>,
    /// Run only those of the seeds whose brokers make these mistakes: `none`, `all`, or one such as `writes-late`.
    #[arg(long, value_delimiter = ',')]
    mistakes: Vec<String>,
    /// The number of threads. It does not affect the results.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// Continue after a violation.
    #[arg(long)]
    keep_going: bool,
    /// Print the successful calls of each method, and the share of seeds that reach each method and mark.
    #[arg(long)]
    frequency: bool,
    /// Fail if less than 1 % of the seeds reach some method or mark. This needs a few hundred seeds.
    #[arg(long)]
    require_marks: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("it is not negative")
}

/// Also returns the processor time of the run. One seed in fifty runs twice, to check that runs are deterministic.
fn run_seed(seed: u64) -> (u64, Run, Duration) {
    let begun = processor_time();
    let mut first = run(&Source::Seed(seed));
    if seed.is_multiple_of(50) && first.violation.is_none() {
        first.violation = nondeterminism(first.hash, run(&Source::Seed(seed)).hash);
    }
    (seed, first, processor_time() - begun)
}

impl Campaign {
    pub(crate) fn execute(self) -> Result<bool, String> {
        let (begun, mut failures) = (Instant::now(), BTreeMap::new());
        let (mut frequency, mut micros, mut hash) = (Frequency::new(), 0, 0_u64);
        let collect = |(seed, run, time): (u64, Run, Duration)| {
            (micros, hash) = (micros + run.micros, hash.wrapping_add(run.hash));
            frequency.add(&run, time);
            if let Some(violation) = run.violation {
                eprintln!("seed {seed} failed: {violation}");
                failures.insert(seed, violation);
            }
            self.keep_going || failures.is_empty()
        };
        let has_plan = |seed: &u64| self.plan.as_ref().is_none_or(|it| it == plan_of(*seed));
        let seeds = self.seeds.clone().filter(has_plan);
        if let Some(plan) = self.plan.as_ref().filter(|_| seeds.clone().next().is_none()) {
            return Err(format!("none of these seeds has the plan `{plan}`"));
        }
        let seeds = seeds.filter(|seed| {
            self.mistakes.is_empty() || self.mistakes.iter().any(|it| it == mistakes_of(*seed))
        });
        if !self.mistakes.is_empty() && seeds.clone().next().is_none() {
            return Err(format!("none of these seeds has the mistakes {:?}", self.mistakes));
        }
        run_seeds(seeds, self.jobs.into(), run_seed, collect).map_err(|e| e.to_string())?;
        let (count, rare) = (frequency.seeds, frequency.rare());
        if self.json {
            let failure = |(seed, it): (&u64, &holdfast_sim::check::Violation)| serde_json::json!({ "seed": seed, "property": it.property, "evidence": it.evidence });
            let mut report = serde_json::json!(frequency);
            report["failures"] = failures.iter().map(failure).collect();
            report["trace_hash"] = format!("{hash:016x}").into();
            println!("{report}");
        } else {
            if self.frequency {
                frequency.print();
            }
            frequency.print_reach();
            let (seconds, failed) = (begun.elapsed().as_secs_f64(), failures.len());
            println!(
                "{count} seeds, {failed} failed, {} virtual seconds in {seconds:.1} s, trace_hash {hash:016x}",
                micros / 1_000_000
            );
            if let Some(seed) = failures.keys().next() {
                println!("see the nodes' logs with `holdfast-sim-node replay {seed}`");
            } else if let Some(rare) = &rare {
                println!("{rare}");
            }
        }
        Ok(failures.is_empty() && (rare.is_none() || !self.require_marks))
    }
}

fn source(text: &str) -> Result<Source, String> {
    if let Ok(seed) = text.trim().parse() {
        return Ok(Source::Seed(seed));
    }
    let tape = std::fs::File::open(text)
        .and_then(|file| Input::TAPE.read(file))
        .map_err(|e| format!("it is neither a seed nor a readable tape: {e}"))?;
    Tape::parse(&tape).map(Source::Tape).map_err(|e| e.to_string())
}

#[derive(clap::Args)]
pub(crate) struct Replay {
    /// A seed, or the file of a tape.
    #[arg(value_parser = source)]
    source: Source,
    /// The most detailed level of log lines to print.
    #[arg(long, default_value = "info")]
    log: tracing::level_filters::LevelFilter,
}

impl Replay {
    pub(crate) fn execute(self) -> Result<bool, String> {
        let prefix: fn(&mut Writer<'_>) -> std::fmt::Result = |line| line.write_str(&log_prefix());
        let logs = tracing_subscriber::fmt().with_timer(prefix).with_target(false).with_ansi(false);
        logs.with_max_level(self.log).log_internal_errors(false).init();
        let run = run(&self.source);
        let verdict = run.violation.as_ref().map_or("all properties hold".to_owned(), |it| {
            format!("violates {}: {}", it.property, it.evidence)
        });
        eprintln!(
            "{verdict} ({} virtual seconds, {} polls, trace_hash {:016x})",
            run.micros / 1_000_000,
            run.polls,
            run.hash
        );
        if let Source::Tape(tape) = &self.source
            && let Some(note) = tape.describe_unused(&run.tape)
        {
            // Otherwise a tape with a mistyped fault would pass without testing anything.
            if run.violation.is_none() {
                return Err(format!("{note}; check its spelling, or remove it"));
            }
            eprintln!("{note}");
        }
        Ok(run.violation.is_none())
    }
}

#[derive(clap::Args)]
pub(crate) struct Shrink {
    /// A seed, or the file of a tape.
    #[arg(value_parser = source)]
    source: Source,
    /// Where to write the tape.
    #[arg(long)]
    out: PathBuf,
    /// How long to search, such as 90s or 5m.
    #[arg(long, default_value_t = 60, value_parser = holdfast_sim::campaign::parse_seconds)]
    seconds: u64,
}

impl Shrink {
    pub(crate) fn execute(self) -> Result<bool, String> {
        let (first, begun) = (run(&self.source), Instant::now());
        if first.violation.is_none() {
            return Err("no property is violated, so there is nothing to shrink".to_owned());
        }
        let before = first.tape.places().len();
        let Run { mut tape, violation, .. } =
            shrink(first, || begun.elapsed() < Duration::from_secs(self.seconds));
        tape.header.extend(violation.map(|it| format!("{}: {}", it.property, it.evidence)));
        std::fs::write(&self.out, tape.render())
            .map_err(|e| format!("{}: {e}", self.out.display()))?;
        println!(
            "{} has {} of the {before} operations and faults",
            self.out.display(),
            tape.places().len()
        );
        Ok(true)
    }
}
