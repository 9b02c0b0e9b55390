//! Decides which injected delays count towards the bound on a wait. Both simulators use this model.
//!
//! A delay counts while it is in force. Afterwards it counts until the work that it has delayed is
//! done and the timeouts have forgotten that work. Timeouts shrink only under a leader, so a client
//! must also have been served since then.

use super::timeout_limit::MEMORY;
use holdfast_consensus::Micros;
use std::collections::BTreeMap;

/// Work that is under way may pay a delay this often: a write waits for the one before it, is
/// replicated, and its commit is announced.
const PAID_AFTER_END: Micros = 4;

#[derive(Copy, Clone, Debug, Default)]
struct LastTimes {
    in_force: Micros,
    counted: Micros,
}

/// The delays of one run.
#[derive(Debug, Default)]
pub struct RecentDelays {
    delays: BTreeMap<Micros, LastTimes>,
    served_at: Micros,
}

impl RecentDelays {
    /// Records the delay that is in force now.
    pub fn observe(&mut self, delay: Micros, now: Micros) {
        self.delays.entry(delay).or_default().in_force = now;
        for (delay, last) in &mut self.delays {
            if self.served_at <= last.in_force + PAID_AFTER_END * delay + MEMORY {
                last.counted = now;
            }
        }
    }

    /// Records that a client was served at this time.
    pub fn on_served(&mut self, at: Micros) {
        self.served_at = self.served_at.max(at);
    }

    /// The longest delay that has counted at this time or later.
    #[must_use]
    pub fn longest_since(&self, start: Micros) -> Micros {
        let counted = self.delays.iter().filter(|(_, last)| last.counted >= start);
        counted.map(|(delay, _)| *delay).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_delay_counts_until_a_much_later_success() {
        let mut delays = RecentDelays::default();
        delays.observe(1_000, 0);
        delays.on_served(MEMORY);
        delays.observe(10, 2 * MEMORY);
        assert_eq!(delays.longest_since(2 * MEMORY), 1_000);
        delays.on_served(2 * MEMORY);
        delays.observe(10, 3 * MEMORY);
        assert_eq!(delays.longest_since(3 * MEMORY), 10);
        assert_eq!(delays.longest_since(2 * MEMORY), 1_000, "that wait began earlier");
    }
}
