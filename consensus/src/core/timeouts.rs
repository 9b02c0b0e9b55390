//! Election timeouts that adapt to slow disks and links. This is a Holdfast extension.
//!
//! Raft makes progress only if an election takes less time than the election timeout (Raft 5.6). No
//! fixed timeout guarantees that. The configured timeouts are therefore only the shortest ones:
//!
//! 1. They double with each term that times out before it commits an entry.
//! 2. A term's first commit lowers them to what that term has needed.
//! 3. They are halved after a long time in which half of them would have been enough.
//!
//! Invariant: safety depends on no election timeout. A read lease has its own duration, and delays
//! acknowledgements instead of elections (see `lease.rs`).
//!
//! Invariant: the timeouts grow only on evidence that they are too short. A failed pre-vote starts no
//! term, so a partition does not lengthen them.
//!
//! The events and their effects are these:
//!
//! | event | the timeouts |
//! |---|---|
//! | A term ends after at least one timeout, and has committed nothing. | double, up to 128 times the configured ones |
//! | A term commits its first entry. | fall to what that term has needed |
//! | For ten timeouts, the leader was never silent for half of the shortest one. | are halved |
//!
//! An election timer does not run while the member's own vote is syncing, whether it is the
//! candidate or a voter. A candidate also allows the voters as much time for their sync as its own
//! disk needs. If it waits longer than the configured timeout, it repeats its request, in case that
//! was lost.
//!
//! On slow links, candidates often split the vote again. Once its timeouts have grown, a failed
//! candidate therefore gives way for one timeout to a pre-vote with a newer log, or with the same
//! log and a lower member id.

use crate::io::CoreConfig;
use crate::types::Micros;

/// The timeouts grow to at most 128 times the configured ones. This limits the wait for a candidate
/// that dies after a long outage.
const DOUBLINGS_MAX: u32 = 7;
/// How long half of the timeouts must have been enough, in multiples of the longest timeout.
const SHRINK_AFTER_TIMEOUTS: Micros = 10;

/// The current range of election timeouts.
#[derive(Clone, Debug)]
pub(crate) struct Timeouts {
    configured_min: Micros,
    configured_max: Micros,
    doublings: u32,
    /// When this member entered the current term, until it learns of a commit in that term.
    uncommitted_since: Option<Micros>,
    /// Since when half of the timeouts would have been enough.
    ample_since: Micros,
}

impl Timeouts {
    pub(crate) const fn new(config: &CoreConfig) -> Self {
        Self {
            configured_min: config.election_min,
            configured_max: config.election_max,
            doublings: 0,
            uncommitted_since: None,
            ample_since: 0,
        }
    }

    /// The shortest election timeout.
    pub(crate) const fn min(&self) -> Micros {
        self.configured_min.saturating_mul(1 << self.doublings)
    }

    /// The longest election timeout.
    pub(crate) const fn max(&self) -> Micros {
        self.configured_max.saturating_mul(1 << self.doublings)
    }

    pub(crate) const fn have_grown(&self) -> bool {
        self.doublings > 0
    }

    /// Rule 1. A term that ended sooner than any timeout failed for another reason, such as a full
    /// disk.
    pub(crate) fn on_new_term(&mut self, now: Micros) {
        let previous = self.uncommitted_since.replace(now);
        if previous.is_some_and(|since| now - since >= self.min()) {
            self.doublings = (self.doublings + 1).min(DOUBLINGS_MAX);
        }
    }

    /// Rule 2. Call it when an entry of the current term is known to be committed. A quick election
    /// shows that the cause of earlier failures has passed, so the next failover is quick too.
    pub(crate) const fn on_commit(&mut self, now: Micros) {
        let Some(since) = self.uncommitted_since.take() else { return };
        while self.have_grown() && now - since < self.min() / 2 {
            self.doublings -= 1;
        }
        self.ample_since = now;
    }

    /// Rule 3. `silence` is how long a follower has waited for its leader, or a leader for a quorum.
    pub(crate) const fn on_contact(&mut self, silence: Micros, now: Micros) {
        if !self.have_grown() || self.uncommitted_since.is_some() {
            return;
        }
        if silence >= self.min() / 2 {
            self.ample_since = now;
        } else if now - self.ample_since >= self.max().saturating_mul(SHRINK_AFTER_TIMEOUTS) {
            self.doublings -= 1;
            self.ample_since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MemberId;

    const MILLI: Micros = 1_000;
    const SECOND: Micros = 1_000_000;

    /// The timeouts after terms that began at these seconds and committed nothing.
    fn after_terms(seconds: impl IntoIterator<Item = Micros>) -> Timeouts {
        let mut timeouts = Timeouts::new(&CoreConfig::new(MemberId(1)));
        seconds.into_iter().for_each(|second| timeouts.on_new_term(second * SECOND));
        timeouts
    }

    #[test]
    fn only_terms_that_time_out_double_the_timeouts() {
        assert_eq!(after_terms([0]).max(), 300 * MILLI);
        assert_eq!(after_terms([0, 1, 2]).max(), 1_200 * MILLI);
        assert_eq!(after_terms([0, 0, 0]).max(), 300 * MILLI);
        assert_eq!(after_terms((0..20).map(|term| 100 * term)).max(), 38_400 * MILLI);
    }

    #[test]
    fn first_commit_keeps_what_its_term_has_needed() {
        for (took, min) in [(10, 150), (200, 300), (500, 600), (5_000, 1_200)] {
            let mut timeouts = after_terms(0..4);
            timeouts.on_commit(3 * SECOND + took * MILLI);
            assert_eq!(timeouts.min(), min * MILLI, "after {took} ms");
            timeouts.on_new_term(60 * SECOND);
            assert_eq!(timeouts.min(), min * MILLI, "the term has not failed");
        }
    }

    #[test]
    fn timeouts_shrink_slowly_and_stay_above_the_silences() {
        let min_at = |end: Micros, silence| {
            let mut timeouts = after_terms(0..4);
            timeouts.on_commit(10 * SECOND);
            (10..=end).for_each(|second| timeouts.on_contact(silence * MILLI, second * SECOND));
            timeouts.min() / MILLI
        };
        assert_eq!([33, 34, 46, 52].map(|end| min_at(end, 50)), [1_200, 600, 300, 150]);
        assert_eq!(min_at(600, 400), 600);
    }
}
