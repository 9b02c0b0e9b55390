//! Runs a load generator against a cluster, and collects its figures and the members' resource usage.

use super::etcd_scenario::Scenario;
use super::{Cluster, DEFAULT_KEYS, MEMBERS, Op, Side};
use crate::error::CompareError;
use crate::process::{self, Process};
use crate::spread::Spread;
use crate::usage::{self, Footprint};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Writes in each request of [`Way::Batch`].
pub(crate) const BATCH: &str = "16";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a load generator may run beyond its planned duration.
const OVERRUN: Duration = Duration::from_secs(60);
/// How often a load at the leader is tried, if the leader changes during it.
const LEADER_ATTEMPTS: u32 = 3;

/// A system and the protocol over which it is loaded.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    Binary,
    Http,
    /// The load of [`Way::Http`] on servers that store nothing.
    Bare,
    /// HTTP with [`BATCH`] writes in each request.
    Batch,
    /// etcd's API over gRPC, which Holdfast also serves.
    Etcd,
}

impl Way {
    /// The cluster that it loads.
    pub(crate) fn cluster(self, clusters: &mut [Cluster]) -> &mut Cluster {
        let side = match self {
            Self::Binary | Self::Http | Self::Batch => Side::Holdfast,
            Self::Bare => Side::Bare,
            Self::Etcd => Side::Etcd,
        };
        let cluster = clusters.iter_mut().find(|cluster| cluster.side() == side);
        cluster.expect("a benchmark starts every cluster that it loads")
    }
}

/// The parameters of a load.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Load {
    pub(crate) op: Op,
    pub(crate) clients: u64,
    pub(crate) seconds: u64,
    pub(crate) keys: u32,
    /// The timeout of one request.
    pub(crate) timeout: Duration,
}

impl Load {
    /// Writes to the default number of keys.
    pub(crate) const fn writes(clients: u64, seconds: u64) -> Self {
        Self { op: Op::Put, clients, seconds, keys: DEFAULT_KEYS, timeout: Duration::from_secs(10) }
    }
}

/// The report of a load generator.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Figures {
    pub(crate) ops: u64,
    pub(crate) ops_per_s: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) longest_gap_ms: f64,
    pub(crate) errors: u64,
    /// Acknowledged operations in each complete second. Older builds of `holdfast bench` omit it.
    pub(crate) per_second: Option<Vec<u64>>,
    /// CPU time of the generator for one operation. `holdfast bench` omits it.
    pub(crate) client_cpu_us: Option<f64>,
}

/// The result of one load.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub(crate) figures: Figures,
    /// CPU time of the three members during the load.
    pub(crate) cpu: Duration,
    /// The peak of any member during the load.
    pub(crate) peak: Footprint,
}

/// Medians over the rounds of one load.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Measured {
    pub(crate) ops_per_s: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) longest_gap_ms: f64,
    /// CPU time of the three members for one operation.
    pub(crate) cpu_us: f64,
    /// Failed requests in all rounds together.
    pub(crate) errors: u64,
}

impl Measured {
    pub(crate) fn of(samples: &[Sample]) -> Self {
        let median = |of: fn(&Sample) -> f64| Spread::of(samples.iter().map(of).collect()).median;
        Self {
            ops_per_s: median(|it| it.figures.ops_per_s),
            p50_ms: median(|it| it.figures.p50_ms),
            p99_ms: median(|it| it.figures.p99_ms),
            longest_gap_ms: median(|it| it.figures.longest_gap_ms),
            cpu_us: median(|it| it.cpu.as_secs_f64() * 1e6 / it.figures.ops.max(1) as f64),
            errors: samples.iter().map(|it| it.figures.errors).sum(),
        }
    }
}

/// A running load generator.
pub(super) struct Generator {
    process: Process,
    report: PathBuf,
    deadline: Instant,
}

impl Generator {
    /// Waits for the report, and calls `sample` periodically until then.
    pub(super) fn finish(
        mut self,
        mut sample: impl FnMut() -> Result<(), CompareError>,
    ) -> Result<Figures, CompareError> {
        loop {
            sample()?;
            match self.process.exited()? {
                Some(status) if status.success() => break,
                Some(status) => return Err(self.process.error(&format!("ended with {status}"))),
                None if Instant::now() > self.deadline => {
                    return Err(self.process.error("did not finish its load"));
                }
                None => sleep(SAMPLE_INTERVAL),
            }
        }
        let text = fs::read_to_string(&self.report)
            .map_err(|e| CompareError::disk("read", &self.report, &e))?;
        serde_json::from_str(text.lines().last().unwrap_or_default())
            .map_err(|e| self.process.error(&format!("printed an invalid report: {e}")))
    }
}

impl Cluster {
    /// Runs a load on all members.
    pub(crate) fn measure(&mut self, way: Way, load: Load) -> Result<Sample, CompareError> {
        self.measure_at(way, load, 0..MEMBERS)
    }

    /// Runs a load on the leader only.
    pub(crate) fn measure_leader(&mut self, way: Way, load: Load) -> Result<Sample, CompareError> {
        let name = self.side().name();
        for _ in 0..LEADER_ATTEMPTS {
            let leader = self.leader()?;
            let sample = self.measure_at(way, load, [leader])?;
            if self.leader()? == leader {
                return Ok(sample);
            }
            eprintln!("warning: the leader of {name} changed during the load, which is discarded");
        }
        Err(CompareError::peer(name, "load the leader", "the leader changed in every attempt"))
    }

    fn measure_at(
        &mut self,
        way: Way,
        load: Load,
        members: impl IntoIterator<Item = u16>,
    ) -> Result<Sample, CompareError> {
        self.sample(|cluster| cluster.start_load(way, load, members))
    }

    /// Runs a scenario of etcd's API on all members.
    pub(crate) fn measure_scenario(
        &mut self,
        scenario: Scenario,
        seconds: u64,
    ) -> Result<Sample, CompareError> {
        let mut command = process::this_program();
        command.args(["etcd-scenario", "--seconds", &seconds.to_string()]);
        command.args((0..MEMBERS).map(|n| format!("--endpoint={}", self.url(n))));
        command.args(scenario.arguments());
        self.sample(|cluster| cluster.start_generator(command, seconds))
    }

    fn sample(
        &mut self,
        start: impl FnOnce(&Self) -> Result<Generator, CompareError>,
    ) -> Result<Sample, CompareError> {
        let pids = self.pids();
        let (before, mut peak) = (usage::cpu(&pids)?, Footprint::default());
        let figures = start(self)?.finish(|| {
            self.check_running()?;
            peak = peak.max(Footprint::largest(&pids)?);
            Ok(())
        })?;
        if figures.errors > 0 {
            eprintln!("warning: {} requests failed on {}", figures.errors, self.side().name());
        }
        Ok(Sample { figures, cpu: usage::cpu(&pids)?.saturating_sub(before), peak })
    }

    pub(super) fn start_load(
        &self,
        way: Way,
        load: Load,
        members: impl IntoIterator<Item = u16>,
    ) -> Result<Generator, CompareError> {
        let mut command = match way {
            Way::Etcd => process::this_program(),
            _ => process::command(&self.holdfast),
        };
        match way {
            Way::Http | Way::Bare => command.args(["bench", "--json"]),
            Way::Binary => command.args(["bench", "--json", "--protocol", "binary"]),
            Way::Batch => command.args(["bench", "--json", "--batch", BATCH]),
            Way::Etcd => command.arg("etcd-load"),
        };
        for n in members {
            command.args(["--endpoint", &self.url(n)]);
        }
        command.args(["--op", load.op.word(), "--clients", &load.clients.to_string()]);
        command.args(["--seconds", &load.seconds.to_string(), "--keys", &load.keys.to_string()]);
        command.args(["--timeout", &load.timeout.as_secs_f64().to_string()]);
        self.start_generator(command, load.seconds)
    }

    fn start_generator(
        &self,
        mut command: Command,
        seconds: u64,
    ) -> Result<Generator, CompareError> {
        let report = self.dir.join("load.json");
        let file = File::create(&report).map_err(|e| CompareError::disk("create", &report, &e))?;
        command.stdin(Stdio::null()).stdout(file);
        let process = Process::spawn(&mut command, self.dir.join("load.log"))?;
        let deadline = Instant::now() + Duration::from_secs(seconds) + OVERRUN;
        Ok(Generator { process, report, deadline })
    }
}
