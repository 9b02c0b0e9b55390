//! Holdfast and etcd with a network delay between the members. Clients are not delayed.

mod bypass;
mod relay;

use crate::cluster::load::{Load, Measured, Way};
use crate::cluster::options::ClusterOptions;
use crate::cluster::settle::settle;
use crate::cluster::{Cluster, DEFAULT_KEYS, MEMBERS, Ports, Side};
use crate::error::CompareError;
use crate::markdown::{join, table};
use clap::{Args, value_parser};
use relay::Relay;
use serde::Serialize;
use std::path::Path;
use std::time::Duration;

const ROUND_TRIPS: u32 = 51;

#[derive(Debug, Args)]
pub(crate) struct WanArgs {
    #[command(flatten)]
    options: ClusterOptions,
    /// One-way delays between members in milliseconds, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,25", value_parser = value_parser!(u64).range(0..=1000))]
    delays_ms: Vec<u64>,
    /// Clients of the loads on all members, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "256,4096", value_parser = value_parser!(u64).range(1..=10_000))]
    clients: Vec<u64>,
    /// How often each load runs on each side
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each load
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..86_400))]
    seconds: u64,
}

#[derive(Debug, Serialize)]
struct Row {
    delay_ms: u64,
    /// The measured round trip through an idle relay.
    round_trip_ms: f64,
    clients: u64,
    leader_only: bool,
    binary: Measured,
    etcd: Measured,
}

fn measure(
    args: &WanArgs,
    holdfast: &Path,
    delay_ms: u64,
    rows: &mut Vec<Row>,
) -> Result<(), CompareError> {
    let delay = Duration::from_millis(delay_ms);
    let round_trip_ms = relay::round_trip_ms(delay, ROUND_TRIPS)?;
    let scratch = args.options.run.scratch()?;
    let mut relays = Vec::new();
    let mut clusters = Vec::new();
    for side in [Side::Holdfast, Side::Etcd] {
        let ports = Ports::relayed(side, args.options.run.port);
        for n in 0..MEMBERS {
            relays.push(Relay::start(ports.advertised(n), ports.peer(n), delay)?);
        }
        let mut cluster = Cluster::start(ports, holdfast, scratch.path())?;
        cluster.fill(DEFAULT_KEYS)?;
        clusters.push(cluster);
    }
    let on_all = args.clients.iter().map(|clients| (*clients, false));
    for (clients, leader_only) in std::iter::once((1, true)).chain(on_all) {
        let (load, mut samples) = (Load::writes(clients, args.seconds), [Vec::new(), Vec::new()]);
        for round in 1..=args.rounds {
            eprintln!("{delay_ms} ms of delay with {clients} clients, round {round}");
            for (way, samples) in [Way::Binary, Way::Etcd].into_iter().zip(&mut samples) {
                settle(&clusters, args.options.settle_limit())?;
                let cluster = way.cluster(&mut clusters);
                samples.push(match leader_only {
                    true => cluster.measure_leader(way, load)?,
                    false => cluster.measure(way, load)?,
                });
                bypass::check(&relays)?;
            }
        }
        let [binary, etcd] = samples.map(|rounds| Measured::of(&rounds));
        rows.push(Row { delay_ms, round_trip_ms, clients, leader_only, binary, etcd });
    }
    Ok(())
}

fn render(rows: &[Row]) -> String {
    let latency = |Row { delay_ms, round_trip_ms, binary, etcd, .. }: &Row| {
        let cells = |it: &Measured| format!("{:.2} | {:.2}", it.p50_ms, it.p50_ms / round_trip_ms);
        format!("{delay_ms} | {round_trip_ms:.2} | {} | {}", cells(binary), cells(etcd))
    };
    let throughput = |Row { delay_ms, clients, binary, etcd, .. }: &Row| {
        let (ours, theirs) = (binary.ops_per_s, etcd.ops_per_s);
        format!(
            "{delay_ms} | {clients} | {ours:.0} | {theirs:.0} | {:.2} | {:.1} | {:.1} | {} | {}",
            ours / theirs,
            binary.p99_ms,
            etcd.p99_ms,
            binary.errors,
            etcd.errors
        )
    };
    let latency_header = "one-way delay, ms | measured round trip, ms | Holdfast p50, ms | round trips | \
                          etcd p50, ms | round trips";
    let throughput_header = "one-way delay, ms | clients | Holdfast, per second | etcd, per second | ratio | \
                             Holdfast p99, ms | etcd p99, ms | Holdfast errors | etcd errors";
    join([
        table(latency_header, rows.iter().filter(|row| row.leader_only).map(latency)),
        table(throughput_header, rows.iter().filter(|row| !row.leader_only).map(throughput)),
    ])
}

/// Measures each delay on fresh clusters, and prints the tables.
pub(crate) fn run(args: &WanArgs) -> Result<(), CompareError> {
    let holdfast = args.options.holdfast()?;
    crate::print_completed(args.options.run.json, render, |rows| {
        args.delays_ms.iter().try_for_each(|delay| measure(args, &holdfast, *delay, rows))
    })
}
