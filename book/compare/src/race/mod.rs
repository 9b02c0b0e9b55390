//! Holdfast and etcd, three members each, under the same load by turns.
//!
//! Both sync every acknowledged write on a majority, both run at their default settings, and each has a
//! load client of its own that does the same. What matters is the ratio: the machine is shared by the
//! members and the clients.

mod cluster;
mod etcd;
mod load;
mod table;

use crate::error::CompareError;
use crate::spread::Spread;
use clap::{Args, ValueEnum};
use cluster::{Cluster, Side};
pub(crate) use load::{LoadArgs, run as run_load};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Writes in a request that carries many.
const BATCH: &str = "16";

/// What a load does.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Op {
    /// Write random keys.
    Put,
    /// Read random keys from the member that is asked.
    Read,
    /// Read random keys with leadership confirmed.
    Linearizable,
}

impl Op {
    /// As the command lines of both load clients spell it.
    const fn word(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Read => "read",
            Self::Linearizable => "linearizable",
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct RaceArgs {
    /// Directory on the file system to measure; a scratch directory is made in it and removed
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// The program to race; built from this checkout if it is left out
    #[arg(long)]
    holdfast: Option<PathBuf>,
    /// How often each load runs on each side
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each load
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Clients, each with one request under way, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1024", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: Vec<u64>,
    /// Loads, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "put,read,linearizable")]
    ops: Vec<Op>,
    /// How often a leader is killed, and how often one is restarted, on each side; 0 for never
    #[arg(long, default_value_t = 5)]
    losses: u32,
    /// First of twelve ports on loopback
    #[arg(long, default_value_t = 17_600)]
    port: u16,
    /// Print JSON: an array with an object for each row
    #[arg(long)]
    json: bool,
}

/// What one load client printed.
#[derive(Clone, Debug, serde::Deserialize, Serialize)]
pub(crate) struct Figures {
    ops: u64,
    ops_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    longest_gap_ms: f64,
}

/// What is compared, in the order of the table. The first three load the same cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Way {
    Binary,
    Http,
    /// HTTP with [`BATCH`] writes in each request.
    Batch,
    Etcd,
}

impl Way {
    /// Those that take part in a row.
    fn all(batches: bool) -> impl Iterator<Item = Self> {
        let all = [Self::Binary, Self::Http, Self::Batch, Self::Etcd];
        all.into_iter().filter(move |way| batches || *way != Self::Batch)
    }

    /// The place of its cluster.
    const fn side(self) -> usize {
        match self {
            Self::Binary | Self::Http | Self::Batch => 0,
            Self::Etcd => 1,
        }
    }
}

/// One row: medians over the rounds.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    what: String,
    clients: u64,
    /// Holdfast over the binary protocol.
    binary: Measured,
    /// Holdfast over HTTP.
    holdfast: Measured,
    /// The same with many writes in each request.
    batch: Option<Measured>,
    etcd: Measured,
}

#[derive(Debug, Serialize)]
pub(crate) struct Measured {
    ops_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    longest_gap_ms: f64,
    /// Processor time of the three members for one operation.
    cpu_us: f64,
}

impl Measured {
    fn of(all: &[(Figures, Duration)]) -> Self {
        let median = |of: fn(&Figures) -> f64| {
            Spread::of(all.iter().map(|(figures, _)| of(figures)).collect()).median
        };
        let cost = |(figures, cpu): &(Figures, Duration)| {
            cpu.as_secs_f64() * 1e6 / (figures.ops.max(1) as f64)
        };
        Self {
            ops_per_s: median(|f| f.ops_per_s),
            p50_ms: median(|f| f.p50_ms),
            p99_ms: median(|f| f.p99_ms),
            longest_gap_ms: median(|f| f.longest_gap_ms),
            cpu_us: Spread::of(all.iter().map(cost).collect()).median,
        }
    }
}

/// Runs the race.
///
/// # Errors
/// [`CompareError`]: a program lacks, a member did not start, or a load had no answer.
pub(crate) fn run(args: &RaceArgs) -> Result<(), CompareError> {
    let scratch = tempfile::Builder::new()
        .prefix("holdfast-race-")
        .tempdir_in(&args.dir)
        .map_err(|e| CompareError::disk("make a scratch directory in", &args.dir, &e))?;
    let holdfast = match &args.holdfast {
        Some(program) => program.clone(),
        None => build()?,
    };
    let mut sides = [
        Cluster::start(Side::Holdfast, &holdfast, &scratch.path().join("holdfast"), args.port)?,
        Cluster::start(Side::Etcd, Path::new("etcd"), &scratch.path().join("etcd"), args.port + 6)?,
    ];
    let mut rows = Vec::new();
    // Writes first, so that the reads find the keys.
    for &op in &args.ops {
        for &clients in &args.clients {
            let mut seen = [const { Vec::new() }; 4];
            for round in 0..args.rounds {
                eprintln!("{} with {clients} clients, round {}", op.word(), round + 1);
                for way in Way::all(op == Op::Put) {
                    let side = &sides[way.side()];
                    let before = side.cpu()?;
                    let figures = side.load(way, op, clients, args.seconds, &[])?.figures()?;
                    seen[way as usize].push((figures, side.cpu()?.saturating_sub(before)));
                }
            }
            rows.push(row(op.word().to_owned(), clients, &seen));
        }
    }
    for (what, planned) in [("leader killed", false), ("leader restarted", true)] {
        let mut seen = [const { Vec::new() }; 4];
        for loss in 0..args.losses {
            eprintln!("{what}, {} of {}", loss + 1, args.losses);
            for way in Way::all(false) {
                seen[way as usize]
                    .push((sides[way.side()].lose_leader(way, planned)?, Duration::ZERO));
            }
        }
        if args.losses > 0 {
            rows.push(row(what.to_owned(), cluster::LOSS_CLIENTS, &seen));
        }
    }
    crate::print(args.json, &rows, table::render)
}

fn row(what: String, clients: u64, seen: &[Vec<(Figures, Duration)>; 4]) -> Row {
    let [binary, holdfast, batch, etcd] = seen.each_ref().map(|seen| Measured::of(seen));
    let batch = (!seen[Way::Batch as usize].is_empty()).then_some(batch);
    Row { what, clients, binary, holdfast, batch, etcd }
}

/// Builds the program as it is meant to run on servers.
fn build() -> Result<PathBuf, CompareError> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    eprintln!("building holdfast");
    let mut command = Command::new("cargo");
    command.args(["build", "--quiet", "--profile", "dist", "-p", "holdfast-net"]);
    command.arg("--target-dir").arg(top.join("target")).current_dir(&top);
    let status = command.status().map_err(|e| CompareError::disk("run", Path::new("cargo"), &e))?;
    if !status.success() {
        return Err(CompareError::Child {
            step: "build holdfast".to_owned(),
            status: status.to_string(),
        });
    }
    Ok(top.join("target/dist/holdfast"))
}
