//! Holdfast with revision history and etcd, three members each, through the same gRPC client by turns.

use crate::cluster::etcd_scenario::Scenario;
use crate::cluster::load::{Load, Measured, Sample, Way};
use crate::cluster::options::ClusterOptions;
use crate::cluster::settle::settle;
use crate::cluster::{Cluster, DEFAULT_KEYS, Op, Ports, Side};
use crate::error::CompareError;
use crate::markdown::table;
use crate::spread::Spread;
use crate::usage::Footprint;
use clap::{Args, ValueEnum, value_parser};
use serde::Serialize;

#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Part {
    /// Writes to 10,000 keys
    Writes,
    /// Linearizable reads of 10,000 keys
    Reads,
    /// The time from a write to its delivery to each watcher
    Watch,
    /// Reading all keys in pages at one revision
    Pages,
}

#[derive(Debug, Args)]
pub(crate) struct EtcdApiArgs {
    #[command(flatten)]
    options: ClusterOptions,
    /// Parts to run, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "writes,reads,watch,pages")]
    parts: Vec<Part>,
    /// How often each load runs on each side
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each load in `writes` and `reads`; the other parts take a third of it
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(1..86_400))]
    seconds: u64,
    /// Clients in `writes` and `reads`, each with one request in flight
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(1..=10_000))]
    clients: u64,
    /// Watchers in `watch`
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u16).range(1..))]
    watchers: u16,
    /// Numbers of streams that the watchers share, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "30,1000", value_parser = value_parser!(u16).range(1..))]
    streams: Vec<u16>,
    /// Keys in `pages`
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(i64::from(DEFAULT_KEYS)..))]
    paged_keys: u32,
    /// Keys in one page
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..))]
    page: u32,
}

/// All rounds of one load on one side.
#[derive(Debug, Default, Serialize)]
struct Summary {
    #[serde(flatten)]
    medians: Measured,
    client_cpu_us: f64,
    peak: Footprint,
}

impl Summary {
    fn of(samples: &[Sample]) -> Self {
        let client = samples.iter().filter_map(|it| it.figures.client_cpu_us).collect();
        Self {
            medians: Measured::of(samples),
            client_cpu_us: Spread::of(client).median,
            peak: samples.iter().fold(Footprint::default(), |peak, it| peak.max(it.peak)),
        }
    }
}

#[derive(Debug, Serialize)]
struct Row {
    part: Part,
    what: String,
    holdfast: Summary,
    etcd: Summary,
}

impl Row {
    /// A ratio is above 1 where Holdfast is better.
    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut line = |name: &str, digits: usize, of: fn(&Summary) -> f64| {
            let (ours, theirs) = (of(&self.holdfast), of(&self.etcd));
            let ratio = if name == "per second" { ours / theirs } else { theirs / ours };
            let what = if lines.is_empty() { &self.what } else { "" };
            let cells = format!("{ours:.digits$} | {theirs:.digits$} | {ratio:.2}");
            lines.push(format!("{what} | {name} | {cells}"));
        };
        // The writer of `watch` pauses, so its rate says nothing.
        if self.part != Part::Watch {
            line("per second", 0, |it| it.medians.ops_per_s);
        }
        line("p50, ms", 2, |it| it.medians.p50_ms);
        line("p99, ms", 2, |it| it.medians.p99_ms);
        line("members' CPU time, us", 1, |it| it.medians.cpu_us);
        line("client's CPU time, us", 1, |it| it.client_cpu_us);
        line("VmRSS, MiB", 0, |it| it.peak.rss_mib);
        line("RssAnon, MiB", 0, |it| it.peak.rss_anon_mib);
        if self.holdfast.medians.errors + self.etcd.medians.errors > 0 {
            line("failed requests", 0, |it| it.medians.errors as f64);
        }
        lines
    }
}

struct Race<'a> {
    args: &'a EtcdApiArgs,
    /// Holdfast, then etcd.
    clusters: [Cluster; 2],
    rows: &'a mut Vec<Row>,
}

impl Race<'_> {
    fn fill(&mut self, keys: u32) -> Result<(), CompareError> {
        self.clusters.iter_mut().try_for_each(|cluster| cluster.fill(keys))
    }

    fn compare(
        &mut self,
        part: Part,
        what: String,
        measure: impl Fn(&mut Cluster) -> Result<Sample, CompareError>,
    ) -> Result<(), CompareError> {
        let mut samples = [Vec::new(), Vec::new()];
        for round in 1..=self.args.rounds {
            for (side, samples) in samples.iter_mut().enumerate() {
                settle(&self.clusters, self.args.options.settle_limit())?;
                let sample = measure(&mut self.clusters[side])?;
                let (name, rate) = (self.clusters[side].side().name(), sample.figures.ops_per_s);
                eprintln!("{what}, round {round}: {name} {rate:.0} per second");
                samples.push(sample);
            }
        }
        let [holdfast, etcd] = samples.map(|it| Summary::of(&it));
        self.rows.push(Row { part, what, holdfast, etcd });
        Ok(())
    }

    fn run(&mut self, part: Part) -> Result<(), CompareError> {
        let &EtcdApiArgs { clients, seconds, watchers, paged_keys: keys, page, .. } = self.args;
        let load = |op| {
            move |it: &mut Cluster| {
                it.measure(Way::Etcd, Load { op, ..Load::writes(clients, seconds) })
            }
        };
        let scenario =
            |scenario| move |it: &mut Cluster| it.measure_scenario(scenario, seconds.div_ceil(3));
        match part {
            Part::Writes => self.compare(part, format!("writes, {clients} clients"), load(Op::Put)),
            Part::Reads => {
                let what = format!("linearizable reads, {clients} clients");
                self.compare(part, what, load(Op::Linearizable))
            }
            Part::Watch => self.args.streams.iter().try_for_each(|&streams| {
                let streams = streams.min(watchers).into();
                let what = format!("deliveries to {watchers} watchers on {streams} streams");
                let watch = Scenario::Watch { watchers: watchers.into(), streams };
                self.compare(part, what, scenario(watch))
            }),
            Part::Pages => {
                self.fill(keys)?;
                let what = format!("{keys} keys in pages of {page}");
                self.compare(part, what, scenario(Scenario::Pages { keys, limit: page }))
            }
        }
    }
}

/// Runs the selected parts and prints their table.
pub(crate) fn run(args: &EtcdApiArgs) -> Result<(), CompareError> {
    let (holdfast, options) = (args.options.holdfast()?, &args.options.run);
    let scratch = options.scratch()?;
    let start = |side| Cluster::start(Ports::direct(side, options.port), &holdfast, scratch.path());
    let render =
        |rows: &[Row]| table("what | | Holdfast | etcd | ratio", rows.iter().flat_map(Row::lines));
    crate::print_completed(options.json, render, |rows| {
        let mut race = Race { args, clusters: [start(Side::Holdfast)?, start(Side::Etcd)?], rows };
        race.clusters[0].enable_history()?;
        race.fill(DEFAULT_KEYS)?;
        // In the order of declaration, because `pages` adds keys.
        let mut parts = Part::value_variants().iter().filter(|part| args.parts.contains(part));
        parts.try_for_each(|&part| race.run(part))
    })
}
