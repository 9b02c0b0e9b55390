//! `experiment`: measures the cases of a file, or replays one of their trials.

use super::trace::write_recording;
use super::{ENVIRONMENT, Exit, FAILED, USAGE, fail, parse_count, print, write_file};
use holdfast_sim::campaign::driver::run_seeds;
use holdfast_sim::experiment::{self, Results, Trial};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(clap::Args)]
pub(crate) struct Experiment {
    /// The experiment, in TOML. See the examples in sim/experiments.
    file: PathBuf,
    /// The folder for NAME.csv and NAME.svg.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "target/experiments",
        conflicts_with = "trial"
    )]
    out: PathBuf,
    /// The number of threads. The default is one for each core.
    #[arg(long, value_parser = parse_count)]
    jobs: Option<usize>,
    /// Replay only this trial of this case, such as 2:17.
    #[arg(long, value_name = "CASE:TRIAL", value_parser = parse_trial)]
    trial: Option<(usize, u64)>,
    /// Write the trace of that trial as text, .html or .svg; `-` is standard output.
    #[arg(long, value_name = "FILE", requires = "trial")]
    trace: Option<String>,
}

fn parse_trial(text: &str) -> Result<(usize, u64), String> {
    let (case, trial) = text.split_once(':').ok_or("expected a case and a trial, such as 2:17")?;
    Ok((parse_count(case)? - 1, parse_count(trial)? as u64))
}

impl Experiment {
    pub(crate) fn execute(self) -> Exit {
        let experiment = self.read()?;
        let (cases, mut results) = (&experiment.cases, Results::new(&experiment));
        if let Some((at, number)) = self.trial {
            let case = cases
                .get(at)
                .ok_or_else(|| fail(USAGE, format!("the last case is {}", cases.len())))?;
            let mut trial = case.run(number, self.trace.is_some());
            trial.trace.title = format!("trial {}:{number} {}", at + 1, case.label());
            self.trace.iter().try_for_each(|path| write_recording(path, &trial.trace))?;
            self.collect(&mut results, (at, number), &trial)?;
            return print(&results.percentiles());
        }
        let unusable = |e| fail(ENVIRONMENT, format!("{}: {e}", self.out.display()));
        std::fs::create_dir_all(&self.out).map_err(unusable)?;
        self.run_all(&experiment, &mut results)?;
        print(&results.percentiles())?;
        let name = self.out.join(self.file.file_stem().map_or(Path::new("results"), Path::new));
        let [csv, svg] = ["csv", "svg"].map(|it| format!("{}.{it}", name.display()));
        write_file(&csv, &results.csv())?;
        write_file(&svg, &results.svg())?;
        print(&format!("all properties hold; wrote {csv} and {svg}\n"))
    }

    fn read(&self) -> Exit<experiment::Experiment> {
        let (name, mut bytes) = (self.file.display(), Vec::new());
        let read = std::fs::File::open(&self.file)
            .and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let length = read.map_err(|e| fail(ENVIRONMENT, format!("{name}: {e}")))?;
        let parsed = match std::str::from_utf8(&bytes) {
            _ if length as u64 > FILE_BYTES_MAX => {
                Err("an experiment has at most 64 KiB".to_owned())
            }
            Ok(text) if !text.contains('\0') => experiment::Experiment::parse(text),
            _ => Err("the file is not UTF-8 text; save it in that encoding".to_owned()),
        };
        parsed.map_err(|why| fail(USAGE, format!("{name}: {why}")))
    }

    fn run_all(&self, experiment: &experiment::Experiment, results: &mut Results) -> Exit {
        let (cases, count) = (&experiment.cases, experiment.cases.len() as u64);
        let total: u64 = cases.iter().map(experiment::Case::trials).sum();
        let ids = cases
            .iter()
            .zip(0..)
            .flat_map(|(case, at)| (1..=case.trials()).map(move |it| it * count + at));
        let run = |id: u64| {
            let (at, number) = (usize::try_from(id % count).expect("a position"), id / count);
            ((at, number), cases[at].run(number, false))
        };
        let jobs = self
            .jobs
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
        let (mut exit, mut done, mut shown) = (Ok(()), 0, Instant::now());
        eprintln!("cases: {count}, trials: {total}");
        let collect = |(id, trial)| {
            (exit, done) = (self.collect(results, id, &trial), done + 1);
            if shown.elapsed() >= Duration::from_secs(3) {
                shown = Instant::now();
                eprintln!("{done} of {total} trials done");
            }
            exit.is_ok()
        };
        run_seeds(ids, jobs, run, collect)
            .map_err(|e| fail(ENVIRONMENT, format!("cannot start a thread: {e}")))?;
        exit
    }

    fn collect(&self, results: &mut Results, (case, number): (usize, u64), trial: &Trial) -> Exit {
        let Some(violation) = &trial.violation else {
            return results.add(case, number, trial).map_err(|why| fail(USAGE, why));
        };
        let id = format!("{}:{number}", case + 1);
        eprintln!("trial {id} violates {}: {}", violation.property, violation.evidence);
        if violation.property == "livelock" {
            eprintln!(
                "a heavy workload exceeds this budget too; reduce the clients or the duration, or raise workload.interval_ms"
            );
        }
        Err(fail(
            FAILED,
            format!(
                "replay it: holdfast-sim experiment {} --trial {id} --trace trial.html",
                self.file.display()
            ),
        ))
    }
}
