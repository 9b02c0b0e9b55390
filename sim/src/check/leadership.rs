//! The duties of a leader. It commits only what a quorum of voters has acknowledged to it. It steps
//! down when it loses that quorum (dissertation 6.2) or when its own disk stalls. It transfers
//! leadership only to a voter that has the entry named in the request (dissertation 3.10). It
//! starts no membership change that depends on a member which is down.

use super::quorum::Quorum;
use super::responses::Responses;
use super::step::{Effect, Input, Step};
use super::{Verdict, commit_rule};
use holdfast_consensus::Micros;
use holdfast_consensus::job::{Done, Job, LogJob};
use holdfast_consensus::message::Message;
use holdfast_consensus::traits::StateMachine;

const PROPERTY: &str = "leadership";

#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// The current step handles a timer, so the replica has looked at its deadlines.
    woken: bool,
    /// When the log write in flight was submitted.
    writing_since: Option<Micros>,
}

impl Leadership {
    pub(super) const fn on_input(&mut self, input: &Input<impl StateMachine>) {
        match input {
            Input::Wake => self.woken = true,
            Input::Done(Done::Log(_)) => self.writing_since = None,
            _ => {}
        }
    }

    pub(super) fn check(
        &mut self,
        step: &Step<'_, impl StateMachine>,
        responses: &Responses,
    ) -> Verdict {
        let writes =
            |effect: &Effect<_>| matches!(effect, Effect::Run(Job::Log(LogJob::Persist(_))));
        if step.effects.iter().any(writes) {
            self.writing_since = Some(step.now);
        }
        let woken = std::mem::take(&mut self.woken);
        check_transfers(step, responses)?;
        if !step.before.leads() || !step.after.leads() {
            return Ok(());
        }
        check_change(step, responses)?;
        let commit = step.after.commit;
        if commit > step.before.commit
            && !step.has_quorum(|peer| responses.peer(peer).matched >= commit)
        {
            let what = format!("commits {commit}, which no quorum of voters has acknowledged");
            return step.violates(commit_rule::PROPERTY, what);
        }
        if woken { self.check_deadlines(step, responses) } else { Ok(()) }
    }

    fn check_deadlines(
        &self,
        step: &Step<'_, impl StateMachine>,
        responses: &Responses,
    ) -> Verdict {
        let timeout = step.config.election_max;
        if !step.has_quorum(|peer| responses.peer(peer).last_contact + timeout >= step.now) {
            let what = "still leads, but no quorum of voters responded within an election timeout";
            return step.violates(PROPERTY, what);
        }
        match self.writing_since.map(|since| step.now - since) {
            Some(took)
                if took > step.config.write_stall
                    && !step.memberships[1].is_sole_voter(step.config.member) =>
            {
                step.violates(
                    PROPERTY,
                    format!("still leads, but its write has stalled for {took} us"),
                )
            }
            _ => Ok(()),
        }
    }
}

fn check_change(step: &Step<'_, impl StateMachine>, responses: &Responses) -> Verdict {
    let [old, new] = step.memberships;
    if step.before.configured == step.after.configured || !old.outgoing.is_empty() {
        return Ok(());
    }
    let responds = |member| {
        let peer = responses.peer(member);
        member == step.config.member
            || peer.is_up() && peer.last_contact + step.config.election_max >= step.now
    };
    let is_fit = |voter| old.voters.contains(voter) || responses.peer(*voter).is_up();
    if Quorum::Replication.is_met(new, responds) && new.voters.iter().all(is_fit) {
        return Ok(());
    }
    step.violates(PROPERTY, format!("starts a change that needs a member which is down: {new:?}"))
}

fn check_transfers(step: &Step<'_, impl StateMachine>, responses: &Responses) -> Verdict {
    for (to, message) in step.sent() {
        let Message::TimeoutNow { last, .. } = message else { continue };
        if !step.memberships.iter().any(|membership| membership.voters.contains(&to)) {
            return step.violates(PROPERTY, format!("transfers leadership to the non-voter {to}"));
        }
        if responses.peer(to).matched < last.index {
            let what = format!("transfers leadership to {to}, which has not acknowledged {last}");
            return step.violates(PROPERTY, what);
        }
    }
    Ok(())
}
