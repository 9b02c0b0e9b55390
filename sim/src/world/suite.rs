//! The checkers that share the committed log.

use crate::check::calls::Calls;
use crate::check::commit_safety::Committed;
use crate::check::configurations::Configurations;
use crate::check::conformance;
use crate::check::election_safety::ElectionSafety;
use crate::check::leader_completeness;
use crate::check::linearizable;
use crate::check::log_matching::History;
use crate::check::model::Model;
use crate::check::reference::Reference;
use crate::check::results::{self, Acked};
use crate::check::state_machine::Digests;
use crate::check::{Verdict, Violation};
use crate::history::recorder::Recorder;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Body, Entry, LogId, Membership, Term};
use holdfast_fsm::SessionRef;

/// Everything that is known about the run.
#[derive(Default)]
pub(super) struct Suite {
    pub(super) elections: ElectionSafety,
    pub(super) history: History,
    pub(super) committed: Committed,
    pub(super) digests: Digests,
    pub(super) model: Model,
    pub(super) calls: Calls,
    /// In a run with commands of every type.
    pub(super) reference: Option<Reference>,
    /// What clients saw.
    pub(super) recorder: Recorder,
    pub(super) configurations: Configurations,
    /// Acknowledged calls that the committed log does not reach yet.
    open: Vec<Acked>,
    /// Commands that were refused for good.
    refused: Vec<(String, SessionRef)>,
}

impl Suite {
    /// A log holds an entry behind `prev`.
    pub(super) fn on_entry(&mut self, who: &str, prev: LogId, entry: &Entry) -> Verdict {
        self.history.on_entry(who, prev, entry)?;
        let committed = self.committed.last().index;
        self.configurations.on_entry(who, prev, entry, committed, &self.history)
    }

    pub(super) fn on_commit(&mut self, who: &str, through: LogId) -> Verdict {
        for entry in self.committed.on_commit(who, through, &self.history)? {
            self.model.apply(&entry);
            self.reference.iter_mut().for_each(|reference| reference.on_committed(&entry));
            if let Body::Membership(membership) = entry.body {
                self.configurations.on_commit(entry.id, &membership);
            }
        }
        if let Some(why) = self.model.unspecified() {
            return Err(conformance::violation("the committed log", why));
        }
        match self.model.twice() {
            Some((first, second)) => Err(Violation::new(
                results::PROPERTY,
                format!("one call was committed twice, at {first} and at {second}"),
            )),
            None => Ok(()),
        }
    }

    pub(super) fn on_leader(&self, who: &str, term: Term, last: LogId) -> Verdict {
        leader_completeness::on_leader(who, term, last, &self.committed, &self.history)
    }

    pub(super) fn on_acked(&mut self, acked: Acked) -> Verdict {
        if !results::check(&acked, &self.committed, &self.model)? {
            self.open.push(acked);
        }
        Ok(())
    }

    pub(super) fn on_refused(&mut self, who: &str, by: SessionRef) {
        self.refused.push((who.to_owned(), by));
    }

    /// The last committed configuration.
    pub(super) const fn membership(&self) -> &Membership {
        self.configurations.committed()
    }

    /// What clients had seen when a property failed may explain why it matters.
    pub(super) fn with_history(&self, mut violation: Violation) -> Violation {
        if violation.property != linearizable::PROPERTY
            && let Err(seen) = linearizable::searched(&self.recorder.history())
        {
            violation.evidence += &format!("; by then clients saw that {}", seen.evidence);
        }
        violation
    }

    /// Whoever asked for a change hears what became of it.
    pub(super) fn on_change_answered(
        &self,
        began: LogId,
        to: &Membership,
        outcome: &Outcome,
    ) -> Verdict {
        match outcome {
            Outcome::Committed { at, .. } => {
                self.committed.agrees("the responding node", *at)?;
                self.configurations.on_answered(*at, to)
            }
            Outcome::NotCommitted(why) if self.committed.at(began.index) == Some(began) => {
                let what = format!("the change that started with {began} is committed, and {why}");
                Err(Violation::new(results::PROPERTY, what))
            }
            _ => Ok(()),
        }
    }

    /// At the end every acknowledged call is in the committed log, and no refused one.
    pub(super) fn finish(&self) -> Verdict {
        let history = self.recorder.history();
        linearizable::plain(&history)?;
        linearizable::searched(&history)?;
        for acked in &self.open {
            if !results::check(acked, &self.committed, &self.model)? {
                let what = format!(
                    "{} acknowledged {}, the committed log ends at {}",
                    acked.who,
                    acked.at,
                    self.committed.last()
                );
                return Err(Violation::new(results::PROPERTY, what));
            }
        }
        self.calls.finish(&self.model)?;
        self.refused.iter().try_for_each(|(who, by)| results::check_refused(who, *by, &self.model))
    }
}
