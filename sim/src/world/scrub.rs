//! Log scrubbing. Each node verifies its sealed segments in small background steps, and reports
//! corruption to its replica as a failed read would.
//!
//! The scrub must find nothing unless corruption was injected, even while segments are written,
//! truncated, compacted and reused.

use super::Subject;
use super::{Event, WorldOf};
use crate::check::{Verdict, Violation};
use crate::trace::What;
use holdfast_consensus::job::ReplicaInput;

/// Bytes of a log that one step verifies.
const STEP: u64 = 32 << 10;

impl<S: Subject> WorldOf<S> {
    /// Schedules a node's next scrub step, if scrubbing is enabled.
    pub(super) fn schedule_scrub(&mut self, node: usize) {
        if self.setup.scrub > 0 {
            let life = self.nodes[node].life;
            self.queue.push(self.now + self.setup.scrub, Event::Scrub { node, life });
        }
    }

    pub(super) fn scrub(&mut self, node: usize, life: u64) -> Verdict {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        if self.nodes[node].paused {
            self.deferred[node].push(Event::Scrub { node, life });
            return Ok(());
        }
        self.schedule_scrub(node);
        let n = &mut self.nodes[node];
        // A dead disk cannot be read. Its process crashes at its next operation.
        if n.disk.is_blown() {
            return Ok(());
        }
        let (name, damaged) = (n.name.clone(), n.damaged);
        let Some(process) = n.process_mut() else { return Ok(()) };
        for finding in process.scrub.step(STEP).found {
            let what = format!("{} offset {}: {}", finding.file, finding.offset, finding.why);
            // An injected read error is transient, and does not count against the members that may fail.
            if finding.why.contains("planned failure") {
                continue;
            }
            if !damaged {
                let why = format!("{name}: {what}, although its disk was not corrupted");
                return Err(Violation::new("undamaged", why));
            }
            if finding.news {
                self.note(Some(node), || What::fault("scrub", what));
            }
            if let Some(fault) = finding.fault() {
                self.step(node, ReplicaInput::Damaged(fault))?;
            }
        }
        Ok(())
    }
}
