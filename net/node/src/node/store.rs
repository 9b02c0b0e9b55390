//! Connects a metastore to the node's threads, log and counters.

use super::{RealLog, RealStore};
use holdfast_consensus::Index;
use holdfast_consensus::fault::{Problem, StopReason, StoreFault};
use holdfast_consensus::replica::SnapshotPolicy;
use holdfast_consensus::traits::LogStore;
use holdfast_env::{self as env, Lane};
use holdfast_fsm::Plan;
use holdfast_fsm::{Compaction, Notice, Writeback, contradicted};
use holdfast_host::clock;
use holdfast_host::internal::{FrontEnd, LogLimiter};
use holdfast_host::metrics::Metrics;
use holdfast_log::RealDisk;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A checkpoint that is not urgent pauses this many times as long as each step took, but at most for `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Spreads a checkpoint over time, so that it does not take the disk and the processor from the log in one burst.
fn write_paced(due: &Writeback) {
    let mut started = clock::instant();
    while due.step() {
        if env::has_threads() && !due.is_urgent() {
            std::thread::sleep((PAUSE_FACTOR * clock::since(started)).min(PAUSE_MAX));
        }
        started = clock::instant();
    }
}

/// Moves the checkpoints of a store to a thread, which ends with the store, and reports its events.
pub(crate) fn prepare_store(
    store: &mut RealStore,
    group: u64,
    metrics: &Arc<Metrics>,
    policy: SnapshotPolicy,
) -> io::Result<()> {
    if !policy.fixed_snapshot_entries {
        store.allow_snapshots_on_demand();
    }
    let (lane, meter) = (Lane::dedicated("holdfast-store", 1)?, Arc::clone(metrics));
    store.write_behind(move |due: Writeback| {
        let meter = Arc::clone(&meter);
        let write = move || {
            let started = clock::now();
            write_paced(&due);
            meter.job("writeback", clock::now().saturating_sub(started));
        };
        lane.run("writeback", write, drop);
    });
    store.report_compactions(|outcome| match outcome {
        Compaction::Done { before, after } => {
            tracing::info!("compacted a store file from {before} to {after} bytes");
        }
        Compaction::Failed(fault) => {
            tracing::warn!("failed to compact a store file, will retry: {fault}")
        }
        other => tracing::info!("compaction of a store file: {other:?}"),
    });
    store.observe(notices(group, metrics));
    if let Some(simulation) = env::simulation() {
        store.limit_chunks(simulation.snapshot_chunk_bytes());
    }
    Ok(())
}

/// The observer for the store of a group.
fn notices(group: u64, metrics: &Arc<Metrics>) -> impl Fn(Index, Notice) + Send + Sync + use<> {
    let (metrics, log_limiter) = (Arc::clone(metrics), LogLimiter::default());
    move |at, notice| match notice {
        Notice::Duplicate => {
            metrics.duplicates.fetch_add(1, Ordering::Relaxed);
        }
        Notice::Undecodable => {
            metrics.undecodable.fetch_add(1, Ordering::Relaxed);
            if log_limiter.is_due("undecodable", "") {
                tracing::error!(
                    group,
                    index = at.0,
                    "entry {at} cannot be decoded and has no effect on any member; `holdfast log dump` shows it"
                );
            }
        }
        Notice::Rebuilding => metrics.found_corrupt("the store"),
        other => tracing::debug!(group, index = at.0, "{other:?}"),
    }
}

/// Logs how the store starts.
pub(crate) fn report_plan(plan: &Plan) {
    let text = plan_text(plan);
    match plan {
        Plan::Fresh | Plan::Replay { .. } | Plan::Install { .. } => tracing::info!("{text}"),
        Plan::Look { .. } | Plan::SetAside { .. } | Plan::Keep { .. } | Plan::Refuse(_) => {
            tracing::error!("{text}")
        }
    }
}

/// Raises the alarm if a start has found the store or a snapshot corrupt.
pub(crate) fn report_corruption(plan: &Plan, log: &RealLog, metrics: &Metrics) {
    if matches!(plan, Plan::SetAside { .. } | Plan::Keep { fault: StoreFault::Untrusted(_) }) {
        metrics.found_corrupt("the store");
    }
    let skipped = log.snapshots().skipped();
    let skipped = skipped.inspect_err(|why| tracing::warn!("cannot list the snapshots: {why}"));
    for name in skipped.unwrap_or_default() {
        tracing::error!("the snapshot {name} is corrupt, and is not used");
        metrics.found_corrupt("a snapshot");
    }
}

/// Describes what a start does with the store.
pub fn plan_text(plan: &Plan) -> String {
    match plan {
        Plan::Fresh => "the store starts empty".to_owned(),
        Plan::Replay { from } => format!("the log is replayed into the store from {from}"),
        Plan::Install { snapshot } => {
            format!("the store is restored from the snapshot through {snapshot}")
        }
        Plan::Look { fenced } => format!(
            "this member is fenced: {}. It neither votes nor acknowledges, \
             does not modify its log or store, and serves its readable entries to peers",
            FrontEnd::Executable.explain(&Problem::of_fence(fenced))
        ),
        Plan::SetAside { why } => format!("the store is set aside and rebuilt: {why}"),
        Plan::Keep { fault } => format!(
            "the store stays in place, and is verified again until it passes or has been rebuilt: {fault}"
        ),
        Plan::Refuse(why) => FrontEnd::Executable.explain(why),
    }
}

/// Marks a store that a majority has contradicted for a rebuild, and returns the reason to stop.
pub(crate) fn diverged(disk: &RealDisk, evidence: &str) -> StopReason {
    let then = match contradicted(disk, evidence) {
        Ok(()) => {
            "Start the node again: it sets this store aside and rebuilds it from another member's \
             snapshot, or from the log. If it then stops again at once, those are wrong too"
                .to_owned()
        }
        Err(e) => format!(
            "Its store could not be marked for a rebuild, so the next start will use it again: {e}"
        ),
    };
    StopReason::NeedsOperator(Problem::or_replace(format!("{evidence}. {then}")))
}
