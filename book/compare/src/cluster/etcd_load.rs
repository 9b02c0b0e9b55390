//! The `etcd-load` subcommand: the load of `holdfast bench`, for any server of etcd's API. Each client has one request
//! in flight and draws keys uniformly. Clients are spread over the members, and move to the next one after a failure.

use super::etcd::Client;
use super::load::Figures;
use super::workload::{DEFAULT_KEYS, Op, Random, VALUE_BYTES, key};
use crate::error::CompareError;
use clap::Args;
use hdrhistogram::Histogram;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{LocalSet, spawn_local};

/// Connections to one member that clients share: more of them cost etcd time, fewer queue.
pub(super) const CONNECTIONS: u64 = 8;

#[derive(Debug, Args)]
pub(crate) struct LoadArgs {
    /// URL of a member; repeat it for more
    #[arg(long = "endpoint", required = true)]
    endpoints: Vec<String>,
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: u64,
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..86_400))]
    seconds: u64,
    #[arg(long, value_enum, default_value = "put")]
    op: Op,
    /// Connections to each member
    #[arg(long, default_value_t = CONNECTIONS, value_parser = clap::value_parser!(u64).range(1..))]
    connections: u64,
    /// Number of distinct keys
    #[arg(long, default_value_t = DEFAULT_KEYS, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    #[arg(long, default_value_t = VALUE_BYTES)]
    value_bytes: usize,
    /// Give up on one request after this many seconds
    #[arg(long, default_value = "10", value_parser = seconds)]
    timeout: Duration,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().map_err(|_| "no number of seconds")?;
    Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string())
}

struct Shared {
    op: Op,
    keys: u64,
    value_bytes: usize,
    timeout: Duration,
    until: Instant,
    /// By member, then by connection.
    connections: Vec<Vec<Client>>,
    seen: RefCell<Seen>,
}

struct Seen {
    micros: Histogram<u64>,
    last: Instant,
    gap: Duration,
    errors: u64,
    last_error: Option<String>,
}

async fn client(shared: Rc<Shared>, id: u64) {
    let members = shared.connections.len() as u64;
    let mut random = Random(id << 32 | u64::from(std::process::id()));
    let (mut member, lane) = ((id % members) as usize, (id / members) as usize);
    let mut connections: Vec<_> =
        shared.connections.iter().map(|lanes| lanes[lane % lanes.len()].clone()).collect();
    while Instant::now() < shared.until {
        let connection = &mut connections[member];
        let key = key(random.next() % shared.keys);
        let value =
            if shared.op == Op::Put { random.text(shared.value_bytes) } else { String::new() };
        let began = Instant::now();
        let call = async {
            match shared.op {
                Op::Put => connection.put(key, value).await,
                op => connection.get(key, op == Op::Read).await,
            }
        };
        let error = match tokio::time::timeout(shared.timeout, call).await {
            Ok(result) => result.err().map(|e| e.to_string()),
            Err(elapsed) => Some(elapsed.to_string()),
        };
        if error.is_none() {
            let (now, mut seen) = (Instant::now(), shared.seen.borrow_mut());
            let micros = u64::try_from((now - began).as_micros()).unwrap_or(u64::MAX);
            seen.micros.saturating_record(micros.max(1));
            seen.gap = seen.gap.max(now - seen.last);
            seen.last = now;
        } else {
            shared.seen.borrow_mut().errors += 1;
            shared.seen.borrow_mut().last_error = error;
            member = (member + 1) % shared.connections.len();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

async fn all(args: LoadArgs) -> Result<String, CompareError> {
    let mut connections = Vec::new();
    for endpoint in &args.endpoints {
        let mut lanes = Vec::new();
        for _ in 0..args.connections.min(args.clients.div_ceil(args.endpoints.len() as u64)) {
            lanes.push(Client::connect(endpoint).await?);
        }
        connections.push(lanes);
    }
    let failed = |e: String| CompareError::peer("etcd", "count latencies", e);
    let micros = Histogram::new_with_bounds(1, 60_000_000, 3).map_err(|e| failed(e.to_string()))?;
    let began = Instant::now();
    let shared = Rc::new(Shared {
        op: args.op,
        keys: args.keys.into(),
        value_bytes: args.value_bytes,
        timeout: args.timeout,
        until: began + Duration::from_secs(args.seconds),
        connections,
        seen: RefCell::new(Seen {
            micros,
            last: began,
            gap: Duration::ZERO,
            errors: 0,
            last_error: None,
        }),
    });
    let clients = (0..args.clients).map(|id| spawn_local(client(Rc::clone(&shared), id)));
    for client in clients.collect::<Vec<_>>() {
        client.await.map_err(|e| failed(e.to_string()))?;
    }
    let (seconds, seen) = (began.elapsed().as_secs_f64(), shared.seen.borrow());
    if let Some(error) = &seen.last_error {
        eprintln!("{} requests failed; the last error: {error}", seen.errors);
    }
    if seen.micros.is_empty() {
        return Err(CompareError::peer("etcd", "make load", "not one request was answered"));
    }
    let ms = |quantile| seen.micros.value_at_quantile(quantile) as f64 / 1e3;
    let figures = Figures {
        errors: seen.errors,
        client_cpu_us: Some(crate::usage::own_cpu_us(seen.micros.len())?),
        ready_s: None,
        ops: seen.micros.len(),
        ops_per_s: seen.micros.len() as f64 / seconds,
        p99_ms: ms(0.99),
        // Up to the planned end: after it, only requests that a lost member holds are waited for.
        longest_gap_ms: seen
            .gap
            .max(shared.until.saturating_duration_since(seen.last))
            .as_secs_f64()
            * 1e3,
    };
    serde_json::to_string(&figures).map_err(|e| CompareError::Encode(e.to_string()))
}

/// Makes the load and prints one line of JSON.
///
/// # Errors
/// [`CompareError`] if a member cannot be reached at the start, or nothing was answered.
pub(crate) fn run(args: LoadArgs) -> Result<(), CompareError> {
    let runtime = super::local_runtime()?;
    println!("{}", LocalSet::new().block_on(&runtime, all(args))?);
    Ok(())
}
