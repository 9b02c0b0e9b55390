//! Feeds the model with what the replicas do.

use super::World;
use crate::check::conformance;
use crate::model::Origin;
use crate::node::{Node, TheMachine};
use crate::profile::LEASE_DRIFT;
use holdfast_consensus::Ticket;
use holdfast_consensus::job::{ApplyDone, Call};

impl Node {
    /// The origin of the stamps that its running process issues. No run imports a state, so the
    /// state epoch is zero.
    pub(super) fn origin(&self) -> Option<Origin> {
        Some(Origin { cluster: self.process()?.cluster.0, epoch: 0, group: self.group })
    }
}

impl World {
    /// The node that commits the first entry determines the cluster.
    pub(super) fn learn_origin(&mut self, node: usize) {
        if let Some(origin) = self.nodes[node].origin().filter(|_| self.committed().0 == 0) {
            self.suite.model.set_origin(origin);
        }
    }

    /// Records that a call reaches a node. Lease reads may be stale while a clock drifts more than
    /// leases allow, so a barrier is not checked then.
    pub(super) fn begin_call(&mut self, ticket: Ticket, call: &Call) {
        let may_be_stale = matches!(call, Call::Barrier)
            && self.setup.lease > 0
            && self.nodes.iter().any(|node| node.clock.is_off_by() > LEASE_DRIFT);
        if !may_be_stale {
            self.suite.calls.on_call(ticket, call, &self.suite.model);
        }
    }

    /// Checks the responses of an apply job. A job that applied uncommitted entries is left to the
    /// checkers of the log, which name the cause.
    pub(super) fn check_responses(&mut self, node: usize, done: &ApplyDone<TheMachine>) {
        let (at, last) = (&self.nodes[node], done.applied.last);
        if !at.altered
            && self.suite.committed.at(last.index) == Some(last)
            && let Err(violation) =
                conformance::check_responses(&at.name, &done.replies, &self.suite.model)
        {
            self.failed.get_or_insert(violation);
        }
    }
}
