//! The pace of the log's scrub, and where its findings go: entries that do not verify any
//! more to the core loop, as damage that a read meets, everything to the log lines and counters.
//!
//! A start has verified every byte, so the first pass begins a little later; passes follow one
//! another after a long pause, since what rots, rots over months.

use super::state::State;
use super::{Input, Node, NodeError, inbox};
use crate::metrics::Metrics;
use holdfast_consensus::Membership;
use holdfast_consensus::fault::LogFault;
use holdfast_log::{Finding, RealDisk, Scrub};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Bytes of one step; the pause behind it makes the pace.
const STEP_BYTES: u64 = 1 << 20;
/// From the start to the first pass.
pub(crate) const FIRST_AFTER: Duration = Duration::from_secs(10);
/// From the end of a pass to the next.
const NEXT_AFTER: Duration = Duration::from_secs(3600);
/// From one look for a sealed segment to the next, while there is none.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// The thread that scrubs, unless it is turned off.
pub(super) struct Scrubber(Option<(Arc<AtomicBool>, JoinHandle<()>)>);

impl Scrubber {
    /// Starts it, at the pace of the configuration.
    pub(super) fn start(
        scrub: Scrub<RealDisk>,
        node: &Node,
        inbox: &inbox::Sender,
    ) -> Result<Self, NodeError> {
        let Some(pace) = Pace::of(node) else { return Ok(Self(None)) };
        let stop = Arc::new(AtomicBool::new(false));
        let (inbox, state, stops) = (inbox.clone(), Arc::clone(&node.state), Arc::clone(&stop));
        let thread = std::thread::Builder::new()
            .name("holdfast-scrub".into())
            .spawn(move || run(scrub, pace, &inbox, &state, &stops))
            .map_err(NodeError::Thread)?;
        Ok(Self(Some((stop, thread))))
    }

    /// Ends it: afterwards it holds nothing of the log.
    pub(super) fn join(self) {
        let Some((stop, thread)) = self.0 else { return };
        stop.store(true, Ordering::Relaxed);
        thread.thread().unpark();
        if thread.join().is_err() {
            tracing::error!("the scrub of the log panicked");
        }
    }
}

fn run(
    mut scrub: Scrub<RealDisk>,
    mut pace: Pace,
    inbox: &inbox::Sender,
    state: &State,
    stop: &AtomicBool,
) {
    let mut pause = FIRST_AFTER;
    while waits(pause, stop) {
        let members = state.get().replica.as_ref().map(|replica| replica.membership.clone());
        let (faults, next) = pace.step(&mut scrub, &members.unwrap_or_default());
        for fault in faults {
            if inbox.send(Input::Damaged(fault)).is_err() {
                tracing::debug!("the scrub found something after the core loop had ended");
            }
        }
        pause = next;
    }
}

/// Waits; false if it is to end.
fn waits(pause: Duration, stop: &AtomicBool) -> bool {
    let until = Instant::now() + pause;
    loop {
        if stop.load(Ordering::Relaxed) {
            return false;
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return true;
        }
        // Woken for no reason it waits on.
        std::thread::park_timeout(left);
    }
}

/// How fast a log is scrubbed, and what was found in this pass.
pub(crate) struct Pace {
    pause: Duration,
    metrics: Arc<Metrics>,
    found: u64,
}

impl Pace {
    /// That of the configuration; `None` if nothing is to be scrubbed.
    pub(crate) fn of(node: &Node) -> Option<Self> {
        // The configuration allows no more than one step a millisecond.
        let pause = 1_000_000_u64.checked_div(node.config.scrub_mib_per_s)?;
        let (pause, metrics) = (Duration::from_micros(pause), Arc::clone(&node.metrics));
        Some(Self { pause, metrics, found: 0 })
    }

    /// Verifies the next piece of the log of these members. Returns what the replica is to hear of, and the pause
    /// behind it.
    pub(crate) fn step(
        &mut self,
        scrub: &mut Scrub<RealDisk>,
        members: &Membership,
    ) -> (Vec<LogFault>, Duration) {
        let step = scrub.step(STEP_BYTES);
        self.metrics.scrub_bytes.fetch_add(step.bytes, Ordering::Relaxed);
        self.found += step.found.iter().filter(|finding| finding.news).count() as u64;
        let faults = step.found.iter().filter_map(|finding| self.fault(finding, members));
        let faults = faults.collect();
        let pause = match (step.passed, step.bytes) {
            (true, _) => {
                self.metrics.scrub_passes.fetch_add(1, Ordering::Relaxed);
                let found = std::mem::take(&mut self.found);
                tracing::debug!(found, "the log was verified from end to end");
                NEXT_AFTER
            }
            (false, 0) => LOOK_EVERY,
            (false, _) => self.pause,
        };
        (faults, pause)
    }

    /// Says what was found, and returns what the replica can do something about.
    fn fault(&self, finding: &Finding, members: &Membership) -> Option<LogFault> {
        let Finding { file, offset, why, .. } = finding;
        if finding.news {
            self.metrics.scrub_damaged.fetch_add(1, Ordering::Relaxed);
            match finding.entries {
                Some((first, last)) => tracing::error!(
                    "the scrub found entries {first} to {last} corrupt in {file} from offset {offset}: {why}"
                ),
                None => tracing::warn!(
                    "the scrub found {file} corrupt at offset {offset}: {why}. No entry is \
                     lost; the next start decides how to handle it (run `holdfast log verify` \
                     to check now)"
                ),
            }
        }
        // What the replica knows already is no news to it.
        let fault = finding.fault()?;
        if !is_alone(members) {
            return Some(fault);
        }
        // The replica would stop: nobody can give it back. But what it serves comes from its store,
        // and whoever is told now can still copy that.
        if finding.news {
            tracing::error!(
                "no other copy of these entries exists, because this node is the only voter: \
                 it keeps running as long as it does not need to read them, but it cannot restart \
                 unless a snapshot covers them by then. Back up its data now and check the \
                 disk"
            );
        }
        None
    }
}

/// True if nobody could give back what this member has lost.
const fn is_alone(members: &Membership) -> bool {
    members.voters.len() == 1 && members.outgoing.is_empty() && members.learners.is_empty()
}
