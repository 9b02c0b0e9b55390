//! How long a replica's election timeout may have become. Only a term that has committed nothing justifies a longer one.

use crate::world::MILLISECOND;
use holdfast_consensus::{Micros, Term};
use holdfast_host::config::Timing;

#[derive(Copy, Clone, Default)]
pub(crate) struct Timeout {
    term: Term,
    /// When the replica entered that term.
    since: Micros,
    /// The term of the last entry that it knows to be committed.
    committed: Term,
    /// The longest timeout that its failed terms justify, or zero without any.
    justified: Micros,
}

impl Timeout {
    pub(super) const fn on_commit(&mut self, term: Term) {
        self.committed = term;
    }

    /// A failed term may double the timeouts, until the shortest is twice as long as that term was.
    pub(super) fn observe(&mut self, term: Term, now: Micros, timing: Timing) {
        if term <= self.term {
            return;
        }
        if self.committed < self.term {
            let enough = 2 * (now - self.since) * timing.election_max_ms / timing.election_min_ms;
            self.justified = self.justified.max(enough.min(2 * self.longest(timing)));
        }
        self.term = term;
        self.since = now;
    }

    pub(super) fn longest(&self, timing: Timing) -> Micros {
        self.justified.max(timing.election_max_ms * MILLISECOND)
    }
}
