//! Leases: while a leader may answer reads alone, nobody else commits anything.
//!
//! Judged at every commit, whether somebody reads at that moment or not. A leader whose clock is further off than
//! leases allow is not judged: what it reads may be stale, and it is for a scenario to show that.

use super::Subject;
use super::WorldOf;
use crate::check::leases::PROPERTY;
use crate::check::{Verdict, Violation};
use crate::profile::LEASE_DRIFT;
use holdfast_consensus::job::Call;
use holdfast_consensus::{LogId, Ticket};

impl<S: Subject> WorldOf<S> {
    /// Reports a call to the subject. Lease reads may be stale while a clock drifts more than
    /// leases allow, so a barrier is not checked then.
    pub(super) fn begin_call(&mut self, ticket: Ticket, call: &Call) {
        let may_be_stale = matches!(call, Call::Barrier)
            && self.setup.lease > 0
            && self.nodes.iter().any(|node| node.clock.is_off_by() > LEASE_DRIFT);
        if !may_be_stale {
            self.subject.on_call(ticket, call);
        }
    }

    /// Entries up to here are committed.
    pub(super) fn respects_leases(&self, through: LogId) -> Verdict {
        if self.setup.lease == 0 {
            return Ok(());
        }
        for node in self.nodes.iter().filter(|node| node.clock.is_off_by() <= LEASE_DRIFT) {
            let now = node.clock.show(self.now);
            let leased = node.process().and_then(|process| process.replica.core().leased(now));
            if let Some(known) = leased.filter(|known| *known < through.index) {
                let text = format!(
                    "{} may serve a lease read at {known}, although {through} is committed",
                    node.name
                );
                return Err(Violation::new(PROPERTY, text));
            }
        }
        Ok(())
    }
}
