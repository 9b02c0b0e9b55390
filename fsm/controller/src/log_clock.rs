//! Estimates log time between entries.

use holdfast_consensus::{Index, Micros};

/// An applied entry and its log time.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryTime {
    /// The entry.
    pub index: Index,
    /// Its log time.
    pub time: Micros,
}

/// Estimates log time as the time of the last applied entry plus the local time since.
///
/// Invariant: a leader's next entry is at least as late as its estimate. An entry that is proposed
/// when the estimate reaches a deadline therefore takes effect.
#[derive(Copy, Clone, Debug, Default)]
pub struct LogClock {
    entry: EntryTime,
    observed_at: Micros,
}

impl LogClock {
    /// Records the last applied entry. `now` must be taken after the entry was read. Recording the
    /// same entry again has no effect.
    pub fn observe(&mut self, entry: EntryTime, now: Micros) {
        if self.entry.index != entry.index {
            *self = Self { entry, observed_at: now };
        }
    }

    /// Returns the log time at `now`, or zero if no entry was observed.
    #[must_use]
    pub const fn at(&self, now: Micros) -> Micros {
        match self.entry.index {
            Index(0) => 0,
            _ => self.entry.time.saturating_add(now.saturating_sub(self.observed_at)),
        }
    }
}
