//! Collects the samples of an experiment, and writes them as percentiles and as CSV.

use super::{Experiment, Trial};
use holdfast_consensus::Micros;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the memory of an experiment.
const SAMPLES_MAX: usize = 5_000_000;

macro_rules! metrics {
    ($($variant:ident $name:literal $axis:literal,)*) => {
        #[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
        pub(super) enum Metric { $(#[serde(rename = $name)] $variant,)* }

        impl Metric {
            /// Its name in files, and the label of its axis.
            pub(super) const fn names(self) -> (&'static str, &'static str) {
                match self { $(Self::$variant => ($name, $axis),)* }
            }
        }
    };
}

metrics! {
    Failover "failover_ms" "time without a leader, ms",
    Stale "stale_ms" "time for which the restarted replica is stale, ms",
    Replayed "replayed" "entries that it had applied, but lacks at startup",
    Latency "latency_ms" "latency, ms",
    ReadLatency "read_ms" "latency of reads, ms",
    WriteLatency "write_ms" "latency of writes, ms",
    Throughput "throughput" "requests per second",
    Unavailable "unavailable_ms" "longest wait for any success, ms",
    Retries "retries" "failed attempts",
    Elections "elections" "terms begun",
    Messages "messages" "messages between members",
    Bytes "bytes" "bytes between members",
}

/// The measurements of one trial.
#[derive(Default)]
pub(super) struct Samples(pub(super) Vec<(Metric, f64)>);

impl Samples {
    /// Records a duration. One that did not end is infinite, so that it still counts in the percentiles.
    pub(super) fn time(&mut self, metric: Metric, time: Option<Micros>) {
        self.0.push((metric, time.map_or(f64::INFINITY, |it| it as f64 / 1000.0)));
    }

    pub(super) fn count(&mut self, metric: Metric, count: u64) {
        self.0.push((metric, count as f64));
    }
}

/// The samples of a metric in one case, each with its trial, in ascending order.
pub(super) struct Distribution(Vec<(f64, u64)>);

impl Distribution {
    /// The nearest-rank quantile.
    pub(super) fn quantile(&self, per_mille: usize) -> f64 {
        self.0[(self.0.len() * per_mille).div_ceil(1000).max(1) - 1].0
    }
}

/// A number with at least three significant digits.
pub(super) fn figure(value: f64) -> String {
    let decimals =
        [100.0, 10.0, 1.0].iter().filter(|it| value < **it && value.fract() != 0.0).count();
    format!("{value:.decimals$}")
}

/// The samples of the trials so far.
pub struct Results<'a> {
    pub(super) experiment: &'a Experiment,
    samples: BTreeMap<(Metric, usize), Vec<(f64, u64)>>,
    count: usize,
}

impl<'a> Results<'a> {
    /// No trial has run yet.
    #[must_use]
    pub const fn new(experiment: &'a Experiment) -> Self {
        Self { experiment, samples: BTreeMap::new(), count: 0 }
    }

    /// Adds a trial of the case at this position. Fails if there are too many samples.
    pub fn add(&mut self, case: usize, number: u64, trial: &Trial) -> Result<(), String> {
        self.count += trial.samples.0.len();
        if self.count > SAMPLES_MAX {
            return Err(format!(
                "the experiment exceeds {SAMPLES_MAX} samples; use fewer trials or requests"
            ));
        }
        for (metric, value) in &trial.samples.0 {
            self.samples.entry((*metric, case)).or_default().push((*value, number));
        }
        Ok(())
    }

    pub(super) fn metrics(&self) -> BTreeSet<Metric> {
        self.samples.keys().map(|it| it.0).collect()
    }

    /// The distribution of a metric in each case that has it.
    pub(super) fn distributions(&self, metric: Metric) -> Vec<(usize, Distribution)> {
        let cases = self.samples.range((metric, 0)..(metric, usize::MAX));
        Vec::from_iter(cases.map(|((_, case), samples)| {
            let mut sorted = samples.clone();
            sorted.sort_by(|a, b| a.0.total_cmp(&b.0));
            (*case, Distribution(sorted))
        }))
    }

    /// A table of percentiles for each metric, with the plotted ones last.
    #[must_use]
    pub fn percentiles(&self) -> String {
        let labels = Vec::from_iter(
            self.experiment
                .cases
                .iter()
                .zip(1..)
                .map(|(it, number)| format!("{number:>3} {}", it.label())),
        );
        let width = labels.iter().map(|it| it.chars().count()).fold(14, usize::max);
        let row = |first: &str, cells: &[String]| {
            format!(
                "{first:width$}{}\n",
                String::from_iter(cells.iter().map(|it| format!(" {it:>8}")))
            )
        };
        let (mut text, mut metrics) = (String::new(), Vec::from_iter(self.metrics()));
        metrics.sort_by_key(|it| self.plotted().contains(it));
        for metric in metrics {
            let header = ["samples", "mean", "min", "p50", "p90", "p99", "max", "max in"];
            text += &row(metric.names().0, &header.map(str::to_owned));
            for (case, all) in self.distributions(metric) {
                let (count, sum) = (all.0.len(), all.0.iter().map(|it| it.0).sum::<f64>());
                let mut cells = vec![count.to_string(), figure(sum / count as f64)];
                cells.extend([0, 500, 900, 990, 1000].map(|it| figure(all.quantile(it))));
                cells.push(format!("{}:{}", case + 1, all.0[count - 1].1));
                text += &row(&labels[case], &cells);
            }
            text.push('\n');
        }
        for (case, elections) in self.distributions(Metric::Elections) {
            if elections.quantile(1000) > 0.0
                && !self.samples.contains_key(&(Metric::Failover, case))
            {
                text += &format!(
                    "warning: case {} had elections without a fault of its leader, so another member may have led; raise timers.election_ms\n",
                    case + 1
                );
            }
        }
        text
    }

    /// One row for each sample, and one column for each swept setting.
    #[must_use]
    pub fn csv(&self) -> String {
        let cases = &self.experiment.cases;
        let keys =
            BTreeSet::from_iter(cases.iter().flat_map(|it| &it.swept).map(|it| it.0.as_str()));
        let cell = |text: &str| match text.contains([',', '"', '\n', '\r']) {
            true => format!("\"{}\",", text.replace('"', "\"\"")),
            false => format!("{text},"),
        };
        let mut text = format!(
            "case,label,{}trial,metric,value\n",
            String::from_iter(keys.iter().copied().map(cell))
        );
        for ((metric, at), samples) in &self.samples {
            let swept =
                |key: &&str| cases[*at].swept.iter().find(|it| it.0 == *key).map_or("", |it| &it.1);
            let case = format!(
                "{},{}{}",
                at + 1,
                cell(&cases[*at].label()),
                String::from_iter(keys.iter().map(swept).map(cell))
            );
            text.extend(
                samples
                    .iter()
                    .map(|(value, trial)| format!("{case}{trial},{},{value}\n", metric.names().0)),
            );
        }
        text
    }
}
