//! A small message broker with a node of Holdfast inside. It stores records in its partitions, forwards records to their
//! owners, and feeds child topics.
//!
//! | module | purpose |
//! |---|---|
//! | [`broker`] | everything that a broker does with Holdfast |
//! | [`records`] | files of records |
//! | [`outbox`] | records that wait for their partition's owner |
//! | [`lanes`] | work for different partitions that runs side by side |
//! | [`schema`] | the validation of records |
//! | [`wire`] | the line protocol |
//! | [`losses`] | the demonstration of what happens without the deletion guard |
#![forbid(unsafe_code)]

mod broker;
mod lanes;
mod losses;
mod outbox;
mod records;
mod schema;
mod wire;

use broker::Broker;
use clap::builder::BoolishValueParser;
use clap::{Parser, ValueEnum};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use std::{io, net, thread};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tracing_subscriber::EnvFilter;

type Failed = Box<dyn std::error::Error + Send + Sync>;

const PASS_EVERY: Duration = Duration::from_millis(25);

/// An example broker with a node of Holdfast inside. The flags of the node mean what they do for `holdfast serve`.
#[derive(Parser)]
#[command(name = "holdfast-broker", version)]
struct Args {
    /// The name of this node
    #[arg(long)]
    name: String,
    /// The directory of its metadata and records
    #[arg(long)]
    data_dir: PathBuf,
    /// The peer address of every node, including this one: n1=127.0.0.1:7700,n2=127.0.0.1:7701
    #[arg(long, value_name = "NAME=HOST:PORT", value_delimiter = ',', required = true, value_parser = named)]
    initial_members: Vec<(String, String)>,
    /// The broker address of every node, including this one: n1=127.0.0.1:7900,n2=127.0.0.1:7901
    #[arg(long, value_name = "NAME=HOST:PORT", value_delimiter = ',', required = true, value_parser = named)]
    brokers: Vec<(String, String)>,
    /// The address of the node's HTTP API
    #[arg(long, default_value = "127.0.0.1:7600")]
    http_addr: String,
    /// Until the cluster has an administrator, give full access to every caller on this machine
    #[arg(long, env = "HOLDFAST_INSECURE_LOOPBACK", value_parser = BoolishValueParser::new())]
    insecure_loopback: bool,
    /// `new` lets an empty node bootstrap a cluster
    #[arg(long, default_value = "existing", value_parser = ["new", "existing"])]
    cluster_state: String,
    /// The shortest election timeout
    #[arg(long, default_value_t = 150)]
    election_min_ms: u64,
    /// With `off` the broker trusts its local replica and LOSES RECORDS
    #[arg(long, value_enum, default_value = "on")]
    guard: Guard,
    /// Stop when standard input ends
    #[arg(long)]
    stop_with_stdin: bool,
}

#[derive(Copy, Clone, PartialEq, Eq, ValueEnum)]
enum Guard {
    On,
    Off,
}

fn named(text: &str) -> Result<(String, String), &'static str> {
    let (name, address) = text.split_once('=').ok_or("write NAME=HOST:PORT")?;
    Ok((name.trim().to_owned(), address.trim().to_owned()))
}

#[tokio::main]
async fn main() -> ExitCode {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    match run(Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> Result<(), Failed> {
    let own = args.brokers.iter().find(|(name, _)| *name == args.name);
    let (_, own) = own.ok_or("--brokers must name this node too")?;
    let clients = net::TcpListener::bind(own);
    let clients = clients.map_err(|why| format!("cannot listen on {own} (--brokers): {why}"))?;
    let stop = asked_to_stop(args.stop_with_stdin)?;
    let broker = Arc::new(Broker::start(&args).await?);
    let demonstration = Arc::new(losses::Demonstration::new(&args));
    let (runtime, server, progress) =
        (tokio::runtime::Handle::current(), Arc::clone(&broker), Arc::clone(&demonstration));
    thread::spawn(move || {
        wire::serve(&clients, |request| match request {
            None => progress.passes(),
            Some(request) => runtime.block_on(server.answer(request)),
        });
    });
    let work = async {
        let mut lanes = lanes::Lanes::default();
        loop {
            demonstration.pass(&broker, &mut lanes).await;
            lanes.sleep(PASS_EVERY).await;
        }
    };
    tokio::select! {
        () = work => {}
        () = stop => {}
        () = broker.follow_events() => {}
    }
    Ok(broker.node.stop().await?)
}

/// Completes on a signal, or at the end of the input.
fn asked_to_stop(with_stdin: bool) -> io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let (closed, input) = oneshot::channel();
    if with_stdin {
        thread::spawn(move || closed.send(io::copy(&mut io::stdin(), &mut io::sink())));
    }
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = input, if with_stdin => {}
        }
    })
}
