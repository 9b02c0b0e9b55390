//! What a subject needs to stand in for a background task of its host: timers, calls, and skipping idle time.

use super::{Event, Phase, Subject, WorldOf};
use holdfast_consensus::job::Call;
use holdfast_consensus::{Micros, Ticket};

impl<S: Subject> WorldOf<S> {
    /// Schedules one of the subject's events.
    pub(crate) fn schedule(&mut self, after: Micros, event: S::Event) {
        self.queue.push(self.now + after, Event::Subject(event));
    }

    /// The time on a node's own clock.
    pub(crate) fn local_time(&self, node: usize) -> Micros {
        self.nodes[node].clock.show(self.now)
    }

    /// Makes a call that belongs to no client. The subject gets its outcome, unless the process ends first.
    pub(crate) fn call_from_host(&mut self, node: usize, call: Call, timeout: Micros) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let life = self.nodes[node].life;
        self.queue.push(self.now, Event::Call { node, life, ticket, call, timeout });
        ticket
    }

    /// True while the run waits for its replicas to converge, which further entries would prevent.
    pub(crate) fn is_converging(&self) -> bool {
        self.phase >= Phase::Converging
    }

    /// Counts an entry that the subject has waited for as progress.
    pub(crate) fn on_awaited_entry(&mut self) {
        if self.phase != Phase::Active {
            self.progress.moved(self.now);
        }
    }

    /// Moves log time forward to `time`, as if the cluster had exchanged only heartbeats until then.
    pub(crate) fn skip_log_time(&mut self, time: Micros) {
        self.jumped = self.jumped.max(time.saturating_sub(self.now));
        for node in &mut self.nodes {
            let now = node.clock.show(self.now);
            if let Some(process) = node.process_mut() {
                process.replica.skip_log_time(now, time);
            }
        }
    }
}
