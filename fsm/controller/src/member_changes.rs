//! Finishes the joins, replacements and departures that are recorded in [`MemberGoals`].
//!
//! The duty is level-triggered, so neither the end of a command nor a new leader interrupts a change.

use crate::ownership::Ownership;
use crate::records::{Codec, FormerMembers, MemberGoal, MemberGoals, Verb, stored};
use crate::{Action, Context, Duty, Event, Proposal, Step};
use holdfast_consensus::Micros;
use holdfast_fsm::{Command, ReadError};

/// A command that still runs gets this long to finish its own change, so that it can report the result.
const HEAD_START: Micros = 2_000_000;

/// The duty. It asks the host to pursue one goal at a time.
#[derive(Debug, Default)]
pub struct MemberChanges {
    /// The goals that can advance, each with the time of its next attempt.
    due: Vec<(MemberGoal, Micros)>,
}

impl Duty for MemberChanges {
    type Request = MemberGoal;
    type Response = ();
    const POLL: Micros = 500_000;
    const TIMEOUT: Micros = 2_000_000;

    fn step(&mut self, event: Event<()>, cx: &mut Context<'_>) -> Step<MemberGoal> {
        if matches!(event, Event::Response(())) {
            return Ok(Action::Wait(Self::POLL));
        }
        let earlier = std::mem::take(&mut self.due);
        if !(cx.observed.is_leader && cx.observed.is_ready) {
            return Ok(Action::Idle);
        }
        let expected = stored(cx.view, MemberGoals::KEY)?;
        let parsed = MemberGoals::parse(expected.as_deref());
        let Ok(recorded) = parsed.inspect_err(|invalid| invalid.report(cx)) else {
            return Ok(Action::Idle);
        };
        let open = recorded.clone().still_open(cx.view)?;
        let now = cx.observed.now;
        for goal in &open.0 {
            if can_advance(goal, cx)? {
                // No command waits for the nodes that a restore expects.
                let first = if goal.members().next().is_some() { now + HEAD_START } else { now };
                let known = earlier.iter().find(|(known, _)| known == goal);
                self.due.push((goal.clone(), known.map_or(first, |(_, at)| *at)));
            }
        }
        if open != recorded && matches!(event, Event::Timer) {
            let prune =
                Command::KvCas { key: MemberGoals::KEY.into(), expected, value: open.encode() };
            return Ok(Action::Propose(vec![Proposal::Command(prune)]));
        }
        if matches!(event, Event::Timer)
            && let Some(settle) = settle_returned(cx)?
        {
            return Ok(Action::Propose(vec![Proposal::Command(settle)]));
        }
        // The goals take turns, so that one which waits does not block the others.
        if let Some((goal, at)) =
            self.due.iter_mut().filter(|(_, at)| *at <= now).min_by_key(|(_, at)| *at)
        {
            *at = now + Self::POLL;
            return Ok(Action::Request(goal.clone()));
        }
        Ok(if open.0.is_empty() { Action::Idle } else { Action::Wait(Self::POLL) })
    }
}

/// The command that records the return of former members, if any have joined.
fn settle_returned(cx: &Context<'_>) -> Result<Option<Command>, ReadError> {
    let expected = stored(cx.view, FormerMembers::KEY)?;
    let Some(Ok(recorded)) = expected.as_deref().map(FormerMembers::decode) else {
        return Ok(None);
    };
    let header = cx.view.held()?;
    let mut former = recorded.clone();
    former.settle_members(&header.membership, header.state_epoch);
    let key = FormerMembers::KEY.into();
    Ok((former != recorded).then(|| Command::KvCas { key, expected, value: former.encode() }))
}

fn can_advance(goal: &MemberGoal, cx: &Context<'_>) -> Result<bool, ReadError> {
    let mut connected = cx.observed.introduced.iter().filter(|peer| peer.is_connected);
    Ok(match goal.verb {
        Verb::Leave | Verb::Forget => true,
        Verb::LeaveWhenDrained => {
            Ownership::read(cx.view, &cx.observed.membership)?.is_drained(&goal.name)
        }
        _ => connected.any(|peer| goal.is_newcomer(peer.member, &peer.owner.node)),
    })
}
