//! One long write load, to find stalls that a short load misses.

use crate::cluster::load::{Load, Sample, Way};
use crate::cluster::options::ClusterOptions;
use crate::cluster::settle::settle;
use crate::cluster::{Cluster, DEFAULT_KEYS, Ports, Side};
use crate::error::CompareError;
use crate::markdown;
use crate::spread::Spread;
use crate::usage::Footprint;
use clap::{Args, value_parser};
use serde::Serialize;
use std::path::Path;

#[derive(Debug, Args)]
pub(crate) struct SteadyArgs {
    #[command(flatten)]
    options: ClusterOptions,
    /// Seconds of the load
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..86_400))]
    seconds: u64,
    /// Clients, each with one request in flight
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(1..=10_000))]
    clients: u64,
    /// Number of distinct keys; all are written before the load
    #[arg(long, default_value_t = DEFAULT_KEYS, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Also run the load on etcd
    #[arg(long)]
    etcd: bool,
}

/// How even the throughput was.
#[derive(Debug, PartialEq, Serialize)]
struct Evenness {
    median_second: f64,
    slowest_second: f64,
    /// The number of the first slowest second, counted from 1.
    slowest_at: usize,
    /// The slowest second as a fraction of the median. Zero if the median is zero.
    ratio: f64,
}

impl Evenness {
    /// `None` if there is no complete second.
    fn of(per_second: &[u64]) -> Option<Self> {
        let (index, _) = per_second.iter().enumerate().min_by_key(|(_, count)| **count)?;
        let Spread { min, median, .. } = Spread::of(per_second.iter().map(|n| *n as f64).collect());
        let ratio = if median > 0.0 { min / median } else { 0.0 };
        Some(Self { median_second: median, slowest_second: min, slowest_at: index + 1, ratio })
    }
}

#[derive(Debug, Serialize)]
struct Row {
    system: Side,
    clients: u64,
    keys: u32,
    #[serde(flatten)]
    evenness: Evenness,
    p99_ms: f64,
    errors: u64,
    peak: Footprint,
    per_second: Vec<u64>,
}

impl Row {
    fn of(system: Side, load: Load, sample: Sample) -> Result<Self, CompareError> {
        let failed = |why| CompareError::peer(system.name(), "count writes in each second", why);
        let Sample { figures, peak, .. } = sample;
        let mut per_second = figures.per_second.ok_or_else(|| {
            failed("`holdfast bench --json` printed no `per_second` field; use a newer build")
        })?;
        // After the planned end, clients only wait for their last responses.
        per_second.truncate(load.seconds as usize);
        let evenness = Evenness::of(&per_second).ok_or_else(|| failed("`per_second` is empty"))?;
        let (Load { clients, keys, .. }, p99_ms, errors) = (load, figures.p99_ms, figures.errors);
        Ok(Self { system, clients, keys, evenness, p99_ms, errors, peak, per_second })
    }
}

fn measure(args: &SteadyArgs, holdfast: &Path, side: Side, way: Way) -> Result<Row, CompareError> {
    let scratch = args.options.run.scratch()?;
    let ports = Ports::direct(side, args.options.run.port);
    let mut cluster = Cluster::start(ports, holdfast, scratch.path())?;
    // A trial load detects a generator without `per_second` before the long load, not after it.
    let trial = Load { keys: args.keys, ..Load::writes(1, 1) };
    Row::of(side, trial, cluster.measure(way, trial)?)?;
    cluster.fill(args.keys)?;
    settle(std::slice::from_ref(&cluster), args.options.settle_limit())?;
    eprintln!("writing to {} for {} s", side.name(), args.seconds);
    let load = Load { keys: args.keys, ..Load::writes(args.clients, args.seconds) };
    Row::of(side, load, cluster.measure(way, load)?)
}

fn render(rows: &[Row]) -> String {
    let line = |row: &Row| {
        let Row { clients, keys, p99_ms, errors, .. } = row;
        let Evenness { median_second, slowest_second, slowest_at, ratio } = row.evenness;
        let Footprint { vm_hwm_mib, rss_anon_mib, .. } = row.peak;
        let (system, seconds) = (row.system.name(), row.per_second.len());
        format!(
            "{system} | {clients} | {keys} | {seconds} | {median_second} | {slowest_second} | {slowest_at} | \
             {ratio:.2} | {p99_ms:.1} | {vm_hwm_mib:.0} | {rss_anon_mib:.0} | {errors}"
        )
    };
    let header = "system | clients | keys | seconds | median second | slowest second | at second | \
                  slowest / median | p99, ms | VmHWM, MiB | RssAnon, MiB | errors";
    markdown::table(header, rows.iter().map(line))
}

/// Runs the load on one system after the other, and prints the table.
pub(crate) fn run(args: &SteadyArgs) -> Result<(), CompareError> {
    if u64::from(args.keys) < args.clients {
        return Err(CompareError::Usage("--keys must be at least --clients".to_owned()));
    }
    let holdfast = args.options.holdfast()?;
    crate::print_completed(args.options.run.json, render, |rows| {
        rows.push(measure(args, &holdfast, Side::Holdfast, Way::Binary)?);
        if args.etcd {
            rows.push(measure(args, &holdfast, Side::Etcd, Way::Etcd)?);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn row(seconds: u64, field: &str) -> Result<Row, CompareError> {
        let report = format!(
            r#"{{{field} "ops":9,"ops_per_s":3,"p50_ms":1,"p99_ms":2,"longest_gap_ms":3,"errors":0}}"#
        );
        let figures = serde_json::from_str(&report).expect("a valid report");
        let sample = Sample { figures, cpu: Duration::ZERO, peak: Footprint::default() };
        Row::of(Side::Holdfast, Load::writes(1, seconds), sample)
    }

    #[test]
    fn the_slowest_second_is_compared_with_the_median() {
        let expected =
            Evenness { median_second: 100.0, slowest_second: 25.0, slowest_at: 2, ratio: 0.25 };
        assert_eq!(Evenness::of(&[120, 25, 100, 25, 110]), Some(expected));
        assert_eq!(Evenness::of(&[0, 0, 5]).map(|it| it.ratio), Some(0.0));
        assert_eq!(Evenness::of(&[]), None);
    }

    #[test]
    fn seconds_after_the_planned_end_are_ignored() {
        let row = row(2, r#""per_second":[80,100,1],"#).expect("a row");
        assert_eq!(row.evenness.slowest_second, 80.0);
    }

    #[test]
    fn a_report_without_the_field_is_rejected() {
        let error = row(2, "").expect_err("no field").to_string();
        assert!(error.contains("no `per_second` field"), "{error}");
    }
}
