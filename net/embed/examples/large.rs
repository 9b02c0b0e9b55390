//! Measures how long commands wait, and how much memory one member needs, with 100 MB of state and steady writes.

use holdfast::{App, Builder, Context};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

const USAGE: &str = "use: large SECONDS [cheap-clone]";
const SHARDS: usize = 1000;
const CLIENTS: usize = 64;
/// A command that takes longer than this counts as paused.
const PAUSE: Duration = Duration::from_millis(50);

/// A million rows. The shards are copied on write, so a clone is cheap; `CLONES` says whether Holdfast may use that.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Rows<const CLONES: bool>(BTreeMap<usize, Shard>);

#[derive(Clone)]
struct Shard(Arc<BTreeMap<u32, (u64, String)>>);

impl Serialize for Shard {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Shard {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(|rows| Self(Arc::new(rows)))
    }
}

impl<const CLONES: bool> App for Rows<CLONES> {
    /// Changes one row of this shard, which is filled first if it is new.
    type Command = usize;
    type Reply = ();

    fn apply(&mut self, shard: usize, _: &Context) {
        let fill = || Shard(Arc::new((0..1000).map(|n| (n, (0, format!("{n:096}")))).collect()));
        Arc::make_mut(&mut self.0.entry(shard).or_insert_with(fill).0).entry(0).or_default().0 += 1;
    }

    fn cheap_clone(&self) -> Option<Self> {
        CLONES.then(|| self.clone())
    }
}

/// A field of the process status, in MiB.
fn memory(field: &str) -> Result<f64, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
    Ok(value.ok_or("the process status lacks a field")?.parse::<f64>()? / 1024.0)
}

async fn measure<const CLONES: bool>(length: Duration) -> Result<(), Box<dyn Error>> {
    let (directory, peers) =
        (tempfile::tempdir()?, tokio::net::TcpListener::bind("127.0.0.1:0").await?);
    let builder =
        Builder::new("n1", directory.path()).initial_members([("n1", peers.local_addr()?)]);
    let host = builder.bootstrap(true).start::<Rows<CLONES>>(peers).await?;
    host.ready().await?;
    let empty = memory("VmRSS:")?;
    for shard in 0..SHARDS {
        host.execute(&shard).await?;
    }
    let (own, started) = (memory("VmRSS:")? - empty, Instant::now());
    let client = |shard: usize| {
        let host = host.clone();
        tokio::spawn(async move {
            let (mut count, mut paused, mut longest) = (0_u32, Duration::ZERO, Duration::ZERO);
            while started.elapsed() < length {
                let sent = Instant::now();
                host.execute(&shard).await?;
                let took = sent.elapsed();
                (count, longest) = (count + 1, longest.max(took));
                paused += if took > PAUSE { took } else { Duration::ZERO };
            }
            Ok::<_, holdfast::Error>((count, paused, longest))
        })
    };
    let (mut count, mut paused, mut longest) = (0, Duration::ZERO, Duration::ZERO);
    for client in (0..CLIENTS).map(client).collect::<Vec<_>>() {
        let one = client.await??;
        (count, paused, longest) = (count + one.0, paused.max(one.1), longest.max(one.2));
    }
    let (peak, seconds) = (memory("VmHWM:")? - empty, length.as_secs_f64());
    println!("{:.0} writes per second", f64::from(count) / seconds);
    println!(
        "paused {:.2} % of the time; longest wait {longest:.0?}",
        100.0 * paused.as_secs_f64() / seconds
    );
    println!("state {own:.0} MiB, peak {peak:.0} MiB, ratio {:.2}", peak / own);
    host.stop().await?;
    println!("checkpoint {} bytes", directory.path().join("store/checkpoint").metadata()?.len());
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let seconds =
        arguments.next().and_then(|it| it.parse().ok()).filter(|it| *it > 0).ok_or(USAGE)?;
    match arguments.next().as_deref() {
        None => measure::<false>(Duration::from_secs(seconds)).await,
        Some("cheap-clone") => measure::<true>(Duration::from_secs(seconds)).await,
        Some(_) => Err(USAGE.into()),
    }
}
