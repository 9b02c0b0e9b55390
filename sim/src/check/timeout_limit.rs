//! The longest election timeout that a replica may have now. Both simulators use this model.
//!
//! Only three things justify more than the configured timeouts. A term that has committed nothing
//! and a slow quorum of a pre-vote count until a later term commits. A slow commit counts for a few
//! seconds. A leader's slow round trips of that time justify keeping a timeout, but no growth.

use holdfast_consensus::traits::Contact;
use holdfast_consensus::{Index, Micros, Term};
use std::collections::VecDeque;

/// For how long a slow commit justifies longer timeouts.
pub const MEMORY: Micros = 6_000_000;
/// How many times longer the shortest timeout may be than the wait that justifies it.
const MARGIN: Micros = 3;

/// The state of a replica that its timeouts depend on.
#[derive(Copy, Clone, Debug, Default)]
pub struct Observed {
    /// Its current term.
    pub term: Term,
    /// The index of its last entry.
    pub last: Index,
    /// Its commit index.
    pub commit: Index,
    /// Its last contact with the leader, or with a quorum if it leads.
    pub contact: Option<Contact>,
    /// The round trip to a majority if it leads, and otherwise zero.
    pub round_trip: Micros,
    /// The round trip to its quickest quorum if it campaigns, and otherwise zero.
    pub pre_vote_trip: Micros,
}

/// The model for one process.
#[derive(Clone, Debug, Default)]
pub struct TimeoutLimit {
    previous: Observed,
    /// When the replica entered its term.
    entered_at: Micros,
    /// True once it knows that its term has committed an entry.
    has_committed: bool,
    /// The last index of each uncommitted append and its time, in ascending order.
    appends: VecDeque<(Index, Micros)>,
    /// When recent commits and round trips happened and the timeouts that they justify, the longest first.
    recent: VecDeque<(Micros, Micros)>,
    longest: Micros,
}

impl TimeoutLimit {
    /// The limit, or zero before the first observation.
    #[must_use]
    pub const fn longest(&self) -> Micros {
        self.longest
    }

    /// Records a state that the replica has reached between the times `since` and `now`.
    /// `configured` is the shortest and the longest timeout of its settings.
    pub fn observe(
        &mut self,
        state: Observed,
        (since, now): (Micros, Micros),
        (configured_min, configured_max): (Micros, Micros),
    ) {
        let justified_by =
            |wait: Micros| (MARGIN * wait).saturating_mul(configured_max) / configured_min;
        let previous = std::mem::replace(&mut self.previous, state);
        self.longest = self.longest.max(configured_max);
        if state.last > self.appends.back().map_or(previous.commit, |(last, _)| *last) {
            self.appends.push_back((state.last, since));
        }
        if state.commit > previous.commit {
            let appended_at = self.appends.front().map_or(since, |(_, at)| *at);
            self.appends.retain(|(last, _)| *last > state.commit);
            self.justify(justified_by(now - appended_at.max(self.entered_at)), now);
        }
        self.justify(justified_by(state.round_trip).min(self.longest), now);
        self.longest = self.longest.max(justified_by(state.pre_vote_trip));
        if state.term > previous.term {
            // A whole term may have passed between two observations.
            let failed_since = if self.has_committed { since } else { self.entered_at };
            let doubled = self.longest.saturating_mul(2);
            self.longest = self.longest.max(justified_by(now - failed_since).min(doubled));
            self.entered_at = since;
            self.has_committed = false;
        }
        let contact = state.contact.filter(|it| it.own_term && it.term == state.term);
        if contact.is_some_and(|new| previous.contact.is_none_or(|old| old.at != new.at)) {
            self.on_contact(configured_max, now);
        }
    }

    fn justify(&mut self, justified: Micros, now: Micros) {
        while self.recent.back().is_some_and(|(_, earlier)| *earlier <= justified) {
            self.recent.pop_back();
        }
        self.recent.push_back((now, justified));
        self.longest = self.longest.max(justified);
    }

    /// The replica has until its next contact to react to the first commit of a term.
    fn on_contact(&mut self, configured_max: Micros, now: Micros) {
        while self.recent.front().is_some_and(|(at, _)| at + MEMORY < now) {
            self.recent.pop_front();
        }
        if std::mem::replace(&mut self.has_committed, true) {
            let justified = self.recent.front().map_or(0, |(_, justified)| *justified);
            self.longest = justified.max(configured_max);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;

    const SECOND: Micros = 1_000_000;
    const CONFIGURED: (Micros, Micros) = (150_000, 300_000);

    /// Returns the limit after a step at this second. The term has committed if any entry has.
    fn step(limit: &mut TimeoutLimit, second: Micros, [term, last, commit]: [u64; 3]) -> Micros {
        let at = second * SECOND;
        let term = Term(term);
        let commit = Index(commit);
        let own_term = commit > Index(0);
        let contact = Some(Contact { leader: MemberId(2), term, commit, own_term, at });
        let round_trip = limit.previous.round_trip;
        let last = Index(last);
        let state = Observed { term, last, commit, contact, round_trip, pre_vote_trip: 0 };
        limit.observe(state, (at, at), CONFIGURED);
        limit.longest()
    }

    #[test]
    fn failed_terms_count_until_a_term_commits() {
        let limit = &mut TimeoutLimit::default();
        let failed = [0, 1, 2].map(|second| step(limit, second, [second + 1, 0, 0]));
        assert_eq!(failed, [300_000, 600_000, 1_200_000]);
        assert_eq!(step(limit, 3, [3, 1, 1]), 1_200_000);
        assert_eq!(step(limit, 4, [3, 1, 1]), 300_000);
    }

    #[test]
    fn slow_round_trips_keep_the_limit_but_do_not_raise_it() {
        let limit = &mut TimeoutLimit::default();
        limit.previous.round_trip = 9 * SECOND;
        assert_eq!(step(limit, 0, [1, 1, 0]), 300_000);
        assert_eq!([1, 20].map(|second| step(limit, second, [1, 1, 1])), [6 * SECOND; 2]);
        limit.previous.round_trip = 0;
        assert_eq!(step(limit, 27, [1, 1, 1]), 300_000);
    }

    #[test]
    fn slow_commit_counts_for_a_few_seconds() {
        let limit = &mut TimeoutLimit::default();
        assert_eq!(step(limit, 0, [1, 1, 0]), 300_000);
        let later = [1, 7, 8].map(|second| step(limit, second, [1, 1, 1]));
        assert_eq!(later, [6 * SECOND, 6 * SECOND, 300_000]);
    }
}
