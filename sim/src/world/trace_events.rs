//! Adds the world's transitions to its trace. Tracing never draws a decision or changes the run or
//! its hash, and builds nothing while it is off. Messages are counted here too, even without a trace.

use super::Subject;
use super::WorldOf;
use crate::faults::Fault;
use crate::trace::{self, Fate, Source, What};
use crate::traffic::Kind;
use holdfast_consensus::event::Event as ReplicaEvent;
use holdfast_consensus::job::{Call, Lane};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::{MemberId, Micros, Ticket};

impl<S: Subject> WorldOf<S> {
    /// Adds a transition of a node or of the world. A string becomes a line of narration.
    pub(super) fn note<W: Into<What>>(&mut self, node: Option<usize>, what: impl FnOnce() -> W) {
        if self.trace.is_on() {
            let node = node.map(|n| (n, &self.nodes[n]));
            self.trace.add_at(self.now, node, what);
        }
    }

    /// Adds an event of a replica.
    pub(super) fn note_inside(&mut self, node: usize, event: &ReplicaEvent) {
        if self.trace.is_on() {
            self.trace.record_inside(self.now, (node, &self.nodes[node]), event);
            self.trace.set_source(|| Source::Event(event.clone()));
        }
    }

    /// Adds a sent message. Returns the id that links it to its arrival.
    pub(super) fn note_sent(
        &mut self,
        from: usize,
        to: usize,
        message: &Message,
        fate: Fate,
    ) -> trace::Copy {
        let counts = self.summary.messages.of(Kind::of(message));
        counts.sent += 1;
        counts.discarded += u64::from(fate.is_lost());
        let copy = self.trace.record_sent(self.now, (from, &self.nodes[from]), to, message, fate);
        self.trace.set_source(|| Source::Message(message.clone(), None));
        copy
    }

    /// Adds a message that arrives.
    pub(super) fn note_arrived(
        &mut self,
        to: usize,
        from: MemberId,
        copy: trace::Copy,
        message: &Message,
    ) {
        self.summary.messages.of(Kind::of(message)).delivered += 1;
        if self.trace.is_on() {
            self.trace.record_arrived(self.now, (to, &self.nodes[to]), from, copy, message);
        }
    }

    /// Adds a message whose receiver is gone.
    pub(super) fn note_missed(
        &mut self,
        to: usize,
        from: MemberId,
        copy: trace::Copy,
        message: &Message,
    ) {
        self.summary.messages.of(Kind::of(message)).discarded += 1;
        if self.trace.is_on() {
            self.trace.record_missed(self.now, (to, &self.nodes[to]), from, copy, message);
        }
    }

    /// Adds the start or end of a job.
    pub(super) fn note_job(&mut self, node: usize, lane: Lane, kind: &'static str, begins: bool) {
        if self.trace.is_on() {
            self.trace.record_job(self.now, (node, &self.nodes[node]), lane, kind, begins);
        }
    }

    /// Adds a call. `client` is `None` for calls from a script or the simulator.
    pub(super) fn note_call(
        &mut self,
        node: usize,
        client: Option<usize>,
        ticket: Ticket,
        call: &Call,
    ) {
        if let Some((kind, text)) = self.trace.labels().map(|labels| labels.call(call)) {
            self.note(Some(node), || What::Called { client, ticket: ticket.0, kind, text });
        }
    }

    /// Adds the response to a call.
    pub(super) fn note_outcome(&mut self, node: usize, ticket: Ticket, outcome: &Outcome) {
        if let Some((kind, text)) = self.trace.labels().map(|labels| labels.outcome(outcome)) {
            self.note(Some(node), || What::Answered { ticket: ticket.0, kind, text });
            self.trace.set_source(|| Source::Outcome(outcome.clone()));
        }
    }

    /// Counts the lost sectors, torn sectors and undone directory changes of all crashes so far.
    pub(super) fn crash_losses(&self) -> [u64; 3] {
        [Fault::Lost, Fault::Torn, Fault::DirUndone].map(|fault| self.faults.of(fault))
    }

    /// Adds a crash, with what the disk of the node lost in it.
    pub(super) fn note_crash(&mut self, node: usize, power: bool, before: &[u64; 3]) {
        if !self.trace.is_on() {
            return;
        }
        let after = self.crash_losses();
        let [old, torn, names] = [0, 1, 2].map(|n: usize| after[n].saturating_sub(before[n]));
        let what = match (power, old + torn + names) {
            (false, _) => What::fault("kill", "the process is killed"),
            (true, 0) => What::fault("power-loss", "loses power; the disk keeps everything"),
            (true, _) => {
                let lost = format!(
                    "{old} unsynced sectors lost, {torn} torn, {names} directory changes lost"
                );
                What::fault("power-loss", format!("loses power: {lost}"))
            }
        };
        self.note(Some(node), || what);
    }

    /// Attaches a core's state after an input to the transition that delivered the input.
    pub(super) fn note_settled(&mut self, node: usize) {
        if self.trace.is_on() {
            self.trace.record_settle((node, &self.nodes[node]));
        }
    }
}

/// A fault that lasts until a known time.
pub(super) fn lasting(kind: &'static str, text: &str, until: Micros) -> What {
    What::Fault { kind, text: text.to_owned(), until: Some(until) }
}

/// The end of a fault.
pub(super) fn relief(kind: &'static str, text: &str) -> What {
    What::Relief { kind, text: text.to_owned() }
}
