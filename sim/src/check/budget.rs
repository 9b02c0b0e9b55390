//! The step and memory budget of a run. A livelock stops virtual time or floods the event queue, so
//! the progress checker would never see it. The budget turns it into a reported failure.
//!
//! A run may handle 50,000 events per 100 ms of virtual time and 20 million in all. It may have
//! 200,000 waiting events and 1 GiB of files. A loop within a single step never returns to the
//! simulator, so on Linux a watchdog also limits each run to 60 s of processor time and 512 MiB of
//! additional memory. The watchdog ends the whole campaign and reports only that seed, without a
//! tape.

use super::{Verdict, Violation};
use holdfast_consensus::Micros;

pub(crate) const PROPERTY: &str = "livelock";

/// The virtual time over which events are counted, and the limit for it.
const WINDOW: Micros = 100_000;
const WINDOW_EVENTS: u64 = 50_000;
/// The limit for a whole run.
const RUN_EVENTS: u64 = 20_000_000;
/// The limits for the events that wait, and for the files of all nodes in bytes.
const QUEUED_EVENTS: usize = 200_000;
const DISK_BYTES: u64 = 1 << 30;
/// The number of events between two checks.
pub(crate) const CHECK_EVERY: u64 = 1024;

/// The resources that a run has used.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) now: Micros,
    pub(crate) events: u64,
    pub(crate) queued: usize,
    pub(crate) disk_bytes: u64,
}

/// The usage at the start of the current window.
#[derive(Debug, Default)]
pub(crate) struct Budget(Usage);

impl Budget {
    pub(crate) fn check(&mut self, usage: Usage) -> Verdict {
        if usage.now >= self.0.now + WINDOW {
            self.0 = usage;
        }
        let what = if usage.events - self.0.events > WINDOW_EVENTS {
            format!("{WINDOW_EVENTS} events within {} us", usage.now - self.0.now)
        } else if usage.events > RUN_EVENTS {
            format!("{RUN_EVENTS} events")
        } else if usage.queued > QUEUED_EVENTS {
            format!("{QUEUED_EVENTS} waiting events")
        } else if usage.disk_bytes > DISK_BYTES {
            format!("{DISK_BYTES} bytes of files")
        } else {
            return Ok(());
        };
        Err(exceeded(&what))
    }
}

/// Ends a run that has used more than this limit.
pub(crate) fn exceeded(limit: &str) -> Violation {
    Violation::new(PROPERTY, format!("the run exceeds its budget of {limit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_enforced_per_window() {
        let holds = |usage| Budget::default().check(usage).is_ok();
        let busy = Usage { events: WINDOW_EVENTS + 1, ..Usage::default() };
        assert!(!holds(busy));
        assert!(holds(Usage { now: WINDOW, ..busy }));
        assert!(!holds(Usage { now: WINDOW, events: RUN_EVENTS + 1, ..busy }));
        assert!(!holds(Usage { queued: QUEUED_EVENTS + 1, ..Usage::default() }));
        assert!(!holds(Usage { disk_bytes: DISK_BYTES + 1, ..Usage::default() }));
    }
}
