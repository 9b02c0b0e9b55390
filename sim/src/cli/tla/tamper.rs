//! Builds a tampered trace, which trace validation must reject.

use holdfast_consensus::HardState;
use holdfast_consensus::event::RoleKind;
use holdfast_sim::trace::steps::Step;

/// Inserts a step so that a member votes twice in one term. Returns the steps and the position of
/// the second vote.
///
/// The inserted step is a valid vote for itself, just before its real vote for another member. Only
/// the second vote is therefore wrong. Returns `None` if no voter could have campaigned instead.
pub(super) fn vote_twice(steps: &[Step]) -> Option<(Vec<Step>, usize)> {
    let (at, before) = steps.iter().enumerate().find_map(|(at, step)| {
        let earlier = steps[..at].iter().rev();
        let before = earlier.clone().find(|earlier| earlier.member == step.member)?;
        let votes = step.hard.voted_for.is_some_and(|to| to != step.member);
        let could_campaign = before.configuration.1.voters.contains(&step.member);
        (votes && could_campaign && before.hard.term < step.hard.term).then_some((at, before))
    })?;
    let hard = HardState { term: steps[at].hard.term, voted_for: Some(before.member) };
    let role = RoleKind::Candidate;
    let inserted = Step { hard, role, starts: false, saves: None, ..before.clone() };
    let mut tampered = steps.to_vec();
    tampered.insert(at, inserted);
    Some((tampered, at + 1))
}
