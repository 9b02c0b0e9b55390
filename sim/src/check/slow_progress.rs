//! Progress *during* lasting faults. While a majority of the voters can exchange messages and finish
//! writes, however slowly, it serves its clients within a bound proportional to that slowness. A slow
//! minority adds nothing to the bound.
//!
//! The bound depends only on the injected delays and on the configured election timeout.

use super::progress::PROPERTY;
use super::{Verdict, Violation};
use holdfast_consensus::Micros;

/// The time for a failover with a few split votes or lost messages, in election timeouts.
const ELECTION_TIMEOUTS: u64 = 12;
/// How often the delay may be paid: by the terms in which the timeouts grow, by a member that must
/// catch up from a snapshot, and by the call itself.
const DELAYS: u64 = 40;

/// The longest time that a client may wait.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Bound {
    /// The longest configured election timeout.
    pub(crate) election: Micros,
    /// The duration of read leases, for which a new leader waits.
    pub(crate) lease: Micros,
    /// The injected delay of the slowest member that the fastest majority needs.
    pub(crate) delay: Micros,
}

impl Bound {
    pub(crate) const fn limit(&self) -> Micros {
        ELECTION_TIMEOUTS * self.election + self.lease + DELAYS * self.delay
    }

    /// Checks how long something has waited. `describe` says what it is, and the cluster's state.
    pub(crate) fn check(&self, waited: Micros, describe: impl FnOnce() -> String) -> Verdict {
        if waited <= self.limit() {
            return Ok(());
        }
        let evidence = format!(
            "a majority works with a delay of {} ms, but for {} ms {}",
            self.delay / 1000,
            waited / 1000,
            describe()
        );
        Err(Violation::new(PROPERTY, evidence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bound_grows_with_the_delay_of_the_majority() {
        let holds = |delay, waited| {
            Bound { election: 10, lease: 5, delay }.check(waited, String::new).is_ok()
        };
        assert_eq!([holds(0, 125), holds(0, 126)], [true, false]);
        assert_eq!([holds(100, 4_125), holds(100, 4_126)], [true, false]);
    }
}
