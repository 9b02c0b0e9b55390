//! The task that keeps the directories of the partitions that this node owns: made when the node
//! is given one, and moved to the trash when the guard permits it.
//!
//! Order after a start: the copies are swept before the first new one is made (the create gate),
//! once the node has caught up and its store was walked; if that takes a minute, or the sweep fails for as
//! long, it is skipped and the gate opens: what is new never takes the place of what is old. From then on every pass makes what is missing, sweeps, and looks
//! through the trash, whenever placements or topics changed and at least every ten seconds.

use super::copy::{closed_length, wanted};
use super::partitions::Partitions;
use super::periodic::Periodic;
use super::report::{Kept, Report};
use crate::node::{Node, Phase};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::message::Outcome;
use holdfast_env as env;
use holdfast_env::Runtime;
use holdfast_fsm::records::TableId;
use holdfast_fsm::{ReadError, Trust, View};
use holdfast_host::clock;
use holdfast_log::RealDisk;
use holdfast_partitions::guard::{Keep, Proof, RuntimeStatus};
use holdfast_partitions::keeper::{Event, Host, PassError, Reconciler};
use holdfast_partitions::plane::{Place, Plane, PlaneError, Volume};
use holdfast_partitions::stamp::Owner;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Pause between two looks at whether there is something to do.
const TICK: Duration = Duration::from_millis(100);
/// A pass is made at least this often, in microseconds.
const AT_LEAST_EVERY: Micros = 10_000_000;
/// Most copies made in one pass: each takes several syncs.
const MADE_PER_PASS: usize = 256;
/// A sweep is followed by a rest of this many times its length: it reads every stamp.
const REST: u64 = 4;
/// The create gate opens after this long at the latest, in microseconds.
const GATE_WITHIN: Micros = 60_000_000;
/// What lies in the trash stays for a day, in microseconds.
const TRASH_DELAY: Micros = 86_400_000_000;
/// Pause after a pass that failed; doubles up to the longest.
const AGAIN: Micros = 500_000;
const AGAIN_MAX: Micros = 10_000_000;
/// How long the leader may take to answer.
const CONFIRM_WITHIN: Duration = Duration::from_secs(2);
/// Most questions to the leader in one pass.
const QUESTIONS: usize = 64;
/// Placements in one reading step.
const PAGE: usize = 1000;

/// The keeper of a real node.
pub(crate) type NodeKeeper = Reconciler<RealDisk, View, NodeHost>;

/// The task that keeps the directories.
pub(crate) struct Worker {
    passes: Periodic,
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
    pub(crate) fn start(node: Arc<Node>, plane: Plane<RealDisk>, view: View) -> Self {
        let runtime = Runtime::current();
        let stop = Arc::new(AtomicBool::new(false));
        warn_of_copy_on_write(&node);
        let volume = plane.volume();
        let me = Owner { node: volume.node.clone(), volume: volume.volume };
        let trashed = AtomicU64::new(0);
        let host = NodeHost { node: Arc::clone(&node), runtime, stop: Arc::clone(&stop), trashed };
        let keeper = Arc::new(Reconciler::new(plane, view, host));
        let partitions = Partitions { keeper: Arc::clone(&keeper), me: me.clone() };
        let mut passes = Passes {
            keeper,
            me,
            since: clock::now(),
            gate_open: false,
            complete: None,
            rest_until: 0,
            again: AGAIN,
            report: Report::default(),
        };
        let passes = Periodic::start("partition reconciler", move || passes.step());
        node.set_partitions(Some(partitions));
        Self { passes, access: Access { node, stop } }
    }

    /// Ends it: afterwards nothing of the data plane is touched.
    pub(crate) async fn join(self) {
        drop(self.access);
        self.passes.join().await;
    }
}

/// Nothing can be set aside on such a file system: whoever runs the node has to know before its disk is full.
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

/// This node, as the keeper sees it.
pub(crate) struct NodeHost {
    node: Arc<Node>,
    runtime: Runtime,
    stop: Arc<AtomicBool>,
    /// Copies that went to the trash since the start.
    trashed: AtomicU64,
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
            held: replica.is_some_and(|replica| replica.held.is_some()),
            dispute: self.node.dispute().is_some(),
        }
    }

    fn nonce(&self) -> u64 {
        self.node.nonce()
    }

    fn ask(&self, question: Bytes) -> Outcome {
        self.runtime.block_on(self.node.confirm(question, CONFIRM_WITHIN))
    }

    fn length(&self, place: &Place) -> Option<u64> {
        closed_length(self.data_dir(), place)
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
                tracing::warn!("put {place} back from the trash: it is live again");
            }
            Event::Reaped(place) => {
                self.count("reaped");
                tracing::info!("removed {place} from the trash permanently");
            }
            // It shows in the listing, and the other copies go on.
            Event::Occupied(occupied) => tracing::error!("{occupied}"),
        }
    }
}

/// When which pass is made, and what the last one found.
struct Passes {
    keeper: Arc<NodeKeeper>,
    me: Owner,
    since: Micros,
    gate_open: bool,
    /// What was [seen] at the last complete pass, and when that was.
    complete: Option<([u64; 2], Micros)>,
    /// No pass before this time.
    rest_until: Micros,
    /// The pause if the next pass fails.
    again: Micros,
    report: Report,
}

/// What the sweep at the start means for new copies.
#[derive(Debug, PartialEq, Eq)]
enum Gate {
    Shut,
    Open,
    /// It never came about, and that is why.
    OpenUnswept(&'static str),
}

/// `swept` is whether the sweep was made, or `None` if it failed. One that never succeeds must not keep new
/// topics from their directories for ever.
fn gate(swept: Option<bool>, waited: Micros) -> Gate {
    match swept {
        Some(true) => Gate::Open,
        _ if waited < GATE_WITHIN => Gate::Shut,
        Some(false) => Gate::OpenUnswept("the node has not caught up"),
        None => Gate::OpenUnswept("it fails"),
    }
}

/// Why a pass ended early.
enum Ended {
    Pass(PassError),
    Read(ReadError),
}

impl Ended {
    /// What is wrong with the directories. A store that cannot be read is being reopened: the replica says
    /// so, and the next pass reads again.
    fn trouble(&self) -> Option<String> {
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

/// What came of making the copies that are missing.
#[derive(Default)]
struct Made {
    /// Those that are still missing.
    missing: u64,
    /// Why the first of them could not be made, if that was tried.
    failed: Option<PlaneError>,
}

impl From<PassError> for Ended {
    fn from(error: PassError) -> Self {
        Self::Pass(error)
    }
}

impl From<PlaneError> for Ended {
    fn from(error: PlaneError) -> Self {
        Self::Pass(error.into())
    }
}

impl From<ReadError> for Ended {
    fn from(error: ReadError) -> Self {
        Self::Read(error)
    }
}

impl Passes {
    /// Makes a pass if one is due. Returns the pause before the next call.
    fn step(&mut self) -> Duration {
        // It rests after a sweep, and for longer and longer while passes fail.
        if !self.keeper.host().stopping() && clock::now() >= self.rest_until {
            let pass = if self.gate_open { self.pass_if_due() } else { self.first_sweep() };
            if let Err(ended) = pass {
                self.failed(&ended);
            }
        }
        TICK
    }

    /// A pass failed: told once, shown in the node's health, and made again after a growing pause.
    fn failed(&mut self, ended: &Ended) {
        self.rest_until = clock::now() + self.again;
        self.again = (self.again * 2).min(AGAIN_MAX);
        let Some(why) = ended.trouble() else { return };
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

    /// A pass went through.
    fn passed(&mut self) {
        self.again = AGAIN;
        if self.report.trouble.take().is_some() {
            tracing::info!("the directories of partitions are healthy again");
        }
        self.publish();
    }

    fn ready(&self) -> bool {
        self.keeper.host().node.published().not_ready().is_none()
    }

    /// The sweep behind the gate: what was deleted while the node was away goes before anything new
    /// is made.
    fn first_sweep(&mut self) -> Result<(), Ended> {
        let swept = self.sweep_if_sure();
        match gate(swept.as_ref().ok().copied(), clock::now().saturating_sub(self.since)) {
            Gate::Open => {
                tracing::info!(
                    "checked partition directories: {} moved to trash, {} kept unconfirmed",
                    self.report.trashed,
                    self.report.kept.len()
                );
                self.gate_open = true;
                self.passed();
            }
            Gate::OpenUnswept(why) => {
                tracing::warn!(
                    "the sweep at the start was skipped: {why}; new copies are still created"
                );
                self.gate_open = true;
            }
            Gate::Shut => {}
        }
        self.publish();
        swept.map(drop)
    }

    /// Sweeps if this node knows enough for it; true if it did.
    fn sweep_if_sure(&mut self) -> Result<bool, Ended> {
        let sure = self.keeper.metadata().trust()? == Trust::Walked && self.ready();
        if sure {
            self.sweep()?;
        }
        Ok(sure)
    }

    fn pass_if_due(&mut self) -> Result<(), Ended> {
        let now = clock::now();
        // Without a quorum nothing is destroyed, proved or not, and nothing is made.
        if !self.ready() {
            return Ok(());
        }
        let seen = seen(self.keeper.metadata())?;
        let done = |(last, at): &([u64; 2], Micros)| *last == seen && now < at + AT_LEAST_EVERY;
        if self.complete.as_ref().is_some_and(done) {
            return Ok(());
        }
        let Made { missing, failed } = self.make_missing()?;
        self.report.missing = missing;
        let made = clock::now();
        // Whatever keeps copies from being made: what is to go may be what gives the space back.
        self.sweep()?;
        self.report.in_trash = self.keeper.look_through_trash(clock::now(), TRASH_DELAY)?;
        if let Some(error) = failed {
            return Err(error.into());
        }
        self.complete = (missing == 0).then_some((seen, now));
        let end = clock::now();
        self.rest_until = end + REST * end.saturating_sub(made);
        self.passed();
        Ok(())
    }

    /// Makes the directories of copies that this node is to have, a bounded number of them, so that
    /// a thousand new partitions hold up no sweep. The names' locks are the plane's own.
    fn make_missing(&self) -> Result<Made, Ended> {
        let found = self.keeper.plane().list()?;
        let there: BTreeSet<Place> = found.into_iter().map(|found| found.place).collect();
        let mut after: Option<(String, u32)> = None;
        let (mut left, mut made) = (MADE_PER_PASS, Made::default());
        loop {
            let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
            let rows = self.keeper.metadata().assignments_of(&self.me, from, PAGE)?.value;
            for copy in rows.iter().flat_map(|row| wanted(row, &self.me)) {
                if there.contains(&Place::of(&copy)) {
                    continue;
                }
                if left == 0 || made.failed.is_some() || self.keeper.host().stopping() {
                    made.missing += 1;
                    continue;
                }
                left -= 1;
                if let Err(error) = self.keeper.make(&copy) {
                    (made.missing, made.failed) = (made.missing + 1, Some(error));
                }
            }
            after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
            if after.is_none() {
                return Ok(made);
            }
        }
    }

    /// One pass over the copies, and what it found.
    fn sweep(&mut self) -> Result<(), Ended> {
        let sweep = self.keeper.sweep(QUESTIONS)?;
        let host = self.keeper.host();
        self.report.trashed = host.trashed.load(Ordering::Relaxed);
        if host.stopping() {
            // The last copies were kept because of the stop: nobody needs to hear that.
            return Ok(());
        }
        let (live, others): (Vec<_>, Vec<_>) =
            sweep.kept.iter().partition(|(_, keep)| matches!(keep, Keep::Live { .. }));
        let kept: Vec<_> =
            others.into_iter().map(|(place, keep)| Kept::new(&place.to_string(), keep)).collect();
        for keep in &kept {
            host.node.metrics().count("holdfast_keeps_total", "reason", keep.reason);
            if !self.report.kept.contains(keep) {
                tracing::warn!("kept {}: {}", keep.place, keep.why);
            }
        }
        (self.report.kept, self.report.live) = (kept, live.len());
        Ok(())
    }

    fn publish(&mut self) {
        self.report.gate_open = self.gate_open;
        self.report.volume = self.me.volume.to_string();
        self.keeper.host().node.set_report(self.report.clone());
    }
}

/// What calls for another pass if it changes: a deleted topic leaves a tombstone, a new one gets placements, and a
/// partition that moves gets another one.
fn seen(view: &View) -> Result<[u64; 2], ReadError> {
    // Read first: what changes meanwhile is seen again.
    let placements = view.placement_changes();
    Ok([view.held()?.counts.of(TableId::Tombstones), placements])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_that_never_succeeds_holds_new_copies_up_for_a_minute_only() {
        assert_eq!(gate(Some(true), 0), Gate::Open);
        for swept in [None, Some(false)] {
            assert_eq!(gate(swept, GATE_WITHIN - 1), Gate::Shut);
            assert!(matches!(gate(swept, GATE_WITHIN), Gate::OpenUnswept(_)));
        }
    }
}
