//! `holdfast bench`: a load generator with a latency histogram.
//!
//! Each key of `put` belongs to one client, which has one request in flight. The order of the
//! writes to a key is therefore known. With the log index of each acknowledgement, `--check` is
//! exact even if some outcomes are unknown.

mod http;
mod lean;
mod pipelined;
mod requests;
mod worker;

use super::check::Ledger;
use super::tls::TlsArgs;
use super::{CONNECTION, Failure, check, credentials, endpoints, note, print_line};
use clap::{Args, ValueEnum};
use hdrhistogram::Histogram;
use holdfast_env::{self as env, clock};
use holdfast_node::config::duration;
use pipelined::Pipeline;
use serde_json::json;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use worker::Worker;

/// Longest latency in the histogram, in microseconds.
const LONGEST: u64 = 600_000_000;
/// How long requests in flight may take after the run was interrupted.
const LAST_WITHIN: Duration = Duration::from_secs(1);

#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum Op {
    /// Write random keys
    Put,
    /// Compare and set the client's last value; detects lost and duplicated writes
    Swap,
    /// Create topics
    Create,
    /// Read random keys from the local replica
    Read,
    /// Read random keys linearizably
    Linearizable,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// HTTP/1.1 with keep-alive
    Http,
    /// The pipelined binary protocol
    Binary,
}

#[derive(Args)]
pub(super) struct BenchArgs {
    /// Base URL of a node. Repeat the flag or separate URLs with commas
    /// [default: the endpoints of the last login, or the dev cluster]
    #[arg(long = "endpoint", value_name = "URL", env = "HOLDFAST_ENDPOINT")]
    #[arg(alias = "endpoints", help_heading = CONNECTION)]
    endpoints: Vec<String>,
    /// Number of clients, each with one request in flight
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// How long to run; a bare number is seconds
    #[arg(long, visible_alias = "duration", value_name = "TIME", default_value = "10s", value_parser = duration::seconds)]
    seconds: f64,
    /// Protocol to use
    #[arg(long, value_enum, default_value = "http")]
    protocol: Protocol,
    /// Connections to each node that all clients share, with `--protocol binary`
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    connections: u32,
    /// Write in sessions, with `--protocol binary`: writes are retried and apply exactly once
    #[arg(long)]
    sessions: bool,
    /// Writes in each HTTP request, up to 256
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    batch: u32,
    /// Number of distinct keys for `put` and reads
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Operation to benchmark
    #[arg(long, value_enum, default_value = "put")]
    op: Op,
    /// Size of a value in bytes, from 24 to 65536
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(24..=65_536))]
    value_bytes: u32,
    /// Record each acknowledged write, as a JSON line, in this file
    #[arg(long, value_name = "FILE")]
    acked: Option<PathBuf>,
    /// Instead of generating load, verify the writes in this file on every endpoint, and exit with 1 if one is
    /// lost. Keys that were overwritten since are counted separately
    #[arg(long, value_name = "FILE", conflicts_with_all = ["acked", "op", "clients", "seconds"])]
    check: Option<PathBuf>,
    /// Print only JSON on standard output
    #[arg(long)]
    pub(super) json: bool,
    /// Timeout of one request of the load; a bare number is seconds
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::seconds)]
    #[arg(alias = "command-timeout", help_heading = CONNECTION)]
    timeout: f64,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
    /// File with an access token [default: HOLDFAST_TOKEN, or else the token of `holdfast login`]
    #[arg(long, value_name = "FILE", help_heading = CONNECTION)]
    token_file: Option<PathBuf>,
}

impl BenchArgs {
    /// Rejects combinations of flags that would have no effect.
    fn fit(&self) -> Result<(), Failure> {
        let reads = matches!(self.op, Op::Read | Op::Linearizable);
        let binary = self.protocol == Protocol::Binary;
        let many = self.batch > 1;
        let why = if reads && (self.sessions || many) {
            "--sessions and --batch are for writes; leave them out, or choose another --op"
        } else if self.sessions && !binary {
            "--sessions needs --protocol binary"
        } else if many && binary {
            "--batch is for HTTP; the binary protocol batches concurrent requests automatically"
        } else if many && self.op == Op::Swap {
            "--op swap waits for each answer; leave --batch out"
        } else {
            return Ok(());
        };
        Err(Failure::usage(why))
    }
}

/// What all clients share.
struct Shared {
    args: BenchArgs,
    /// Clients of the binary protocol, each shared by several workers. Empty for HTTP.
    pipelines: Vec<Pipeline>,
    endpoints: Vec<String>,
    /// Names this run in values and topics.
    run: u64,
    begun: Instant,
    until: Instant,
    timeout: Duration,
    tally: Mutex<Tally>,
    /// The run was interrupted. Requests in flight may still finish.
    stop: AtomicBool,
    /// The wait for those requests has ended, and their outcomes are unknown.
    over: watch::Sender<bool>,
    ledger: Option<Ledger>,
}

impl Shared {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The results of all clients.
struct Tally {
    /// Latencies of acknowledged requests, in microseconds.
    latencies: Histogram<u64>,
    begun: Instant,
    /// The acknowledgements in each second of the run.
    per_second: Vec<u64>,
    last_ack: Instant,
    longest_gap: Duration,
    errors: u64,
    last_error: Option<String>,
    /// Swaps that did not find their client's last value.
    missed: u64,
}

impl Tally {
    fn new(begun: Instant) -> Result<Self, Failure> {
        let latencies = Histogram::new_with_bounds(1, LONGEST, 3);
        let latencies = latencies.map_err(|e| Failure::environment(e.to_string()))?;
        Ok(Self {
            latencies,
            begun,
            per_second: Vec::new(),
            last_ack: begun,
            longest_gap: Duration::ZERO,
            errors: 0,
            last_error: None,
            missed: 0,
        })
    }

    fn acknowledged(&mut self, asked: Instant, now: Instant) {
        let micros = u64::try_from((now - asked).as_micros()).unwrap_or(LONGEST);
        self.latencies.saturating_record(micros.clamp(1, LONGEST));
        let second = whole_seconds(now - self.begun);
        if self.per_second.len() <= second {
            self.per_second.resize(second + 1, 0);
        }
        self.per_second[second] += 1;
        self.end_gap(now);
    }

    /// The acknowledgements in each complete second before `end`.
    fn seconds_before(&self, end: Instant) -> Vec<u64> {
        let count = |second| self.per_second.get(second).copied().unwrap_or(0);
        (0..whole_seconds(end - self.begun)).map(count).collect()
    }

    fn end_gap(&mut self, now: Instant) {
        self.longest_gap = self.longest_gap.max(now.saturating_duration_since(self.last_ack));
        self.last_ack = self.last_ack.max(now);
    }

    fn verdict(&self) -> Result<(), Failure> {
        if self.missed > 0 {
            return Err(Failure::check(format!(
                "{} swaps did not find the value that was acknowledged last: a write was lost or applied twice",
                self.missed
            )));
        }
        if self.latencies.is_empty() {
            let last = self.last_error.as_ref().map(|why| format!(" The last error: {why}"));
            let last = last.unwrap_or_default();
            return Err(Failure::environment(format!(
                "nothing was acknowledged: is the cluster up?{last}"
            )));
        }
        Ok(())
    }
}

fn whole_seconds(span: Duration) -> usize {
    usize::try_from(span.as_secs()).expect("a run is shorter than a day")
}

pub(super) async fn run(args: BenchArgs) -> Result<(), Failure> {
    credentials::load(args.token_file.as_deref(), &args.endpoints, &args.tls)?;
    endpoints::reject_plural(&args.endpoints)?;
    let endpoints = endpoints::checked(&args.endpoints)?;
    if let Some(file) = &args.check {
        return check::run(file, &endpoints, args.json).await;
    }
    args.fit()?;
    let seconds = positive("--seconds", args.seconds)?;
    let timeout = positive("--timeout", args.timeout)?;
    if cfg!(debug_assertions) {
        note(
            "warning: this build is unoptimised, so its results are misleading; build with --release",
        );
    }
    let ledger = args.acked.as_deref().map(Ledger::create).transpose()?;
    let run = holdfast_host::clock::random_u64()
        .map_err(|e| Failure::environment(format!("no random numbers: {e}")))?;
    let pipelines = match args.protocol {
        Protocol::Http => Vec::new(),
        Protocol::Binary => Pipeline::all(&endpoints, &args, timeout).await?,
    };
    let begun = clock::instant();
    let shared = Arc::new(Shared {
        args,
        pipelines,
        endpoints,
        run,
        begun,
        until: begun + seconds,
        timeout,
        tally: Mutex::new(Tally::new(begun)?),
        stop: AtomicBool::new(false),
        over: watch::Sender::new(false),
        ledger,
    });
    load(&shared).await?;
    shared.tally().end_gap(clock::instant());
    if let Some(ledger) = &shared.ledger {
        ledger.finish()?;
    }
    report(&shared);
    let verdict = shared.tally().verdict();
    for pipeline in Arc::into_inner(shared).into_iter().flat_map(|shared| shared.pipelines) {
        pipeline.close().await;
    }
    verdict
}

/// Runs the clients to their end.
async fn load(shared: &Arc<Shared>) -> Result<(), Failure> {
    let clients: Vec<_> = (0..shared.args.clients)
        .map(|id| env::spawn(Worker::new(id, Arc::clone(shared)).run()))
        .collect();
    let all = async {
        for client in clients {
            client.await.map_err(|e| Failure::environment(format!("a client failed: {e}")))??;
        }
        Ok(())
    };
    // Ctrl-C and SIGTERM end the run early, with its report and a complete ledger.
    let stopper = async {
        super::dev::asked_to_stop().await;
        shared.stop.store(true, Ordering::Relaxed);
        env::sleep(LAST_WITHIN).await;
        shared.over.send_replace(true);
        std::future::pending().await
    };
    tokio::select! {
        biased;
        end = all => end,
        end = stopper => end,
    }
}

fn positive(flag: &str, seconds: f64) -> Result<Duration, Failure> {
    Duration::try_from_secs_f64(seconds)
        .ok()
        .filter(|d| !d.is_zero() && d.as_secs() < 86_400)
        .ok_or_else(|| Failure::usage(format!("{flag} must be above 0 and below 86400 seconds")))
}

fn report(shared: &Shared) {
    let (args, tally) = (&shared.args, shared.tally());
    let (total, errors) = (&tally.latencies, tally.errors);
    let seconds = clock::since(shared.begun).as_secs_f64();
    let ms = |micros: u64| micros as f64 / 1000.0;
    let per_second = total.len() as f64 / seconds;
    let gap = tally.longest_gap.as_micros() as f64 / 1000.0;
    let name = |value: Option<clap::builder::PossibleValue>| {
        value.map(|v| v.get_name().to_owned()).unwrap_or_default()
    };
    let op = name(args.op.to_possible_value());
    let (p50, p99) = (total.value_at_quantile(0.5), total.value_at_quantile(0.99));
    if args.json {
        let body = json!({
            "op": op,
            "protocol": name(args.protocol.to_possible_value()),
            "clients": args.clients,
            "batch": args.batch,
            "sessions": args.sessions,
            "seconds": seconds,
            "ops": total.len(),
            "ops_per_s": per_second,
            "per_second": tally.seconds_before(shared.until.min(clock::instant())),
            "p50_ms": ms(p50),
            "p99_ms": ms(p99),
            "max_ms": ms(total.max()),
            "longest_gap_ms": gap,
            "errors": errors,
            "missed": tally.missed,
        });
        print_line(&body.to_string());
        return;
    }
    print_line(&format!(
        "{op}: {} operations in {seconds:.1} s by {} clients: {per_second:.0} per second",
        total.len(),
        args.clients
    ));
    print_line(&format!(
        "latency p50 {:.3} ms, p99 {:.3} ms, max {:.3} ms",
        ms(p50),
        ms(p99),
        ms(total.max())
    ));
    print_line(&format!("longest gap between acknowledgements {gap:.1} ms, {errors} errors"));
}
