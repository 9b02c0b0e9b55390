//! The `etcd-scenario` subcommand: watchers, pages, counts or past reads on any server of etcd's API. It fails if an
//! event or a key is missing.

use super::etcd::{Client, Watch};
use super::etcd_load::CONNECTIONS;
use super::load::Figures;
use super::workload::{KEY_RANGE, Random, VALUE_BYTES};
use crate::error::CompareError;
use crate::usage;
use bytes::Bytes;
use clap::{Args, Subcommand, value_parser};
use hdrhistogram::Histogram;
use holdfast_grpc::AnyError;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

const WATCHED: &str = "watched";
/// The pause between the last delivery of a write and the next write.
const PAUSE: Duration = Duration::from_millis(5);
/// etcd moves new watchers to its fast path every 100 ms.
const WARM_UP: Duration = Duration::from_millis(300);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(crate) struct ScenarioArgs {
    /// URL of a member; repeat it for more
    #[arg(long = "endpoint", required = true)]
    endpoints: Vec<String>,
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..86_400))]
    seconds: u64,
    #[command(subcommand)]
    scenario: Scenario,
}

#[derive(Copy, Clone, Debug, Subcommand)]
pub(crate) enum Scenario {
    /// Write one key, and time its delivery to WATCHERS watchers that share STREAMS streams
    Watch { watchers: usize, streams: usize },
    /// Read all KEYS keys of the load at one revision, in pages of LIMIT
    Pages { keys: u32, limit: u32 },
    /// Count all KEYS keys of the load and read LIMIT of them; 0 sets `count_only`
    Count { keys: u32, limit: u32 },
    /// Read all KEYS keys of the load in one request, as they were BEHIND revisions ago
    Past { keys: u32, behind: u32 },
}

impl Scenario {
    pub(super) fn arguments(self) -> [String; 3] {
        match self {
            Self::Watch { watchers, streams } => {
                ["watch".into(), watchers.to_string(), streams.to_string()]
            }
            Self::Pages { keys, limit } => ["pages".into(), keys.to_string(), limit.to_string()],
            Self::Count { keys, limit } => ["count".into(), keys.to_string(), limit.to_string()],
            Self::Past { keys, behind } => ["past".into(), keys.to_string(), behind.to_string()],
        }
    }
}

struct Recorder {
    began: Instant,
    micros: Histogram<u64>,
    ops: u64,
}

impl Recorder {
    fn start() -> Result<Self, AnyError> {
        Ok(Self { began: Instant::now(), micros: Histogram::new(3)?, ops: 0 })
    }

    fn record(&mut self, ops: usize, latency: Duration) -> Result<(), AnyError> {
        self.ops += ops as u64;
        Ok(self.micros.record(latency.as_micros().try_into()?)?)
    }

    fn figures(&self) -> Result<Figures, AnyError> {
        let ms = |quantile| self.micros.value_at_quantile(quantile) as f64 / 1e3;
        Ok(Figures {
            ops: self.ops,
            ops_per_s: self.ops as f64 / self.began.elapsed().as_secs_f64(),
            p99_ms: ms(0.99),
            longest_gap_ms: ms(1.0),
            errors: 0,
            ready_s: None,
            client_cpu_us: Some(usage::own_cpu_us(self.ops)?),
        })
    }
}

/// The value that a watcher received, and when.
type Delivery = Result<(Bytes, Instant), AnyError>;

async fn forward(mut watch: Watch, deliveries: UnboundedSender<Delivery>) {
    loop {
        let delivery = watch.next_value().await.map(|value| (value, Instant::now()));
        let has_failed = delivery.is_err();
        if deliveries.send(delivery).is_err() || has_failed {
            return;
        }
    }
}

/// Streams and writes are spread over all members. A latency starts when the write is sent.
async fn watch(
    clients: &[Client],
    seconds: u64,
    watchers: usize,
    streams: usize,
) -> Result<Recorder, AnyError> {
    let (sender, mut deliveries) = unbounded_channel();
    for (stream, client) in (0..streams.min(watchers)).zip(clients.iter().cycle()) {
        let share = (watchers - stream).div_ceil(streams);
        tokio::spawn(forward(client.clone().watch(WATCHED, share).await?, sender.clone()));
    }
    drop(sender);
    tokio::time::sleep(WARM_UP).await;
    let (mut recorder, mut random) = (Recorder::start()?, Random(0));
    for mut client in clients.iter().cloned().cycle() {
        let (value, sent) = (random.text(VALUE_BYTES), Instant::now());
        client.put(WATCHED.into(), value.clone()).await?;
        for _ in 0..watchers {
            let delivery = tokio::time::timeout(DELIVERY_TIMEOUT, deliveries.recv()).await?;
            let (delivered, at) = delivery.ok_or("there is no stream")??;
            if delivered != value {
                return Err("a watcher received another value than was written".into());
            }
            recorder.record(1, at - sent)?;
        }
        if recorder.began.elapsed().as_secs() >= seconds {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(recorder)
}

/// Each pass uses the next member. The operations are keys, and the latencies are those of pages.
async fn pages(
    clients: &[Client],
    seconds: u64,
    keys: u32,
    limit: u32,
) -> Result<Recorder, AnyError> {
    let mut recorder = Recorder::start()?;
    for mut client in clients.iter().cloned().cycle() {
        let (mut from, mut revision, mut found) = (Some(Bytes::from(KEY_RANGE.start)), 0, 0);
        while let Some(key) = from {
            let sent = Instant::now();
            let page = client.page(key..KEY_RANGE.end.into(), limit, revision).await?;
            recorder.record(page.keys, sent.elapsed())?;
            (from, revision, found) = (page.next, page.revision, found + page.keys);
        }
        if found != keys as usize {
            return Err(format!("the pages have {found} keys instead of {keys}").into());
        }
        if recorder.began.elapsed().as_secs() >= seconds {
            break;
        }
    }
    Ok(recorder)
}

/// Each request uses the next member.
async fn count(
    clients: &[Client],
    seconds: u64,
    keys: u32,
    limit: u32,
) -> Result<Recorder, AnyError> {
    let mut recorder = Recorder::start()?;
    for mut client in clients.iter().cloned().cycle() {
        let sent = Instant::now();
        let page = client.page(KEY_RANGE.start.into()..KEY_RANGE.end.into(), limit, 0).await?;
        recorder.record(1, sent.elapsed())?;
        if (page.count, page.keys) != (keys, limit as usize) {
            return Err(format!("it returned {} of {} keys", page.keys, page.count).into());
        }
        if recorder.began.elapsed().as_secs() >= seconds {
            break;
        }
    }
    Ok(recorder)
}

/// Each request uses the next member.
async fn past(
    clients: &[Client],
    seconds: u64,
    keys: u32,
    behind: u32,
) -> Result<Recorder, AnyError> {
    let all = || KEY_RANGE.start.into()..KEY_RANGE.end.into();
    let newest = clients[0].clone().page(all(), 1, 0).await?.revision;
    let revision = newest - i64::from(behind);
    let mut recorder = Recorder::start()?;
    for mut client in clients.iter().cloned().cycle() {
        let sent = Instant::now();
        let page = client.page(all(), keys, revision).await?;
        recorder.record(1, sent.elapsed())?;
        if page.keys != keys as usize {
            return Err(format!("it returned {} of {keys} keys", page.keys).into());
        }
        if recorder.began.elapsed().as_secs() >= seconds {
            break;
        }
    }
    Ok(recorder)
}

async fn measure(args: &ScenarioArgs) -> Result<String, AnyError> {
    let (mut clients, seconds) = (Vec::new(), args.seconds);
    for endpoint in (0..CONNECTIONS).flat_map(|_| &args.endpoints) {
        clients.push(Client::connect(endpoint).await?);
    }
    let recorder = match args.scenario {
        Scenario::Watch { watchers, streams } => watch(&clients, seconds, watchers, streams).await,
        Scenario::Pages { keys, limit } => pages(&clients, seconds, keys, limit).await,
        Scenario::Count { keys, limit } => count(&clients, seconds, keys, limit).await,
        Scenario::Past { keys, behind } => past(&clients, seconds, keys, behind).await,
    };
    Ok(serde_json::to_string(&recorder?.figures()?)?)
}

/// Runs the scenario and prints one line of JSON.
pub(crate) fn run(args: &ScenarioArgs) -> Result<(), CompareError> {
    let report = super::local_runtime()?.block_on(measure(args));
    println!("{}", report.map_err(|e| CompareError::peer("etcd's API", "run a scenario", e))?);
    Ok(())
}
