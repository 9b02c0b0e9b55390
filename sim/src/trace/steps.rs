//! Each member's state after each of its steps, for validation against the TLA+ specification.
//!
//! A step's writes become durable later, and a crash may leave more on disk than was confirmed.
//! Each write is therefore attributed to the step whose state it contains. The specification writes
//! at that moment and does not need to model writes in flight.

use crate::node::NodeOf;
use crate::world::Subject;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::{HardState, Index, LogId, MemberId, Membership, Micros, Term};
use std::collections::BTreeMap;

/// A member's state after a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The virtual time.
    pub at: Micros,
    /// The member.
    pub member: MemberId,
    /// The process has just started from its disk.
    pub starts: bool,
    /// Its role. Pre-candidate is not a separate role, because pre-votes change no state.
    pub role: RoleKind,
    /// Its term and vote.
    pub hard: HardState,
    /// The last entry of its log.
    pub last: LogId,
    /// The first retained entry of each term.
    pub terms: Vec<LogId>,
    /// Its commit index.
    pub commit: Index,
    /// The current configuration and its entry.
    pub configuration: (Index, Membership),
    /// This step's log, term and vote reach the disk before the next step.
    pub saves: Option<Index>,
}

/// The steps of a run up to the first disk corruption, which the specification does not model.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    all: Vec<Step>,
    /// For each member: the step of its startup or latest write, and its disk's state at that step.
    written: BTreeMap<MemberId, (usize, HardState, LogId)>,
    /// By member: its latest step.
    latest: BTreeMap<MemberId, usize>,
    damaged: bool,
}

impl Steps {
    /// The steps, in their order.
    #[must_use]
    pub fn all(&self) -> &[Step] {
        &self.all
    }

    /// Returns true if the run continued with a corrupt disk after these steps.
    #[must_use]
    pub const fn is_cut(&self) -> bool {
        self.damaged
    }

    /// Records a replica's step or startup.
    pub(super) fn add(&mut self, at: Micros, node: &NodeOf<impl Subject>, starts: bool) {
        let ground = &node.ground;
        self.damaged |= node.damaged || node.is_fenced() || !ground.corrupt().is_empty();
        if self.damaged {
            return;
        }
        let Some(process) = node.process() else { return };
        let core = process.replica.core();
        let member = core.member();
        let disk = (ground.hard(), ground.log().last());
        // The current disk contents were submitted in an earlier step.
        self.save(member, disk);
        let step = Step {
            at,
            member,
            starts,
            role: match core.role() {
                RoleKind::PreCandidate => RoleKind::Follower,
                role => role,
            },
            hard: core.hard(),
            last: core.last(),
            terms: Vec::new(),
            commit: core.commit(),
            configuration: (core.membership().0, Membership::default()),
            saves: None,
        };
        if starts || !self.latest.get(&member).is_some_and(|at| self.all[*at].looks_like(&step)) {
            let (first, last) = (core.first(), step.last.index);
            let terms = runs(first, last, |index| core.term_at(index));
            let configuration = (step.configuration.0, core.membership().1.clone());
            self.latest.insert(member, self.all.len());
            self.all.push(Step { terms, configuration, ..step });
        }
        if starts {
            self.written.insert(member, (self.all.len() - 1, disk.0, disk.1));
        }
    }

    /// Attributes a member's disk contents to its latest step with that state.
    fn save(&mut self, member: MemberId, (hard, last): (HardState, LogId)) {
        let Some((since, old, end)) = self.written.get(&member).copied() else { return };
        if (old, end) == (hard, last) {
            return;
        }
        let then = |step: &Step| step.member == member && step.hard == hard && step.holds(last);
        let found = (since..self.all.len()).rev().find(|at| then(&self.all[*at]));
        if let Some(at) = found {
            self.all[at].saves = Some(last.index);
            self.written.insert(member, (at, hard, last));
        }
    }
}

impl Step {
    /// True if two steps have the same state. The compared entries determine the configuration and
    /// terms.
    fn looks_like(&self, other: &Self) -> bool {
        let seen =
            |step: &Self| (step.role, step.hard, step.last, step.commit, step.configuration.0);
        seen(self) == seen(other)
    }

    /// True if the log holds this entry.
    fn holds(&self, id: LogId) -> bool {
        let of = self.terms.iter().rev().find(|first| first.index <= id.index);
        id == LogId::default()
            || id == self.last
            || id.index <= self.last.index && of.is_some_and(|first| first.term == id.term)
    }
}

/// The first entry of each run of equal terms.
fn runs(first: Index, last: Index, term_at: impl Fn(Index) -> Option<Term>) -> Vec<LogId> {
    let mut runs: Vec<LogId> = Vec::new();
    for index in (first.0..=last.0).map(Index) {
        if let Some(term) = term_at(index)
            && runs.last().is_none_or(|run| run.term != term)
        {
            runs.push(LogId { term, index });
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_encoded_as_runs_of_terms() {
        let terms = [1, 1, 4, 4, 5];
        let term_at = |index: Index| terms.get(usize::try_from(index.0).ok()?).copied().map(Term);
        let found = runs(Index(1), Index(4), term_at);
        assert_eq!(found, [LogId::new(1, 1), LogId::new(4, 2), LogId::new(5, 4)]);
        assert_eq!(runs(Index(5), Index(4), term_at), []);
    }
}
