//! One node with ten million keys: its memory, its restart after `kill -9`, and a member that joins under writes.

use crate::Options;
use crate::cluster::load::{Figures, Load, Way};
use crate::cluster::{Cluster, Side, VALUE_BYTES};
use crate::error::CompareError;
use crate::report::{Report, rounded};
use crate::usage::Footprint;
use rustix::process::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};

const KEYS: u32 = 10_000_000;
const APPLIED: &str = "holdfast_last_applied_index";
const JOIN_SECONDS_MAX: u64 = 900;

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let mut row = |what: &str, figure: f64| {
        report.add("huge", "measurement | result", format!("{what} | {}", rounded(figure)));
    };
    let scratch = options.scratch()?;
    let mut cluster =
        Cluster::start(Side::Holdfast, options.holdfast()?, options.port, scratch.path(), 1)?;
    cluster.fill_in_order(KEYS, VALUE_BYTES)?;
    eprintln!("  filled a node with {KEYS} keys");
    let mut peak = Footprint::largest(&cluster.pids())?;
    let (mut rate, mut failed, mut slowest) = (0.0, 0, (Duration::ZERO, 0.0));
    for _ in 0..options.rounds {
        let sample = cluster.measure(Way::Binary, Load { keys: KEYS, ..Load::writes(256, 10) })?;
        failed += sample.figures.errors;
        rate += sample.figures.ops_per_s / f64::from(options.rounds);
        peak = peak.max(sample.peak);
        let restart = crash(&mut cluster)?;
        eprintln!("  replayed {} entries, ready after {:.1?}", restart.1, restart.0);
        slowest = if restart.0 > slowest.0 { restart } else { slowest };
    }
    row(&with_failures("binary writes per second, 256 clients", failed), rate);
    row(
        "slowest restart after `kill -9`, until every write is readable, s",
        slowest.0.as_secs_f64(),
    );
    row("entries that it replayed", slowest.1);
    let (took, writes) = join(&mut cluster, &mut peak)?;
    row("time until a new member has caught up, s", took.as_secs_f64());
    row(&with_failures("writes per second meanwhile, 1 client", writes.errors), writes.ops_per_s);
    row("memory of either node during those loads, without mapped files, MiB", peak.anonymous_mib);
    row(
        "memory budget, MiB",
        cluster.metric(0, "holdfast_memory_budget_bytes")? / f64::from(1 << 20),
    );
    Ok(())
}

fn with_failures(what: &str, failed: u64) -> String {
    if failed == 0 { what.to_owned() } else { format!("{what} ({failed} failed)") }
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

/// Adds a learner under writes. Returns the time until it lags by less than a second, and the report of the writes.
fn join(cluster: &mut Cluster, peak: &mut Footprint) -> Result<(Duration, Figures), CompareError> {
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
    let (took, figures) = (began.elapsed(), writes.stop()?);
    cluster.retry(|it| match it.state(0)? == it.state(1)? {
        true => Ok(()),
        false => Err(CompareError::peer("Holdfast", "add a member", "the states differ")),
    })?;
    Ok((took, figures))
}
