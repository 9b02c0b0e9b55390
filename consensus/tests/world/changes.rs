//! Membership changes in the simulated cluster of replicas.

use super::{MS, PendingCall, SECOND, World, advance};
use holdfast_consensus::change::{ChangeRefusal, next_step};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::types::*;
use std::assert_matches;

/// A configuration of these members, named `n1`, `n2` and so on.
pub(crate) fn members_of(voters: &[u64], learners: &[u64]) -> Membership {
    let named = voters.iter().chain(learners).map(|m| (MemberId(*m), format!("n{m}")));
    Membership {
        voters: voters.iter().copied().map(MemberId).collect(),
        learners: learners.iter().copied().map(MemberId).collect(),
        names: named.collect(),
        ..Membership::default()
    }
}

impl World {
    /// Requests a membership change from a node.
    pub(crate) fn change(
        &mut self,
        node: usize,
        to: &Membership,
        timeout: Micros,
    ) -> Result<Ticket, ChangeRefusal> {
        self.next_ticket += 1;
        let (ticket, now) = (Ticket(self.next_ticket), self.now);
        let deadline = now + timeout;
        let (value, queried, acked_before) = (None, None, self.acked.len() as u64);
        let pending = PendingCall { at: now, deadline, value, queried, acked_before };
        let mut out = Vec::new();
        let process = self.members[node].process.as_mut().expect("it runs");
        let started = process.replica.change(now, ticket, to, deadline, &mut out);
        if started.is_ok() {
            self.pending.insert((node, ticket), pending);
        }
        for effect in out {
            self.effect(node, effect);
        }
        started.map(|()| ticket)
    }

    /// Moves the cluster to a configuration, in as many changes as needed.
    pub(crate) fn reconfigure(&mut self, to: &Membership) {
        for _ in 0..100 {
            if let Some(leader) = self.leader() {
                let step = next_step(&self.status(leader).membership, to);
                match self.change(leader, &step, SECOND) {
                    Ok(ticket) => {
                        advance(self, SECOND);
                        let outcome = &self.outcomes[&ticket];
                        assert_matches!(
                            outcome,
                            Outcome::Committed { .. },
                            "{step:?}: {outcome:?}"
                        );
                    }
                    Err(ChangeRefusal::InForce { .. }) => return,
                    Err(why) => self.note(format!("not yet: {why}")),
                }
            }
            advance(self, 100 * MS);
        }
        panic!("{to:?} is not reached");
    }
}
