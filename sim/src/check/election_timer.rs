//! The election timer neither ends an election that a slow disk delays, nor delays a failover in a
//! cluster that is fast again.
//!
//! - A voter does not time out before it has sent its vote.
//! - After a term that committed within an election timeout, a follower waits no longer than configured.

use super::Verdict;
use super::step::{Effect, Input, Step};
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::message::Message;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Micros, Term};

const PROPERTY: &str = "voting";

#[derive(Debug, Default)]
pub(super) struct ElectionTimer {
    /// True while the member has voted for another one, and has neither said so nor found a leader.
    owes_vote: bool,
    /// When the member entered its term.
    entered_at: Option<Micros>,
    /// The term of an append in this step whose leader has committed an entry.
    committed_term: Option<Term>,
}

impl ElectionTimer {
    pub(super) fn on_input(&mut self, input: &Input<impl StateMachine>) {
        if let Input::Message {
            message: Message::Append { term, commit_own_term: true, .. }, ..
        } = input
        {
            self.committed_term = Some(*term);
        }
    }

    pub(super) fn check(&mut self, step: &Step<'_, impl StateMachine>) -> Verdict {
        if step.after.term > step.before.term {
            self.entered_at = Some(step.now);
            self.owes_vote = false;
        }
        self.check_voter(step)?;
        let is_quick = self.committed_term.take() == Some(step.after.term)
            && self.entered_at.is_some_and(|at| step.now - at < step.config.election_min);
        match step.after.timer.filter(|_| is_quick && step.after.leader.is_some()) {
            Some(at) if at > step.now + step.config.election_max => {
                let what = format!(
                    "would wait {} us for its leader after a quick election",
                    at - step.now
                );
                step.violates(PROPERTY, what)
            }
            _ => Ok(()),
        }
    }

    fn check_voter(&mut self, step: &Step<'_, impl StateMachine>) -> Verdict {
        for effect in step.effects {
            match effect {
                Effect::Observe(Event::VoteGranted { .. } | Event::Leader { .. }) => {
                    self.owes_vote = false;
                }
                Effect::Observe(Event::Role { role: RoleKind::PreCandidate, .. })
                    if self.owes_vote =>
                {
                    return step.violates(PROPERTY, "times out while its vote is syncing");
                }
                _ => {}
            }
        }
        let vote = (step.after.term, step.after.voted_for);
        let is_new = vote != (step.before.term, step.before.voted_for);
        let is_for_another = vote.1.is_some_and(|voted| voted != step.config.member);
        self.owes_vote |= is_new && is_for_another && step.after.leader.is_none();
        Ok(())
    }
}
