//! Verifies the stores of the metadata and of the streams in the background.
//!
//! A store is scanned after every opening. Until that scan has passed, a record may be corrupt, so no permit to delete
//! data rests on the store. From then on, a scrub reads its file from the device, and finds corruption while peers still
//! have intact copies.

use crate::node::Node;
use crate::node::periodic::{Pause, Periodic};
use holdfast_consensus::Micros;
use holdfast_fsm::view::SCRUB_STEP_BYTES;
use holdfast_fsm::{DigestWalk, ReadError, View, WalkStep};
use holdfast_host::clock;
use std::sync::Arc;
use std::time::Duration;

/// Records in one step, and the pause after it, which leaves the disk to others.
const STEP_ROWS: usize = 2048;
const PAUSE: Duration = Duration::from_millis(1);
/// The pause between two checks of whether the store was reopened. That can happen between two published statuses.
const POLL: Pause = Pause { least: Duration::from_millis(250), while_idle: Duration::from_secs(2) };
/// The time between two scrubs is at least the cooldown of a standing snapshot, and at most that of the log's scrub.
const REST_MIN: Micros = 4_000_000;
const REST_MAX: Micros = 3_600_000_000;
/// After a pass, the scrub rests for this many times as long. Heavy writes would otherwise keep it running.
const REST_FACTOR: Micros = 4;

/// Starts the scans. `metadata` is the view of that group.
pub(super) fn start(node: &Arc<Node>, metadata: View) -> Periodic {
    let bytes_per_second = node.host().settings.scrub_mib_per_s << 20;
    let scrub_pause = (SCRUB_STEP_BYTES * 1_000_000).checked_div(bytes_per_second);
    let mut scanners =
        ["metadata", "streams"].map(|group| Scanner::new(group, scrub_pause.is_some()));
    let weak = Arc::downgrade(node);
    Periodic::start("store scan", node, move || {
        let streams =
            weak.upgrade().and_then(|node| Some(node.streams().running()?.view().clone()));
        scanners[0].advance(Some(&metadata));
        scanners[1].advance(streams.as_ref());
        if scanners.iter().any(|scanner| scanner.running.is_some()) {
            Pause::of(PAUSE)
        } else if let Some(pause) =
            scrub_pause.filter(|_| scanners.iter().any(|it| it.scrubbed.is_some()))
        {
            Pause::of(Duration::from_micros(pause))
        } else if metadata.is_scanned() {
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
    may_scrub: bool,
    /// The offset that a running scrub has reached.
    scrubbed: Option<u64>,
    /// When the last scan ended, or a scrub last became due.
    rested_since: Micros,
    /// A scrub has become due since the last one began.
    is_due: bool,
    /// When the last scrub began.
    began_at: Micros,
    /// No scrub begins before this time.
    rests_until: Micros,
    last_error: String,
}

impl Scanner {
    fn new(group: &'static str, may_scrub: bool) -> Self {
        Self {
            group,
            running: None,
            may_scrub,
            scrubbed: None,
            rested_since: clock::now(),
            is_due: false,
            began_at: 0,
            rests_until: 0,
            last_error: String::new(),
        }
    }

    /// Runs one step, and logs a new error. There is no view while the group does not run.
    fn advance(&mut self, view: Option<&View>) {
        let running = self.running.take();
        let scrubbed = self.scrubbed.take();
        let Some(view) = view else { return };
        // The scrub compares only blocks that were written or read since the opening, so a rebuilt store is scanned too.
        let result = view.trust().and_then(|_| {
            if view.is_scanned() { self.scrub(view, scrubbed) } else { self.scan(view, running) }
        });
        let error = result.err().map(|e| e.to_string()).unwrap_or_default();
        if !error.is_empty() && error != self.last_error {
            tracing::error!("the store scan failed for the {}: {error}", self.group);
        }
        self.last_error = error;
    }

    /// Continues the `running` scan, or starts it.
    fn scan(&mut self, view: &View, running: Option<DigestWalk>) -> Result<(), ReadError> {
        let mut scan = running.map_or_else(|| view.walk(), Ok)?;
        match scan.step(STEP_ROWS)? {
            WalkStep::More => self.running = Some(scan),
            WalkStep::Replaced => {}
            WalkStep::Passed => {
                self.rested_since = clock::now();
                let group = self.group;
                tracing::info!(group, "every record of the store was read and matches its digest");
            }
        }
        Ok(())
    }

    /// Continues a scrub that has reached `offset`, or starts one that is due.
    fn scrub(&mut self, view: &View, mut offset: Option<u64>) -> Result<(), ReadError> {
        let rest = clock::now().saturating_sub(self.rested_since);
        if rest >= REST_MAX || rest >= REST_MIN && view.is_scrub_due() {
            view.remeasure()?;
            self.rested_since = clock::now();
            self.is_due = self.may_scrub;
        }
        if offset.is_none() && self.is_due && clock::now() >= self.rests_until {
            self.is_due = false;
            self.began_at = clock::now();
            offset = Some(0);
        }
        if let Some(offset) = offset {
            self.scrubbed = view.scrub(offset)?;
            let now = clock::now();
            self.rests_until = now + REST_MAX.min(REST_FACTOR * (now - self.began_at));
        }
        Ok(())
    }
}
