//! Carries the comparisons of the production reconciler between simulated brokers.

use super::engine::{Broker, BrokerView};
use super::io::{BrokerEffect, Note};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::keeper::{Check, Queue};

/// How long an owner may take to respond.
const TIMEOUT: Micros = 1_000_000;

/// A check whose question is on its way.
pub(super) struct OpenCheck {
    check: Check,
    deadline: Micros,
}

impl Broker {
    /// Ends a check that has timed out, and starts those that are due.
    pub(super) fn run_checks(&mut self, local: &BrokerView<'_>) {
        let Some(reconciler) = self.reconciler(local) else { return };
        if let Some(open) = self.check.take_if(|open| open.deadline <= local.now) {
            let why = Keep::NoOwner("it has not responded".to_owned());
            reconciler.finish_check(open.check, Err(why), local.now);
        }
        for queue in [Queue::Spot, Queue::Full] {
            if self.check.is_none()
                && let Some(check) = reconciler.start_check(queue, local.now)
            {
                self.continue_check(check, Ok(()), local);
            }
        }
        self.report_outputs(local);
    }

    /// Responds to another broker's question about a copy on this node.
    pub(super) fn respond(&mut self, to: &str, question: &[u8], local: &BrokerView<'_>) {
        // As on a node, the sender of a question that fails keeps its copy.
        if let Some(Ok(response)) = self.reconciler(local).map(|it| it.plane().respond(question)) {
            let note = Note::Compared(response);
            self.effects.push(BrokerEffect::Tell { to: to.to_owned(), note });
        }
    }

    /// Passes a response to the open check.
    pub(super) fn on_compared(&mut self, response: &Bytes, local: &BrokerView<'_>) {
        let Some((reconciler, mut open)) = self.reconciler(local).zip(self.check.take()) else {
            return;
        };
        let result = open.check.comparison.receive(reconciler.plane(), response);
        self.continue_check(open.check, result, local);
        self.report_outputs(local);
    }

    fn continue_check(&mut self, check: Check, result: Result<(), Keep>, local: &BrokerView<'_>) {
        let Some(reconciler) = self.reconciler(local) else { return };
        let Some(question) = check.comparison.question() else {
            return reconciler.finish_check(check, result, local.now);
        };
        let to = check.comparison.owner().node.clone();
        self.check = Some(OpenCheck { check, deadline: local.now + TIMEOUT });
        if to != local.me {
            return self.effects.push(BrokerEffect::Tell { to, note: Note::Compare(question) });
        }
        if let Ok(response) = reconciler.plane().respond(&question) {
            self.on_compared(&response, local);
        }
    }
}
