//! Both sides of a lease. A leader claims no more than a quorum of voters has granted. A member that
//! granted a lease acknowledges no entry of a later leader until the grant expires, even after a
//! restart.

use super::Verdict;
use super::responses::Responses;
use super::step::Step;
use holdfast_consensus::message::Message;
use holdfast_consensus::{Micros, Term};
use std::collections::BTreeMap;

pub(crate) const PROPERTY: &str = "leases";

/// Checks that the replica would serve no lease read after its grants expire.
pub(super) fn check_holder(
    step: &Step<'_>,
    responses: &Responses,
    leased: impl Fn(Micros) -> bool,
) -> Verdict {
    if !leased(step.now) {
        return Ok(());
    }
    let end = responses.lease(step).max(step.now);
    if !leased(end) {
        return Ok(());
    }
    let left = end - step.now;
    step.violates(PROPERTY, format!("claims a lease beyond the {left} us that a quorum granted"))
}

/// When a member's grants to the leader of each term expire, on its own clock.
#[derive(Debug, Default)]
pub(crate) struct Grants(BTreeMap<Term, Micros>);

impl Grants {
    /// Carries the grants over a restart. `then` on the old clock is `now` on the new one.
    pub(crate) fn restarted(mut self, then: Micros, now: Micros) -> Self {
        self.0.values_mut().for_each(|end| *end = now + end.saturating_sub(then));
        self
    }

    /// A leader that transfers its leadership releases its grants.
    pub(super) fn on_message(&mut self, message: &Message) {
        match *message {
            Message::TimeoutNow { term, .. } => self.0.remove(&term),
            Message::Vote { term, transfer: true, .. } => {
                self.0.remove(&Term(term.0.saturating_sub(1)))
            }
            _ => None,
        };
    }

    /// Checks the acknowledgements of a step. A commit in a term ends the leases of earlier terms.
    pub(super) fn check(&mut self, step: &Step<'_>, committed: Term) -> Verdict {
        self.0.retain(|term, end| *term >= committed && *end > step.now);
        for (_, message) in step.sent() {
            let Message::AppendReply { term, result: Ok(id), promise, .. } = *message else {
                continue;
            };
            // A leader's announcement of its own durable position counts towards no quorum.
            if id.term == term
                && !step.after.leads()
                && let Some((holder, end)) = self.0.range(..term).next()
            {
                let left = end - step.now;
                let what =
                    format!("acknowledges {id}, {left} us before its grant in {holder} ends");
                return step.violates(PROPERTY, what);
            }
            if promise > 0 {
                self.0.insert(term, step.now + promise);
            }
        }
        Ok(())
    }
}
