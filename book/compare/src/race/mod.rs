//! Holdfast and etcd, three members each, under the same load by turns.
//!
//! Both sync every acknowledged write on a majority and run with their default settings. Each has its own load
//! generator, and the two generate the same load. The members and the clients share the machine, so compare ratios.

mod floor;
mod rows;
mod table;

use crate::cluster::failover::{self, Loss};
use crate::cluster::load::{Load, Sample, Way};
use crate::cluster::options::ClusterOptions;
use crate::cluster::settle::settle;
use crate::cluster::{Cluster, DEFAULT_KEYS, Op, Ports, Side};
use crate::error::CompareError;
use crate::usage::Footprint;
use clap::{Args, ValueEnum, value_parser};
use floor::Floor;
use rows::{Comparison, Row, Samples};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

/// The ways that have one write in each request.
const SINGLE_WRITES: [Way; 3] = [Way::Binary, Way::Http, Way::Etcd];

#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Writes and reads of 10,000 keys, and peak memory
    Throughput,
    /// Holdfast over HTTP compared with bare hyper
    Bare,
    /// One client at the leader compared with a sync and a round trip
    Floor,
    /// The leader is killed, falls silent or is restarted
    Failover,
    /// Writes to a million keys, and peak memory
    Large,
}

#[derive(Debug, Args)]
pub(crate) struct RaceArgs {
    #[command(flatten)]
    options: ClusterOptions,
    /// Parts to run, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "throughput,bare,floor,failover,large")]
    parts: Vec<Part>,
    /// How often each load runs on each side
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each load in `throughput`, `bare` and `floor`
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..86_400))]
    seconds: u64,
    /// Clients in `throughput` and `bare`, each with one request in flight, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1024", value_parser = value_parser!(u64).range(1..=10_000))]
    clients: Vec<u64>,
    /// Operations in `throughput` and `bare`, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "put,read,linearizable")]
    ops: Vec<Op>,
    /// How often each kind of failover runs on each side; 0 skips them
    #[arg(long, default_value_t = 5)]
    losses: u32,
    /// Seconds of writes before the leader is lost, and again after (twice that after it falls silent)
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..3600))]
    loss_seconds: u64,
    /// Keys in `large`; 0 skips it
    #[arg(long, default_value_t = 1_000_000)]
    large_keys: u32,
    /// Seconds of each load in `large`
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..86_400))]
    large_seconds: u64,
    /// Clients in `large`
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(1..=10_000))]
    large_clients: u64,
}

impl RaceArgs {
    fn runs(&self, part: Part) -> bool {
        let is_skipped = match part {
            Part::Failover => self.losses == 0,
            Part::Large => self.large_keys == 0,
            _ => false,
        };
        self.parts.contains(&part) && !is_skipped
    }

    fn ways(&self, op: Op) -> Vec<Way> {
        let takes_part = |way: &Way| match way {
            Way::Http => true,
            Way::Bare => self.runs(Part::Bare),
            Way::Batch => self.runs(Part::Throughput) && op == Op::Put,
            Way::Binary | Way::Etcd => self.runs(Part::Throughput),
        };
        [Way::Binary, Way::Http, Way::Bare, Way::Batch, Way::Etcd]
            .into_iter()
            .filter(takes_part)
            .collect()
    }
}

/// Fresh clusters that take turns.
struct Race<'a> {
    args: &'a RaceArgs,
    /// Declared before `scratch`, so that the members end before their files are removed.
    clusters: Vec<Cluster>,
    scratch: TempDir,
}

impl<'a> Race<'a> {
    /// Starts a cluster of each side, and fills it with `keys` keys.
    fn start(
        args: &'a RaceArgs,
        holdfast: &Path,
        sides: &[Side],
        keys: u32,
    ) -> Result<Self, CompareError> {
        let mut race = Self { args, clusters: Vec::new(), scratch: args.options.run.scratch()? };
        for &side in sides {
            race.settle()?;
            let ports = Ports::direct(side, args.options.run.port);
            let mut cluster = Cluster::start(ports, holdfast, race.scratch.path())?;
            if side != Side::Bare {
                cluster.fill(keys)?;
            }
            race.clusters.push(cluster);
        }
        Ok(race)
    }

    fn settle(&self) -> Result<(), CompareError> {
        settle(&self.clusters, self.args.options.settle_limit())
    }

    /// Runs one round: `measure` for each way, once all clusters are idle.
    fn round(
        &mut self,
        ways: &[Way],
        samples: &mut Samples,
        measure: impl Fn(&mut Cluster, Way) -> Result<Sample, CompareError>,
    ) -> Result<(), CompareError> {
        for &way in ways {
            self.settle()?;
            samples.entry(way).or_default().push(measure(way.cluster(&mut self.clusters), way)?);
        }
        Ok(())
    }

    fn compare(&mut self, ways: &[Way], load: Load) -> Result<Samples, CompareError> {
        let (mut samples, Load { op, clients, keys, .. }) = (Samples::new(), load);
        for round in 1..=self.args.rounds {
            eprintln!("{} with {clients} clients and {keys} keys, round {round}", op.word());
            self.round(ways, &mut samples, |cluster, way| cluster.measure(way, load))?;
        }
        Ok(samples)
    }

    fn throughput(&mut self, rows: &mut Vec<Row>) -> Result<(), CompareError> {
        let args = self.args;
        for &op in &args.ops {
            let mut loads = Vec::new();
            for &clients in &args.clients {
                let load = Load { op, ..Load::writes(clients, args.seconds) };
                let samples = self.compare(&args.ways(op), load)?;
                rows.push(Row::Load(Comparison::of(load, &samples)));
                loads.push(samples);
            }
            if op == Op::Put && args.runs(Part::Throughput) {
                rows.push(Row::memory(DEFAULT_KEYS, &loads));
            }
        }
        Ok(())
    }

    fn floor(&mut self) -> Result<Row, CompareError> {
        let load = Load::writes(1, self.args.seconds);
        let (mut floors, mut samples) = (Vec::new(), Samples::new());
        for round in 1..=self.args.rounds {
            eprintln!("one client at the leader, round {round}");
            self.settle()?;
            floors.push(Floor::measure(self.scratch.path())?);
            self.round(&SINGLE_WRITES, &mut samples, |it, way| it.measure_leader(way, load))?;
        }
        Ok(Row::Floor { floor: Floor::median(&floors), writes: Comparison::of(load, &samples) })
    }

    fn failover(&mut self, loss: Loss) -> Result<Row, CompareError> {
        let (mut samples, seconds) = (Samples::new(), self.args.loss_seconds);
        for round in 1..=self.args.losses {
            eprintln!("{}, {round} of {}", loss.name(), self.args.losses);
            self.round(&SINGLE_WRITES, &mut samples, |cluster, way| {
                let figures = cluster.lose_leader(way, loss, seconds)?;
                Ok(Sample { figures, cpu: Duration::ZERO, peak: Footprint::default() })
            })?;
        }
        let comparison = Comparison::of(Load::writes(failover::CLIENTS, seconds), &samples);
        Ok(Row::Failover(Comparison { what: loss.name(), ..comparison }))
    }
}

/// Runs the parts that use the default number of keys, on one set of clusters.
fn small(args: &RaceArgs, holdfast: &Path, rows: &mut Vec<Row>) -> Result<(), CompareError> {
    let needs_etcd = [Part::Throughput, Part::Floor, Part::Failover].iter().any(|p| args.runs(*p));
    let sides: &[Side] = match (needs_etcd, args.runs(Part::Bare)) {
        (false, false) => return Ok(()),
        (false, true) => &[Side::Holdfast, Side::Bare],
        (true, false) => &[Side::Holdfast, Side::Etcd],
        (true, true) => &[Side::Holdfast, Side::Etcd, Side::Bare],
    };
    let mut race = Race::start(args, holdfast, sides, DEFAULT_KEYS)?;
    if args.runs(Part::Throughput) || args.runs(Part::Bare) {
        race.throughput(rows)?;
    }
    if args.runs(Part::Floor) {
        rows.push(race.floor()?);
    }
    if args.runs(Part::Failover) {
        for loss in Loss::ALL {
            rows.push(race.failover(loss)?);
        }
    }
    Ok(())
}

fn large(args: &RaceArgs, holdfast: &Path, rows: &mut Vec<Row>) -> Result<(), CompareError> {
    let keys = args.large_keys;
    let mut race = Race::start(args, holdfast, &[Side::Holdfast, Side::Etcd], keys)?;
    let load = Load { keys, ..Load::writes(args.large_clients, args.large_seconds) };
    let samples = race.compare(&SINGLE_WRITES, load)?;
    rows.push(Row::Load(Comparison::of(load, &samples)));
    rows.push(Row::memory(keys, &[samples]));
    Ok(())
}

/// Runs the selected parts and prints their tables.
pub(crate) fn run(args: &RaceArgs) -> Result<(), CompareError> {
    if args.runs(Part::Large) && u64::from(args.large_keys) < args.large_clients {
        return Err(CompareError::Usage("--large-keys must be at least --large-clients".into()));
    }
    let holdfast = args.options.holdfast()?;
    crate::print_completed(args.options.run.json, table::render, |rows| {
        small(args, &holdfast, rows)?;
        if args.runs(Part::Large) {
            large(args, &holdfast, rows)?;
        }
        Ok(())
    })
}
