//! Reconciles this node's partition directories. It creates one when the node is assigned a
//! partition, and moves it to the trash when the guard permits.
//!
//! At startup the create gate is closed until existing copies have been swept. That sweep waits
//! until the node has caught up and its store has been scanned. If it has not succeeded after a
//! minute, it is skipped and the gate opens. This is safe because a new copy never replaces an old
//! one.
//!
//! After that, each pass creates missing copies, sweeps, and checks the trash. A pass runs whenever
//! placements or topics change, and at least every ten seconds. It is repeated sooner if
//! the leader's confirmation for a copy failed for a transient reason.

use super::comparisons::{Comparisons, Round};
use super::copy::{ReadAt, placements, record};
use super::partitions::Partitions;
use super::periodic::{Pause, Periodic};
use super::report::{Kept, Report, missing_advice};
use crate::node::{Node, Phase};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::message::Outcome;
use holdfast_controller::records::{Decision, PartitionGoals};
use holdfast_env as env;
use holdfast_env::Runtime;
use holdfast_fsm::records::{Assignment, TableId};
use holdfast_fsm::{ReadError, Trust, View};
use holdfast_host::clock;
use holdfast_log::RealDisk;
use holdfast_partitions::guard::{Keep, Proof, RuntimeStatus};
use holdfast_partitions::keeper::{Event, Host, PassError, Queue, Reconciler, Shortfall, Wanted};
use holdfast_partitions::plane::{PartitionStorage, PlaneError, Volume};
use holdfast_partitions::stamp::{CopyStamp, Owner};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// The shortest interval at which the task checks whether a pass is due.
const TICK: Duration = Duration::from_millis(100);
/// The longest interval between passes, in microseconds.
const AT_LEAST_EVERY: Micros = 10_000_000;
/// The interval after a pass that kept a copy for a [transient](Keep::is_transient) reason.
const RETRY_AFTER: Micros = 1_000_000;
/// One pass may create at least this many copies. Each takes several syncs.
const CREATES_MIN: usize = 256;
/// It may also create one for this many existing copies.
const COPIES_PER_CREATE: usize = 8;
/// A sweep reads every stamp, so it is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u64 = 4;
/// The create gate opens after this long at the latest, in microseconds.
const GATE_TIMEOUT: Micros = 60_000_000;
/// A copy stays in the trash for a day, in microseconds.
const TRASH_DELAY: Micros = 86_400_000_000;
/// The backoff after a failed pass. It doubles up to the maximum.
const MIN_BACKOFF: Micros = 500_000;
const MAX_BACKOFF: Micros = 10_000_000;
/// The timeout of a query to the leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of queries to the leader in one pass.
const QUERIES_PER_PASS: usize = 64;

/// The reconciler of a real node.
pub(crate) type NodeReconciler = Reconciler<RealDisk, View, NodeHost>;

/// The running reconciler task.
pub(crate) struct Worker {
    passes: Periodic,
    comparisons: Comparisons,
    access: Access,
}

/// Withdraws the partitions from the node when it is dropped. They refer to the node, so neither would be freed.
struct Access {
    node: Arc<Node>,
    stop: Arc<AtomicBool>,
}

impl Drop for Access {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.node.set_partitions(None);
    }
}

impl Worker {
    pub(crate) fn start(node: Arc<Node>, plane: PartitionStorage<RealDisk>, view: View) -> Self {
        let runtime = Runtime::current();
        let stop = Arc::new(AtomicBool::new(false));
        warn_of_copy_on_write(&node);
        let volume = plane.volume();
        let me = Owner { node: volume.node.clone(), volume: volume.volume };
        let host = NodeHost {
            node: Arc::clone(&node),
            runtime,
            stop: Arc::clone(&stop),
            trashed: AtomicU64::new(0),
            has_put_back: AtomicBool::new(false),
            checks_changed: watch::Sender::new(()),
            departure: Mutex::new(None),
        };
        let reconciler = Arc::new(Reconciler::new(plane, view, host));
        let partitions = Partitions { reconciler: Arc::clone(&reconciler), me: me.clone() };
        let comparisons = Comparisons::start(&node, &reconciler);
        let mut passes = Passes {
            reconciler,
            me,
            since: clock::now(),
            gate_open: false,
            complete: None,
            interval: AT_LEAST_EVERY,
            paused_until: 0,
            backoff: MIN_BACKOFF,
            report: Report::default(),
        };
        let passes = Periodic::start("partition reconciler", &node, move || passes.step());
        node.set_partitions(Some(partitions));
        Self { passes, comparisons, access: Access { node, stop } }
    }

    /// Stops the task. It does not access the partition storage after this returns.
    pub(crate) async fn join(self) {
        drop(self.access);
        self.passes.join().await;
        self.comparisons.join().await;
    }
}

/// Space cannot be reserved on such a file system, so warn the operator before the disk is full.
fn warn_of_copy_on_write(node: &Node) {
    let dir = &node.config().data_dir;
    if env::open_disk(dir).is_ok_and(|disk| disk.copies_on_write()) {
        tracing::warn!(
            "{} is on a copy-on-write file system: space cannot be reserved there, and a full \
             disk may stop this node; keep some space free, or use ext4 or XFS",
            dir.display()
        );
    }
}

/// The reconciler's interface to this node.
pub(crate) struct NodeHost {
    node: Arc<Node>,
    runtime: Runtime,
    stop: Arc<AtomicBool>,
    /// Copies that went to the trash since the start.
    trashed: AtomicU64,
    /// An uncovered copy has come back from the trash, and no sweep has reported it yet.
    has_put_back: AtomicBool,
    /// Signals that a check of an old copy has ended, or may have become due.
    pub(crate) checks_changed: watch::Sender<()>,
    pub(crate) departure: Mutex<Option<Round>>,
}

impl NodeHost {
    pub(crate) fn data_dir(&self) -> &Path {
        &self.node.config().data_dir
    }

    fn stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn count(&self, event: &'static str) {
        self.node.metrics().count("holdfast_copies_total", "event", event);
    }
}

impl Host for NodeHost {
    fn standing(&self, volume: &Volume, state_epoch: u64) -> RuntimeStatus {
        let published = self.node.published();
        let replica = published.replica.as_ref();
        RuntimeStatus {
            member: self.node.member(),
            cluster: volume.cluster,
            volume: volume.volume,
            state_epoch,
            now: clock::now(),
            contact: replica.and_then(|replica| replica.contact),
            stopped: matches!(published.phase, Phase::Stopped(_)),
            shutting_down: published.phase == Phase::Stopping || self.stopping(),
            held: replica.is_some_and(|replica| replica.fenced.is_some()),
            dispute: self.node.dispute().is_some(),
        }
    }

    fn nonce(&self) -> u64 {
        self.node.nonce()
    }

    fn ask(&self, question: Bytes) -> Outcome {
        self.runtime.block_on(self.node.confirm(question, CONFIRM_TIMEOUT))
    }

    fn failed(&self, what: &str, why: &Keep) {
        tracing::error!("{what} stays: {why}");
    }

    fn done(&self, event: Event<'_>) {
        match event {
            Event::Created(place, copy) => {
                self.count("created");
                tracing::info!("made {place} for partition {} of {}", copy.partition, copy.topic);
            }
            Event::Permitted(proof) => {
                let line = match proof {
                    Proof::Local { .. } => "local",
                    Proof::Confirmed { .. } => "leader",
                    Proof::Covered { .. } => "comparison",
                };
                self.node.metrics().count("holdfast_permits_total", "line", line);
            }
            Event::Trashed(place, proof) => {
                self.count("trashed");
                self.trashed.fetch_add(1, Ordering::Relaxed);
                tracing::warn!("moved {place} to the trash: {proof}");
            }
            Event::PutBack(place) => {
                self.count("put_back");
                tracing::warn!("{place} is live again, with the records that it had");
            }
            Event::Uncovered(place) => {
                self.count("put_back");
                self.has_put_back.store(true, Ordering::Relaxed);
                tracing::warn!(
                    "took {place} out of the trash, because it may no longer be covered"
                );
            }
            Event::Reaped(place) => {
                self.count("reaped");
                tracing::info!("removed {place} from the trash permanently");
            }
            // The listing reports the directory, and the other copies are still processed.
            Event::Occupied(occupied) => tracing::error!("{occupied}"),
        }
    }
}

/// The schedule of passes, and the results of the last one.
struct Passes {
    reconciler: Arc<NodeReconciler>,
    me: Owner,
    since: Micros,
    gate_open: bool,
    /// The [`change_counters`] and the time of the last complete pass.
    complete: Option<([u64; 2], Micros)>,
    /// The next pass is due after this long, even if nothing changes.
    interval: Micros,
    /// No pass before this time.
    paused_until: Micros,
    /// The backoff if the next pass fails.
    backoff: Micros,
    report: Report,
}

/// Whether the startup sweep allows new copies to be created.
#[derive(Debug, PartialEq, Eq)]
enum Gate {
    Closed,
    Open,
    /// The sweep was skipped, for this reason.
    OpenUnswept(&'static str),
}

/// `swept` is whether the sweep ran, or `None` if it failed. A sweep that never succeeds must not
/// block the directories of new topics forever.
fn gate(swept: Option<bool>, waited: Micros) -> Gate {
    match swept {
        Some(true) => Gate::Open,
        _ if waited < GATE_TIMEOUT => Gate::Closed,
        Some(false) => Gate::OpenUnswept("the node has not caught up"),
        None => Gate::OpenUnswept("it fails"),
    }
}

/// A pass reads every existing copy. With a fixed limit, creating many copies would therefore take quadratic time.
fn creates_per_pass(existing: usize) -> usize {
    CREATES_MIN.max(existing / COPIES_PER_CREATE)
}

/// Why a pass ended early.
enum PassFailure {
    Pass(PassError),
    Read(ReadError),
}

impl PassFailure {
    /// Returns the error if it concerns the directories. An unreadable store is being reopened: the
    /// replica reports that, and the next pass retries.
    fn storage_error(&self) -> Option<String> {
        match self {
            Self::Pass(PassError::Plane(error)) => Some(error.to_string()),
            Self::Pass(PassError::Metadata(error)) => {
                tracing::debug!("a pass over the partition copies failed: {error}");
                None
            }
            Self::Read(error) => {
                tracing::debug!("a pass over the partition copies failed: {error}");
                None
            }
        }
    }
}

impl From<PassError> for PassFailure {
    fn from(error: PassError) -> Self {
        Self::Pass(error)
    }
}

impl From<PlaneError> for PassFailure {
    fn from(error: PlaneError) -> Self {
        Self::Pass(error.into())
    }
}

impl From<ReadError> for PassFailure {
    fn from(error: ReadError) -> Self {
        Self::Read(error)
    }
}

impl Passes {
    /// Makes a pass if one is due. Returns the pause before the next call.
    fn step(&mut self) -> Pause {
        // Pause after a sweep, and back off while passes fail.
        if !self.reconciler.host().stopping() && clock::now() >= self.paused_until {
            let pass = if self.gate_open { self.pass_if_due() } else { self.first_sweep() };
            if let Err(failure) = pass {
                self.failed(&failure);
            }
            self.wake_comparisons();
        }
        Pause { least: TICK, while_idle: self.idle_time().unwrap_or_default().saturating_sub(TICK) }
    }

    fn wake_comparisons(&mut self) {
        let due = [Queue::Full, Queue::Spot].map(|queue| self.reconciler.next_check(queue));
        if due.contains(&Some(0)) {
            self.reconciler.host().checks_changed.send_replace(());
        }
    }

    /// For how long only a change of the metadata can make a pass due.
    fn idle_time(&self) -> Option<Duration> {
        let (counters, at) = self.complete?;
        let is_current = change_counters(self.reconciler.metadata()).ok()? == counters;
        let left = (at + self.interval).saturating_sub(clock::now());
        (is_current && self.ready()).then_some(Duration::from_micros(left))
    }

    /// Handles a failed pass: logs it once, reports it in the node's health, and backs off.
    fn failed(&mut self, failure: &PassFailure) {
        self.paused_until = clock::now() + self.backoff;
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
        let Some(why) = failure.storage_error() else { return };
        let why = match self.report.missing {
            0 => why,
            1 => format!("a partition of this node has no directory: {why}"),
            n => format!("{n} partitions of this node have no directory: {why}"),
        };
        if self.report.trouble.is_none() {
            tracing::error!(
                "cannot maintain the directories of partitions: {why}; retrying until it succeeds"
            );
        }
        self.report.trouble = Some(why);
        self.publish();
    }

    /// Handles a successful pass.
    fn succeeded(&mut self) {
        self.backoff = MIN_BACKOFF;
        if self.report.trouble.take().is_some() {
            tracing::info!("the directories of partitions are healthy again");
        }
        self.publish();
    }

    fn ready(&self) -> bool {
        self.reconciler.host().node.published().not_ready().is_none()
    }

    /// Runs the startup sweep, which removes copies that were deleted while the node was down
    /// before any new one is created.
    fn first_sweep(&mut self) -> Result<(), PassFailure> {
        let swept = self.sweep_if_ready();
        match gate(swept.as_ref().ok().copied(), clock::now().saturating_sub(self.since)) {
            Gate::Open => {
                tracing::info!(
                    "checked partition directories: {} moved to trash, {} kept unconfirmed",
                    self.report.trashed,
                    self.report.kept.len()
                );
                self.gate_open = true;
                self.succeeded();
            }
            Gate::OpenUnswept(why) => {
                tracing::warn!(
                    "the sweep at the start was skipped: {why}; new copies are still created"
                );
                self.gate_open = true;
            }
            Gate::Closed => {}
        }
        self.publish();
        swept.map(drop)
    }

    /// Sweeps if the node is ready and awaits no scan of its store. Returns true if it did.
    fn sweep_if_ready(&mut self) -> Result<bool, PassFailure> {
        let awaits_scan = match self.reconciler.metadata().trust()? {
            Trust::Unwalked => true,
            // Waiting cannot make a rebuilt store trusted. The guard keeps every copy, and says why.
            Trust::Walked | Trust::Rebuilt => false,
        };
        let can_sweep = !awaits_scan && self.ready();
        if can_sweep {
            // Otherwise the sweep would report every copy of a restored cluster as quarantined.
            self.provide(0)?;
            self.sweep()?;
        }
        Ok(can_sweep)
    }

    fn pass_if_due(&mut self) -> Result<(), PassFailure> {
        let now = clock::now();
        // Without a quorum nothing is created or removed, even with local evidence.
        if !self.ready() {
            return Ok(());
        }
        let counters = change_counters(self.reconciler.metadata())?;
        let done = |(last, at): &([u64; 2], Micros)| *last == counters && now < at + self.interval;
        if self.complete.as_ref().is_some_and(done) {
            return Ok(());
        }
        let creates = creates_per_pass(self.report.live);
        let Shortfall { pending: missing, failed, .. } = self.provide(creates)?;
        self.report.missing = missing;
        let sweep_started = clock::now();
        // Sweep even if creation failed, because removing copies may free the space that it needs.
        self.sweep()?;
        self.report.in_trash = self.reconciler.look_through_trash(clock::now(), TRASH_DELAY)?;
        if self.reconciler.host().has_put_back.swap(false, Ordering::Relaxed) {
            self.interval = RETRY_AFTER;
        }
        // A missing copy may just have come back from the trash. A repair would otherwise force it to move.
        if !self.report.lost.is_empty() {
            self.provide(0)?;
        }
        if let Some(error) = failed {
            return Err(error.into());
        }
        self.complete = (missing == 0).then_some((counters, now));
        let end = clock::now();
        self.paused_until = end + PAUSE_FACTOR * end.saturating_sub(sweep_started);
        self.succeeded();
        Ok(())
    }

    /// Adopts existing copies, creates up to `creates` new ones, and reports those that have disappeared.
    fn provide(&mut self, creates: usize) -> Result<Shortfall, PassFailure> {
        let view = self.reconciler.metadata();
        // The pages are not one snapshot, so they are complete only up to this entry.
        let at = ReadAt::of(view)?;
        let rows = placements(view, &self.me)?;
        // A revival and a decision are stored before their placements, so they are read after them.
        let goals = PartitionGoals::read(view)?;
        let decisions = Decision::read_all(view)?;
        let origin_of = |copy: &CopyStamp| {
            let mut origin = goals.origin_of(copy);
            let chosen = decisions.get(&copy.placed.name).and_then(|decision| decision.from);
            origin.placed.incarnation = chosen.unwrap_or(copy.placed.incarnation);
            origin
        };
        let own = self.reconciler.plane().volume().cluster;
        let is_ours = |cluster| goals.may_continue_from(cluster, own, at.epoch);
        let (due, unrecorded) = self.record(&rows, at);
        // A directory gets its history before it exists.
        let creates = if unrecorded.failed.is_some() { 0 } else { creates };
        let mut result = self.reconciler.provide(due, creates, &origin_of, &is_ours)?;
        result.pending += unrecorded.pending;
        result.lost.extend(unrecorded.lost);
        let forgotten = self.reconciler.plane().forget_histories(rows.keys());
        result.failed = result.failed.or(unrecorded.failed).or(forgotten.err());
        let lost = BTreeSet::from_iter(result.lost.drain(..).map(|copy| copy.placed));
        for placed in lost.difference(&self.report.lost) {
            tracing::error!("{}", missing_advice(&placed.name));
        }
        if lost != *self.report.lost {
            self.report.lost = Arc::new(lost);
        }
        Ok(result)
    }

    /// Records the placements. Returns the copies that may be provided, and what is known about the others.
    fn record(
        &self,
        rows: &BTreeMap<CopyStamp, Assignment>,
        at: ReadAt,
    ) -> (Vec<Wanted>, Shortfall) {
        let mut due = Vec::new();
        let mut rest = Shortfall::default();
        for (copy, row) in rows {
            if copy.placed.incarnation > at.applied {
                rest.pending += 1;
                continue;
            }
            let length = (row.stamp == copy.placed).then_some(row.length);
            let recorded = record(self.reconciler.plane(), copy, row, at);
            match recorded {
                Ok(false) => rest.lost.extend(length.map(|_| copy.clone())),
                _ => due.push(Wanted { copy: copy.clone(), length }),
            }
            rest.failed = rest.failed.or(recorded.err());
        }
        (due, rest)
    }

    /// Sweeps the copies and updates the report.
    fn sweep(&mut self) -> Result<(), PassFailure> {
        let sweep = self.reconciler.sweep(QUERIES_PER_PASS)?;
        let host = self.reconciler.host();
        self.report.trashed = host.trashed.load(Ordering::Relaxed);
        if host.stopping() {
            // The shutdown caused the last copies to be retained, which is not worth reporting.
            return Ok(());
        }
        self.interval = interval_after(sweep.kept.iter().map(|(_, keep)| keep));
        let (live, others): (Vec<_>, Vec<_>) =
            sweep.kept.iter().partition(|(_, keep)| matches!(keep, Keep::Live { .. }));
        let kept: Vec<_> =
            others.into_iter().map(|(place, keep)| Kept::new(&place.to_string(), keep)).collect();
        for keep in &kept {
            host.node.metrics().count("holdfast_keeps_total", "reason", keep.reason);
            // The text of a transient reason has numbers that change with every pass.
            let is_same = |old: &Kept| (&old.place, old.reason) == (&keep.place, keep.reason);
            // Every move leaves a copy that waits for its comparison.
            if keep.reason != Keep::NotCompared.code() && !self.report.kept.iter().any(is_same) {
                tracing::warn!("kept {}: {}", keep.place, keep.why);
                self.interval = RETRY_AFTER;
            }
        }
        (self.report.kept, self.report.live) = (kept, live.len());
        Ok(())
    }

    fn publish(&mut self) {
        self.report.gate_open = self.gate_open;
        self.report.volume = self.me.volume.to_string();
        self.reconciler.host().node.set_report(self.report.clone());
    }
}

/// The longest interval after a sweep that kept copies for these reasons.
fn interval_after<'a>(reasons: impl IntoIterator<Item = &'a Keep>) -> Micros {
    if reasons.into_iter().any(Keep::is_transient) { RETRY_AFTER } else { AT_LEAST_EVERY }
}

/// Returns the counters whose change requires a pass. A deleted topic adds a tombstone, and a new
/// topic or a move changes the placements.
fn change_counters(view: &View) -> Result<[u64; 2], ReadError> {
    // Read this first, so that a concurrent change triggers another pass.
    let placements = view.placement_changes();
    Ok([view.held()?.counts.of(TableId::Tombstones), placements])
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::Index;
    use std::assert_matches;

    #[test]
    fn creating_many_copies_reads_each_only_a_few_times() {
        for wanted in [1_000, 100_000] {
            let passes =
                std::iter::successors(Some(0), |made| Some(made + creates_per_pass(*made)));
            let reads: usize = passes.take_while(|made| *made < wanted).sum();
            assert!(reads < 10 * wanted, "{reads} reads for {wanted} copies");
        }
    }

    #[test]
    fn sweep_is_repeated_soon_if_the_replica_was_one_entry_behind() {
        let live = Keep::Live { incarnation: 3 };
        let behind = Keep::NotCaughtUp { applied: Index(169), commit: Index(170) };
        assert_eq!(interval_after([&live, &behind]), RETRY_AFTER);
        assert_eq!(interval_after([&live, &Keep::InUse, &Keep::Rebuilt]), AT_LEAST_EVERY);
    }

    #[test]
    fn create_gate_opens_after_its_timeout_without_a_sweep() {
        assert_eq!(gate(Some(true), 0), Gate::Open);
        for swept in [None, Some(false)] {
            assert_eq!(gate(swept, GATE_TIMEOUT - 1), Gate::Closed);
            assert_matches!(gate(swept, GATE_TIMEOUT), Gate::OpenUnswept(_));
        }
    }
}
