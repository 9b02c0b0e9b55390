//! Runs a load generator against a cluster, and collects its figures and the members' resource usage.

use super::etcd_scenario::Scenario;
use super::{Cluster, DEFAULT_KEYS, Op};
use crate::error::CompareError;
use crate::process::{self, Process};
use crate::usage::{self, Footprint};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a load generator may run beyond its planned duration.
const OVERRUN: Duration = Duration::from_secs(60);
/// A saturated disk can cause an election or a lagging member, which fails requests. The tables report such failures, but
/// a load with fewer successes for each of them is no measurement.
const OPS_PER_ERROR_MIN: u64 = 100;
/// How long the Kubernetes API server may take to create and list its objects.
const KUBE_SECONDS: u64 = 600;

/// The protocol of a load.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Binary,
    Http,
    /// etcd's API over gRPC, which Holdfast also serves.
    Etcd,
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
    pub(crate) p99_ms: f64,
    pub(crate) longest_gap_ms: f64,
    pub(crate) errors: u64,
    /// Seconds until a restarted Kubernetes API server is ready.
    pub(crate) ready_s: Option<f64>,
    /// CPU time of the generator for one operation. It is measured from outside for `holdfast bench`.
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
    /// The disk space of the largest member after the load.
    pub(crate) disk_mib: f64,
}

/// A running load generator.
pub(crate) struct Generator {
    process: Process,
    report: PathBuf,
    deadline: Instant,
}

impl Generator {
    /// Ends a load of `holdfast bench` early, and returns its report.
    pub(crate) fn stop(mut self) -> Result<Figures, CompareError> {
        self.process.signal(Signal::TERM)?;
        self.finish(|| Ok(()))
    }

    /// Waits for the report, and calls `sample` periodically until then.
    pub(super) fn finish(
        &mut self,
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
    /// Runs a load on all members. A single client uses the leader.
    pub(crate) fn measure(&mut self, way: Way, load: Load) -> Result<Sample, CompareError> {
        let (leader, size) = (if load.clients == 1 { self.leader()? } else { 0 }, self.size());
        self.sample(|cluster| cluster.start_load(way, load, (leader..size).chain(0..leader)))
    }

    /// Creates objects of this size through a Kubernetes API server, and restarts it.
    pub(crate) fn measure_kube(
        &mut self,
        (objects, bytes): (u32, usize),
    ) -> Result<Sample, CompareError> {
        let urls: Vec<_> = (0..self.size()).map(|n| self.url(n)).collect();
        let mut command = process::command(&crate::in_checkout("book/compare/kube.sh"));
        command.args([urls.join(","), objects.to_string(), bytes.to_string()]);
        command.env("PORT", self.first_port.to_string());
        self.sample(|cluster| cluster.start_generator(command, KUBE_SECONDS))
    }

    /// Runs a scenario of etcd's API on all members.
    pub(crate) fn measure_scenario(
        &mut self,
        scenario: Scenario,
        seconds: u64,
    ) -> Result<Sample, CompareError> {
        let mut command = process::this_program();
        command.args(["etcd-scenario", "--seconds", &seconds.to_string()]);
        command.args((0..self.size()).map(|n| format!("--endpoint={}", self.url(n))));
        command.args(scenario.arguments());
        self.sample(|cluster| cluster.start_generator(command, seconds))
    }

    fn sample(
        &mut self,
        start: impl FnOnce(&Self) -> Result<Generator, CompareError>,
    ) -> Result<Sample, CompareError> {
        let pids = self.pids();
        let (before, mut peak) = (usage::cpu(&pids)?, Footprint::default());
        let children_before = usage::ended_children_cpu()?;
        let mut generator = start(self)?;
        let mut figures = generator.finish(|| {
            self.check_running()?;
            peak = peak.max(Footprint::largest(&pids)?);
            Ok(())
        })?;
        let client_cpu = usage::ended_children_cpu()?.saturating_sub(children_before);
        figures
            .client_cpu_us
            .get_or_insert(client_cpu.as_secs_f64() * 1e6 / figures.ops.max(1) as f64);
        if figures.errors > 0 {
            let why =
                format!("{} of {} requests failed", figures.errors, figures.ops + figures.errors);
            let error = generator.process.error(&why);
            self.members.iter().for_each(|member| eprintln!("warning: {}", member.error(&why)));
            if figures.errors * OPS_PER_ERROR_MIN > figures.ops {
                return Err(error);
            }
            eprintln!("warning: {error}");
        }
        let cpu = usage::cpu(&pids)?.saturating_sub(before);
        // `du` fails if a member removes a file meanwhile.
        Ok(Sample { figures, cpu, peak, disk_mib: self.retry(Self::disk_mib)? })
    }

    fn disk_mib(&self) -> Result<f64, CompareError> {
        let dirs = (0..self.size()).map(|n| self.dir.join(format!("m{n}")));
        let text = process::output(Command::new("du").args(["-sm", "--"]).args(dirs), "run du")?;
        let sizes = text.lines().filter_map(|line| line.split('\t').next()?.parse().ok());
        sizes.reduce(f64::max).ok_or_else(|| CompareError::peer("harness", "parse du", &text))
    }

    pub(crate) fn start_load(
        &self,
        way: Way,
        load: Load,
        members: impl IntoIterator<Item = u16>,
    ) -> Result<Generator, CompareError> {
        let mut command = match way {
            Way::Etcd => process::this_program(),
            _ => process::command(&self.program),
        };
        match way {
            Way::Http => command.args(["bench", "--json"]),
            Way::Binary => command.args(["bench", "--json", "--protocol", "binary"]),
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
