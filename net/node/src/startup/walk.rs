//! Scans every record of the metadata and of the streams in the background.
//!
//! A store is scanned after every opening. Until that scan has passed, a record may be corrupt, so no permit to delete
//! data rests on the store. Later scans find corruption while peers still have intact copies.

use crate::node::Node;
use crate::node::periodic::{Pause, Periodic};
use holdfast_consensus::Micros;
use holdfast_fsm::{DigestWalk, ReadError, Trust, View, WalkStep};
use holdfast_host::clock;
use std::sync::Arc;
use std::time::Duration;

/// Records in one step, and the pause after it, which leaves the disk to others.
const STEP_ROWS: usize = 2048;
const PAUSE: Duration = Duration::from_millis(1);
/// The pause between two checks of whether the store was reopened. That can happen between two published statuses.
const POLL: Pause = Pause { least: Duration::from_millis(250), while_idle: Duration::from_secs(2) };
/// The time between two scans is at least the cooldown of a standing snapshot, and at most that of the log's scrub.
const REST_MIN: Micros = 4_000_000;
const REST_MAX: Micros = 3_600_000_000;

/// Starts the scans. `metadata` is the view of that group.
pub(super) fn start(node: &Arc<Node>, metadata: View) -> Periodic {
    let mut scanners = [Scanner::new("metadata"), Scanner::new("streams")];
    let weak = Arc::downgrade(node);
    Periodic::start("store scan", node, move || {
        let streams =
            weak.upgrade().and_then(|node| Some(node.streams().running()?.view().clone()));
        scanners[0].advance(Some(&metadata));
        scanners[1].advance(streams.as_ref());
        if scanners.iter().any(|scanner| scanner.running.is_some()) {
            Pause::of(PAUSE)
        } else if metadata.trust().is_ok_and(|trust| trust != Trust::Unwalked) {
            POLL
        } else {
            Pause::of(POLL.least)
        }
    })
}

/// The scans of one group.
struct Scanner {
    group: &'static str,
    running: Option<DigestWalk>,
    /// When the last scan ended.
    ended_at: Micros,
    last_error: String,
}

impl Scanner {
    fn new(group: &'static str) -> Self {
        Self { group, running: None, ended_at: clock::now(), last_error: String::new() }
    }

    /// Runs one step, and logs a new error. There is no view while the group does not run.
    fn advance(&mut self, view: Option<&View>) {
        let running = self.running.take();
        let Some(view) = view else { return };
        let error = self.step(view, running).err().map(|e| e.to_string()).unwrap_or_default();
        if !error.is_empty() && error != self.last_error {
            tracing::error!("the store scan failed for the {}: {error}", self.group);
        }
        self.last_error = error;
    }

    /// Continues the `running` scan, or starts one that is due.
    fn step(&mut self, view: &View, running: Option<DigestWalk>) -> Result<(), ReadError> {
        let is_first = view.trust()? == Trust::Unwalked;
        let rest = clock::now().saturating_sub(self.ended_at);
        let is_due = is_first || rest >= REST_MAX || rest >= REST_MIN && view.is_scan_due();
        let mut scan = match running {
            Some(scan) => scan,
            None if is_due => view.walk()?,
            None => return Ok(()),
        };
        match scan.step(STEP_ROWS)? {
            WalkStep::More => self.running = Some(scan),
            WalkStep::Replaced => {}
            WalkStep::Passed => {
                self.ended_at = clock::now();
                if is_first {
                    let group = self.group;
                    tracing::info!(
                        group,
                        "every record of the store was read and matches its digest"
                    );
                }
            }
        }
        Ok(())
    }
}
