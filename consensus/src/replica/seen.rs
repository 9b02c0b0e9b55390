//! What a replica remembers of the writes that peers have forwarded to it.

use crate::message::Outcome;
use crate::types::{MemberId, Ticket};
use std::collections::{BTreeMap, BTreeSet};

/// Tickets remembered for each peer.
const TICKETS_PER_PEER: usize = 4096;
/// The weight of the outcomes that are kept for each peer.
const OUTCOME_BYTES_PER_PEER: usize = 1 << 20;
/// The weight of an outcome in addition to its result.
const OUTCOME_BYTES: usize = 256;

/// The tickets of forwarded calls already received, so that a duplicated message is not proposed
/// twice. A peer's tickets increase, even across restarts. The oldest are therefore replaced by a
/// floor, and every ticket up to the floor counts as seen.
#[derive(Debug, Default)]
pub(super) struct SeenCalls {
    peers: BTreeMap<MemberId, PeerCalls>,
}

#[derive(Debug, Default)]
struct PeerCalls {
    floor: Ticket,
    seen: BTreeSet<Ticket>,
    /// The newest outcomes, for a peer that has missed one.
    outcomes: BTreeMap<Ticket, Outcome>,
    /// Invariant: the sum of the weights in `outcomes`.
    outcome_bytes: usize,
}

fn weight(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Committed { result, .. } => OUTCOME_BYTES + result.len(),
        _ => OUTCOME_BYTES,
    }
}

impl SeenCalls {
    /// Records a ticket. Returns true if it is new.
    pub(super) fn insert(&mut self, peer: MemberId, ticket: Ticket) -> bool {
        let calls = self.peers.entry(peer).or_default();
        if ticket <= calls.floor || !calls.seen.insert(ticket) {
            return false;
        }
        if calls.seen.len() > TICKETS_PER_PEER
            && let Some(lowest) = calls.seen.pop_first()
        {
            calls.floor = lowest;
        }
        true
    }

    /// Keeps the outcome of a ticket, and forgets the oldest ones beyond the limit.
    pub(super) fn keep_outcome(&mut self, peer: MemberId, ticket: Ticket, outcome: Outcome) {
        let calls = self.peers.entry(peer).or_default();
        calls.outcome_bytes += weight(&outcome);
        calls.outcome_bytes -= calls.outcomes.insert(ticket, outcome).as_ref().map_or(0, weight);
        while calls.outcome_bytes > OUTCOME_BYTES_PER_PEER
            && let Some((_, oldest)) = calls.outcomes.pop_first()
        {
            calls.outcome_bytes -= weight(&oldest);
        }
    }

    pub(super) fn outcome(&self, peer: MemberId, ticket: Ticket) -> Option<&Outcome> {
        self.peers.get(&peer)?.outcomes.get(&ticket)
    }

    /// Keeps only the highest ticket of each removed member, as its floor. The network can still
    /// deliver duplicates of that member's calls.
    pub(super) fn prune_removed(&mut self, members: &[MemberId]) {
        let removed = self.peers.iter_mut().filter(|(peer, _)| !members.contains(peer));
        for (_, calls) in removed {
            let floor = calls.seen.last().copied().unwrap_or_default().max(calls.floor);
            *calls = PeerCalls { floor, ..PeerCalls::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    #[test]
    fn duplicates_from_removed_member_are_detected() {
        let (removed, member) = (MemberId(1), MemberId(2));
        let mut seen = SeenCalls::default();
        for ticket in [3, 5] {
            assert!(seen.insert(removed, Ticket(ticket)) && seen.insert(member, Ticket(ticket)));
        }
        seen.prune_removed(&[member]);
        assert!(seen.peers[&removed].seen.is_empty(), "the removed member's tickets are freed");
        assert!(!seen.insert(removed, Ticket(5)));
        assert!(!seen.insert(member, Ticket(5)) && seen.insert(member, Ticket(4)));
        assert!(seen.insert(removed, Ticket(6)), "a higher ticket is still accepted");
    }

    #[test]
    fn only_the_newest_outcomes_are_kept() {
        let peer = MemberId(1);
        let result = vec![0; OUTCOME_BYTES_PER_PEER / 3].into();
        let outcome = Outcome::Committed { at: LogId::new(1, 1), result };
        let mut seen = SeenCalls::default();
        (1..=4).for_each(|ticket| seen.keep_outcome(peer, Ticket(ticket), outcome.clone()));
        let kept = [1, 2, 3, 4].map(|ticket| seen.outcome(peer, Ticket(ticket)).is_some());
        assert_eq!(kept, [false, false, true, true]);
    }

    #[test]
    fn a_late_ticket_is_new_until_too_many_have_overtaken_it() {
        for (later, is_new) in [(4096, true), (4097, false)] {
            let mut seen = SeenCalls::default();
            assert!((2..2 + later).all(|ticket| seen.insert(MemberId(1), Ticket(ticket))));
            assert_eq!(seen.insert(MemberId(1), Ticket(1)), is_new);
        }
    }

    #[test]
    fn an_outcome_is_kept_up_to_the_limit_and_counts_once() {
        for (len, is_kept) in [((1 << 20) - 256, true), ((1 << 20) - 255, false)] {
            let outcome = Outcome::Committed { at: LogId::new(1, 1), result: vec![0; len].into() };
            let mut seen = SeenCalls::default();
            (0..2).for_each(|_| seen.keep_outcome(MemberId(1), Ticket(1), outcome.clone()));
            assert_eq!(seen.outcome(MemberId(1), Ticket(1)).is_some(), is_kept);
        }
    }
}
