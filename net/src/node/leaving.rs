//! A leader that is asked to stop hands over first, so that the cluster is not without one for an election timeout.
//!
//! It goes on until another member leads, nobody is left who could, or its time is up.

use super::preferred::Preferred;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros, Ticket};
use std::cmp::Reverse;

/// Pause between two looks, while an earlier hand-over or an election is under way.
const PAUSE: Micros = 5_000;

/// How far the hand-over is.
#[derive(Copy, Clone)]
enum Step {
    /// At this time it looks who leads, and who could.
    Look(Micros),
    /// This member is to take over since then.
    Asked(Ticket, MemberId, Micros),
    Over,
}

/// A node that was asked to stop and first gives up what others wait for.
pub(super) struct Leaving {
    /// It stops at this time whatever is still open.
    pub(super) until: Micros,
    /// The longest election timeout.
    election: Micros,
    step: Step,
    /// Who was chosen last.
    heir: Option<MemberId>,
    /// Who has no space, or did not take over in time.
    passed_over: Vec<MemberId>,
}

impl Leaving {
    /// It has two election timeouts: a hand-over in vain takes one.
    pub(super) const fn new(now: Micros, election: Micros) -> Self {
        let (until, step) = (now + 2 * election, Step::Look(now));
        Self { until, election, step, heir: None, passed_over: Vec::new() }
    }

    /// True once leadership is no reason to stay.
    pub(super) const fn is_over(&self) -> bool {
        matches!(self.step, Step::Over)
    }

    /// When it wants to [look](Self::look) next.
    pub(super) const fn look_at(&self) -> Option<Micros> {
        match self.step {
            Step::Look(at) => Some(at),
            Step::Asked(..) | Step::Over => None,
        }
    }

    /// Whom to hand over to now, by a call with this ticket. `fittest` is the replica's own choice.
    pub(super) fn look(
        &mut self,
        (now, ticket): (Micros, Ticket),
        replica: &ReplicaStatus,
        preferred: &Preferred,
        fittest: Option<MemberId>,
    ) -> Option<MemberId> {
        self.step = Step::Over;
        if replica.leader != Some(replica.member) {
            match (self.heir, replica.leader) {
                (None, _) => {}
                (Some(_), Some(_)) => tracing::info!("leadership was handed over"),
                // The election may need this vote.
                (Some(_), None) => self.step = Step::Look(now + PAUSE),
            }
            return None;
        }
        let to = self.choose(replica, preferred, fittest)?;
        if self.heir.replace(to) != Some(to) {
            tracing::info!("hands leadership to {}", replica.membership.name_of(to));
        }
        self.step = Step::Asked(ticket, to, now);
        Some(to)
    }

    fn choose(
        &self,
        replica: &ReplicaStatus,
        preferred: &Preferred,
        fittest: Option<MemberId>,
    ) -> Option<MemberId> {
        let (members, mut peers) = (&replica.membership, replica.peers.clone());
        peers.retain(|peer| {
            members.voters.contains(&peer.member)
                && peer.silent.is_some_and(|silent| silent <= self.election)
        });
        peers.sort_by_key(|peer| Reverse(peer.match_index));
        // One that has just died would cost half of the time.
        let preferred = preferred.keeping_up(members, &peers, self.election / 2);
        // A leader without space is not refused an heir without space: only its own choice avoids one.
        let preferred = preferred.into_iter().filter(|_| replica.no_space.is_none());
        let mut all = preferred.chain(fittest).chain(peers.iter().map(|peer| peer.member));
        all.find(|member| !self.passed_over.contains(member))
    }

    /// Takes the outcome of a call; false if it is not that of the hand-over.
    pub(super) fn answered(&mut self, now: Micros, ticket: Ticket, outcome: &Outcome) -> bool {
        let Step::Asked(own, to, since) = self.step else { return false };
        if own != ticket {
            return false;
        }
        self.step = Step::Look(now);
        match outcome {
            // Refused at once: a hand-over to somebody else has to end first.
            Outcome::NotCommitted(Refusal::Busy) if now == since => {
                self.step = Step::Look(now + PAUSE);
            }
            Outcome::NotCommitted(why) | Outcome::Unknown(why) => {
                tracing::info!("leadership was not handed over: {why}");
                self.passed_over.push(to);
            }
            _ => {}
        }
        true
    }
}
