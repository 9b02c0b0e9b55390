//! A small message broker with a node of Holdfast inside. It keeps records in the directories of its partitions,
//! follows their moves, passes records on to their owners, and feeds child topics.
//!
//! | module | what it does |
//! |---|---|
//! | [`wire`] | requests and answers, a line each |
//! | [`records`] | a file of records |
//! | [`broker`] | the copies of this node, and one pass over all that there is to do |
//! | [`broker::moves`] | when a copy accepts records, and how it gets to another node |
//! | [`broker::outbox`] | records that were accepted for the partitions of others |
//! | [`broker::fanout`] | records of a parent for its children |
//! | [`broker::caution`] | all that destroys something: with the guard, and as brokers did it without |
#![forbid(unsafe_code)]

mod broker;
mod records;
mod wire;

use broker::Broker;
use broker::caution::{Caution, Guarded, Trusting};
use clap::{Parser, ValueEnum};
use holdfast::broker::config::{MemberEntry, Settings};
use holdfast::broker::http::Server;
use holdfast::broker::node::{self, Node};
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use std::{io, net, thread};
use tokio::net::TcpListener;
use tokio::runtime::{Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tracing_subscriber::EnvFilter;

type Failed = Box<dyn std::error::Error + Send + Sync>;

const PASS_EVERY: Duration = Duration::from_millis(25);

/// An example broker with a node of Holdfast inside. The flags of the node mean what they do for `holdfast serve`.
#[derive(Parser)]
#[command(name = "holdfast-broker", version)]
struct Args {
    /// The broker address of every node, including this one: n1=127.0.0.1:7900,n2=127.0.0.1:7901
    #[arg(long, value_name = "NAME=HOST:PORT", value_delimiter = ',', required = true)]
    brokers: Vec<MemberEntry>,
    /// With `off` the broker trusts its local replica and LOSES RECORDS
    #[arg(long, value_enum, default_value = "on")]
    guard: Guard,
    /// Stop when standard input ends
    #[arg(long)]
    stop_with_stdin: bool,
    #[command(flatten)]
    node: Settings,
}

#[derive(Copy, Clone, ValueEnum)]
enum Guard {
    On,
    Off,
}

fn main() -> ExitCode {
    if let Some(code) = holdfast::broker::schema_worker() {
        return code;
    }
    let args = Args::parse();
    let say = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // Half a broker would go on acknowledging. Damage of the store is the node's to deal with.
        if !holdfast::broker::store::panic_is_contained() {
            say(panic);
            std::process::abort();
        }
    }));
    match Runtime::new().map_err(Failed::from).and_then(|runtime| runtime.block_on(run(args))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> Result<(), Failed> {
    let config = args.node.validate()?;
    let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::new(&config.log));
    log.with_writer(io::stderr).with_ansi(false).init();
    let brokers: BTreeMap<_, _> = args.brokers.into_iter().map(|b| (b.name, b.peer)).collect();
    let own = brokers.get(&config.name).ok_or("--brokers must name this node too")?;
    let taken = |flag: &str, at: String, e| format!("cannot listen on {at} ({flag}): {e}");
    let clients = net::TcpListener::bind(own).map_err(|e| taken("--brokers", own.clone(), e))?;
    let bind = async |flag, at: net::SocketAddr| {
        TcpListener::bind(at).await.map_err(|e| taken(flag, at.to_string(), e))
    };
    let api = bind("--http-addr", config.http_addr).await?;
    let peers = bind("--peer-addr", config.peer_addr).await?;
    let asked = asked_to_stop(args.stop_with_stdin)?;

    let running = node::Node::builder(config).start(peers)?;
    let node = Arc::clone(&running.node);
    let (_serves, ends) = oneshot::channel();
    tokio::spawn(Server::of(api, &node, node.config().http_connections).run(ends));
    let caution: Box<dyn Caution> = match args.guard {
        Guard::On => Box::new(Guarded),
        Guard::Off => Box::new(Trusting),
    };
    let runtime = Handle::current();
    let (done, mut worked) = oneshot::channel();
    thread::spawn(move || {
        let told = done.send(work(&node, runtime, brokers, caution, clients, &asked));
        node.stop();
        told
    });
    running.join().await?;
    // A node that was removed ends by itself, and the broker with it.
    worked.try_recv().unwrap_or(Ok(()))
}

/// Hears of signals, and of the end of the input.
fn asked_to_stop(with_stdin: bool) -> io::Result<Receiver<()>> {
    let (stop, asked) = channel();
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let (mut signal, stop) = (signal(kind)?, stop.clone());
        tokio::spawn(async move { signal.recv().await.map(|()| stop.send(())) });
    }
    if with_stdin {
        thread::spawn(move || (io::copy(&mut io::stdin(), &mut io::sink()), stop.send(())));
    }
    Ok(asked)
}

/// Serves clients and makes pass after pass, until somebody asks it to stop.
fn work(
    node: &Arc<Node>,
    runtime: Handle,
    brokers: BTreeMap<String, String>,
    caution: Box<dyn Caution>,
    clients: net::TcpListener,
    asked: &Receiver<()>,
) -> Result<(), Failed> {
    let goes_on = || asked.recv_timeout(PASS_EVERY) == Err(RecvTimeoutError::Timeout);
    // To know a leader says nothing of how far the own state has come. Brokers have taken it for that.
    while node.published().replica.as_ref().is_none_or(|replica| replica.leader.is_none()) {
        if !goes_on() {
            return Ok(());
        }
    }
    let broker = Arc::new(Broker::open(node, runtime, brokers, caution)?);
    let answers = Arc::clone(&broker);
    thread::spawn(move || wire::serve(&clients, |request| answers.answer(request)));
    let mut said = BTreeSet::new();
    loop {
        let troubles: BTreeSet<String> = broker.pass().iter().map(Failed::to_string).collect();
        troubles.difference(&said).for_each(|why| tracing::warn!("{why}"));
        said = troubles;
        if !goes_on() {
            broker.copies().clear();
            return Ok(());
        }
    }
}
