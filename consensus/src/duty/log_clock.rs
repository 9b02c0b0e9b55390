//! Estimates log time between entries, so that a host knows when to propose an entry that is due at a log time.

use crate::types::{Index, Micros};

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
/// Log time stops while the cluster cannot commit, so the estimate may be ahead until the next
/// entry. It only decides when to propose. Applying an entry checks that entry's own log time.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_time_continues_from_the_last_entry_even_if_that_sets_it_back() {
        let mut clock = LogClock::default();
        assert_eq!(clock.at(900), 0);
        clock.observe(EntryTime { index: Index(7), time: 100 }, 1000);
        clock.observe(EntryTime { index: Index(7), time: 100 }, 2000);
        assert_eq!((clock.at(1000), clock.at(1500)), (100, 600));
        // The next leader had restarted, and counted less time.
        clock.observe(EntryTime { index: Index(8), time: 150 }, 3000);
        assert_eq!(clock.at(3010), 160);
    }
}
