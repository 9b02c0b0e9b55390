//! One node with ten million keys: its memory, its restart after `kill -9`, and a member that joins under writes.

use crate::Options;
use crate::cluster::load::{Figures, Load, Way};
use crate::cluster::{Cluster, Side, VALUE_BYTES};
use crate::error::CompareError;
use crate::report::{Pair, Report, rounded};
use crate::turns::Metric;
use crate::usage::{self, Footprint};
use rustix::process::Signal;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

const KEYS: u32 = 10_000_000;
const APPLIED: &str = "holdfast_last_applied_index";
const JOIN_SECONDS_MAX: u64 = 900;

/// A measurement and its figure. A rate also has the CPU time of one request, and the number of those that failed.
type Row = (&'static str, f64, Option<(f64, u64)>);

/// The baseline runs afterwards instead of by turns, which would double the disk space.
pub(crate) fn run(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let rows = measure(options, Side::Holdfast, options.holdfast()?)?;
    for &(what, figure, rate) in &rows {
        let cpu = rate.map(|it| format!(" ({} us CPU)", rounded(it.0))).unwrap_or_default();
        let row = format!("{what}{} | {}{cpu}", failures(Side::Holdfast, rate), rounded(figure));
        report.add("huge", "measurement | result", row);
    }
    let Some(baseline) = &options.baseline else { return Ok(()) };
    let others = measure(options, Side::Baseline, baseline)?;
    for ((what, ours, rate), (_, theirs, other)) in rows.into_iter().zip(others) {
        let cpu =
            rate.zip(other).map(|(a, b)| Pair { ours: a.0, theirs: b.0, more_is_better: false });
        let what =
            [what, &failures(Side::Holdfast, rate), &failures(Side::Baseline, other)].concat();
        report.baseline("huge", &what, Pair { ours, theirs, more_is_better: rate.is_some() }, cpu);
    }
    Ok(())
}

fn measure(options: &Options, side: Side, program: &Path) -> Result<Vec<Row>, CompareError> {
    let scratch = options.scratch()?;
    let mut cluster = Cluster::start(side, program, options.port, scratch.path(), 1)?;
    cluster.fill_in_order(KEYS, VALUE_BYTES)?;
    eprintln!("  filled a node with {KEYS} keys");
    let mut peak = Footprint::largest(&cluster.pids())?;
    let (mut samples, mut failed, mut slowest) = (Vec::new(), 0, (Duration::ZERO, 0.0));
    for _ in 0..options.rounds {
        let sample = cluster.measure(Way::Binary, Load { keys: KEYS, ..Load::writes(256, 10) })?;
        failed += sample.figures.errors;
        peak = peak.max(sample.peak);
        samples.push(sample);
        let restart = crash(&mut cluster)?;
        eprintln!("  replayed {} entries, ready after {:.1?}", restart.1, restart.0);
        slowest = if restart.0 > slowest.0 { restart } else { slowest };
    }
    let (took, writes, join_cpu) = join(&mut cluster, &mut peak)?;
    let [rate, cpu, disk] = [Metric::Rate, Metric::Cpu, Metric::Disk].map(|it| it.of(&samples));
    let budget = cluster.metric(0, "holdfast_memory_budget_bytes")? / f64::from(1 << 20);
    let (restart, memory) = (slowest.0.as_secs_f64(), peak.anonymous_mib);
    let meanwhile = Some((join_cpu, writes.errors));
    Ok(vec![
        ("binary writes per second, 256 clients", rate, Some((cpu, failed))),
        ("disk space after them, MiB", disk, None),
        ("slowest restart after `kill -9`, until every write is readable, s", restart, None),
        ("entries that it replayed", slowest.1, None),
        ("time until a new member has caught up, s", took, None),
        ("writes per second meanwhile, 1 client", writes.ops_per_s, meanwhile),
        ("memory of either node during those loads, without mapped files, MiB", memory, None),
        ("memory budget, MiB", budget, None),
    ])
}

fn failures(side: Side, rate: Option<(f64, u64)>) -> String {
    let remark = |(_, failed)| format!(" ({} failed {failed} requests)", side.name());
    rate.filter(|it| it.1 > 0).map(remark).unwrap_or_default()
}

/// Kills and restarts the first node. Returns how long it took to recover, and the number of entries that it replayed.
fn crash(cluster: &mut Cluster) -> Result<(Duration, f64), CompareError> {
    let applied = cluster.metric(0, APPLIED)?;
    let replayed = applied - cluster.metric(0, "holdfast_checkpoint_index")?;
    let began = Instant::now();
    cluster.signal(0, Signal::KILL)?;
    cluster.restart(0)?;
    cluster.retry(|it| match it.get(0, "/readyz").and_then(|_| it.metric(0, APPLIED))? {
        now if now >= applied => Ok(()),
        now => {
            Err(CompareError::peer("Holdfast", "restart", format!("{now} of {applied} applied")))
        }
    })?;
    Ok((began.elapsed(), replayed))
}

/// Adds a learner under writes. Returns the seconds until it lags by less than one, the report of the writes, and both
/// nodes' CPU time for each write in microseconds, which includes the transfer.
fn join(cluster: &mut Cluster, peak: &mut Footprint) -> Result<(f64, Figures, f64), CompareError> {
    let before = usage::cpu(&cluster.pids())?;
    let load = Load { keys: KEYS, ..Load::writes(1, JOIN_SECONDS_MAX) };
    let (writes, began) = (cluster.start_load(Way::Binary, load, [0])?, Instant::now());
    let mut joining = cluster.add_learner(JOIN_SECONDS_MAX)?;
    loop {
        let goal = cluster.metric(0, APPLIED)?;
        sleep(Duration::from_secs(1));
        *peak = peak.max(Footprint::largest(&cluster.pids())?);
        if let Some(status) = joining.exited()?.filter(|status| !status.success()) {
            return Err(joining.error(&format!("ended with {status}")));
        }
        // A node that has not joined yet lacks the metric.
        if cluster.metric(1, APPLIED).is_ok_and(|applied| applied >= goal) {
            break;
        }
        if began.elapsed().as_secs() > JOIN_SECONDS_MAX {
            return Err(CompareError::peer("Holdfast", "add a member", "it did not catch up"));
        }
    }
    let (took, figures) = (began.elapsed().as_secs_f64(), writes.stop()?);
    let cpu = (usage::cpu(&cluster.pids())? - before).as_secs_f64() * 1e6 / figures.ops as f64;
    cluster.retry(|it| match it.state(0)? == it.state(1)? {
        true => Ok(()),
        false => Err(CompareError::peer("Holdfast", "add a member", "the states differ")),
    })?;
    Ok((took, figures, cpu))
}
