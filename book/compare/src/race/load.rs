//! Load on etcd, as `holdfast bench` makes it: clients with one request under way each, random keys of ten
//! thousand, dealt out over the members; a client whose request failed goes on at the next member.

use super::Op;
use super::etcd::Client;
use crate::error::CompareError;
use clap::Args;
use hdrhistogram::Histogram;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{LocalSet, spawn_local};

const KEYS: u64 = 10_000;
/// Connections to one member that clients share: more of them cost etcd time, fewer queue.
const CONNECTIONS: u64 = 8;

#[derive(Debug, Args)]
pub(crate) struct LoadArgs {
    /// URL of a member; repeat it for more
    #[arg(long = "endpoint", required = true)]
    endpoints: Vec<String>,
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: u64,
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    #[arg(long, value_enum, default_value = "put")]
    op: Op,
    #[arg(long, default_value_t = 256)]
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
}

/// Numbers without a pattern (splitmix64).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn text(&mut self, bytes: usize) -> String {
        let mut text = String::with_capacity(bytes + 16);
        while text.len() < bytes {
            text += &format!("{:016x}", self.next());
        }
        text.truncate(bytes);
        text
    }
}

async fn client(shared: Rc<Shared>, id: u64) {
    let members = shared.connections.len() as u64;
    let mut random = Random(id << 32 | u64::from(std::process::id()));
    let (mut member, lane) = ((id % members) as usize, (id / members) as usize);
    while Instant::now() < shared.until {
        let lanes = &shared.connections[member];
        let mut connection = lanes[lane % lanes.len()].clone();
        let key = format!("bench-{:05}", random.next() % KEYS);
        let value =
            if shared.op == Op::Put { random.text(shared.value_bytes) } else { String::new() };
        let began = Instant::now();
        let call = async {
            match shared.op {
                Op::Put => connection.put(key, value).await,
                op => connection.get(key, op == Op::Read).await.map(drop),
            }
        };
        if matches!(tokio::time::timeout(shared.timeout, call).await, Ok(Ok(()))) {
            let (now, mut seen) = (Instant::now(), shared.seen.borrow_mut());
            let micros = u64::try_from((now - began).as_micros()).unwrap_or(u64::MAX);
            seen.micros.saturating_record(micros.max(1));
            seen.gap = seen.gap.max(now - seen.last);
            seen.last = now;
        } else {
            member = (member + 1) % shared.connections.len();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

async fn all(args: LoadArgs) -> Result<String, CompareError> {
    let mut connections = Vec::new();
    for endpoint in &args.endpoints {
        let mut lanes = Vec::new();
        for _ in 0..CONNECTIONS.min(args.clients.div_ceil(args.endpoints.len() as u64)) {
            lanes.push(Client::connect(endpoint).await?);
        }
        connections.push(lanes);
    }
    let failed = |e: String| CompareError::peer("etcd", "count latencies", e);
    let micros = Histogram::new_with_bounds(1, 60_000_000, 3).map_err(|e| failed(e.to_string()))?;
    let began = Instant::now();
    let shared = Rc::new(Shared {
        op: args.op,
        value_bytes: args.value_bytes,
        timeout: args.timeout,
        until: began + Duration::from_secs(args.seconds),
        connections,
        seen: RefCell::new(Seen { micros, last: began, gap: Duration::ZERO }),
    });
    let clients = (0..args.clients).map(|id| spawn_local(client(Rc::clone(&shared), id)));
    for client in clients.collect::<Vec<_>>() {
        client.await.map_err(|e| failed(e.to_string()))?;
    }
    let (seconds, seen) = (began.elapsed().as_secs_f64(), shared.seen.borrow());
    if seen.micros.is_empty() {
        return Err(CompareError::peer("etcd", "make load", "not one request was answered"));
    }
    let ms = |quantile| seen.micros.value_at_quantile(quantile) as f64 / 1e3;
    let figures = super::Figures {
        ops: seen.micros.len(),
        ops_per_s: seen.micros.len() as f64 / seconds,
        p50_ms: ms(0.5),
        p99_ms: ms(0.99),
        // Up to the planned end: after it, only requests that a lost member holds are waited for.
        longest_gap_ms: seen.gap.max(shared.until - seen.last).as_secs_f64() * 1e3,
    };
    serde_json::to_string(&figures).map_err(|e| CompareError::Encode(e.to_string()))
}

/// Makes the load and prints one line of JSON.
///
/// # Errors
/// [`CompareError`] if a member cannot be reached at the start, or nothing was answered.
pub(crate) fn run(args: LoadArgs) -> Result<(), CompareError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| CompareError::peer("etcd", "make load", e))?;
    println!("{}", LocalSet::new().block_on(&runtime, all(args))?);
    Ok(())
}
