//! Three hosts with many Raft groups each: what an idle group costs, and how fast the groups write together.

mod disk;
pub(crate) mod host;
mod hosts;

use crate::cluster::options::RunOptions;
use crate::error::CompareError;
use crate::markdown::{join, table};
use crate::spread::Spread;
use crate::usage::{self, Footprint};
use clap::{Args, value_parser};
use host::{Report, Request};
use hosts::Hosts;
use serde::Serialize;
use std::time::{Duration, Instant};

#[derive(Debug, Args)]
pub(crate) struct GroupsArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Numbers of groups on each host, including group 0, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,16,128", value_parser = value_parser!(u32).range(1..))]
    groups: Vec<u32>,
    /// Writers on all hosts together, each with one command in flight
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u16).range(1..=10_000))]
    writers: u16,
    /// Seconds of the idle measurement, and of the load
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Seconds without a change in disk use before the idle measurement; unused pool threads exit after 10
    #[arg(long, default_value_t = 12)]
    quiet_seconds: u64,
}

/// Each figure is the largest among the three hosts.
#[derive(Debug, Serialize)]
struct Idle {
    cpu_percent: f64,
    rss_mib: f64,
    threads: u64,
    open_files: usize,
    disk_mib: f64,
    elections: u64,
}

#[derive(Debug, Serialize)]
struct Loaded {
    writers: u16,
    /// Of all groups together.
    writes_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// CPU time of the three hosts, including their writers, for one write.
    cpu_us: f64,
    /// The peak of any host.
    peak: Footprint,
    disk_mib: f64,
    /// How many groups each host leads at the end.
    leaders: Vec<usize>,
    elections: u64,
    errors: u64,
}

#[derive(Debug, Serialize)]
struct Row {
    groups: u32,
    idle: Idle,
    loaded: Loaded,
}

fn terms(reports: &[Report]) -> u64 {
    reports.iter().map(|report| report.terms).max().unwrap_or(0)
}

fn current_terms(hosts: &mut Hosts) -> Result<u64, CompareError> {
    Ok(terms(&hosts.ask(Request::default(), || Ok(()))?))
}

/// The nearest-rank percentile of sorted latencies, in milliseconds.
fn percentile_ms(sorted_micros: &[u32], percent: usize) -> Option<f64> {
    let rank = (sorted_micros.len() * percent).div_ceil(100);
    sorted_micros.get(rank.checked_sub(1)?).map(|micros| f64::from(*micros) / 1e3)
}

fn idle(hosts: &mut Hosts, seconds: u64) -> Result<Idle, CompareError> {
    let (pids, terms_before) = (hosts.pids(), current_terms(hosts)?);
    let cpu = || pids.iter().map(|pid| usage::cpu(&[*pid])).collect::<Result<Vec<_>, _>>();
    let (before, began) = (cpu()?, Instant::now());
    std::thread::sleep(Duration::from_secs(seconds));
    let (after, elapsed) = (cpu()?, began.elapsed());
    let used = after.iter().zip(before).map(|(after, before)| after.saturating_sub(before));
    let percents = used.map(|used| 100.0 * used.div_duration_f64(elapsed));
    let Footprint { rss_mib, threads, .. } = Footprint::largest(&pids)?;
    let files = pids.iter().map(|pid| usage::open_files(*pid)).collect::<Result<Vec<_>, _>>()?;
    Ok(Idle {
        cpu_percent: Spread::of(percents.collect()).max,
        rss_mib,
        threads,
        open_files: files.into_iter().max().unwrap_or(0),
        disk_mib: disk::largest_mib(&hosts.dirs)?,
        elections: current_terms(hosts)?.saturating_sub(terms_before),
    })
}

fn loaded(hosts: &mut Hosts, writers: u16, seconds: u64) -> Result<Loaded, CompareError> {
    let (pids, terms_before) = (hosts.pids(), current_terms(hosts)?);
    let (before, mut peak) = (usage::cpu(&pids)?, Footprint::default());
    let reports = hosts.ask(Request { writers: writers.into(), seconds }, || {
        peak = peak.max(Footprint::largest(&pids)?);
        Ok(())
    })?;
    let cpu = usage::cpu(&pids)?.saturating_sub(before);
    let leaders = reports.iter().map(|report| report.leads).collect();
    let (elections, mut total) = (terms(&reports).saturating_sub(terms_before), Report::default());
    reports.into_iter().for_each(|report| total.add_writes(report));
    if let Some(error) = &total.last_error {
        eprintln!("warning: {} writes failed, for example: {error}", total.errors);
    }
    total.micros.sort_unstable();
    let percentile = |percent| {
        percentile_ms(&total.micros, percent)
            .ok_or_else(|| CompareError::peer("holdfast-host", "write", "nothing was acknowledged"))
    };
    let writes = total.micros.len() as f64;
    Ok(Loaded {
        writers,
        writes_per_s: writes / total.seconds,
        p50_ms: percentile(50)?,
        p99_ms: percentile(99)?,
        cpu_us: cpu.as_secs_f64() * 1e6 / writes,
        peak,
        disk_mib: disk::largest_mib(&hosts.dirs)?,
        leaders,
        elections,
        errors: total.errors,
    })
}

fn measure(args: &GroupsArgs, groups: u32) -> Result<Row, CompareError> {
    let scratch = args.options.scratch()?;
    disk::check_space(scratch.path(), groups)?;
    let began = Instant::now();
    eprintln!("opening {groups} groups");
    let mut hosts = Hosts::start(scratch.path(), args.options.port, groups)?;
    eprintln!("opened {groups} groups in {:.1?}", began.elapsed());
    disk::settle(&hosts.dirs, Duration::from_secs(args.quiet_seconds))?;
    let idle = idle(&mut hosts, args.seconds)?;
    eprintln!("writing to {groups} groups");
    Ok(Row { groups, idle, loaded: loaded(&mut hosts, args.writers, args.seconds)? })
}

fn render(rows: &[Row]) -> String {
    let idle = |Row { groups, idle, .. }: &Row| {
        let Idle { cpu_percent, rss_mib, threads, open_files, disk_mib, elections } = idle;
        format!(
            "{groups} | {cpu_percent:.1} | {rss_mib:.0} | {threads} | {open_files} | {disk_mib:.0} | {elections}"
        )
    };
    let loaded = |Row { groups, loaded, .. }: &Row| {
        let Loaded { writers, writes_per_s, p99_ms, cpu_us, elections, errors, .. } = loaded;
        let Footprint { rss_mib, threads, .. } = loaded.peak;
        let leaders = loaded.leaders.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
        format!(
            "{groups} | {writers} | {writes_per_s:.0} | {p99_ms:.1} | {cpu_us:.0} | {rss_mib:.0} | {threads} | \
             {leaders} | {elections} | {errors}"
        )
    };
    let idle_header = "groups | idle CPU, % of a core | resident, MiB | threads | open files | disk, MiB | elections";
    let loaded_header = "groups | writers | writes per second | p99, ms | CPU of three hosts per write, us | \
                         peak resident, MiB | peak threads | leaders per host | elections | errors";
    join([table(idle_header, rows.iter().map(idle)), table(loaded_header, rows.iter().map(loaded))])
}

/// Measures each number of groups on fresh hosts, and prints the tables.
pub(crate) fn run(args: &GroupsArgs) -> Result<(), CompareError> {
    crate::print_completed(args.options.json, render, |rows| {
        for &groups in &args.groups {
            rows.push(measure(args, groups)?);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_one_of_the_latencies() {
        let micros: Vec<u32> = (1..=200).map(|n| n * 1000).collect();
        assert_eq!(percentile_ms(&micros, 99), Some(198.0));
        assert_eq!(percentile_ms(&micros[..1], 50), Some(1.0));
        assert_eq!(percentile_ms(&[], 99), None);
    }
}
