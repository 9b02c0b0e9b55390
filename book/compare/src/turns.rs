//! Fresh clusters that take turns under the same load.
//!
//! A cluster is paused between its turns. Work that it has deferred therefore slows its own next turn, and no other.

use crate::Options;
use crate::cluster::load::{Sample, Way};
use crate::cluster::{Cluster, MEMBERS, Side};
use crate::error::CompareError;
use crate::report::{Pair, Report, median, rounded};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// What a row reports about the rounds of one load.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// Operations per second. It is the mean, because only some rounds include a checkpoint.
    Rate,
    P99,
    /// The members' CPU time for one operation, in microseconds.
    Cpu,
    /// The peak resident memory of any member, in MiB.
    Memory,
    /// The same without mapped files.
    Anonymous,
    /// The most disk space that a member had allocated after a turn, in MiB.
    Disk,
    /// The longest time without a response, in milliseconds.
    Gap,
    /// Seconds until the Kubernetes API server is ready.
    Ready,
    /// The CPU time of the load generator or of the Kubernetes API server for one operation, in microseconds.
    ClientCpu,
}

impl Metric {
    pub(crate) fn of(self, rounds: &[Sample]) -> f64 {
        let each = |of: fn(&Sample) -> f64| rounds.iter().map(of);
        match self {
            Self::Rate => each(|it| it.figures.ops_per_s).sum::<f64>() / rounds.len() as f64,
            Self::P99 => median(each(|it| it.figures.p99_ms)),
            Self::Cpu => {
                each(|it| it.cpu.as_secs_f64() * 1e6).sum::<f64>()
                    / each(|it| it.figures.ops as f64).sum::<f64>()
            }
            Self::Memory => each(|it| it.peak.resident_mib).fold(0.0, f64::max),
            Self::Anonymous => each(|it| it.peak.anonymous_mib).fold(0.0, f64::max),
            Self::Disk => each(|it| it.disk_mib).fold(0.0, f64::max),
            Self::Gap => median(each(|it| it.figures.longest_gap_ms)),
            Self::Ready => median(each(|it| it.figures.ready_s.unwrap_or(f64::NAN))),
            Self::ClientCpu => median(each(|it| it.figures.client_cpu_us.unwrap_or(f64::NAN))),
        }
    }
}

/// The rounds of one load, for each system and protocol.
pub(crate) struct Results(Vec<(Side, Way, Vec<Sample>)>);

impl Results {
    fn rounds(&self, side: Side, way: Way) -> Option<&[Sample]> {
        let way = if side == Side::Etcd { Way::Etcd } else { way };
        self.0.iter().find(|it| (it.0, it.1) == (side, way)).map(|it| &it.2[..])
    }

    /// A remark for each of the two systems that failed any request.
    fn failures(&self, other: Side, way: Way) -> String {
        let remark = |side: Side| {
            let failed: u64 = self.rounds(side, way)?.iter().map(|it| it.figures.errors).sum();
            (failed > 0).then(|| format!(" ({} failed {failed} requests)", side.name()))
        };
        [Side::Holdfast, other].into_iter().filter_map(remark).collect()
    }

    fn pair(&self, other: Side, way: Way, metric: Metric) -> Option<Pair> {
        let figure = |side| self.rounds(side, way).map(|rounds| metric.of(rounds));
        let (ours, theirs) = (figure(Side::Holdfast)?, figure(other)?);
        Some(Pair { ours, theirs, more_is_better: metric == Metric::Rate })
    }

    /// Adds a row to each of these tables, and one to the comparison with the baseline if there is one.
    pub(crate) fn report(
        &self,
        report: &mut Report,
        tables: &[&'static str],
        (way, metric): (Way, Metric),
        what: &str,
    ) {
        let pair = self.pair(Side::Etcd, way, metric).expect("etcd takes part in every load");
        let label = |other| match metric {
            Metric::Rate => format!("{what}{}", self.failures(other, way)),
            _ => what.to_owned(),
        };
        let cpu = |other| self.pair(other, way, Metric::Cpu).filter(|_| metric == Metric::Rate);
        let header = format!("measurement | Holdfast | {} | ratio", report.etcd);
        let row = format!("{} | {}", label(Side::Etcd), pair.cells(cpu(Side::Etcd), rounded));
        tables.iter().for_each(|table| report.add(table, &header, row.clone()));
        if let Some(pair) = self.pair(Side::Baseline, way, metric) {
            report.baseline(tables[0], &label(Side::Baseline), pair, cpu(Side::Baseline));
        }
    }
}

pub(crate) struct Turns {
    pub(crate) rounds: u32,
    /// Declared before the directory, so that the members end before their files are removed.
    pub(crate) clusters: Vec<Cluster>,
    _scratch: TempDir,
}

impl Turns {
    /// Starts etcd, and the clusters of Holdfast that these ways need. Each is filled with `keys` keys.
    pub(crate) fn start(
        options: &Options,
        ways: &[Way],
        (keys, value_bytes): (u32, usize),
    ) -> Result<Self, CompareError> {
        let binaries = [
            (Side::Holdfast, Some(options.holdfast()?)),
            (Side::Baseline, options.baseline.as_deref()),
        ];
        let mut kinds = Vec::new();
        for has_history in [false, true] {
            if ways.iter().any(|way| (*way == Way::Etcd) == has_history) {
                kinds.extend(binaries.iter().filter_map(|it| Some((it.0, it.1?, has_history))));
            }
        }
        kinds.push((Side::Etcd, "etcd".as_ref(), true));
        let (scratch, mut clusters) = (options.scratch()?, Vec::new());
        for ((side, program, has_history), port) in
            kinds.into_iter().zip((options.port..).step_by(10))
        {
            let mut cluster = Cluster::start(side, program, port, scratch.path(), MEMBERS)?;
            if has_history {
                cluster.enable_history()?;
            }
            let began = Instant::now();
            cluster.fill(keys, value_bytes)?;
            cluster.settle()?;
            eprintln!("  filled {} with {keys} keys in {:.0?}", side.name(), began.elapsed());
            cluster.pause()?;
            clusters.push(cluster);
        }
        Ok(Self { rounds: options.rounds, clusters, _scratch: scratch })
    }

    /// Runs `measure` by turns: on Holdfast in each of these ways, and on etcd.
    pub(crate) fn run(
        &mut self,
        ways: &[Way],
        measure: impl Fn(&mut Cluster, Way) -> Result<Sample, CompareError>,
    ) -> Result<Results, CompareError> {
        let mut entrants = Vec::new();
        for (at, cluster) in self.clusters.iter().enumerate() {
            let ways = if cluster.side() == Side::Etcd { &[Way::Etcd] } else { ways };
            let served = ways.iter().filter(|way| (**way == Way::Etcd) == cluster.has_history());
            entrants.extend(served.map(|way| (at, *way, Vec::new())));
        }
        for round in 0..self.rounds {
            // No system always follows the same one, and a steady drift of the machine's speed cancels out.
            entrants.reverse();
            for (at, way, samples) in &mut entrants {
                let cluster = &mut self.clusters[*at];
                cluster.resume()?;
                if round == 0 {
                    // The previous load may have left a checkpoint.
                    cluster.settle()?;
                }
                let sample = measure(cluster, *way)?;
                cluster.pause()?;
                log(cluster.side(), *way, &sample);
                samples.push(sample);
            }
        }
        let side = |(at, way, samples): (usize, _, _)| (self.clusters[at].side(), way, samples);
        Ok(Results(entrants.into_iter().map(side).collect()))
    }
}

fn log(side: Side, way: Way, Sample { figures, cpu, peak, .. }: &Sample) {
    let cpu = cpu.div_duration_f64(Duration::from_micros(figures.ops.max(1)));
    eprintln!(
        "  {} {way:?}: {:.0} per second, p99 {:.1} ms, gap {:.0} ms, {cpu:.1} us, {:.0} MiB ({:.0} anonymous)",
        side.name(),
        figures.ops_per_s,
        figures.p99_ms,
        figures.longest_gap_ms,
        peak.resident_mib,
        peak.anonymous_mib,
    );
}
