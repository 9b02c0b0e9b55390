//! The election timer neither ends an election that a slow disk delays, nor delays a failover in a
//! cluster that is fast again.
//!
//! - A voter does not time out before it has sent its vote.
//! - The timeouts stay within the limit of `timeout_limit.rs`, and a follower waits no longer for its leader.

use super::Verdict;
use super::step::{Effect, Step};
use holdfast_consensus::Micros;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::traits::StateMachine;

const PROPERTY: &str = "voting";

#[derive(Debug, Default)]
pub(super) struct ElectionTimer {
    /// True while the member has voted for another one, and has neither said so nor found a leader.
    owes_vote: bool,
}

impl ElectionTimer {
    /// `limit` is the longest election timeout that the member may have.
    pub(super) fn check(&mut self, step: &Step<'_, impl StateMachine>, limit: Micros) -> Verdict {
        if step.after.term > step.before.term {
            self.owes_vote = false;
        }
        self.check_voter(step)?;
        let has_heard_leader = step.after.leader.is_some()
            && step.after.contact.is_some_and(|contact| contact.at == step.now);
        let timer = step.after.timer.filter(|_| has_heard_leader);
        let timeout = step.after.timeout.max(timer.map_or(0, |at| at.saturating_sub(step.now)));
        if timeout > limit {
            let what = format!(
                "has an election timeout of {timeout} us, but its failed terms and recent commits justify {limit} us"
            );
            return step.violates(PROPERTY, what);
        }
        Ok(())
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
