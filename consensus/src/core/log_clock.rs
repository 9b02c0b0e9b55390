//! Log time between entries, so that a new leader continues it instead of restarting it at the last entry.
//!
//! Invariant: between two entries of a log, log time grows by no more than real time did, as far as the members'
//! monotonic clocks run at the same rate. So nothing expires early. It holds because a member counts from the moment
//! at which it learned of the last entry, which is never before that entry was stamped.

use super::log_view::LogView;
use crate::types::{LogId, Micros};

/// The end of the log, and when this member first had it.
#[derive(Copy, Clone, Debug)]
pub(crate) struct LogClock {
    end: (LogId, Micros),
    since: Micros,
}

impl LogClock {
    /// A member that starts cannot know how old its last entry is, and counts from now.
    pub(crate) const fn new(log: &LogView, now: Micros) -> Self {
        Self { end: (log.last(), log.last_time()), since: now }
    }

    /// Counts from `now` if the end of the log has changed in any way.
    #[inline]
    pub(crate) fn follow(&mut self, log: &LogView, now: Micros) {
        if self.end != (log.last(), log.last_time()) {
            *self = Self::new(log, now);
        }
    }

    /// A log time, and the reading of this member's clock that corresponds to it.
    pub(crate) fn epoch(mut self, log: &LogView, now: Micros) -> (Micros, Micros) {
        self.follow(log, now);
        (self.end.1, self.since)
    }
}
